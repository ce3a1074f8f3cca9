//! Reads the directories of static policy and webhook manifests from the corresponding admission plugin configurations.

use std::{path::Path, sync::Arc};

use admission::{PluginConfig, StaticOrder};
use apimachinery::{
    compatibility::Change,
    config::{Untyped, root, text},
    meta::FieldError,
};
use outbound::WebhookUsers;
use registry::features::{FeatureGate, Features};

/// The configuration kind of one plugin.
struct Kind {
    plugin: &'static str,
    kind: &'static str,
    go_type: &'static str,
    /// The location of upstream's scheme, as shown in its errors.
    registry: &'static str,
}

const GATE: FeatureGate = FeatureGate::ManifestBasedAdmissionControlConfig;
const POLICIES: &str = "pkg/admission/plugin/policy/config/config.go:32";
const WEBHOOKS: &str = "pkg/admission/plugin/webhook/config/kubeconfig.go:34";
const MOVED_WEBHOOKS: &str = "pkg/admission/plugin/webhook/config/kubeconfig.go:37";

const KINDS: [Kind; 4] = [
    Kind {
        plugin: "ValidatingAdmissionPolicy",
        kind: "ValidatingAdmissionPolicyConfiguration",
        go_type: "ValidatingAdmissionPolicyConfiguration",
        registry: POLICIES,
    },
    Kind {
        plugin: "MutatingAdmissionPolicy",
        kind: "MutatingAdmissionPolicyConfiguration",
        go_type: "MutatingAdmissionPolicyConfiguration",
        registry: POLICIES,
    },
    Kind {
        plugin: "ValidatingAdmissionWebhook",
        kind: "WebhookAdmissionConfiguration",
        go_type: "WebhookAdmission",
        registry: WEBHOOKS,
    },
    Kind {
        plugin: "MutatingAdmissionWebhook",
        kind: "WebhookAdmissionConfiguration",
        go_type: "WebhookAdmission",
        registry: WEBHOOKS,
    },
];

/// Returns whether a plugin is a policy or webhook plugin.
pub(super) fn is_for(plugin: &str) -> bool {
    KINDS.iter().any(|kind| kind.plugin == plugin)
}

/// Parses a plugin's configuration; `None` if it is not a policy or webhook plugin.
///
/// # Errors
/// The configuration is invalid.
pub(super) fn read(plugin: &str, file: Untyped, features: &Features) -> Result<Option<PluginConfig>, String> {
    let Some(kind) = KINDS.iter().find(|kind| kind.plugin == plugin) else { return Ok(None) };
    let mut untyped = file.typed().map_err(|why| why.to_string())?;
    let scheme = match kind.registry {
        WEBHOOKS if features.enabled(Change::AdmissionSchemesMoved) => MOVED_WEBHOOKS,
        scheme => scheme,
    };
    // The type's earlier name, which Kubernetes 1.34 still reads.
    if untyped.api_version == "apiserver.config.k8s.io/v1alpha1" && untyped.kind == "WebhookAdmission" {
        untyped.api_version = "apiserver.config.k8s.io/v1".to_owned();
        untyped.kind = "WebhookAdmissionConfiguration".to_owned();
    }
    if untyped.api_version != "apiserver.config.k8s.io/v1" || KINDS.iter().all(|known| known.kind != untyped.kind) {
        return Err(untyped.unregistered(scheme).to_string());
    }
    if untyped.kind != kind.kind {
        return match KINDS.iter().find(|known| known.kind == untyped.kind && known.registry == kind.registry) {
            Some(other) => Err(format!("unexpected type: *policyconfig.{}", other.go_type)),
            None => Err(untyped.unregistered(scheme).to_string()),
        };
    }
    let fields = match kind.registry {
        WEBHOOKS if features.enabled(Change::StaticWebhookOrder) => {
            vec![text("kubeConfigFile"), text("staticManifestsDir"), text("staticOrder")]
        }
        WEBHOOKS => vec![text("kubeConfigFile"), text("staticManifestsDir")],
        _ => vec![text("staticManifestsDir")],
    };
    let read = untyped.shaped(&root(format!("v1.{}", kind.go_type), fields)).map_err(|why| why.to_string())?;
    let named = |member: &str| read.str_at(&[member]).unwrap_or_default().to_owned();
    let (users, directory) = (named("kubeConfigFile"), named("staticManifestsDir"));
    if !users.is_empty() && !users.starts_with('/') {
        let why = FieldError::invalid("kubeConfigFile", users.as_str(), "must be an absolute file path");
        return Err(why.to_string());
    }
    if !directory.is_empty() {
        check(&directory, features).map_err(|error| error.to_string())?;
    }
    let order = static_order(plugin, &named("staticOrder"), &directory, features).map_err(|error| error.to_string())?;
    Ok(Some(PluginConfig {
        order,
        directory: (!directory.is_empty()).then(|| directory.into()),
        users: match users.is_empty() {
            true => None,
            false => Some(Arc::new(WebhookUsers::load(Path::new(&users)).map_err(|error| error.to_string())?)),
        },
    }))
}

