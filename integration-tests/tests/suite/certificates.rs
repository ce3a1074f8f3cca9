//! Certificates and keys as operators have them: unusual PEM files, and what follows from a rotated CA.

use std::{
    net::TcpStream,
    sync::{Arc, Mutex},
};

use integration_tests::{Authority, Server, tls_config};
use rustls::{
    ClientConnection, SignatureScheme, client::ResolvesClientCert, pki_types::ServerName, sign::CertifiedKey,
};

use crate::reloads::replace;

/// Records the CA names that a server advertises.
#[derive(Debug, Default)]
struct Hints(Mutex<Vec<String>>);

impl ResolvesClientCert for Hints {
    fn resolve(&self, hints: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        // The common name is the last attribute, and follows its length, which is a control character.
        let name = |hint: &&[u8]| hint.rsplit(u8::is_ascii_control).next().map(|name| name.escape_ascii().to_string());
        *self.0.lock().expect("no panic") = hints.iter().filter_map(name).collect();
        None
    }

    fn has_certs(&self) -> bool {
        true
    }
}

fn advertised(server: &Server) -> Vec<String> {
    let (mut config, hints) = (tls_config(), Arc::new(Hints::default()));
    config.client_auth_cert_resolver = hints.clone();
    let name = ServerName::try_from("localhost").expect("a name");
    let mut session = ClientConnection::new(Arc::new(config), name).expect("a session");
    let mut tcp = TcpStream::connect(("127.0.0.1", server.port())).expect("a connection");
    while session.is_handshaking() {
        session.complete_io(&mut tcp).expect("a handshake");
    }
    hints.0.lock().expect("no panic").clone()
}

/// Writes a file, and returns the flag that names it.
fn flag(server: &Server, flag: &str, file: &str, content: &str) -> String {
    let path = server.dir().join(file);
    std::fs::write(&path, content).expect("written");
    format!("--{flag}={}", path.display())
}

#[test]
fn rotated_cas_are_published_and_advertised() {
    let [clients, proxies, new_clients, new_proxies] = ["c1", "p1", "c2", "p2"].map(Authority::new);
    let serving = clients.issue("server", &[], &["localhost"]);
    let both = format!("\u{feff}{}{}", serving.key.replace("PRIVATE", "RSA PRIVATE"), serving.certificate);
    let mut server = Server::prepare();
    let arguments = [
        flag(&server, "client-ca-file", "clients.pem", &format!("\u{feff}{}", clients.pem().replace('\n', "\r\n"))),
        flag(
            &server,
            "requestheader-client-ca-file",
            "proxies.pem",
            &format!("# key\n{}{}", serving.key, proxies.pem()),
        ),
        flag(&server, "tls-cert-file", "both.pem", &both),
        flag(&server, "tls-private-key-file", "both.pem", &both),
        "--advertise-address=0.0.0.0".to_owned(),
    ];
    server.set_arguments(&arguments.each_ref().map(String::as_str));
    server.run();
    let (log, path) = (server.log(), server.dir().join("proxies.pem"));
    let warnings: Vec<_> = log.lines().filter(|line| line.contains("PEM block skipped")).collect();
    let expect = format!("--requestheader-client-ca-file: {}: line 2: PEM block skipped: a block of", path.display());
    assert!(warnings.len() == 1 && warnings[0].contains(&expect), "{log}");

    let publishes = |key: &str, expect: String| {
        let path = "/api/v1/namespaces/kube-system/configmaps/extension-apiserver-authentication";
        server.in_the_end(key, || server.request("GET", path, None).json()["data"][key] == expect);
    };
    publishes("client-ca-file", clients.pem());
    publishes("requestheader-client-ca-file", proxies.pem());
    assert_eq!(advertised(&server), ["c1", "p1"]);

    // An unusable serving certificate holds up nothing else.
    replace(&server.dir().join("both.pem"), "");
    replace(&server.dir().join("clients.pem"), &new_clients.pem());
    std::fs::remove_file(&path).and_then(|()| std::fs::write(&path, new_proxies.pem())).expect("recreated");
    publishes("client-ca-file", clients.pem() + &new_clients.pem());
    publishes("requestheader-client-ca-file", proxies.pem() + &new_proxies.pem());
    server.in_the_end("the advertised names", || advertised(&server) == ["c2", "p2"]);
}

#[test]
fn unusable_key_names_flag_line_and_cause() {
    let mut server = Server::prepare();
    let key = Authority::new("ca").issue("tokens", &[], &[]).key;
    let argument = flag(&server, "service-account-signing-key-file", "sa.key", &format!("\n{}", &key[..100]));
    server.set_arguments(&[&argument]);
    let log = server.run_in_vain();
    let cause = "data does not contain a valid RSA or ECDSA private key: line 2: the block is truncated";
    assert!(log.contains(&format!("{}: {cause}", argument.replacen('=', ": ", 1))), "{log}");
}
