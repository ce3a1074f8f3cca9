//! Reads the `cluster` of a kubeconfig file.

use apimachinery::{
    Value,
    meta::{go_text::quote, go_url::GoUrl},
    object,
};

use super::{Credentials, KubeconfigFault, Part, Settings};
use crate::forward_proxy::{ProxyUrl, user_info};

/// The name of the extension that is passed to credential plugins.
const EXEC_EXTENSION: &str = "client.authentication.k8s.io/exec";

impl Part<'_> {
    /// Adds this cluster to settings that already have their user, whose credentials depend on the server's URL.
    pub(super) fn cluster(&self, settings: &mut Settings) -> Result<(), KubeconfigFault> {
        let server = self.text("server");
        if server.is_empty() {
            return Err(KubeconfigFault::NoServer(self.of.to_owned()));
        }
        settings.cluster = self.of.to_owned();
        settings.proxy = self.proxy()?;
        settings.disables_compression = self.flag("disable-compression");
        let config = &mut settings.config;
        config.server_name = Some(self.text("tls-server-name")).filter(|name| !name.is_empty());
        config.insecure = self.flag("insecure-skip-tls-verify");
        config.authorities = self.source("certificate-authority", "certificate-authority-data")?;
        if config.insecure && config.authorities.is_some() {
            return Err(KubeconfigFault::InsecureAuthorities);
        }
        let server = with_scheme(&server, config.insecure || config.authorities.is_some())?;
        settings.set_server(&GoUrl::parse(&server).expect("it was parsed before"));
        settings.cluster_info = self.cluster_info(&settings.config.server)?;
        Ok(())
    }

    fn proxy(&self) -> Result<Option<ProxyUrl>, KubeconfigFault> {
        let url = self.text("proxy-url");
        if url.is_empty() {
            return Ok(None);
        }
        ProxyUrl::parse(&url).map(Some).ok_or_else(|| {
            let (url, name) = (quote(&redacted(&url)), quote(self.of));
            let why = "must be an http, https, or socks5 URL";
            KubeconfigFault::NoObject(format!("invalid 'proxy-url' {url} for cluster {name}: {why}"))
        })
    }

    /// Describes the cluster for credential plugins, except for its CAs.
    fn cluster_info(&self, server: &str) -> Result<Value, KubeconfigFault> {
        let mut info = object! { "server" => server };
        for key in ["tls-server-name", "insecure-skip-tls-verify", "proxy-url", "disable-compression"] {
            let is_set = |value: &&Value| value.as_str() != Some("") && value.as_bool() != Some(false);
            if let Some(value) = self.member(key).filter(is_set) {
                info.set(&[key], value.clone());
            }
        }
        if let Some(extension) = self.named("extensions", "extension", EXEC_EXTENSION)? {
            info.set(&["config"], extension.value.clone());
        }
        Ok(info)
    }
}

impl Settings {
    fn set_server(&mut self, url: &GoUrl<'_>) {
        let config = &mut self.config;
        config.server = format!("{}://{}{}", url.scheme, url.host, url.escaped_path().trim_end_matches('/'));
        if !url.query.is_empty() || !url.fragment.is_empty() {
            self.ignored.push("the query and fragment of the server's URL");
        }
        if url.scheme == "http" {
            if config.credentials != Credentials::None || config.identity.is_some() || self.exec.is_some() {
                self.ignored.push("the user's credentials, which are sent only over TLS");
            }
            (config.credentials, config.identity, self.exec) = (Credentials::None, None, None);
        }
        if let Some((user, password)) = url.user.map(user_info) {
            if config.credentials != Credentials::None || self.exec.is_some() {
                self.ignored.push("the user's token or password, because the server's URL has credentials");
            }
            let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
            config.credentials = Credentials::Basic(text(&user), text(&password));
        }
    }
}

/// Parses a URL that has a scheme and a host.
fn whole(text: &str) -> Option<GoUrl<'_>> {
    GoUrl::parse(text).ok().filter(|url| !url.scheme.is_empty() && !url.host.is_empty())
}

/// Returns the valid URL of a server, which may be given as just a host and port.
fn with_scheme(server: &str, tls: bool) -> Result<String, KubeconfigFault> {
    match whole(server) {
        Some(url) if matches!(url.scheme.as_str(), "http" | "https") => Ok(server.to_owned()),
        Some(url) => Err(KubeconfigFault::Scheme(url.scheme)),
        None => {
            let url = format!("{}://{server}", if tls { "https" } else { "http" });
            let is_host = whole(&url).is_some_and(|url| matches!(url.path, "" | "/"));
            if is_host { Ok(url) } else { Err(KubeconfigFault::Server(redacted(server))) }
        }
    }
}

/// Hides whatever may be credentials in a malformed URL.
fn redacted(url: &str) -> String {
    url.rsplit_once('@').map_or_else(|| url.to_owned(), |(_, rest)| format!("xxxxx@{rest}"))
}
