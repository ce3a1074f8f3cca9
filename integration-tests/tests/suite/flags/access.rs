//! Authentication, authorization and admission flags.

use integration_tests::{Answer, Issuer, Webhook, claims};
use serde_json::json;

use super::{DEFAULT, create_pod, get, get_with, kubeconfig, start};

#[test]
fn oidc_flags_select_and_map_claims() {
    let issuer = Issuer::start();
    let flags = format!(
        "--oidc-issuer-url={} --oidc-ca-file={{dir}}/ca --oidc-client-id=id --oidc-signing-algs=ES256 \
         --oidc-username-claim=name --oidc-username-prefix=u: --oidc-groups-claim=team --oidc-groups-prefix=g: \
         --oidc-required-claim=team=a --anonymous-auth=false",
        issuer.url()
    );
    let server = start(&flags, &[("ca", &issuer.authority())]);
    let review = |audience: &str, team: &str| {
        let mut claims = claims(&issuer.url(), audience, "subject");
        claims["name"] = json!("dora");
        claims["team"] = json!(team);
        let path = "/apis/authentication.k8s.io/v1/selfsubjectreviews";
        server.ask(&issuer.key().sign(&claims), "POST", path, Some(&json!({})))
    };
    server.in_the_end("discovery", || review("id", "a").status == 201);
    let user = json!({"username": "u:dora", "groups": ["g:a", "system:authenticated"]});
    assert_eq!(review("id", "a").json()["status"]["userInfo"], user);
    assert_eq!((review("other", "a").status, review("id", "b").status), (401, 401));
    assert_eq!(get_with(&server, "/version", "").status, 401);
}

#[test]
fn oidc_ca_file_is_reloaded() {
    let (issuer, other) = (Issuer::start(), Issuer::start());
    let flags = format!(
        "--oidc-issuer-url={} --oidc-ca-file={{dir}}/ca --oidc-client-id=id --oidc-signing-algs=ES256",
        issuer.url()
    );
    let server = start(&flags, &[("ca", &other.authority())]);
    let token = issuer.key().sign(&claims(&issuer.url(), "id", "subject"));
    let review = || server.ask(&token, "POST", "/apis/authentication.k8s.io/v1/selfsubjectreviews", Some(&json!({})));
    assert_ne!(review().status, 201);
    super::write(&server, "ca", &issuer.authority());
    server.in_the_end("the new CA", || review().status == 201);
}

#[test]
fn abac_and_webhook_flags_authorize() {
    let webhook = Webhook::start(&["localhost"], |mut review| {
        let is_v1 = review["apiVersion"] == "authorization.k8s.io/v1";
        review["status"] = json!({"allowed": is_v1 && review["spec"]["resourceAttributes"]["resource"] == "services"});
        Answer::Json(review)
    });
    let policy = json!({"apiVersion": "abac.authorization.kubernetes.io/v1beta1", "kind": "Policy",
        "spec": {"user": "bob", "namespace": "default", "resource": "pods"}});
    let server = start(
        "--authorization-mode=ABAC,Webhook --authorization-policy-file={dir}/abac \
         --authorization-webhook-config-file={dir}/hook --authorization-webhook-version=v1 \
         --authorization-webhook-cache-authorized-ttl=1h --authorization-webhook-cache-unauthorized-ttl=0s",
        &[("abac", &policy.to_string()), ("hook", &kubeconfig(&webhook))],
    );
    for (resource, status, calls) in [("pods", 200, 0), ("services", 200, 1), ("secrets", 403, 2)] {
        let before = webhook.calls();
        for _ in 0..2 {
            assert_eq!(server.ask("bobtoken", "GET", &format!("{DEFAULT}/{resource}"), None).status, status);
        }
        assert_eq!(webhook.calls() - before, calls, "{resource}");
    }
}

#[test]
fn service_account_flags_shape_tokens() {
    let flags =
        "--api-audiences=a,b --service-account-max-token-expiration=2h --service-account-jwks-uri=https://k.test/k";
    let server = start(flags, &[]);
    create_pod(&server);
    let request = json!({"spec": {"expirationSeconds": 99999}});
    let token = server.made(&format!("{DEFAULT}/serviceaccounts/default/token"), request);
    assert_eq!(token["spec"]["audiences"], json!(["a", "b"]));
    assert_eq!(token["spec"]["expirationSeconds"], 7200);
    assert_eq!(get(&server, "/.well-known/openid-configuration").json()["jwks_uri"], "https://k.test/k");
}

#[test]
fn admission_flags_select_and_configure_plugins() {
    let flags = "--admission-control=DefaultTolerationSeconds --default-not-ready-toleration-seconds=11 \
                 --default-unreachable-toleration-seconds=12";
    let pod = create_pod(&start(flags, &[]));
    assert_eq!(pod["spec"]["tolerations"][0]["tolerationSeconds"], 11);
    assert_eq!(pod["spec"]["tolerations"][1]["tolerationSeconds"], 12);
    assert!(pod["spec"]["serviceAccountName"].is_null());
}
