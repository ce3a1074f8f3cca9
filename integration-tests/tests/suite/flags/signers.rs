//! The flags that give each signer of certificate requests a CA of its own.

use std::time::{SystemTime, UNIX_EPOCH};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use integration_tests::Server;
use rcgen::{BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, KeyPair};
use rustls::pki_types::{CertificateDer, pem::PemObject as _};
use serde_json::json;

use super::{get, prepare, write};

const REQUESTS: &str = "/apis/certificates.k8s.io/v1/certificatesigningrequests";
/// Each signer's name in the flags, its name in a request, and a usage that it allows.
const SIGNERS: [(&str, &str, &str); 3] = [
    ("kube-apiserver-client", "kube-apiserver-client", "client auth"),
    ("kubelet-client", "kube-apiserver-client-kubelet", "client auth"),
    ("kubelet-serving", "kubelet-serving", "server auth"),
];

/// Returns a CA's certificate and key.
fn authority(name: &str) -> String {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.distinguished_name.push(DnType::CommonName, name);
    let key = KeyPair::generate().expect("a key");
    params.self_signed(&key).expect("a CA").pem() + &key.serialize_pem()
}

/// Creates and approves a node's request, which has the signer's name.
fn approve(server: &Server, signer: &str, usage: &str) {
    let names = if usage == "server auth" { vec!["n.test".to_owned()] } else { Vec::new() };
    let mut params = CertificateParams::new(names).expect("a name");
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::OrganizationName, "system:nodes");
    params.distinguished_name.push(DnType::CommonName, "system:node:n");
    let request = params.serialize_request(&KeyPair::generate().expect("a key")).expect("a request");
    let spec = json!({"request": STANDARD.encode(request.pem().expect("PEM")),
        "signerName": format!("kubernetes.io/{signer}"), "usages": ["digital signature", usage]});
    server.made(REQUESTS, json!({"metadata": {"name": signer}, "spec": spec}));
    let approval = json!({"status": {"conditions": [{"type": "Approved", "status": "True"}]}});
    assert_eq!(server.request("PATCH", &format!("{REQUESTS}/{signer}/approval"), Some(&approval)).status, 200);
}

#[test]
fn each_signer_uses_its_own_ca() {
    let files = |name: &str| {
        format!("--cluster-signing-{name}-cert-file={{dir}}/{name} --cluster-signing-{name}-key-file={{dir}}/{name}")
    };
    let flags = SIGNERS.map(|(name, ..)| files(name)).join(" ");
    let mut server = prepare(&format!("--controllers=* --cluster-signing-duration=2h {flags}"));
    for (name, ..) in SIGNERS {
        write(&server, name, &authority(&format!("CA of {name}.")));
    }
    server.run();
    let now = || SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs().cast_signed();
    for (name, signer, usage) in SIGNERS {
        let before = now();
        approve(&server, signer, usage);
        let issued = || get(&server, &format!("{REQUESTS}/{signer}")).json()["status"]["certificate"].take();
        server.in_the_end(signer, || issued().is_string());
        let der = CertificateDer::from_pem_slice(&STANDARD.decode(issued().as_str().unwrap()).unwrap()).unwrap();
        assert!(String::from_utf8_lossy(&der).contains(&format!("CA of {name}.")), "{signer}");
        let expiry = x509::Certificate::parse(&der).unwrap().not_after();
        assert!((before..=now()).contains(&(expiry - 7200)), "{signer}");
    }
}
