//! The access reviews of servers that verify certificates themselves.

use std::fs;

use integration_tests::{Authority, Etcd, Issued, Server};
use rustls::pki_types::{CertificateDer, pem::PemObject as _};
use serde_json::json;

use super::{comes_to, issue, path, read, run, status};

/// Returns whether a certificate is allowed under the name of a user who has no revocation.
fn is_allowed(server: &Server, certificate: &str) -> bool {
    is_allowed_as(server, "anyone", certificate)
}

pub(super) fn is_allowed_as(server: &Server, user: &str, certificate: &str) -> bool {
    let der = CertificateDer::from_pem_slice(certificate.as_bytes()).expect("a certificate");
    review(server, user, &credential_id(&der))
}

fn credential_id(der: &[u8]) -> String {
    let suite = rustls::crypto::aws_lc_rs::cipher_suite::TLS13_AES_128_GCM_SHA256.tls13().expect("TLS 1.3");
    let sha256 = suite.common.hash_provider.hash(der);
    format!("X509SHA256={}", sha256.as_ref().iter().map(|byte| format!("{byte:02x}")).collect::<String>())
}

/// Returns whether the holder of a credential is allowed, by each kind of review.
fn review(server: &Server, user: &str, id: &str) -> bool {
    let spec = json!({"user": user, "groups": ["system:masters"], "extra": {"authentication.kubernetes.io/credential-id": [id]},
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

#[test]
fn revoked_user_needs_a_known_fingerprint() {
    let mut server = Server::start();
    let [lost, spare] = [(); 2].map(|()| issue(&server, "jane"));
    let file = path(&server, "lost.crt");
    fs::write(&file, &lost.certificate).expect("written");
    let mut altered = lost.der();
    *altered.last_mut().expect("a signature") ^= 1;
    let altered = credential_id(&altered);
    assert!(review(&server, "jane", &altered));

    run(&server, &["revoke", "--certificate", &file]);
    comes_to_be_denied(&server, &lost);
    let renewed = issue(&server, "jane");
    let kims = issue(&server, "kim");
    server.terminate();
    // The list alone must do, as on a replica that has no record of the issued certificates.
    fs::remove_file(server.data().join("pki/issued.jsonl")).expect("removed");
    server.run();

    assert!(!review(&server, "jane", &altered) && !is_allowed_as(&server, "jane", &kims.certificate));
    assert!([spare, renewed].iter().all(|it| is_allowed_as(&server, "jane", &it.certificate)));
    assert!(review(&server, "jane", "JTI=a-token") && review(&server, "kim", &altered));
}

#[test]
#[ignore = "needs etcd"]
fn replicas_share_good_fingerprints() {
    let etcd = Etcd::start();
    let authority = Authority::new("clients");
    let [lost, earlier, later, unseen, for_kubelets] = [(); 5].map(|()| authority.issue("jane", &[], &[]));
    let [spared, omitted] = [(); 2].map(|()| authority.issue("kim", &[], &[]));
    let [mut first, mut second] = [Server::prepare(), Server::prepare()];
    let write = |name: &str, text: &str| {
        fs::write(path(&first, name), text).expect("written");
        path(&first, name)
    };
    let revoked = [
        format!("--certificate={}", write("lost", &lost.certificate)),
        format!("--except={}", write("spared", &spared.certificate)),
    ];
    let flags = [
        format!("--etcd-servers={}", etcd.url()),
        format!("--client-ca-file={}", write("ca", &authority.pem())),
        format!("--kubelet-client-certificate={}", write("kubelet.crt", &for_kubelets.certificate)),
        format!("--kubelet-client-key={}", write("kubelet.key", &for_kubelets.key)),
    ];
    let flags = flags.each_ref().map(String::as_str);
    first.set_arguments(&flags);
    first.run();
    second.set_arguments(&flags[..2]);
    second.run();

    assert_eq!(status(&first, &earlier), 200);
    run(&second, &["revoke", "--user=kim", &revoked[0], &revoked[1]]);
    comes_to(&first, &lost, 401);
    assert_eq!(status(&first, &later), 200);
    for good in [&later, &earlier, &for_kubelets] {
        second.in_the_end("the review is allowed", || is_allowed_as(&second, "jane", &good.certificate));
    }
    assert!(is_allowed_as(&first, "kim", &spared.certificate) && !is_allowed_as(&first, "kim", &omitted.certificate));
    assert!(!is_allowed_as(&second, "jane", &unseen.certificate));

    run(&second, &["revoke", "--user=jane"]);
    first.in_the_end("the review is denied", || !is_allowed_as(&first, "jane", &later.certificate));
}
