//! Credential plugins: commands that print a token or a client certificate (`client.authentication.k8s.io`).
//!
//! No error quotes a plugin's output, arguments or environment. As upstream, its standard error is the server's.

use std::{
    io,
    path::PathBuf,
    process::Stdio,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use apimachinery::{
    Value,
    codec::json,
    config::{self, field, flag, pointer, root, text},
    meta::{TimeForm, Timestamp},
    object,
    schema::{Schema, Shape, StringFormat},
};
use http::HeaderValue;
use tokio::{io::AsyncReadExt as _, process::Command, sync::Mutex};

use crate::{answer::Reply, tls::Identity};

/// The time after which a plugin is killed.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The maximum output, in bytes.
const MAX_OUTPUT: u64 = 1 << 20;

/// The `exec` section of a kubeconfig's user.
#[derive(Clone, Default)]
pub(crate) struct ExecConfig {
    pub(crate) command: PathBuf,
    pub(crate) args: Vec<String>,
    pub(crate) env: Vec<(String, String)>,
    pub(crate) api_version: String,
    pub(crate) install_hint: String,
    /// Whether the plugin is told about the server.
    pub(crate) provides_cluster: bool,
    /// Whether the plugin insists on a terminal, which a server cannot offer.
    pub(crate) needs_terminal: bool,
}

/// The credentials that a plugin printed.
pub(crate) struct Issued {
    pub(crate) authorization: Option<HeaderValue>,
    pub(crate) identity: Option<Arc<Identity>>,
    expiry: Option<Timestamp>,
    is_rejected: AtomicBool,
}

impl Issued {
    /// Records that a server has answered 401, so that the next call runs the plugin again.
    pub(crate) fn reject(&self) {
        self.is_rejected.store(true, Relaxed);
    }

    fn is_usable(&self) -> bool {
        !self.is_rejected.load(Relaxed) && self.expiry.is_none_or(|at| Timestamp::now().seconds() < at.seconds())
    }
}

/// A plugin and its latest credentials. Clones share them.
#[derive(Clone)]
pub(crate) struct ExecPlugin {
    config: Arc<ExecConfig>,
    /// The server's description; null if the plugin is not told.
    cluster: Value,
    /// Locked while the plugin runs, so that concurrent calls share one run.
    latest: Arc<Mutex<Option<Arc<Issued>>>>,
}

impl ExecPlugin {
    pub(crate) fn new(config: ExecConfig) -> Self {
        ExecPlugin { config: Arc::new(config), cluster: Value::Null, latest: Arc::default() }
    }

    /// Returns the plugin for one server. If the plugin is told about it, the server gets credentials of its own.
    pub(crate) fn for_cluster(self, cluster: Value) -> Self {
        if self.config.provides_cluster { ExecPlugin { cluster, latest: Arc::default(), ..self } } else { self }
    }

    /// Returns the latest credentials, after running the plugin if they have expired or were rejected.
    ///
    /// # Errors
    /// The plugin fails. Returns client-go's message.
    pub(crate) async fn credentials(&self) -> Result<Arc<Issued>, String> {
        let mut latest = self.latest.clone().lock_owned().await;
        if let Some(issued) = latest.as_ref().filter(|issued| issued.is_usable()) {
            return Ok(issued.clone());
        }
        let plugin = self.clone();
        // The run outlives its caller, so a plugin that is slower than one call's timeout still serves the next call.
        let run = tokio::spawn(async move {
            let late = || format!("exec: executable {} timed out", plugin.config.command.display());
            let output = tokio::time::timeout(TIMEOUT, plugin.run()).await.map_err(|_| late())??;
            let issued = Arc::new(parse(&output, &plugin.config.api_version)?);
            *latest = Some(issued.clone());
            Ok(issued)
        });
        run.await.unwrap_or_else(|error| Err(format!("exec: {error}")))
    }

    /// Runs the command and returns its output.
    async fn run(&self) -> Result<Vec<u8>, String> {
        let config = &self.config;
        if config.needs_terminal {
            return Err("exec plugin cannot support interactive mode: standard input is unavailable".to_owned());
        }
        let mut spec = object! { "interactive" => false };
        if !self.cluster.is_null() {
            spec.set(&["cluster"], self.cluster.clone());
        }
        let info = object! { "kind" => "ExecCredential", "apiVersion" => config.api_version.as_str(), "spec" => spec };
        let name = config.command.display().to_string();
        let failed = |error: io::Error| match error.kind() {
            io::ErrorKind::NotFound if config.install_hint.is_empty() => format!("exec: executable {name} not found"),
            io::ErrorKind::NotFound => format!("exec: executable {name} not found\n\n{}", config.install_hint),
            _ => format!("exec: fork/exec {name}: {error}"),
        };
        let mut child = Command::new(&config.command)
            .args(&config.args)
            .envs(config.env.iter().cloned())
            .env("KUBERNETES_EXEC_INFO", &*String::from_utf8_lossy(&json::encode(&info)))
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .map_err(failed)?;
        let mut output = Vec::new();
        let stdout = child.stdout.take().expect("it is piped");
        if stdout.take(MAX_OUTPUT + 1).read_to_end(&mut output).await.map_err(failed)? as u64 > MAX_OUTPUT {
            return Err(format!("exec: executable {name} printed more than {MAX_OUTPUT} bytes"));
        }
        match child.wait().await.map_err(failed)?.code().unwrap_or(-1) {
            0 => Ok(output),
            code => Err(format!("exec: executable {name} failed with exit code {code}")),
        }
    }
}

/// Builds a sensitive header value; `None` if the text is not valid in a header.
pub(crate) fn secret_header(text: &str) -> Option<HeaderValue> {
    let mut value = HeaderValue::from_bytes(text.as_bytes()).ok()?;
    value.set_sensitive(true);
    Some(value)
}

/// Reads an `ExecCredential` in JSON or YAML.
fn parse(output: &[u8], api_version: &str) -> Result<Issued, String> {
    let reply = Reply::parse(output).ok().filter(|reply| matches!(reply.kind(), "" | "ExecCredential"));
    let reply = reply.ok_or("decoding stdout: not an ExecCredential")?;
    let returned = &reply.api_version;
    if returned != api_version {
        return Err(format!(
            "exec plugin is configured to use API version {api_version}, plugin returned version {returned}"
        ));
    }
    let version = api_version.rsplit('/').next().unwrap_or_default();
    let document = reply.decode(&shape(version)).map_err(|why| format!("decoding stdout: {why}"))?;
    let status = document.get("status").ok_or("exec plugin didn't return a status field")?;
    let text = |key: &str| status.str_at(&[key]).unwrap_or_default();
    let identity = match (text("token"), text("clientCertificateData"), text("clientKeyData")) {
        ("", "", "") => return Err("exec plugin didn't return a token or cert/key pair".to_owned()),
        (_, "", "") => None,
        (_, "", _) | (_, _, "") => return Err("exec plugin returned only certificate or key, not both".to_owned()),
        (_, certificate, key) => Some(Identity { certificate: certificate.into(), key: key.into(), files: None }),
    };
    if let Some(own) = &identity {
        let checked = x509::certified_key(&own.certificate, &own.key, &x509::provider());
        checked.map_err(|why| format!("failed parsing client key/certificate: {why}"))?;
    }
    let authorization = match text("token") {
        "" => None,
        token => Some(secret_header(&format!("Bearer {token}")).ok_or("exec plugin returned an invalid token")?),
    };
    let expiry = match text("expirationTimestamp") {
        "" => None,
        time => Some(Timestamp::parse(time, TimeForm::Seconds).map_err(|why| format!("decoding stdout: {why}"))?),
    };
    Ok(Issued { authorization, identity: identity.map(Arc::new), expiry, is_rejected: AtomicBool::new(false) })
}

fn shape(version: &str) -> Schema {
    let go_type = |name: &str| format!("{version}.ExecCredential{name}");
    let expiry = pointer("expirationTimestamp", Schema::of(Shape::String(StringFormat::Time)));
    let status = [expiry, text("token"), text("clientCertificateData"), text("clientKeyData")];
    let spec = field("spec", config::object(go_type("Spec"), [flag("interactive")]));
    root(go_type(""), [spec, pointer("status", config::object(go_type("Status"), status))])
}

#[cfg(test)]
mod tests {
    use super::*;

    const V1: &str = "client.authentication.k8s.io/v1";

    fn shell(script: &str) -> ExecConfig {
        let args = vec!["-c".to_owned(), script.to_owned()];
        let env = vec![("HEAD".to_owned(), format!("apiVersion: {V1}\nkind: ExecCredential\nstatus:"))];
        ExecConfig { command: "sh".into(), args, env, api_version: V1.to_owned(), ..ExecConfig::default() }
    }

    #[tokio::test]
    async fn credentials_last_until_rejected() {
        let plugin = ExecPlugin::new(shell(r#"echo "$HEAD {token: t}""#));
        let (first, second) = tokio::join!(plugin.credentials(), plugin.credentials());
        let first = first.expect("a token");
        assert_eq!(first.authorization, secret_header("Bearer t"));
        assert!(Arc::ptr_eq(&first, &second.expect("a token")));
        first.reject();
        assert!(!Arc::ptr_eq(&first, &plugin.credentials().await.expect("a token")));
    }

    #[tokio::test]
    async fn expired_credentials_are_replaced() {
        for (year, is_kept) in [(2001, false), (2999, true)] {
            let script = format!(r#"echo "$HEAD {{token: t, expirationTimestamp: '{year}-01-01T00:00:00Z'}}""#);
            let plugin = ExecPlugin::new(shell(&script));
            let first = plugin.credentials().await.expect("a token");
            assert_eq!(Arc::ptr_eq(&first, &plugin.credentials().await.expect("a token")), is_kept);
        }
    }

    #[tokio::test]
    async fn cluster_is_told_on_request() {
        for (provides_cluster, expect) in [(false, r#"{"interactive":false}"#), (true, r#""cluster":{"server":"s"}"#)] {
            let config = ExecConfig { provides_cluster, ..shell(r#"echo "$HEAD {token: '$KUBERNETES_EXEC_INFO'}""#) };
            let issued = ExecPlugin::new(config).for_cluster(object! { "server" => "s" }).credentials().await;
            let told = issued.expect("a token").authorization.clone().expect("a token");
            assert!(told.to_str().expect("text").contains(expect));
        }
    }

    #[tokio::test]
    async fn failures_quote_no_output() {
        let missing = ExecConfig { command: "/nowhere".into(), install_hint: "Get it.".to_owned(), ..shell("") };
        for (config, expect) in [
            (shell("echo secret; exit 3"), "exec: executable sh failed with exit code 3"),
            (shell("echo secret"), "decoding stdout: not an ExecCredential"),
            (shell("head -c 2000000 /dev/zero"), "exec: executable sh printed more than 1048576 bytes"),
            (shell(r#"echo "$HEAD""#), "exec plugin didn't return a status field"),
            (shell(r#"echo "$HEAD {}""#), "exec plugin didn't return a token or cert/key pair"),
            (shell(r#"echo "$HEAD {clientKeyData: k}""#), "exec plugin returned only certificate or key, not both"),
            (
                shell(r#"echo "$HEAD {token: [secret]}""#),
                "decoding stdout: json: cannot unmarshal array into Go struct field ExecCredentialStatus.status.token of \
                 type string",
            ),
            (missing, "exec: executable /nowhere not found\n\nGet it."),
        ] {
            assert_eq!(ExecPlugin::new(config).credentials().await.err().as_deref(), Some(expect));
        }
    }
}
