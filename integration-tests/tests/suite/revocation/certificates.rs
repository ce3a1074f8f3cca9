//! Which certificates a revocation covers, and what becomes of their requests.

use std::fs;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use integration_tests::{Authority, Connection, Issued, Server, tls_config_with};
use serde_json::json;

use super::{
    SECRETS, WATCH, WEBSOCKET, admin, assert_ends, attempt, comes_to, credentials, issue, path, read,
    reviews::is_allowed_as, run, status,
};

#[test]
fn open_connections_lose_access() {
    let server = Server::start();
    let (jane, other) = (issue(&server, "jane"), issue(&server, "other"));
    // As if an earlier release had issued them.
    fs::remove_file(server.data().join("pki/issued.jsonl")).expect("removed");
    let config = tls_config_with(&jane);
    let open = |request: &str, lines: &str, expect: u16| {
        let mut connection = Connection::open(server.port(), &config);
        assert_eq!(connection.ask(request, lines), expect, "{request}");
        connection
    };
    let mut idle = open("GET /version", "", 200);
    let impersonation = "Impersonate-User: x\r\nImpersonate-Group: system:masters\r\n";
    let mut streams = [open(WATCH, "", 200), open(WATCH, WEBSOCKET, 101), open(WATCH, impersonation, 200)];
    let body = json!({"metadata": {"name": "withheld"}}).to_string();
    let lines = format!("Content-Type: application/json\r\nContent-Length: {}\r\nExpect: 100-continue\r\n", body.len());
    let mut withheld = open(&format!("POST {SECRETS}"), &lines, 100);
    let mut bystander = Connection::open(server.port(), &tls_config_with(&other));
    assert_eq!(bystander.ask(WATCH, ""), 200);

    assert!(run(&server, &["revoke", "--user=jane"]).contains("spelled correctly"));
    streams.iter_mut().for_each(assert_ends);
    assert!(open("GET /version", "", 401).is_resumed());
    assert_eq!(idle.ask("GET /version", ""), 401);
    assert_eq!(withheld.send(""), 401);
    server.made(SECRETS, json!({"metadata": {"name": "afterward"}}));
    assert!(bystander.receives("afterward"));

    let second = issue(&server, "jane");
    comes_to(&server, &second, 200);
    assert_eq!(status(&server, &jane), 401);
    run(&server, &["revoke", "--user=jane"]);
    comes_to(&server, &second, 401);
}

#[test]
fn single_certificates_are_revoked() {
    let server = Server::start();
    let [kubeconfig, pem, ca, tokens] =
        ["jane", "jane.crt", "data/pki/ca.crt", "tokens.csv"].map(|it| path(&server, it));
    let name = "jane\x1b[2J\n";
    let said = run(&server, &["kubeconfig", "--user", name, "--group=system:masters", "--output", &kubeconfig]);
    assert!(said.contains("Warning: system:masters"), "{said}");
    let all =
        [credentials(&read(kubeconfig.as_ref())), issue(&server, name), issue(&server, name), issue(&server, name)];
    fs::write(&pem, &all[1].certificate).expect("written");
    for (arguments, error) in [
        (&[][..], "pass --user"),
        (&["--user="], "must not be empty"),
        (&["--user=a", "--list"], "cannot be combined"),
        (&["--user=a", "--id=1"], "is not in"),
        (&["--user=a", "--except", &pem], "--except needs"),
        (&["--certificate", &ca], "of a CA"),
        (&["--kubeconfig", &tokens], "neither"),
    ] {
        let said = attempt(&server, &[&["revoke"], arguments].concat()).expect_err(error);
        assert!(said.contains(error), "{said}");
    }
    assert!(!server.data().join("pki/revoked.json").exists());
    let unrelated = Server::prepare();
    fs::create_dir_all(unrelated.data().join("pki")).expect("created");
    assert!(attempt(&unrelated, &["revoke", "--user=a"]).expect_err("no store").contains("--data-dir"));

    let listed = run(&server, &["kubeconfig", "--list"]);
    let id = &listed.lines().nth(3).expect("a row")[..32];
    run(&server, &["revoke", "--kubeconfig", &kubeconfig, "--certificate", &pem, "--id", id]);
    comes_to(&server, &all[0], 401);
    assert_eq!(all.each_ref().map(|one| status(&server, one)), [401, 401, 401, 200]);
    let listed = run(&server, &["kubeconfig", "--list"]);
    let states: Vec<_> = listed.lines().filter_map(|line| line.rsplit(' ').next()).collect();
    assert_eq!(states, ["STATUS", "revoked", "revoked", "revoked", "valid"]);
    assert!(!listed.contains('\x1b') && run(&server, &["revoke", "--list"]).contains(id));
}

