//! Loads kubeconfig files: the server address, trusted CAs and client credentials (client-go's clientcmd).

mod cluster;
mod error;
mod file;
mod merged;
mod user;

use std::{
    fmt,
    path::{Path, PathBuf},
};

use apimachinery::{Value, codec::base64, go_text::io_error};
pub use error::{KubeconfigError, KubeconfigFault};
pub use merged::KubeconfigFiles;

use crate::{exec_plugin::ExecConfig, forward_proxy::ProxyUrl};

/// The settings of a kubeconfig file's current context.
#[derive(Clone, PartialEq, Eq)]
pub struct Kubeconfig {
    /// The server's URL, with its path.
    pub server: String,
    /// The name required in its certificate, if not the URL's host.
    pub server_name: Option<String>,
    /// Whether any certificate is accepted.
    pub insecure: bool,
    /// The CAs that verify its certificate; the system roots if unset.
    pub authorities: Option<ContentSource>,
    /// The client certificate and key.
    pub identity: Option<(ContentSource, ContentSource)>,
    /// The credentials for the Authorization header.
    pub credentials: Credentials,
    /// The impersonation headers.
    pub impersonation: Vec<(String, String)>,
}

/// File content, given by path or inline.
#[derive(Clone, PartialEq, Eq)]
pub enum ContentSource {
    /// A file, which may change.
    File(PathBuf),
    /// PEM text.
    Inline(Vec<u8>),
}

/// The credentials of a client.
#[derive(Clone, Default, PartialEq, Eq)]
pub enum Credentials {
    /// No credentials.
    #[default]
    None,
    /// A bearer token.
    Token(String),
    /// A bearer token in a file, which may change.
    TokenFile(PathBuf),
    /// A username and password.
    Basic(String, String),
}

impl fmt::Debug for Kubeconfig {
    /// Omits secrets.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Kubeconfig").field("server", &self.server).finish_non_exhaustive()
    }
}

impl Kubeconfig {
    /// Reads a file. Paths in it are relative to its directory.
    ///
    /// # Errors
    /// The file is unusable, or has an `exec` plugin or a `proxy-url`, which this type cannot describe (see
    /// [`KubeconfigWebhook`](crate::KubeconfigWebhook)). The error includes the file's name.
    pub fn load(path: &Path) -> Result<Self, KubeconfigError> {
        Ok(KubeconfigFiles::one(path).load()?.0)
    }
}

/// Everything that a cluster and a user say.
pub(crate) struct Settings {
    pub(crate) config: Kubeconfig,
    /// The names of the entries.
    cluster: String,
    pub(crate) user: String,
    /// The context's namespace.
    namespace: String,
    pub(crate) proxy: Option<ProxyUrl>,
    pub(crate) disables_compression: bool,
    /// The cluster as a credential plugin sees it, without the CAs.
    pub(crate) cluster_info: Value,
    pub(crate) exec: Option<ExecConfig>,
    /// The token to use while a token file is unusable.
    pub(crate) fallback_token: Option<String>,
    /// What has no effect, as in client-go, and why.
    ignored: Vec<&'static str>,
}

impl Settings {
    /// Reads a file's current context.
    pub(crate) fn load(path: &Path) -> Result<Self, KubeconfigError> {
        load(path, Self::of)
    }

    /// Returns the settings of a pod's service account, whose token and CA are in `directory`.
    pub(crate) fn in_cluster(server: String, directory: &Path) -> Self {
        let mut settings = Self::of_user("");
        settings.config.server = server;
        settings.config.authorities = Some(ContentSource::File(directory.join("ca.crt")));
        settings.config.credentials = Credentials::TokenFile(directory.join("token"));
        settings
    }

    /// Reads all of a file's users, and the name of the current context's user.
    pub(crate) fn users(path: &Path) -> Result<(Vec<Self>, String), KubeconfigError> {
        load(path, Self::users_of)
    }

    /// Logs what has no effect.
    pub(crate) fn warn(&self, path: &Path) {
        for what in &self.ignored {
            tracing::warn!(file = %path.display(), user = self.user, "ignoring part of a kubeconfig: {what}");
        }
    }

    fn users_of(document: &Value, directory: &Path) -> Result<(Vec<Self>, String), KubeconfigFault> {
        let root = Part::root(document, directory);
        let mut users = Vec::new();
        for entry in root.list("users") {
            let name = entry.str_at(&["name"]).unwrap_or_default();
            let mut settings = Self::of_user(name);
            if let Some(user) = root.named("users", "user", name)? {
                user.user(&mut settings)?;
            }
            users.push(settings);
        }
        let context_name = root.text("current-context");
        let context = root.named("contexts", "context", &context_name)?;
        let current = context.map(|context| context.text("user")).unwrap_or_default();
        Ok((users, current))
    }

