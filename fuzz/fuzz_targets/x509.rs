//! Parses arbitrary bytes as a certificate, a certificate request, a public key and a PEM file. A certificate is then
//! verified against itself, and a request is signed, which must yield a certificate for the same key.
#![no_main]

use std::sync::LazyLock;

use libfuzzer_sys::fuzz_target;
use x509::{Certificate, CertificateRequest, Issuer, Purpose, Roots, SubjectKey, Terms};

static ISSUER: LazyLock<Issuer> = LazyLock::new(|| {
    let certificate = include_bytes!("../../crates/foundation/x509/src/testdata/v1.crt");
    Issuer::from_pem(certificate, include_bytes!("../../crates/foundation/x509/src/testdata/v1.key")).expect("a key pair")
});

fuzz_target!(|bytes: &[u8]| {
    if let Ok(certificate) = Certificate::parse(bytes) {
        let roots = Roots::from_der(&[bytes.into()]);
        let end = certificate.not_after();
        let names = certificate.server_names();
        let hosts = names.iter().map(String::as_str).take(4).chain(["a.example", "::1"]);
        for purpose in hosts.map(Purpose::Server).chain([Purpose::Client]) {
            let _ = roots.verify(&certificate, &[], purpose, end);
            let _ = Roots::from_der(&[]).verify(&certificate, std::slice::from_ref(&certificate), purpose, end);
            assert!(roots.verify(&certificate, &[], purpose, end + 1).is_err());
        }
    }
    if let Ok(request) = CertificateRequest::parse(bytes) {
        let terms = Terms { not_before: 0, not_after: 1 << 32, key_usage: 1, extended: Vec::new() };
        if let Ok(issued) = ISSUER.issue(&request, &terms) {
            let issued = Certificate::parse(&issued).expect("what was issued");
            assert!(SubjectKey::of_request(&request).is_none_or(|key| key.is_of(&issued)));
        }
    }
    if let Some(key) = SubjectKey::parse(bytes) {
        assert!(!key.has_signed(b"message", bytes));
    }
    let _ = Roots::from_bundle(bytes);
});
