//! Decodes a kubeconfig file as client-go does, and warns of what that ignores.

use std::path::Path;

use apimachinery::{
    Value,
    config::{DocumentError, Untyped, bytes, field, flag, list, map, object, pointer, root, text, text_map, texts},
    schema::{Field, Schema},
};

use super::error::KubeconfigFault;

/// Decodes the content of the file at `path`.
pub(super) fn decode(path: &Path, content: &[u8]) -> Result<Value, KubeconfigFault> {
    let file = Untyped::parse_yaml(content).map_err(|error| match error {
        DocumentError::Json(error) => KubeconfigFault::Json(error),
        DocumentError::Yaml(error) => KubeconfigFault::Yaml(error),
        other => KubeconfigFault::NoObject(other.to_string()),
    })?;
    if !matches!(file.api_version.as_str(), "" | "v1") || !matches!(file.kind.as_str(), "" | "Config") {
        return Err(KubeconfigFault::UnknownKind { kind: file.kind, version: file.api_version });
    }
    let (file, shape) = (file.confidential(), shape());
    let document = file.decoded(&shape).map_err(|why| KubeconfigFault::NoObject(why.to_string()))?;
    for warning in file.ignored(&shape) {
        tracing::warn!("{}: {warning}", path.display());
    }
    Ok(document)
}

fn shape() -> Schema {
    let extensions =
        || list("extensions", object("v1.NamedExtension", [text("name"), field("extension", Schema::default())]));
    let of = |go_type: &str, strings: &[&'static str], others: Vec<Field>| {
        object(format!("v1.{go_type}"), strings.iter().copied().map(text).chain(others))
    };
    let named = |plural, go_type: &str, member, shape| list(plural, of(go_type, &["name"], vec![field(member, shape)]));
    let cluster = of(
        "Cluster",
        &["server", "tls-server-name", "certificate-authority", "proxy-url"],
        vec![
            bytes("certificate-authority-data"),
            flag("insecure-skip-tls-verify"),
            flag("disable-compression"),
            extensions(),
        ],
    );
    let exec = of(
        "ExecConfig",
        &["command", "apiVersion", "installHint", "interactiveMode"],
        vec![texts("args"), list("env", of("ExecEnvVar", &["name", "value"], Vec::new())), flag("provideClusterInfo")],
    );
    let credentials = ["client-certificate", "client-key", "token", "tokenFile", "username", "password"];
    let extra = |name| map(name, texts("").schema);
    let user = of(
        "AuthInfo",
        &[&credentials[..], &["as", "as-uid", "act-as", "act-as-uid"][..]].concat(),
        vec![
            bytes("client-certificate-data"),
            bytes("client-key-data"),
            texts("as-groups"),
            texts("act-as-groups"),
            extra("as-user-extra"),
            extra("act-as-user-extra"),
            pointer("auth-provider", of("AuthProviderConfig", &["name"], vec![text_map("config")])),
            pointer("exec", exec),
            extensions(),
        ],
    );
    root(
        "v1.Config",
        [
            named("clusters", "NamedCluster", "cluster", cluster),
            named("users", "NamedAuthInfo", "user", user),
            named(
                "contexts",
                "NamedContext",
                "context",
                of("Context", &["cluster", "user", "namespace"], vec![extensions()]),
            ),
            text("current-context"),
            field("preferences", of("Preferences", &[], vec![flag("colors"), extensions()])),
            extensions(),
        ],
    )
}
