//! Configuration of admission plugins.

use std::path::Path;

use admission::PluginConfig;
use apimachinery::{
    Value,
    codec::yaml,
    config::{list, object, pointer, root, text},
    schema,
    schema::{Schema, Shape},
};
use kube_core::admission::{PluginSettings, is_idle};
use registry::features::GateState;

use super::{Findings, manifests};
use crate::flags::Parsed;

/// An admission plugin.
struct Plugin {
    name: &'static str,
    /// Whether it is enabled by default.
    default: bool,
}

const fn row(name: &'static str, default: bool) -> Plugin {
    Plugin { name, default }
}

/// Every admission plugin of v1.36 in the order in which they run.
#[rustfmt::skip]
static PLUGINS: [Plugin; 41] = [
    row("AlwaysAdmit", false),
    row("NamespaceAutoProvision", false),
    row("NamespaceLifecycle", true),
    row("NamespaceExists", false),
    row("LimitPodHardAntiAffinityTopology", false),
    row("LimitRanger", true),
    row("ServiceAccount", true),
    row("NodeRestriction", false),
    row("TaintNodesByCondition", true),
    row("AlwaysPullImages", false),
    row("ImagePolicyWebhook", false),
    row("PodSecurity", true),
    row("PodNodeSelector", false),
    row("Priority", true),
    row("DefaultTolerationSeconds", true),
    row("PodTolerationRestriction", false),
    row("EventRateLimit", false),
    row("ExtendedResourceToleration", false),
    row("DefaultStorageClass", true),
    row("StorageObjectInUseProtection", true),
    row("PodGroupProtection", true),
    row("OwnerReferencesPermissionEnforcement", false),
    row("PersistentVolumeClaimResize", true),
    row("RuntimeClass", true),
    row("CertificateApproval", true),
    row("CertificateSigning", true),
    row("ClusterTrustBundleAttest", true),
    row("CertificateSubjectRestriction", true),
    row("DefaultIngressClass", true),
    row("DenyServiceExternalIPs", false),
    row("PodTopologyLabels", true),
    row("PodGroupWorkloadExists", true),
    row("NodeDeclaredFeatureValidator", true),
    row("JobValidation", true),
    row("PodResizeValidator", true),
    row("MutatingAdmissionPolicy", true),
    row("MutatingAdmissionWebhook", true),
    row("ValidatingAdmissionPolicy", true),
    row("ValidatingAdmissionWebhook", true),
    row("ResourceQuota", true),
    row("AlwaysDeny", false),
];

