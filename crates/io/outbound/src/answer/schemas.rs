//! The schemas of the reviews that webhooks return.

use std::sync::LazyLock;

use apimachinery::{
    config::{built_in, bytes, field, flag, list, named, object, pointer, root, string, text, text_map, texts},
    meta::GvkRef,
    schema::{Field, Schema, builtin},
};

use super::ReviewKind;

type Versions = LazyLock<[Schema; 2]>;

static ADMISSION: Versions = LazyLock::new(|| ["v1", "v1beta1"].map(admission));
static CONVERSION: Versions = LazyLock::new(|| ["v1", "v1beta1"].map(conversion));
static IMAGE: LazyLock<Schema> = LazyLock::new(image);

/// Returns the schema of a review. The responses to token and access reviews have the same members in all versions.
pub(super) fn of(asked: ReviewKind<'_>) -> Option<&'static Schema> {
    let version = usize::from(asked.version != "v1");
    match asked.kind {
        "AdmissionReview" => Some(&ADMISSION[version]),
        "ConversionReview" => Some(&CONVERSION[version]),
        "ImageReview" => Some(&*IMAGE),
        kind => builtin::schema_of(GvkRef::new(asked.group, "v1", kind)),
    }
}

fn admission(version: &str) -> Schema {
    let go_type = |name: &str| format!("{version}.{name}");
    let kind = object("v1.GroupVersionKind", ["group", "version", "kind"].map(text));
    let resource = object("v1.GroupVersionResource", ["group", "version", "resource"].map(text));
    let request = [
        uid(),
        field("kind", kind.clone()),
        field("resource", resource.clone()),
        text("subResource"),
        pointer("requestKind", kind),
        pointer("requestResource", resource),
        text("requestSubResource"),
        text("name"),
        text("namespace"),
        field("operation", named(go_type("Operation"), string())),
        field("userInfo", built_in("io.k8s.api.authentication.v1.UserInfo")),
        flag("dryRun"),
    ];
    let response = [
        uid(),
        flag("allowed"),
        pointer("status", status()),
        bytes("patch"),
        pointer("patchType", named(go_type("PatchType"), string())),
        text_map("auditAnnotations"),
        texts("warnings"),
    ];
    let request = pointer("request", object(go_type("AdmissionRequest"), request));
    root(go_type("AdmissionReview"), [request, pointer("response", object(go_type("AdmissionResponse"), response))])
}

fn conversion(version: &str) -> Schema {
    let go_type = |name: &str| format!("{version}.{name}");
    let objects = |name| list(name, named("runtime.RawExtension", Schema::default()));
    let request = object(go_type("ConversionRequest"), [uid(), text("desiredAPIVersion"), objects("objects")]);
    let response = [uid(), objects("convertedObjects"), field("result", status())];
    let response = object(go_type("ConversionResponse"), response);
    root(go_type("ConversionReview"), [pointer("request", request), pointer("response", response)])
}

fn image() -> Schema {
    let container = object("v1alpha1.ImageReviewContainerSpec", [text("image")]);
    let spec = [list("containers", container), text_map("annotations"), text("namespace")];
    let status = [flag("allowed"), text("reason"), text_map("auditAnnotations")];
    root(
        "v1alpha1.ImageReview",
        [
            field("metadata", built_in("io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta")),
            field("spec", object("v1alpha1.ImageReviewSpec", spec)),
            field("status", object("v1alpha1.ImageReviewStatus", status)),
        ],
    )
}

fn uid() -> Field {
    field("uid", named("types.UID", string()))
}

pub(super) fn status() -> Schema {
    built_in("io.k8s.apimachinery.pkg.apis.meta.v1.Status")
}
