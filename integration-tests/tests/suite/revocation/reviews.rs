//! The access reviews of servers that verify certificates themselves.

use std::fs;

use integration_tests::{Authority, Issued, Server};
use rustls::pki_types::{CertificateDer, pem::PemObject as _};
use serde_json::json;

use super::{comes_to, issue, path, read, run, status};

/// Returns whether the holder of a certificate is allowed, by each kind of review.
fn is_allowed(server: &Server, certificate: &str) -> bool {
    let der = CertificateDer::from_pem_slice(certificate.as_bytes()).expect("a certificate");
    let suite = rustls::crypto::aws_lc_rs::cipher_suite::TLS13_AES_128_GCM_SHA256.tls13().expect("TLS 1.3");
    let sha256 = suite.common.hash_provider.hash(&der);
    let id = format!("X509SHA256={}", sha256.as_ref().iter().map(|byte| format!("{byte:02x}")).collect::<String>());
    let spec = json!({"user": "anyone", "groups": ["system:masters"], "extra": {"authentication.kubernetes.io/credential-id": [id]},
        "resourceAttributes": {"namespace": "default", "verb": "get", "resource": "pods"}});
    let [cluster, local] = ["subjectaccessreviews", "namespaces/default/localsubjectaccessreviews"].map(|reviews| {
        server.made(&format!("/apis/authorization.k8s.io/v1/{reviews}"), json!({"spec": spec}))["status"].clone()
    });
    assert_eq!(cluster, local);
    assert_ne!(cluster["allowed"] == true, cluster["denied"] == true);
    cluster["allowed"] == true
}

fn comes_to_be_denied(server: &Server, identity: &Issued) {
    server.in_the_end("the review is denied", || !is_allowed(server, &identity.certificate));
}

#[test]
fn dropped_fingerprints_are_found_again() {
    let mut server = Server::start();
    let jane = issue(&server, "jane");
    server.terminate();
    run(&server, &["revoke", "--user=jane"]);
    // As an earlier release writes the list.
    let file = server.data().join("pki/revoked.json");
    let mut list: serde_json::Value = serde_json::from_slice(&fs::read(&file).expect("a list")).expect("JSON");
    list.as_object_mut().expect("an object").remove("fingerprints").expect("fingerprints");
    fs::write(&file, list.to_string()).expect("written");
    server.run();
    comes_to_be_denied(&server, &jane);
}

#[test]
fn issued_certificates_are_denied_unseen() {
    let mut server = Server::start();
    let [jane, spared, kim] = ["jane", "jane", "kim"].map(|user| issue(&server, user));
    let admin = read(&server.data().join("pki/admin.crt"));
    assert!(is_allowed(&server, &jane.certificate));
    let file = path(&server, "spared.crt");
    fs::write(&file, &spared.certificate).expect("written");
    run(&server, &["revoke", "--user=jane", "--user=admin", "--except", &file]);
    comes_to_be_denied(&server, &jane);
    let renewed = issue(&server, "jane");
    server.terminate();
    server.run();
    assert!(!is_allowed(&server, &jane.certificate) && !is_allowed(&server, &admin));
    assert!([spared, kim, renewed].iter().all(|it| is_allowed(&server, &it.certificate)));
}

#[test]
fn foreign_certificates_are_denied_once_known() {
    let (mut server, authority) = (Server::prepare(), Authority::new("clients"));
    let [ca, file] = ["ca.crt", "named.crt"].map(|name| path(&server, name));
    fs::write(&ca, authority.pem()).expect("written");
    server.set_arguments(&["--client-ca-file", &ca]);
    server.run();
    let [named, earlier, later] = ["ann", "jane", "jane"].map(|user| authority.issue(user, &[], &[]));
    assert_eq!(status(&server, &earlier), 200);
    fs::write(&file, &named.certificate).expect("written");
    run(&server, &["revoke", "--user=jane", "--certificate", &file]);
    comes_to_be_denied(&server, &named);
    comes_to_be_denied(&server, &earlier);
    assert!(is_allowed(&server, &later.certificate), "it cannot be told from a new one");
    comes_to(&server, &later, 401);
    comes_to_be_denied(&server, &later);
}