/// The enabled admission plugins and their settings.
#[derive(Clone, Debug)]
pub struct Admission {
    /// The plugin names, in execution order.
    pub plugins: Vec<&'static str>,
    /// The plugin settings.
    pub settings: PluginSettings,
    /// Configurations of policy and webhook plugins, by name.
    pub configs: Vec<(&'static str, PluginConfig)>,
}

impl Admission {
    pub(super) fn from_flags(flags: &Parsed, features: &GateState, findings: &mut Findings) -> Self {
        let on = flags.list("enable-admission-plugins");
        let off = flags.list("disable-admission-plugins");
        let exactly = flags.list("admission-control");
        if !exactly.is_empty() && (!on.is_empty() || !off.is_empty()) {
            findings.error(
                "admission-control and enable-admission-plugins/disable-admission-plugins flags are mutually exclusive",
            );
        }
        let lists =
            [("enable-admission-plugins", &on), ("disable-admission-plugins", &off), ("admission-control", &exactly)];
        for (flag, list) in lists {
            for name in list.iter().filter(|name| !is_known(name)) {
                findings.error(format!("{flag} plugin {name:?} is unknown"));
            }
        }
        let both: Vec<_> = on.iter().filter(|name| off.contains(name)).map(String::as_str).collect();
        if !both.is_empty() {
            findings.error(format!(
                "[{}] in enable-admission-plugins and disable-admission-plugins overlapped",
                both.join(" ")
            ));
        }
        let features = features.features();
        let has = |list: &[String], name: &str| list.iter().any(|given| given == name);
        let runs = |plugin: &&Plugin| {
            let Plugin { name, default } = plugin;
            let wanted =
                if exactly.is_empty() { has(&on, name) || (*default && !has(&off, name)) } else { has(&exactly, name) };
            wanted && !is_idle(name, &features)
        };
        let plugins: Vec<_> = PLUGINS.iter().filter(runs).map(|plugin| plugin.name).collect();
        let mut settings = PluginSettings {
            not_ready_toleration_seconds: flags.int("default-not-ready-toleration-seconds"),
            unreachable_toleration_seconds: flags.int("default-unreachable-toleration-seconds"),
            features: features.clone(),
            ..PluginSettings::default()
        };
        let mut configs = Vec::new();
        if let Some(file) = findings.file(flags, "admission-control-config-file")
            && let Err(why) = configure(&file, &plugins, (&mut settings, &mut configs), findings)
        {
            findings.error(format!("--admission-control-config-file: failed to read plugin config: {why}"));
        }
        if plugins.contains(&"EventRateLimit") && settings.event_limits.is_none() {
            findings.error(
                "couldn't init admission plugin \"EventRateLimit\": limits: Invalid value: null: must not be empty",
            );
        }
        if plugins.contains(&"ImagePolicyWebhook") && settings.image_policy.is_none() {
            findings.error("couldn't init admission plugin \"ImagePolicyWebhook\": no config specified");
        }
        Self { plugins, settings, configs }
    }
}

/// Reads the admission configuration file. Each plugin's configuration is inline or in a referenced file.
fn configure(
    file: &Path,
    running: &[&'static str],
    (settings, configs): (&mut PluginSettings, &mut Vec<(&'static str, PluginConfig)>),
    findings: &mut Findings,
) -> Result<(), String> {
    let config = read(file)?;
    let kind = (config.str_at(&["apiVersion"]).unwrap_or_default(), config.str_at(&["kind"]).unwrap_or_default());
    let known = ["apiserver.config.k8s.io/v1", "apiserver.k8s.io/v1alpha1"];
    if !known.contains(&kind.0) || kind.1 != "AdmissionConfiguration" {
        return Err(format!("{}: {} {} is no AdmissionConfiguration", file.display(), kind.0, kind.1));
    }
    // As upstream, unknown members are ignored.
    let decoded = schema::decode_text(&shape(kind.0.rsplit('/').next().unwrap_or_default()), config, None);
    let (config, _) = decoded.map_err(|why| format!("{}: {why}", file.display()))?;
    for plugin in config.get("plugins").and_then(Value::as_array).unwrap_or_default() {
        let name = plugin.str_at(&["name"]).unwrap_or_default();
        if !is_known(name) {
            return Err(format!("{}: unknown plugin {name:?}", file.display()));
        }
        let said = match (plugin.get("configuration").filter(|c| !c.is_null()), plugin.str_at(&["path"])) {
            (Some(inline), _) => inline.clone(),
            (None, Some(path)) if !path.is_empty() => read(&file.parent().unwrap_or(Path::new("")).join(path))?,
            _ => continue,
        };
        let Some(plugin) = running.iter().copied().find(|running| *running == name) else {
            findings.warn(format!("--admission-control-config-file: {name} is configured and does not run"));
            continue;
        };
        settings.configure(name, &said).map_err(|why| format!("{name}: {why}"))?;
        match manifests::read(name, &said, &settings.features) {
            Ok(config) => configs.extend(config.map(|config| (plugin, config))),
            Err(why) => findings.error(format!("couldn't init admission plugin {name:?}: {why}")),
        }
    }
    Ok(())
}

/// Returns the file's schema for a version.
fn shape(version: &str) -> Schema {
    let plugin = [text("name"), text("path"), pointer("configuration", Schema::of(Shape::Any))];
    let plugin = object(format!("{version}.AdmissionPluginConfiguration"), plugin);
    root(format!("{version}.AdmissionConfiguration"), [list("plugins", plugin)])
}

fn read(file: &Path) -> Result<Value, String> {
    let text = std::fs::read(file).map_err(|error| format!("{}: {error}", file.display()))?;
    yaml::decode(&text).map_err(|error| format!("{}: {error}", file.display()))
}

fn is_known(name: &str) -> bool {
    PLUGINS.iter().any(|plugin| plugin.name == name)
}
