//! Configuration of admission plugins.

use std::path::Path;

use admission::PluginConfig;
use apimachinery::{config::suggestion, go_text::quote};
use authz::config::AuthorizerType;
use flags::Parsed;
use kube_core::admission::{PluginOptions, is_absent, is_idle};
use registry::features::GateState;

use super::{Authorization, Findings, admission_file, manifests, plugin_files};

/// An admission plugin.
struct Plugin {
    name: &'static str,
    /// Whether it is enabled by default.
    default: bool,
}

const fn row(name: &'static str, default: bool) -> Plugin {
    Plugin { name, default }
}

/// Every admission plugin, in the order in which they run.
#[rustfmt::skip]
static PLUGINS: [Plugin; 42] = [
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
    row("AuthorizationConditionsEnforcer", true),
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
    pub settings: PluginOptions,
    /// Configurations of policy and webhook plugins, by name.
    pub configs: Vec<(&'static str, PluginConfig)>,
}

impl Admission {
    pub(super) fn from_flags(
        flags: &Parsed,
        authorization: &Authorization,
        features: &GateState,
        findings: &mut Findings,
    ) -> Self {
        let on = flags.list("enable-admission-plugins");
        let off = flags.list("disable-admission-plugins");
        let exactly = flags.list("admission-control");
        let is_exact = flags.is_given("admission-control");
        if is_exact && exactly.is_empty() {
            findings.warn(
                "--admission-control is empty, so the default admission plugins are off, including PodSecurity, \
                 quotas, policies and webhooks; remove the flag to run them",
            );
        }
        if is_exact && (!on.is_empty() || off.iter().any(|name| name != "NodeRestriction")) {
            findings.error(
                "admission-control and enable-admission-plugins/disable-admission-plugins flags are mutually exclusive",
            );
        }
        let features = features.features();
        let known = || PLUGINS.iter().filter(|plugin| !is_absent(plugin.name, &features));
        let lists =
            [("enable-admission-plugins", &on), ("disable-admission-plugins", &off), ("admission-control", &exactly)];
        for (flag, list) in lists {
            for name in list.iter().filter(|name| known().all(|plugin| plugin.name != name.as_str())) {
                let meant = suggestion(name, known().map(|plugin| plugin.name));
                findings.error(format!("{flag} plugin {} is unknown{meant}", quote(name)));
            }
        }
        let both: Vec<_> = on.iter().filter(|name| off.contains(name)).map(String::as_str).collect();
        if !both.is_empty() {
            findings.error(format!(
                "[{}] in enable-admission-plugins and disable-admission-plugins overlapped",
                both.join(" ")
            ));
        }
        let has = |list: &[String], name: &str| list.iter().any(|given| given == name);
        let runs = |plugin: &&Plugin| {
            let Plugin { name, default } = plugin;
            let wanted = if is_exact { has(&exactly, name) } else { has(&on, name) || (*default && !has(&off, name)) };
            // Differs: without this plugin, a node can create a pod that makes the Node authorizer give it any Secret.
            let is_implied = *name == "NodeRestriction" && authorization.has(AuthorizerType::Node) && !has(&off, name);
            (wanted || is_implied) && !is_idle(name, &features)
        };
        let plugins: Vec<_> = known().filter(runs).map(|plugin| plugin.name).collect();
        let mut settings = PluginOptions::default();
        settings.not_ready_toleration_seconds = flags.int("default-not-ready-toleration-seconds");
        settings.unreachable_toleration_seconds = flags.int("default-unreachable-toleration-seconds");
        settings.features = features.clone();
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
    (settings, configs): (&mut PluginOptions, &mut Vec<(&'static str, PluginConfig)>),
    findings: &mut Findings,
) -> Result<(), String> {
    for section in admission_file::read(file, &PLUGINS.each_ref().map(|plugin| plugin.name), running)? {
        let (name, path) = (section.plugin, section.path.display());
        if !manifests::is_for(name) {
            plugin_files::configure(&section, settings).map_err(|why| format!("{path}: {name}: {why}"))?;
            continue;
        }
        let file = section.file.map_err(|why| why.to_string());
        match file.and_then(|file| manifests::read(name, file, &settings.features)) {
            Ok(config) => configs.extend(config.map(|config| (name, config))),
            Err(why) => findings.error(format!("couldn't init admission plugin {name:?}: {why}: from file {path}")),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn help_lists_every_plugin() {
        for Plugin { name, default } in &PLUGINS {
            let flag = if *default { "disable-admission-plugins" } else { "enable-admission-plugins" };
            let help = crate::flags::FLAGS.iter().find(|known| known.name == flag).expect("a flag").help;
            assert!(help.split([' ', ',', '.']).any(|word| word == *name), "--{flag} lacks {name}");
        }
    }
}
