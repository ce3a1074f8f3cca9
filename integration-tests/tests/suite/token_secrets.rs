//! The controller of Secrets that hold service account tokens.

use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};
use integration_tests::Server;
use serde_json::{Value, json};

const SECRETS: &str = "/api/v1/namespaces/default/secrets";
const ACCOUNTS: &str = "/api/v1/namespaces/default/serviceaccounts";
const UID: &str = "kubernetes.io/service-account.uid";

fn secret(name: &str, account: &str, uid: &str) -> Value {
    let annotations = json!({"kubernetes.io/service-account.name": account, UID: uid});
    json!({"metadata": {"name": name, "annotations": annotations}, "type": "kubernetes.io/service-account-token"})
}

#[test]
fn token_secrets_follow_their_account() {
    let mut server = Server::prepare();
    server.use_default_controllers();
    server.run();
    let get = |collection: &str, name: &str| server.request("GET", &format!("{collection}/{name}"), None);
    let is_deleted = |name: &str| server.in_the_end(name, || get(SECRETS, name).status == 404);
    let listed = json!([{"name": "spare"}, {"name": "other"}]);
    let account = server.made(ACCOUNTS, json!({"metadata": {"name": "robot"}, "secrets": listed}));
    for (name, account, uid) in
        [("token", "robot", ""), ("spare", "robot", ""), ("orphan", "nobody", ""), ("stale", "robot", "earlier")]
    {
        server.made(SECRETS, secret(name, account, uid));
    }
    let mut opaque = secret("opaque", "robot", "");
    opaque["type"] = json!("Opaque");
    server.made(SECRETS, opaque);

    server.in_the_end("the token is filled in", || get(SECRETS, "token").json()["data"]["token"].is_string());
    let filled = get(SECRETS, "token").json();
    let data = |key: &str| {
        let bytes = BASE64.decode(filled["data"][key].as_str().expect("a value")).expect("base64");
        String::from_utf8(bytes).expect("text")
    };
    assert_eq!(filled["metadata"]["annotations"][UID], account["metadata"]["uid"]);
    assert_eq!(data("namespace"), "default");
    assert!(data("ca.crt").contains("BEGIN CERTIFICATE"));
    let who =
        || server.ask(&data("token"), "POST", "/apis/authentication.k8s.io/v1/selfsubjectreviews", Some(&json!({})));
    assert_eq!(who().json()["status"]["userInfo"]["username"], "system:serviceaccount:default:robot");
    is_deleted("orphan");
    is_deleted("stale");

    assert_eq!(server.request("DELETE", &format!("{SECRETS}/spare"), None).status, 200);
    server.in_the_end("the reference goes", || get(ACCOUNTS, "robot").json()["secrets"] == json!([{"name": "other"}]));

    assert_eq!(server.request("DELETE", &format!("{ACCOUNTS}/robot"), None).status, 200);
    is_deleted("token");
    assert_eq!(who().status, 401);
    assert_eq!(get(SECRETS, "opaque").status, 200);
}