    /// Returns settings with no server or credentials.
    fn of_user(name: &str) -> Self {
        let config = Kubeconfig {
            server: String::new(),
            server_name: None,
            insecure: false,
            authorities: None,
            identity: None,
            credentials: Credentials::None,
            impersonation: Vec::new(),
        };
        Settings {
            config,
            cluster: String::new(),
            user: name.to_owned(),
            namespace: String::new(),
            proxy: None,
            disables_compression: false,
            cluster_info: Value::Null,
            exec: None,
            fallback_token: None,
            ignored: Vec::new(),
        }
    }

    /// Resolves the current context of a decoded file.
    fn of(document: &Value, directory: &Path) -> Result<Self, KubeconfigFault> {
        Self::of_context(&[Part::root(document, directory)], "")
    }

    /// Resolves a context of several files, or the current one if `chosen` is empty.
    fn of_context(roots: &[Part<'_>], chosen: &str) -> Result<Self, KubeconfigFault> {
        let mut names = [chosen.to_owned()].into_iter().chain(roots.iter().map(|root| root.text("current-context")));
        let context_name = names.find(|name| !name.is_empty()).unwrap_or_default();
        let context = Part::first_named(roots, "contexts", "context", &context_name)?;
        if context.is_none() && !context_name.is_empty() {
            return Err(KubeconfigFault::NoContext(context_name).invalid());
        }
        let of_context = |key: &str| context.as_ref().map(|context| context.text(key)).unwrap_or_default();
        let (cluster_name, user_name) = (of_context("cluster"), of_context("user"));
        let Some(cluster) = Part::first_named(roots, "clusters", "cluster", &cluster_name)? else {
            return Err(KubeconfigFault::NoCluster.invalid());
        };
        let mut settings = Self::of_user(&user_name);
        settings.namespace = of_context("namespace");
        match Part::first_named(roots, "users", "user", &user_name)? {
            Some(user) => user.user(&mut settings).map_err(KubeconfigFault::invalid)?,
            None if user_name.is_empty() => {}
            None => settings.ignored.push("the context's user, which is not defined"),
        }
        cluster.cluster(&mut settings).map_err(KubeconfigFault::invalid)?;
        Ok(settings)
    }
}

/// Calls `read` with the decoded file and the base directory for its relative paths.
fn load<T>(path: &Path, read: impl FnOnce(&Value, &Path) -> Result<T, KubeconfigFault>) -> Result<T, KubeconfigError> {
    let text = std::fs::read(path);
    let text = text.map_err(|error| KubeconfigError::Open { path: path.to_owned(), why: io_error(&error) })?;
    let directory = path.parent().unwrap_or(Path::new(""));
    let found = file::decode(path, &text).and_then(|document| read(&document, directory));
    found.map_err(|fault| KubeconfigError::Load { path: path.to_owned(), fault })
}

/// An object in the decoded file.
struct Part<'a> {
    value: &'a Value,
    /// The kind of object.
    name: &'a str,
    /// The name of its list entry.
    of: &'a str,
    directory: &'a Path,
}

impl<'a> Part<'a> {
    fn root(document: &'a Value, directory: &'a Path) -> Self {
        Part { value: document, name: "config", of: "", directory }
    }

    /// Finds an entry in the first file that has it.
    fn first_named(roots: &[Self], list: &str, key: &'a str, name: &'a str) -> Result<Option<Self>, KubeconfigFault> {
        roots.iter().find_map(|root| root.named(list, key, name).transpose()).transpose()
    }

