//! The types of the admission plugins' own configurations, and how strictly upstream decodes each.

use std::sync::Arc;

use apimachinery::{
    Value,
    config::{
        MisspelledKey, Untyped, Warning, field, flag, int32, list, misspelled_key, nearest, object, root, text, texts,
    },
    fields::items,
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
/// The key below [`SELECTORS`] that is not the name of a namespace.
const CLUSTER_SELECTOR: &str = "clusterDefaultNodeSelector";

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
        (Err(why), _) => return Err(why.to_string()),
    };
    let (api_version, kind) = (file.api_version.clone(), file.kind.clone());
    let mut config = if matches!(decoding, Decoding::Strict) {
        file.shaped(&shape).map_err(|why| why.to_string())?
    } else {
        if let Some(mistake) = lost_restriction(name, &file, &shape) {
            return Err(mistake.to_string());
        }
        config_files::warn(&section.path, file.dropped(&shape));
        file.decoded(&shape).map_err(|why| why.to_string())?
    };
    config.set(&["apiVersion"], api_version);
    config.set(&["kind"], kind);
    if let Some(mistake) = misspelled_limited_resource(&config) {
        return Err(mistake);
    }
    settings.configure(name, &config).map(drop).map_err(|why| why.to_string())
}

/// Finds an ignored field that was meant to restrict pods. Differs: upstream runs without the restriction.
fn lost_restriction(plugin: &str, file: &Untyped, shape: &Schema) -> Option<Warning> {
    match (plugin, file.document.get(SELECTORS).and_then(Value::as_object)) {
        ("PodTolerationRestriction", _) => Some(file.warning("", misspelled_key(&file.document, shape)?.to_string())),
        ("PodNodeSelector", None) => {
            let ignored = file.dropped(shape).into_iter().next()?;
            let cause = format!("{} (the selectors belong below {SELECTORS}, which has none)", ignored.cause);
            Some(Warning { cause, ..ignored })
        }
        ("PodNodeSelector", Some(selectors)) if selectors.get(CLUSTER_SELECTOR).is_none() => {
            let (given, _) = selectors.iter().find(|(key, _)| nearest(key, [CLUSTER_SELECTOR]).is_some())?;
            let mistake = MisspelledKey { given: given.clone(), meant: CLUSTER_SELECTOR.into() };
            Some(file.warning(&format!("{SELECTORS}.{given}"), mistake.to_string()))
        }
        _ => None,
    }
}

/// Finds a misspelled built-in resource in ResourceQuota's configuration. Differs: upstream then limits nothing.
fn misspelled_limited_resource(config: &Value) -> Option<String> {
    items(config, &["limitedResources"]).iter().enumerate().find_map(|(index, limited)| {
        let group = limited.str_at(&["apiGroup"]).unwrap_or_default();
        let miss = crate::files::built_in().near_miss(group, limited.str_at(&["resource"])?)?;
        miss.meant.is_some().then(|| format!("limitedResources[{index}]: {}", miss.cause))
    })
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
