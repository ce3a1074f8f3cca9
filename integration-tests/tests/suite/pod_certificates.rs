//! A PodCertificateRequest, from the kubelet's proof to the signer's certificate. The verdicts are those of the Go server.

use std::time::Duration;

use apimachinery::meta::{TimeForm, Timestamp};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use integration_tests::Server;
use rcgen::{CertificateParams, KeyPair, SanType, date_time_ymd};
use serde_json::{Value, json};

const REQUESTS: &str = "/apis/certificates.k8s.io/v1beta1/namespaces/default/podcertificaterequests";
/// A key of 3,072 bits, and its signature of `uid` with the longest salt, which a 1.35 kubelet uses.
const RSA_KEY: &str = "MIIBojANBgkqhkiG9w0BAQEFAAOCAY8AMIIBigKCAYEAkPi/Dzb9a6TDkQ9YYE3ST1Mv1ddrhqSK485huLSRI02XwybiAUf8XyxlWOWl\
    wEQi8n+1GczFZa5L507mY8hHwxLLWLXG0uUACjw+gVQCQ017Z7PbWM/2FRVyyiGCr8NzBOPaEGdR1ekJxxYw6K83TBeT68FV59ZGpAaR\
    xQZ+14A0Z5HJnks6FiIUOUvOeIa2VyHo5cLsYHgSJwA3icHjmVSonwPXailYD+rcH7rNLl1pePDABp3HBYXkxM+WfyQ7+q5lHHQmxAgn\
    LNmoxjbMAMNvrpctFDnpaFKt1JIRRiPf2FrNobFOjJFDTrvfWKz06yt8BeCymJFYCIsFaRFl4R6oYTsjQ6a7B8O85t+YROd1A0KoVh/y\
    NgSTuw+9MsjmYiW0GaiNJ4KpotY3Lub9EFRONazS4F++Gj3puOjbI66yxMn8exiL7QIJhKCovvsGnSKPdsPISExQV8kpt72peti+sdew\
    2ZYEycM2ngmVeR1mh0d8S6e22jdkBk+Oyw7tAgMBAAE=";
const RSA_PROOF: &str = "PJ68zOnkOxQXQi3O8FGYeBvsbekrSokFXZgd1jU/dLmsYCgfAI9yfGGUWL+iEs/nx4vRPnkSTeWCqn3puScoP/KoaWfvXbRRPG8TyWaJ\
    YlV6dKCfTiC6EztrOwaYwVhRZLqkyR/gopcCFDz/nBzzx8w11jm8D50i6J+3dEw/drPTiwq/99iJpZ7/+mjKaiTdt0xM9U9u7Ey88Gtq\
    Qi1MfdwYDzYP+Lm/m6E0OciFzqik6bDYVHU00KUMvqCS5uxh5xRlH0uLbOzZeDgWiESunyyBXPXSpMH6z0yAIcQ9prujDb2dZfnI4d1v\
    AuTxCvE1akCidi9PU8W4p8X6gLQ9+H0/FpGd5wzln+nzMW2lr+mC0L5VrJn8r6kE89MDwtRDRU1zItka0R3Q54e/TQgQWINOWSlIF1iP\
    OlRLpfcwbVuXDQu5iLYBOQtKn7QEwY1w+kUPjqcUH4XzpPZkLCUFnMVGiOuqwbi6Ly9JnSrIoD6ItLA0sHLwnWQF0bU6wxXx";

fn start() -> Server {
    let mut server = Server::prepare();
    server.set_arguments(&[
        "--feature-gates=PodCertificateRequest=true",
        "--runtime-config=certificates.k8s.io/v1beta1=true",
    ]);
    server.run();
    server
}

/// Completes a request's spec.
fn request(pod_uid: &str, mut spec: Value) -> Value {
    for member in ["podName", "serviceAccountName", "serviceAccountUID", "nodeName", "nodeUID"] {
        spec[member] = json!("a");
    }
    spec["podUID"] = json!(pod_uid);
    spec["signerName"] = json!("a.test/b");
    json!({"metadata": {"name": "r"}, "spec": spec})
}

#[test]
fn rsa_proof_may_have_the_longest_salt() {
    let (server, spec) = (start(), json!({"pkixPublicKey": RSA_KEY, "proofOfPossession": RSA_PROOF}));
    let refused = server.request("POST", REQUESTS, Some(&request("other", spec.clone()))).text();
    assert!(refused.contains("could not verify proof-of-possession signature"), "{refused}");
    server.made(REQUESTS, request("uid", spec));
}

#[test]
fn certificate_must_fit_the_request() {
    let (server, key) = (start(), KeyPair::generate().unwrap());
    let stub = CertificateParams::default().serialize_request(&key).unwrap();
    server.made(REQUESTS, request("uid", json!({"stubPKCS10Request": STANDARD.encode(stub.der())})));
    let now = Timestamp::now().seconds().cast_unsigned();
    let after = |hours: u64| date_time_ymd(1970, 1, 1) + Duration::from_secs(now + hours * 3600);
    let text = |hours| Timestamp::new(after(hours).unix_timestamp(), 0).text(TimeForm::Seconds);
    let other = KeyPair::generate().unwrap();
    for (key, hours, email, error) in [
        (&key, 2, "a@b", ""),
        (&key, 2, r#""a b"@c"#, ""),
        (&key, 2, "a@[192.0.2.1]", ""),
        (&key, 2, "a..b@c", "invalid EmailAddress"),
        (&key, 25, "a@b", "spec.maxExpirationSeconds (86400)"),
        (&other, 2, "a@b", "not issued to the requested public key"),
    ] {
        let mut params = CertificateParams::default();
        params.not_before = after(0);
        params.not_after = after(hours);
        params.subject_alt_names = vec![SanType::Rfc822Name(email.try_into().unwrap())];
        let issued = json!({"type": "Issued", "status": "True", "reason": "R", "lastTransitionTime": text(0)});
        let status = json!({"conditions": [issued], "certificateChain": params.self_signed(key).unwrap().pem(),
            "notBefore": text(0), "beginRefreshAt": text(1), "notAfter": text(hours)});
        let reply =
            server.request("PATCH", &format!("{REQUESTS}/r/status?dryRun=All"), Some(&json!({"status": status})));
        assert_eq!(reply.status, if error.is_empty() { 200 } else { 422 }, "{email}: {}", reply.text());
        assert!(reply.text().contains(error), "{}", reply.text());
    }
}
