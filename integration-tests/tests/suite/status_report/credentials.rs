//! Refusals of the cluster's own credentials, and of a stranger's.

use std::time::UNIX_EPOCH;

use integration_tests::{Authority, Connection, Issued, Server, TokenKey, claims, tls_config, tls_config_with};
use serde_json::{Value, json};

use super::{
    expect, printed,
    symptoms::{file_flag, recovers},
};
use crate::withdrawal::signer::Signer;

const ISSUER: &str = "https://cluster.test";

/// Sends more requests than the server would fetch keys for.
fn refuse(server: &Server, identity: Option<&Issued>, token: &str) {
    let mut connection = Connection::open(server.port(), &identity.map_or_else(tls_config, tls_config_with));
    for _ in 0..15 {
        assert_eq!(connection.ask("GET /api", &format!("Authorization: Bearer {token}\r\n")), 401);
    }
}

#[test]
fn only_own_tokens_are_reported() {
    let (mut server, keys) = (Server::prepare(), ["own", "own", "unknown"].map(TokenKey::new));
    let [own, forged, unknown] = &keys;
    let socket = server.dir().join("signer");
    let _signer = Signer::start(&socket, &keys[..1]);
    server.set_arguments(&[
        &format!("--service-account-signing-endpoint={}", socket.display()),
        &format!("--service-account-issuer={ISSUER}"),
        "--enable-bootstrap-token-auth",
        "--anonymous-auth=false",
    ]);
    server.run();
    let account = server.made("/api/v1/namespaces/default/serviceaccounts", json!({"metadata": {"name": "robot"}}));
    let secret = json!({"metadata": {"name": "bootstrap-token-abcdef"}, "type": "bootstrap.kubernetes.io/token",
        "stringData": {"token-id": "abcdef", "token-secret": "0123456789abcdef", "expiration": "2020-01-01T00:00:00Z"}});
    server.made("/api/v1/namespaces/kube-system/secrets", secret);
    let mut good = claims(ISSUER, ISSUER, "system:serviceaccount:default:robot");
    good["kubernetes.io"] = json!({"namespace": "default", "pod": null, "node": null,
        "serviceaccount": {"name": "robot", "uid": account["metadata"]["uid"]}});
    let with = |pointer: &str, value: Value| {
        let mut claims = good.clone();
        *claims.pointer_mut(pointer).expect(pointer) = value;
        claims
    };
    let gone = |kind: &str| with(&format!("/kubernetes.io/{kind}"), json!({"name": "robot", "uid": "other"}));

    let (foreign, of_ended_pod) = (unknown.sign(&gone("serviceaccount")), own.sign(&gone("pod")));
    for token in ["", "garbage", "a.b.c", "abcdef.0000000000000000", &forged.sign(&good), &foreign, &of_ended_pod] {
        refuse(&server, None, token);
    }
    refuse(&server, None, &unknown.sign(&with("/iss", json!("https://other.test"))));
    let review = json!({"spec": {"token": own.sign(&good), "audiences": ["other"]}});
    (0..3).for_each(|_| drop(server.made("/apis/authentication.k8s.io/v1/tokenreviews", review.clone())));
    expect(&server, &[]);

    let refused = [
        (unknown.sign(&good), "signing key"),
        (own.sign(&with("/iss", json!("https://old.test"))), "--service-account-issuer"),
        (own.sign(&with("/aud", json!("old"))), "--api-audiences"),
        (own.sign(&with("/exp", json!(1000))), "The token has expired"),
        (own.sign(&gone("serviceaccount")), "account was deleted"),
        (own.sign(&gone("node")), "node was deleted"),
        ("abcdef.0123456789abcdef".to_owned(), "bootstrap token has expired"),
    ];
    refused.iter().for_each(|(token, _)| refuse(&server, None, token));
    expect(&server, &refused.each_ref().map(|(_, cause)| ["RefusedCredentials", "15 requests", *cause]));
    let report = printed(&server, "json");
    assert!(report.contains("default:robot at 127.0.0.1") && !refused.iter().any(|(token, _)| report.contains(token)));
    recovers(&server);
}

#[test]
fn only_own_certificates_are_reported() {
    let mut server = Server::start();
    server.terminate();
    let [own, other] = ["clients"; 2].map(Authority::new);
    let generated = std::fs::read_to_string(server.data().join("pki/ca.crt")).expect("the CA");
    let kubeconfig = std::fs::read(server.data().join("admin.kubeconfig")).expect("a kubeconfig");
    crate::continuous::run(&["revoke", "--user=lost", "--data-dir", &server.data().to_string_lossy()])
        .expect("revoked");
    server.set_arguments(&[&file_flag(&server, "client-ca-file", &(generated + &own.pem()))]);
    server.run();
    std::fs::write(server.data().join("admin.kubeconfig"), kubeconfig).expect("written");
    let refuse_all = |authority: &Authority| {
        refuse(&server, Some(&authority.issue_until("late", UNIX_EPOCH)), "");
        refuse(&server, Some(&authority.issue("lost", &[], &[])), "");
    };
    refuse_all(&other);
    expect(&server, &[]);
    refuse_all(&own);
    expect(&server, &["has expired", "is revoked"].map(|cause| ["RefusedCredentials", "15 requests", cause]));
}

#[test]
fn failing_signer_is_named() {
    const ACCOUNTS: &str = "/api/v1/namespaces/default/serviceaccounts";
    let mut server = Server::prepare();
    let socket = server.dir().join("signer");
    let _signer = Signer::start(&socket, &[TokenKey::new("own")]);
    server.set_arguments(&[
        &format!("--service-account-signing-endpoint={}", socket.display()),
        &format!("--service-account-issuer={ISSUER}"),
    ]);
    server.run();
    server.made(ACCOUNTS, json!({"metadata": {"name": "robot"}}));
    assert_eq!(server.request("POST", &format!("{ACCOUNTS}/robot/token"), Some(&json!({"spec": {}}))).status, 500);
    expect(&server, &[["LoggedError", "", "external JWT signer"]]);
}
