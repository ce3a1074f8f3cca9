//! The types of the admission plugins' own configurations, and how strictly upstream decodes each.

use std::sync::Arc;

use apimachinery::{
    Value,
    config::{Untyped, field, flag, int32, list, object, root, text, texts},
    schema::{IntFormat, Schema, Shape, builtin},
};
use generic_server::config_files;
use kube_core::admission::PluginOptions;

use super::admission_file::Section;

/// How upstream decodes a configuration.
#[derive(Clone, Copy)]
enum Decoding {
    /// Unknown and duplicate fields are errors.
    Strict,
    /// They are ignored.
    Lenient,
    /// They are ignored, keys match in any case, and the type is not declared.
    Unversioned,
}

/// A plugin that takes a configuration.
struct Plugin(&'static str, Decoding, fn() -> Schema);

const PLUGINS: [Plugin; 6] = [
    Plugin("EventRateLimit", Decoding::Lenient, event_limits),
    Plugin("ImagePolicyWebhook", Decoding::Unversioned, image_policy),
    Plugin("PodNodeSelector", Decoding::Unversioned, node_selectors),
    Plugin("PodSecurity", Decoding::Strict, pod_security),
    Plugin("PodTolerationRestriction", Decoding::Lenient, tolerations),
    Plugin("ResourceQuota", Decoding::Strict, quota),
];

const IMAGES: &str = "imagePolicy";
const SELECTORS: &str = "podNodeSelectorPluginConfig";

/// The plugins whose configurations declare no type, and their keys. One file may serve both.
pub(super) const UNVERSIONED: [(&str, &str); 2] = [("ImagePolicyWebhook", IMAGES), ("PodNodeSelector", SELECTORS)];

/// Returns whether [`configure`] handles a plugin.
pub(super) fn is_for(plugin: &str) -> bool {
    PLUGINS.iter().any(|known| known.0 == plugin)
}

/// Decodes a plugin's configuration and applies it to the settings.
pub(super) fn configure(section: &Section, settings: &mut PluginOptions) -> Result<(), String> {
    let Some(Plugin(name, decoding, shape)) = PLUGINS.iter().find(|known| known.0 == section.plugin) else {
        return Ok(());
    };
    let (shape, file) = (shape(), section.file.clone());
    let file = match (file, decoding) {
        (Ok(file), Decoding::Unversioned) => file.folded(&shape),
        (Ok(file), _) => file.typed().map_err(|why| why.to_string())?,
        (Err(why), _) if *name == "PodNodeSelector" => {
            tracing::warn!("{}: {why}: PodNodeSelector runs without its configuration", section.path.display());
            return Ok(());
        }
        (Err(why), _) => return Err(why.to_string()),
    };
    let (api_version, kind) = (file.api_version.clone(), file.kind.clone());
    let mut config = if matches!(decoding, Decoding::Strict) {
        file.shaped(&shape).map_err(|why| why.to_string())?
    } else {
        config_files::warn(&section.path, file.dropped(&shape));
        match *name {
            "PodNodeSelector" => usable_selectors(section, &file),
            _ => file.decoded(&shape).map_err(|why| why.to_string())?,
        }
    };
    config.set(&["apiVersion"], api_version);
    config.set(&["kind"], kind);
    settings.configure(name, &config).map(drop).map_err(|why| why.to_string())
}

/// Returns PodNodeSelector's configuration without the entries that are not strings, which upstream skips too.
fn usable_selectors(section: &Section, file: &Untyped) -> Value {
    let warn = |path: &str, cause: String| config_files::warn(&section.path, [file.warning(path, cause)]);
    let mut config = Value::object();
    let Some(selectors) = file.document.get(SELECTORS).and_then(Value::as_object) else {
        warn(SELECTORS, format!("{SELECTORS} is missing or not a map, so PodNodeSelector has no selectors"));
        return config;
    };
    for (namespace, selector) in selectors {
        match selector {
            Value::String(_) => config.set(&[SELECTORS, namespace], selector.clone()),
            Value::Null => {}
            _ => warn(
                &format!("{SELECTORS}.{namespace}"),
                format!("the selector for {namespace:?} is not a string and is ignored"),
            ),
        }
    }
    config
}

fn event_limits() -> Schema {
    let limit = object("v1alpha1.Limit", [text("type"), int32("qps"), int32("burst"), int32("cacheSize")]);
    root("v1alpha1.Configuration", [list("limits", limit)])
}

fn image_policy() -> Schema {
    let number = |name| field(name, Schema::of(Shape::Integer(IntFormat::Int64)));
    let fields =
        [text("kubeConfigFile"), number("allowTTL"), number("denyTTL"), number("retryBackoff"), flag("defaultAllow")];
    let policy = object("imagepolicy.imagePolicyWebhookConfig", fields);
    root("imagepolicy.AdmissionConfig", [field(IMAGES, policy), field(SELECTORS, Schema::default())])
}

fn node_selectors() -> Schema {
    let selectors = Schema::of(Shape::Map(Arc::new(Schema::of(Shape::String(Default::default())))));
    root("podnodeselector.pluginConfig", [field(SELECTORS, selectors), field(IMAGES, Schema::default())])
}

fn pod_security() -> Schema {
    let defaults = ["enforce", "enforce-version", "audit", "audit-version", "warn", "warn-version"].map(text);
    let exemptions = ["usernames", "namespaces", "runtimeClasses"].map(texts);
    root(
        "v1.PodSecurityConfiguration",
        [
            field("defaults", object("v1.PodSecurityDefaults", defaults)),
            field("exemptions", object("v1.PodSecurityExemptions", exemptions)),
        ],
    )
}

fn tolerations() -> Schema {
    root("v1alpha1.Configuration", ["default", "whitelist"].map(|name| list(name, core_type("Toleration"))))
}

fn quota() -> Schema {
    let scopes = list("matchScopes", core_type("ScopedResourceSelectorRequirement"));
    let limited = object("v1.LimitedResource", [text("apiGroup"), text("resource"), texts("matchContains"), scopes]);
    root("v1.Configuration", [list("limitedResources", limited)])
}

fn core_type(name: &str) -> Schema {
    Schema::of(Shape::Ref(builtin::by_name(&format!("io.k8s.api.core.v1.{name}")).expect("the table has core's types")))
}
