//! A new installation: authorization, the directory lock, issued kubeconfigs, and certificates that are rotated.

use std::{
    fs,
    os::unix::{fs::PermissionsExt as _, net::UnixDatagram},
    path::{Path, PathBuf},
    process::{Command, Output},
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use integration_tests::{Authority, Issued, Server, binary, free_port, isolated, shown_certificate};
use serde_json::{Value, json};

use crate::reloads::replace;

const ROOT_CA: &str = "/api/v1/namespaces/default/configmaps/kube-root-ca.crt";

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn issue(server: &Server, arguments: &[&str]) -> Output {
    let mut command = isolated(binary());
    command.arg("kubeconfig").arg("--data-dir").arg(server.data()).args(arguments).current_dir(server.dir());
    command.output().expect("runs")
}

/// Returns the user that a kubeconfig authenticates as.
fn whoami(server: &Server, kubeconfig: &str) -> Value {
    let flag = format!("--kubeconfig={}", server.dir().join(kubeconfig).display());
    let review: Value = serde_json::from_str(&server.kubectl(&[&flag, "auth", "whoami", "-ojson"])).expect("JSON");
    review["status"]["userInfo"].clone()
}

/// Returns the certificates and keys in `pki/`, other than those that are generated in the background.
fn pki_files(server: &Server) -> Vec<(PathBuf, Vec<u8>)> {
    let paths =
        fs::read_dir(server.data().join("pki")).expect("a directory").map(|entry| entry.expect("a file").path());
    let mut files: Vec<_> = paths
        .filter(|path| path.file_stem() != Some("sa".as_ref()) && !path.ends_with("issued.jsonl"))
        .map(|path| (path.clone(), fs::read(path).expect("readable")))
        .collect();
    files.sort();
    files
}

fn published(server: &Server) -> String {
    server.request("GET", ROOT_CA, None).json()["data"]["ca.crt"].as_str().unwrap_or_default().to_owned()
}

fn expiry(server: &Server, name: &str) -> f64 {
    server.metric(&format!("apiserver_certificate_expiration_timestamp_seconds{{name=\"{name}\"}}"))
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn default_start_notifies() {
    let dir = tempfile::tempdir().expect("a directory");
    let manager = UnixDatagram::bind(dir.path().join("notify")).expect("binds");
    manager.set_read_timeout(Some(std::time::Duration::from_secs(120))).expect("a timeout");
    let next = || {
        let mut message = [0; 64];
        manager.recv(&mut message).map(|length| text(&message[..length])).unwrap_or_default()
    };
    let child = isolated("sh")
        .args(["-c", "ulimit -Sn 200 && exec \"$@\"", "sh"])
        .arg(binary())
        .args(["--bind-address=127.0.0.1", &format!("--secure-port={}", free_port())])
        .current_dir(dir.path())
        .env("NOTIFY_SOCKET", dir.path().join("notify"))
        .stdout(std::process::Stdio::piped())
        .stderr(std::process::Stdio::piped())
        .spawn()
        .expect("starts");
    let first = next();
    let limits = fs::read_to_string(format!("/proc/{}/limits", child.id())).unwrap_or_default();
    Command::new("kill").args(["-TERM", &child.id().to_string()]).status().expect("kill runs");
    let log = text(&child.wait_with_output().expect("ends").stderr);
    assert_eq!([first, next()], ["READY=1", "STOPPING=1"], "{log}");
    let files = limits.lines().find_map(|line| line.strip_prefix("Max open files")).expect("a limit");
    assert_ne!(files.split_whitespace().next(), Some("200"));
}

#[test]
fn refused_server_leaves_pki_alone() {
    let first = Server::start();
    let before = pki_files(&first);
    let mut second = Server::prepare();
    second.set_data(first.data());
    second.set_arguments(&["--tls-san=other.example"]);
    assert!(second.run_in_vain().contains("is in use by another process"));
    assert!(pki_files(&first) == before);
}

#[test]
#[ignore = "needs kubectl"]
fn issued_kubeconfig_authenticates() {
    let mut server = Server::prepare();
    assert!(text(&issue(&server, &["--user=jane"]).stderr).contains("has no client CA") && !server.data().exists());
    server.run();
    let before = pki_files(&server);
    let name = "j\"ane\n- name: x, O=system:masters é";
    let groups = ["--group=dev", "--group=a,b", "--group=ops", "--group=dev"];
    let output = issue(&server, &[&["--user", name, "--ttl=1h", "--output=jane"], &groups[..]].concat());
    assert!(output.status.success() && output.stdout.is_empty(), "{}", text(&output.stderr));
    assert_eq!(fs::metadata(server.dir().join("jane")).expect("a file").permissions().mode() & 0o777, 0o600);
    let user = whoami(&server, "jane");
    assert_eq!(user["username"], name);
    assert_eq!(user["groups"], json!(["a,b", "dev", "ops", "system:authenticated"]));
    for (arguments, error) in [
        (&[][..], "--user is required"),
        (&["--user=a", "--ttl=-1h"], "--ttl must be"),
        (&["--user=a", "--group="], "--group must not be empty"),
        (&["--user=a", "--server=http://a"], "is not a URL"),
        (&["--user=a", "--output=jane"], "File exists"),
    ] {
        let output = issue(&server, arguments);
        assert!(!output.status.success() && output.stdout.is_empty(), "{arguments:?}");
        assert!(text(&output.stderr).contains(error), "{}", text(&output.stderr));
    }
    let output = issue(&server, &["--user=a", "--server=https://api.example:443"]);
    assert!(text(&output.stdout).contains("server: https://api.example:443\n"));
    assert!(text(&output.stderr).contains("--tls-san=api.example"));
    assert!(pki_files(&server) == before);
}

#[test]
#[ignore = "needs kubectl"]
fn given_client_ca_needs_its_key() {
    let mut server = Server::prepare();
    let mut params = rcgen::CertificateParams::default();
    params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let key = rcgen::KeyPair::generate().expect("a key");
    fs::write(server.dir().join("clients.crt"), params.self_signed(&key).expect("a CA").pem()).expect("written");
    fs::write(server.dir().join("clients.key"), key.serialize_pem()).expect("written");
    let trusted = format!("--client-ca-file={}", server.dir().join("clients.crt").display());
    server.set_arguments(&[&trusted]);
    server.run();
    assert!(text(&issue(&server, &["--user=jane"]).stderr).contains("no key for a CA in --client-ca-file"));
    let signer = ["--cluster-signing-cert-file=clients.crt", "--cluster-signing-key-file=clients.key"];
    let output = issue(&server, &["--user=jane", "--output=jane", signer[0], signer[1]]);
    assert!(output.status.success(), "{}", text(&output.stderr));
    assert_eq!(whoami(&server, "jane")["username"], "jane");
}

fn install(dir: &Path, issued: &Issued, chain: &str) {
    replace(&dir.join("tls.key"), &issued.key);
    // Some tools keep the key in the certificate's file too.
    replace(&dir.join("tls.crt"), &format!("{}{chain}{}", issued.certificate, issued.key));
}

#[test]
#[ignore = "needs kubectl"]
fn rotation_keeps_kubeconfigs_and_root_ca() {
    let mut server = Server::prepare();
    let (dir, ca) = (server.dir().to_owned(), Authority::new("serving"));
    let leaf = || ca.issue("api", &[], &["api.example"]);
    install(&dir, &leaf(), &ca.pem());
    let flag = |name: &str, file: &str| format!("--{name}={}", dir.join(file).display());
    let files = [flag("tls-cert-file", "tls.crt"), flag("tls-private-key-file", "tls.key")];
    server.set_arguments(&[&files[0], &files[1], "--tls-san=a.example", "--controllers=root-ca-cert-publisher"]);
    server.run();
    assert!(server.log().contains("--tls-san has no effect"));
    fs::copy(server.data().join("admin.kubeconfig"), dir.join("copy")).expect("copied");
    assert!(issue(&server, &["--user=jane", "--output=jane"]).status.success());
    server.in_the_end("the chain's CA is published", || published(&server) == ca.pem());

    let mut params = rcgen::CertificateParams::new(["api.example".to_owned()]).expect("a name");
    params.not_after = rcgen::date_time_ymd(2100, 1, 1);
    let key = rcgen::KeyPair::generate().expect("a key");
    let own = Issued { certificate: params.self_signed(&key).expect("signed").pem(), key: key.serialize_pem() };
    install(&dir, &own, "");
    server.in_the_end("a self-signed certificate is published", || published(&server) == own.certificate);
    server.in_the_end("it is served", || shown_certificate(server.port()).is_ok_and(|shown| shown == own.der()));
    assert_eq!(expiry(&server, "serving"), 4_102_444_800.0);
    assert_eq!([&whoami(&server, "copy")["username"], &whoami(&server, "jane")["username"]], ["admin", "jane"]);
    let own_ca = fs::read_to_string(server.data().join("pki/ca.crt")).expect("a file");
    let bundle = STANDARD.encode(own.certificate + &own_ca);
    let kubeconfig = || fs::read_to_string(server.data().join("admin.kubeconfig")).expect("a file");
    server.in_the_end("the kubeconfig follows", || kubeconfig().contains(&bundle));

    replace(&dir.join("ca.crt"), &ca.pem());
    install(&dir, &leaf(), "");
    server.in_the_end("the CA beside the certificate is published", || published(&server) == ca.pem());
}

#[test]
fn root_ca_file_is_republished() {
    let mut server = Server::prepare();
    let (file, [old, new]) = (server.dir().join("root.crt"), ["old", "new"].map(|name| Authority::new(name).pem()));
    replace(&file, &old);
    server.use_default_controllers();
    server.set_arguments(&[&format!("--root-ca-file={}", file.display())]);
    server.run();
    let account = "/api/v1/namespaces/default/serviceaccounts/default";
    server.in_the_end("the account exists", || server.request("GET", account, None).status == 200);
    let metadata = json!({"name": "token", "annotations": {"kubernetes.io/service-account.name": "default"}});
    let secrets = "/api/v1/namespaces/default/secrets";
    server.made(secrets, json!({"metadata": metadata, "type": "kubernetes.io/service-account-token"}));
    let in_secret = || server.request("GET", &format!("{secrets}/token"), None).json()["data"]["ca.crt"].clone();
    let is_everywhere = |ca: &str| published(&server) == ca && in_secret() == STANDARD.encode(ca);
    server.in_the_end("the first is published", || is_everywhere(&old));
    replace(&file, "rubbish");
    server.in_the_end("rubbish is reported", || server.log().contains("cannot reload the root CA bundle"));
    assert!(is_everywhere(&old));
    replace(&file, &new);
    server.in_the_end("the second is published", || is_everywhere(&new));
    for name in ["serving", "admin", "ca", "client-ca", "front-proxy-ca", "front-proxy-client", "root-ca"] {
        assert!(expiry(&server, name) > 1.7e9, "{name}");
    }
}