#[test]
#[ignore = "slow"]
fn administrator_is_replaced() {
    let mut server = Server::start();
    let first = admin(&server);
    run(&server, &["revoke", "--user=admin"]);
    comes_to(&server, &first, 401);
    server.in_the_end("a new kubeconfig", || status(&server, &admin(&server)) == 200);
    let second = admin(&server);
    assert_ne!(first.key, second.key);
    server.kill();
    run(&server, &["revoke", "--kubeconfig", &path(&server, "data/admin.kubeconfig")]);
    server.run();
    assert_eq!([first, second, admin(&server)].map(|one| status(&server, &one)), [401, 401, 200]);
}

#[test]
fn own_clients_are_replaced() {
    let server = Server::start();
    for name in ["front-proxy-client", "kube-apiserver-kubelet-client"] {
        let file = |end: &str| read(&server.data().join(format!("pki/{name}.{end}")));
        let current = || Issued { certificate: file("crt"), key: file("key") };
        let ask = |identity: &Issued| {
            Connection::open(server.port(), &tls_config_with(identity)).ask("GET /api", "X-Remote-User: a\r\n")
        };
        let old = current();
        assert_eq!(ask(&old), 200);
        run(&server, &["revoke", "--user", name]);
        server.in_the_end(name, || file("crt") != old.certificate && ask(&old) == 401 && ask(&current()) == 200);
    }
}

#[test]
#[ignore = "needs kubectl"]
fn signing_requests_are_covered() {
    const REQUESTS: &str = "/apis/certificates.k8s.io/v1/certificatesigningrequests";
    let mut server = Server::prepare();
    server.use_default_controllers();
    server.run();
    let sign = |server: &Server| {
        let (key, mut params) = (rcgen::KeyPair::generate().expect("a key"), rcgen::CertificateParams::default());
        params.distinguished_name.push(rcgen::DnType::CommonName, "jane");
        let request = STANDARD.encode(params.serialize_request(&key).and_then(|it| it.pem()).expect("a request"));
        let spec =
            json!({"request": request, "signerName": "kubernetes.io/kube-apiserver-client", "usages": ["client auth"]});
        server.made(REQUESTS, json!({"metadata": {"name": "jane"}, "spec": spec}));
        server.kubectl(&["certificate", "approve", "jane"]);
        let signed =
            || server.request("GET", &format!("{REQUESTS}/jane"), None).json()["status"]["certificate"].clone();
        server.in_the_end("signed", || signed().is_string());
        let pem = STANDARD.decode(signed().as_str().expect("text")).expect("base64");
        assert_eq!(server.request("DELETE", &format!("{REQUESTS}/jane"), None).status, 200);
        Issued { certificate: String::from_utf8(pem).expect("PEM"), key: key.serialize_pem() }
    };
    let old = sign(&server);
    assert_eq!(status(&server, &old), 200);
    run(&server, &["revoke", "--user=jane"]);
    comes_to(&server, &old, 401);
    let new = sign(&server);
    server.in_the_end("its reviews pass", || is_allowed_as(&server, "jane", &new.certificate));
    comes_to(&server, &new, 200);
    server.in_the_end("saved", || !read(&server.data().join("pki/revoked.json")).contains(r#""except":[]"#));
    server.kill();
    server.run();
    assert_eq!([old, new].map(|one| status(&server, &one)), [401, 200]);
}

#[test]
fn other_authorities_are_covered() {
    let (mut server, authority) = (Server::prepare(), Authority::new("clients"));
    let [old, new] = [(); 2].map(|()| authority.issue("jane", &[], &[]));
    let [ca, spared] = ["ca.crt", "new.crt"].map(|name| path(&server, name));
    fs::write(&ca, authority.pem()).expect("written");
    fs::write(&spared, &new.certificate).expect("written");
    server.set_arguments(&["--client-ca-file", &ca]);
    server.run();
    run(&server, &["revoke", "--user=jane", "--except", &spared]);
    comes_to(&server, &old, 401);
    assert_eq!(status(&server, &new), 200);
}

#[test]
fn wrong_clock_locks_nobody_out() {
    let mut server = Server::start();
    let old = issue(&server, "jane");
    server.kill();
    let tomorrow = std::time::SystemTime::now() + std::time::Duration::from_secs(86_400);
    fs::File::open(server.data().join("store")).and_then(|dir| dir.set_modified(tomorrow)).expect("set");
    assert!(run(&server, &["revoke", "--user=jane"]).contains("the clock was set back"));
    let new = issue(&server, "jane");
    server.run();
    assert_eq!([old, new].map(|one| status(&server, &one)), [401, 200]);
}