    fn member(&self, key: &str) -> Option<&'a Value> {
        self.value.get(key).filter(|value| !value.is_null())
    }

    fn text(&self, key: &str) -> String {
        self.value.str_at(&[key]).unwrap_or_default().to_owned()
    }

    fn flag(&self, key: &str) -> bool {
        self.member(key) == Some(&Value::Bool(true))
    }

    fn list(&self, key: &str) -> &'a [Value] {
        self.member(key).and_then(Value::as_array).unwrap_or_default()
    }

    /// Finds an entry by name in a list of named objects.
    fn named(&self, list: &str, key: &'a str, name: &'a str) -> Result<Option<Part<'a>>, KubeconfigFault> {
        let mut entries = self.list(list).iter().filter(|entry| entry.str_at(&["name"]).unwrap_or_default() == name);
        let Some(entry) = entries.next() else { return Ok(None) };
        if entries.next().is_some() {
            return Err(KubeconfigFault::Duplicate { name: name.to_owned(), list: list.to_owned() });
        }
        Ok(entry.get(key).filter(|v| !v.is_null()).map(|value| Part {
            value,
            name: key,
            of: name,
            directory: self.directory,
        }))
    }

    /// Reads either a file reference or base64 data, but not both.
    fn source(&self, file: &str, data: &str) -> Result<Option<ContentSource>, KubeconfigFault> {
        let (path, text) = (self.text(file), self.text(data));
        if !path.is_empty() && !text.is_empty() {
            let (data, file, object) = (data.to_owned(), file.to_owned(), self.name.to_owned());
            return Err(KubeconfigFault::FileAndData { data, file, object });
        }
        if !text.is_empty() {
            let bytes = base64::decode(text).map_err(|why| KubeconfigFault::NoObject(why.to_string()))?;
            return Ok(Some(ContentSource::Inline(bytes)));
        }
        if path.is_empty() {
            return Ok(None);
        }
        let path = self.directory.join(path);
        if let Err(error) = std::fs::File::open(&path) {
            let (field, name, why) = (file.to_owned(), self.of.to_owned(), io_error(&error));
            return Err(KubeconfigFault::File { field, path, name, why });
        }
        Ok(Some(ContentSource::File(path)))
    }
}

#[cfg(test)]
mod tests {
    use apimachinery::codec::yaml;

    use super::*;

    fn read(cluster: &str, user: &str) -> Result<Kubeconfig, KubeconfigFault> {
        settings(cluster, user).map(|settings| settings.config)
    }

    fn settings(cluster: &str, user: &str) -> Result<Settings, KubeconfigFault> {
        let text = format!(
            "clusters: [{{name: c, cluster: {{{cluster}}}}}, {{name: d, cluster: {{server: 'https://d'}}}}]\n\
             users: [{{name: u, user: {{{user}}}}}]\n\
             contexts: [{{name: x, context: {{cluster: c, user: u}}}}]\ncurrent-context: x\n"
        );
        Settings::of(&file::decode(Path::new("file"), text.as_bytes())?, Path::new("/nowhere"))
    }

    #[test]
    fn a_server_is_a_url_or_a_host() {
        let check = |server: &str, expect: Result<&str, &str>| {
            let found =
                read(&format!("server: '{server}'"), "").map(|config| config.server).map_err(|why| why.to_string());
            let invalid = |why: &str| format!("invalid configuration: {why}");
            assert_eq!(found, expect.map(str::to_owned).map_err(invalid), "{server}");
        };
        check("https://h:1/authorize", Ok("https://h:1/authorize"));
        check("https://h:1/a/?x=1#y", Ok("https://h:1/a"));
        check("https://h/", Ok("https://h"));
        check("h:8080", Ok("http://h:8080"));
        check("10.0.0.1:8080", Ok("http://10.0.0.1:8080"));
        check("h:8080/a", Err("host must be a URL or a host:port pair: \"h:8080/a\""));
        check("https://a:b@h/c d", Ok("https://h/c%20d"));
        check("https://a:se cret@h/c", Err("host must be a URL or a host:port pair: \"xxxxx@h/c\""));
        check("ftp://h", Err("unsupported protocol scheme \"ftp\""));
        check("", Err("no server found for cluster \"c\""));
        let config = read("server: 'h:1', insecure-skip-tls-verify: true, tls-server-name: name", "").expect("valid");
        assert_eq!(
            (config.server.as_str(), config.server_name.as_deref(), config.insecure),
            ("https://h:1", Some("name"), true)
        );
    }

    #[test]
    fn a_user_is_told_over_tls_only() {
        let check = |server: &str, user: &str, expect: Credentials| {
            let config = read(&format!("server: '{server}'"), user).expect("valid");
            assert!(config.credentials == expect, "{server} {user}");
        };
        check("https://h", "token: t", Credentials::Token("t".to_owned()));
        check("https://h", "token: t, tokenFile: f", Credentials::TokenFile("/nowhere/f".into()));
        check("https://h", "username: a, password: b", Credentials::Basic("a".to_owned(), "b".to_owned()));
        check("http://h", "token: t", Credentials::None);
        check("http://a:b%2F@h", "token: t", Credentials::Basic("a".to_owned(), "b/".to_owned()));
        check("https://a@h", "token: t", Credentials::Basic("a".to_owned(), String::new()));
        let headers = |user: &str| read("server: 'https://h'", user).map(|config| config.impersonation);
        let header = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        assert_eq!(
            headers("as: a, as-uid: '1', as-groups: [g], as-user-extra: {'x/y': [z]}"),
            Ok(vec![
                header("Impersonate-User", "a"),
                header("Impersonate-Uid", "1"),
                header("Impersonate-Group", "g"),
                header("Impersonate-Extra-x%2Fy", "z")
            ])
        );
        assert_eq!(headers("act-as: a"), Ok(vec![header("Impersonate-User", "a")]));
    }

