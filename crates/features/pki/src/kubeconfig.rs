//! Renders self-contained kubeconfigs.

use std::path::Path;

use base64::{Engine as _, engine::general_purpose::STANDARD};

/// Where a server is, and how a client verifies it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cluster {
    /// The URL.
    pub server: String,
    /// The name to ask for in the TLS handshake, if not the URL's host.
    pub server_name: Option<String>,
    /// The CA bundle, as PEM.
    pub authorities: Vec<u8>,
}

/// A client certificate and its key, as PEM.
pub struct Credentials {
    /// The client certificate, as PEM.
    pub certificate: Vec<u8>,
    /// Its private key, as PEM.
    pub key: Vec<u8>,
}

/// What a kubeconfig calls its entries. Of those with the same name, a merge keeps only one.
pub struct EntryNames {
    /// The cluster's name.
    pub cluster: String,
    /// The name of the credentials.
    pub user: String,
    /// The context's name.
    pub context: String,
    /// The context's namespace, if it has one.
    pub namespace: Option<String>,
}

impl EntryNames {
    /// The name of a cluster that was given none.
    pub const LOCAL: &str = "local";

    /// Returns the names for a user, with a cluster and a context that are called [`Self::LOCAL`].
    pub fn local(user: &str) -> Self {
        EntryNames { cluster: Self::LOCAL.into(), user: user.into(), context: Self::LOCAL.into(), namespace: None }
    }
}

impl Cluster {
    /// Reads the cluster back from a kubeconfig that [`Cluster::kubeconfig`] rendered with [`EntryNames::local`].
    pub fn read(path: &Path) -> Option<Self> {
        let document = apimachinery::config::read_document(&std::fs::read(path).ok()?).ok()?;
        let clusters = document.get("clusters")?.as_array()?;
        let cluster =
            clusters.iter().find(|entry| entry.str_at(&["name"]) == Some(EntryNames::LOCAL))?.get("cluster")?;
        Some(Cluster {
            server: cluster.str_at(&["server"])?.to_owned(),
            server_name: cluster.str_at(&["tls-server-name"]).map(str::to_owned),
            authorities: apimachinery::codec::base64::decode(cluster.str_at(&["certificate-authority-data"])?).ok()?,
        })
    }

    /// Renders a kubeconfig with one context.
    pub fn kubeconfig(&self, names: &EntryNames, credentials: &Credentials) -> String {
        let (certificate, key) = (STANDARD.encode(&credentials.certificate), STANDARD.encode(&credentials.key));
        self.render(names, &format!("client-certificate-data: {certificate}\n    client-key-data: {key}"))
    }

    /// Renders a kubeconfig with a bearer token and a default namespace.
    pub fn kubeconfig_with_token(&self, user: &str, token: &str, namespace: &str) -> String {
        let names = EntryNames { namespace: Some(namespace.to_owned()), ..EntryNames::local(user) };
        self.render(&names, &format!("token: {}", scalar(token)))
    }

    fn render(&self, names: &EntryNames, credentials: &str) -> String {
        let namespace =
            names.namespace.as_deref().map(|name| format!("\n    namespace: {}", scalar(name))).unwrap_or_default();
        let server_name = self.server_name.as_ref().map(|name| format!("\n    tls-server-name: {}", scalar(name)));
        format!(
            "apiVersion: v1
kind: Config
clusters:
- name: {cluster}
  cluster:
    server: {server}{server_name}
    certificate-authority-data: {ca}
users:
- name: {user}
  user:
    {credentials}
contexts:
- name: {context}
  context:
    cluster: {cluster}
    user: {user}{namespace}
current-context: {context}
",
            server = scalar(&self.server),
            server_name = server_name.unwrap_or_default(),
            cluster = scalar(&names.cluster),
            user = scalar(&names.user),
            context = scalar(&names.context),
            ca = STANDARD.encode(&self.authorities),
        )
    }
}

/// Renders a YAML string on one line. It is quoted unless it clearly cannot be read as anything else.
fn scalar(text: &str) -> String {
    const KEYWORDS: [&str; 9] = ["y", "n", "yes", "no", "on", "off", "true", "false", "null"];
    let is_plain = text.starts_with(|c: char| c.is_ascii_alphabetic())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "-_.@:/[]".contains(c))
        && !text.ends_with(':')
        && !KEYWORDS.iter().any(|keyword| text.eq_ignore_ascii_case(keyword));
    if is_plain {
        return text.to_owned();
    }
    let escape = |c: char| match c {
        '"' | '\\' => format!("\\{c}"),
        ' '..='~' => c.to_string(),
        _ => format!("\\U{:08X}", u32::from(c)),
    };
    format!("\"{}\"", text.chars().map(escape).collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_stay_text() {
        for name in ["jane", "No", "~", "1e3", "a:", "a: b #c", "*x", "a\nb: c", "\"\\", " é\u{85}\u{2028}😀\u{7f} "]
        {
            let document = apimachinery::config::read_document(format!("name: {}", scalar(name)).as_bytes());
            assert_eq!(document.expect(name).str_at(&["name"]), Some(name));
        }
    }
}
