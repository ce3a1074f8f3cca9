//! Decodes a kubeconfig file as client-go does, and warns of what that ignores.

use std::path::Path;

use apimachinery::{
    Value,
    config::{DocumentError, Untyped, field, flag, list, object, root, text, texts},
    schema::{Field, Schema},
};

use super::error::KubeconfigFault;

/// Decodes the content of the file at `path`, and checks the types of its members.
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
    file.decoded(&shape).map_err(|why| KubeconfigFault::NoObject(why.to_string()))?;
    for warning in file.ignored(&shape) {
        tracing::warn!("{}: {warning}", path.display());
    }
    Ok(file.document)
}

fn shape() -> Schema {
    let any = |name| field(name, Schema::default());
    let extensions = || list("extensions", object("v1.NamedExtension", [text("name"), any("extension")]));
    let of = |go_type: &str, strings: &[&'static str], others: Vec<Field>| {
        object(format!("v1.{go_type}"), strings.iter().copied().map(text).chain(others))
    };
    let named = |plural, go_type: &str, member, shape| list(plural, of(go_type, &["name"], vec![field(member, shape)]));
    let cluster = of(
        "Cluster",
        &["server", "tls-server-name", "certificate-authority", "certificate-authority-data", "proxy-url"],
        vec![flag("insecure-skip-tls-verify"), flag("disable-compression"), extensions()],
    );
    let exec = of(
        "ExecConfig",
        &["command", "apiVersion", "installHint", "interactiveMode"],
        vec![texts("args"), list("env", of("ExecEnvVar", &["name", "value"], Vec::new())), flag("provideClusterInfo")],
    );
    let certificate = ["client-certificate", "client-certificate-data", "client-key", "client-key-data"];
    let secrets = ["token", "tokenFile", "username", "password"];
    let user = of(
        "AuthInfo",
        &[certificate, secrets, ["as", "as-uid", "act-as", "act-as-uid"]].concat(),
        vec![
            texts("as-groups"),
            texts("act-as-groups"),
            any("as-user-extra"),
            any("act-as-user-extra"),
            any("auth-provider"),
            field("exec", exec),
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
            any("preferences"),
            extensions(),
        ],
    )
}