    #[test]
    fn unused_settings_are_noted() {
        let exec = "exec: {command: bin/x, apiVersion: client.authentication.k8s.io/v1beta1}";
        let used = settings("server: 'https://h'", exec).expect("valid");
        assert!(used.ignored.is_empty() && used.exec.is_some_and(|exec| exec.command == Path::new("/nowhere/bin/x")));
        for (server, user) in [
            ("https://h", &*format!("token: t, {exec}")),
            ("http://h", exec),
            ("https://h?key=1", ""),
            ("https://a:b@h", "token: t"),
            ("https://h", "client-key: missing"),
        ] {
            let found = settings(&format!("server: '{server}'"), user).expect("valid");
            assert!(found.ignored.len() == 1 && found.exec.is_none(), "{server} {user}");
        }
    }

    #[test]
    fn data_has_all_forms_of_bytes() {
        let cluster = |data: &str| read(&format!("server: 'https://h', certificate-authority-data: {data}"), "");
        for data in ["YWJjZA==", r#""YWJj\r\nZA==\n""#, "YWJjZB==", "[97, 98, 99, 100]"] {
            assert!(cluster(data).expect(data).authorities == Some(ContentSource::Inline(b"abcd".to_vec())), "{data}");
        }
        let why = cluster("secret%").expect_err("not base64").to_string();
        assert_eq!(why, "illegal base64 data at input byte 6 (line 1)");
    }

    #[test]
    fn what_is_wrong_is_told() {
        let check = |cluster: &str, user: &str, expect: &str| {
            let found = read(cluster, user).expect_err("wrong");
            assert_eq!(found.to_string(), format!("invalid configuration: {expect}"));
        };
        let https = "server: 'https://h'";
        check(
            https,
            "token: t, username: a",
            "more than one authentication method found for u; found [token basicAuth], only one is allowed",
        );
        check(https, "act-as-uid: a", "requesting uid, groups or user-extra for u without impersonating a user");
        check(
            https,
            "client-certificate-data: YQ==",
            "client-key-data or client-key must be specified for u to use the clientCert authentication method.",
        );
        check(https, "auth-provider: {name: oidc}", "auth-provider of user \"u\" is not supported");
        check(https, "exec: {command: x}", "apiVersion must be specified for u to use exec authentication plugin");
        check(https, "exec: {command: x, apiVersion: v1}", "exec plugin: invalid apiVersion \"v1\"");
        check(
            https,
            "exec: {command: x, apiVersion: client.authentication.k8s.io/v1}",
            "interactiveMode must be specified for u to use exec authentication plugin",
        );
        check(
            "server: 'https://h', proxy-url: 'ftp://a:secret@p'",
            "",
            "invalid 'proxy-url' \"xxxxx@p\" for cluster \"c\": must be an http, https, or socks5 URL",
        );
        check(
            "server: 'https://h', insecure-skip-tls-verify: true, certificate-authority-data: YQ==",
            "",
            "specifying a root certificates file with the insecure flag is not allowed",
        );
        let missing = read("server: 'https://h', certificate-authority: ca.crt", "").expect_err("wrong");
        assert!(
            missing.to_string()
                == "invalid configuration: unable to read certificate-authority /nowhere/ca.crt for c due to open /nowhere/ca.crt: no \
                    such file or directory",
            "{missing}"
        );
        let empty = Settings::of(&Value::object(), Path::new("")).err().expect("wrong");
        assert_eq!(empty, KubeconfigFault::NoCluster.invalid());
        assert!(empty.to_string().starts_with("invalid configuration: no configuration has been provided"), "{empty}");
        let lost = yaml::decode(b"current-context: z").expect("YAML");
        let lost = Settings::of(&lost, Path::new("")).err().expect("wrong");
        assert_eq!(lost.to_string(), "invalid configuration: context was not found for specified context: z");
    }
}