/// Reads `staticOrder`, which places the webhooks of `directory`.
fn static_order(plugin: &str, given: &str, directory: &str, features: &Features) -> Result<StaticOrder, FieldError> {
    const FIELD: &str = "staticOrder";
    if given.is_empty() {
        return Ok(StaticOrder::default());
    }
    if !features.enabled(GATE) {
        return Err(FieldError::forbidden(FIELD, format!("{FIELD} requires the {GATE} feature gate to be enabled")));
    }

    let Some(order) = StaticOrder::ALL.into_iter().find(|order| order.name() == given) else {
        return Err(FieldError::not_supported(FIELD, given, StaticOrder::ALL.map(StaticOrder::name)));
    };
    if directory.is_empty() {
        return Err(FieldError::invalid(FIELD, given, "may only be set when staticManifestsDir is set"));
    }
    // Validating webhooks are called all at once, so another order could not be kept.
    if plugin == "ValidatingAdmissionWebhook" && order != StaticOrder::StaticFirst {
        return Err(FieldError::invalid(FIELD, given, format!("only \"StaticFirst\" is supported by {plugin}")));
    }
    Ok(order)
}

fn check(directory: &str, features: &Features) -> Result<(), FieldError> {
    const FIELD: &str = "staticManifestsDir";
    if !features.enabled(GATE) {
        return Err(FieldError::forbidden(FIELD, format!("{FIELD} requires the {GATE} feature gate to be enabled")));
    }
    let invalid = |why: &str| Err(FieldError::invalid(FIELD, directory, why));
    if !directory.starts_with('/') {
        return invalid("must be an absolute file path");
    }
    match std::fs::metadata(directory) {
        Err(error) => {
            let why = generic_server::config_files::plain_io_error(&error).to_lowercase();
            invalid(&format!("unable to read: stat {directory}: {why}"))
        }
        Ok(meta) if !meta.is_dir() => invalid("must be a directory"),
        Ok(_) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use apimachinery::{Value, codec::json, object};

    use super::*;

    fn said(kind: &str, directory: &str) -> Value {
        object! {
            "apiVersion" => "apiserver.config.k8s.io/v1", "kind" => kind, "staticManifestsDir" => directory,
        }
    }

    /// Returns the directory that a plugin is configured to read.
    fn directory(plugin: &str, said: &Value, features: &Features) -> Result<Option<PathBuf>, String> {
        let file = Untyped::parse(&json::encode(said)).expect("an object");
        read(plugin, file, features).map(|config| config.unwrap_or_default().directory)
    }

    #[test]
    fn a_directory_is_read_where_the_gate_is_on() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().to_str().expect("text");
        let (on, off) = (Features::from_iter([GATE.name()]), Features::default());
        for kind in KINDS {
            let said = said(kind.kind, path);
            assert_eq!(directory(kind.plugin, &said, &on), Ok(Some(dir.path().into())), "{}", kind.plugin);
            let why = "staticManifestsDir: Forbidden: staticManifestsDir requires the ManifestBasedAdmissionControlConfig \
                       feature gate to be enabled";
            assert_eq!(directory(kind.plugin, &said, &off), Err(why.to_owned()), "{}", kind.plugin);
            let nothing = self::said(kind.kind, "");
            assert_eq!(directory(kind.plugin, &nothing, &off), Ok(None), "{}", kind.plugin);
        }
        assert_eq!(directory("PodSecurity", &object! {}, &off), Ok(None));
    }

    #[test]
    fn static_order_is_validated() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().to_str().expect("text");
        let order = |plugin: &str, directory: &str, given: &str, features: &Features| {
            let mut config = said("WebhookAdmissionConfiguration", directory);
            config.set(&["staticOrder"], given);
            let file = Untyped::parse(&json::encode(&config)).expect("an object");
            match read(plugin, file, features) {
                Ok(config) => config.expect("a webhook plugin").order.name().to_owned(),
                Err(error) => error,
            }
        };

        let mutating = "MutatingAdmissionWebhook";
        let validating = "ValidatingAdmissionWebhook";
        for (plugin, directory, given, expect) in [
            (mutating, path, "", "StaticFirst"),
            (mutating, path, "ByName", "ByName"),
            (mutating, path, "StaticLast", "StaticLast"),
            (validating, path, "StaticFirst", "StaticFirst"),
            (
                mutating,
                path,
                "last",
                r#"staticOrder: Unsupported value: "last": supported values: "ByName", "StaticFirst", "StaticLast""#,
            ),
            (
                mutating,
                "",
                "ByName",
                r#"staticOrder: Invalid value: "ByName": may only be set when staticManifestsDir is set"#,
            ),
            (
                validating,
                path,
                "ByName",
                r#"staticOrder: Invalid value: "ByName": only "StaticFirst" is supported by ValidatingAdmissionWebhook"#,
            ),
        ] {
            assert_eq!(order(plugin, directory, given, &Features::of_release(38)), expect);
        }

        let without_gate = Features::from_iter([Change::StaticWebhookOrder.name()]);
        assert!(order(mutating, "", "ByName", &without_gate).starts_with("staticOrder: Forbidden: "));
        assert!(order(mutating, path, "ByName", &Features::of_release(37)).contains("unknown field \"staticOrder\""));
    }

    #[test]
    fn what_is_no_such_configuration_is_refused() {
        let on = Features::from_iter([GATE.name()]);
        let check = |plugin: &str, said: Value, expect: &str| {
            assert_eq!(directory(plugin, &said, &on), Err(expect.to_owned()), "{plugin} {said:?}");
        };
        let (policy, webhook) = ("ValidatingAdmissionPolicy", "MutatingAdmissionWebhook");
        let kind = "ValidatingAdmissionPolicyConfiguration";
        check(policy, said(kind, "x"), "staticManifestsDir: Invalid value: \"x\": must be an absolute file path");
        check(
            policy,
            said(kind, "/nowhere/x"),
            "staticManifestsDir: Invalid value: \"/nowhere/x\": unable to read: stat /nowhere/x: no such file or directory",
        );
        check(
            policy,
            said(kind, "/etc/passwd"),
            "staticManifestsDir: Invalid value: \"/etc/passwd\": must be a directory",
        );
        check(
            policy,
            said("MutatingAdmissionPolicyConfiguration", ""),
            "unexpected type: *policyconfig.MutatingAdmissionPolicyConfiguration",
        );
        check(
            webhook,
            said(kind, ""),
            "no kind \"ValidatingAdmissionPolicyConfiguration\" is registered for version \"apiserver.config.k8s.io/v1\" in scheme \
             \"pkg/admission/plugin/webhook/config/kubeconfig.go:34\"",
        );
        let mut users = said("WebhookAdmissionConfiguration", "");
        users.set(&["kubeConfigFile"], "x");
        check(webhook, users, "kubeConfigFile: Invalid value: \"x\": must be an absolute file path");
        let mut unknown = said(kind, "");
        unknown.set(&["other"], 1);
        check(policy, unknown, "strict decoding error: unknown field \"other\" (line 1)");
    }
}
