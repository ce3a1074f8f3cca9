//! Authentication, authorization and admission flags.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use integration_tests::{Answer, Authority, Issuer, TokenKey, Webhook, claims, raw_with};
use serde_json::{Value, json};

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
fn projected_tokens_are_extended_unless_disabled() {
    for (flags, expected) in [("", 365 * 24 * 3600), ("--service-account-extend-token-expiration=false", 3607)] {
        let server = start(flags, &[]);
        create_pod(&server);
        let spec =
            json!({"expirationSeconds": 3607, "boundObjectRef": {"apiVersion": "v1", "kind": "Pod", "name": "p"}});
        let issued = server.made(&format!("{DEFAULT}/serviceaccounts/default/token"), json!({"spec": spec}));
        let payload = issued["status"]["token"].as_str().unwrap().split('.').nth(1).unwrap();
        let claims: Value = serde_json::from_slice(&URL_SAFE_NO_PAD.decode(payload).unwrap()).unwrap();
        assert_eq!(claims["exp"].as_i64().unwrap() - claims["iat"].as_i64().unwrap(), expected, "{flags}");
    }
}

#[test]
fn legacy_tokens_need_no_secret_without_lookup() {
    let key = TokenKey::new("k");
    let mut claims = json!({"iss": "kubernetes/serviceaccount", "sub": "system:serviceaccount:default:a"});
    for (name, value) in
        [("namespace", "default"), ("secret.name", "s"), ("service-account.name", "a"), ("service-account.uid", "1")]
    {
        claims[format!("kubernetes.io/serviceaccount/{name}")] = json!(value);
    }
    let token = key.sign_with(&json!({"alg": "ES256"}), &claims);
    for (lookup, status) in [(true, 401), (false, 200)] {
        let flags = format!(
            "--service-account-lookup={lookup} --service-account-key-file={{dir}}/key \
             --service-account-signing-key-file={{dir}}/key"
        );
        assert_eq!(start(&flags, &[("key", &key.pem())]).ask(&token, "GET", "/api", None).status, status);
    }
}

#[test]
fn front_proxy_passes_uid_in_named_header() {
    let proxies = Authority::new("proxies");
    let flags = "--requestheader-client-ca-file={dir}/ca --requestheader-username-headers=X-Remote-User \
                 --requestheader-uid-headers=X-Id,X-Remote-Uid";
    let server = start(flags, &[("ca", &proxies.pem())]);
    let request = "POST /apis/authentication.k8s.io/v1/selfsubjectreviews HTTP/1.1\r\nHost: localhost\r\n\
                   X-Remote-User: dora\r\nX-Remote-Uid: 2\r\nX-Id: 1\r\nContent-Type: application/json\r\n\
                   Content-Length: 2\r\nConnection: close\r\n\r\n{}";
    let review = raw_with(server.port(), &proxies.issue("proxy", &[], &[]), request.as_bytes()).unwrap().json();
    assert_eq!(
        review["status"]["userInfo"],
        json!({"username": "dora", "uid": "1", "groups": ["system:authenticated"]})
    );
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

#[test]
fn empty_admission_control_runs_no_plugin() {
    let server = start("--admission-control=", &[]);
    let pod = create_pod(&server);
    assert!(pod["spec"]["tolerations"].is_null() && pod["spec"]["serviceAccountName"].is_null(), "{pod}");
    assert!(server.log().contains("--admission-control is empty"));
}
