//! How each kind of access is given and withdrawn. No two depend on the same thing, so they run side by side.

use std::{
    thread::sleep,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use integration_tests::{Issued, TokenKey, claims, tls_config, tls_config_with};
use rustls::ClientConfig;
use serde_json::{Value, json};

use super::cluster::{ADMIN, AUDIENCE, Cluster, DEFAULT};

const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1";
const PROXIED: &str = "X-Remote-User: proxied";
/// The lifetime of a credential that is left to expire.
const LIFETIME: Duration = Duration::from_secs(15);

pub(super) struct Access<'a> {
    pub(super) client: Client,
    pub(super) withdraw: Box<dyn FnOnce() + 'a>,
}

pub(super) struct Client {
    pub(super) tls: ClientConfig,
    pub(super) headers: String,
    pub(super) path: String,
}

impl Client {
    fn new(tls: ClientConfig) -> Self {
        Client { tls, headers: String::new(), path: "/api".to_owned() }
    }

    fn sending(self, header: &str) -> Self {
        Client { headers: format!("{header}\r\n"), ..self }
    }

    fn reading(self, path: &str) -> Self {
        Client { path: path.to_owned(), ..self }
    }

    fn until<'a, T>(self, withdraw: impl FnOnce() -> T + 'a) -> Access<'a> {
        Access { client: self, withdraw: Box::new(|| drop(withdraw())) }
    }
}

fn bearer(token: &str) -> Client {
    Client::new(tls_config()).sending(&format!("Authorization: Bearer {token}"))
}

fn holder(identity: &Issued) -> Client {
    Client::new(tls_config_with(identity))
}

fn user(cluster: &Cluster, name: &str) -> Client {
    holder(&cluster.client_cas[0].issue(name, &[], &[]))
}

fn revoke(cluster: &Cluster, user: &str) {
    let data = cluster.replicas[0].data();
    crate::continuous::run(&["revoke", "--user", user, "--data-dir", &data.to_string_lossy()]).expect("revoked");
}

fn expiry() -> u64 {
    (UNIX_EPOCH.elapsed().expect("a clock") + LIFETIME).as_secs()
}

pub(super) fn revoked_certificate(cluster: &Cluster) -> Access<'_> {
    user(cluster, "lost").until(|| revoke(cluster, "lost"))
}

pub(super) fn revoked_front_proxy(cluster: &Cluster) -> Access<'_> {
    holder(&cluster.proxy_cas[0].issue("lost-proxy", &[], &[])).sending(PROXIED).until(|| revoke(cluster, "lost-proxy"))
}

pub(super) fn expiring_certificate(cluster: &Cluster) -> Access<'_> {
    holder(&cluster.client_cas[0].issue_until("brief", SystemTime::now() + LIFETIME)).until(|| sleep(LIFETIME))
}

pub(super) fn client_ca(cluster: &Cluster) -> Access<'_> {
    let [kept, removed] = &cluster.client_cas;
    holder(&removed.issue("client", &[], &[])).until(|| cluster.write("clients", &kept.pem()))
}

pub(super) fn front_proxy_ca(cluster: &Cluster) -> Access<'_> {
    let [kept, removed] = &cluster.proxy_cas;
    holder(&removed.issue("proxy", &[], &[])).sending(PROXIED).until(|| cluster.write("proxies", &kept.pem()))
}

pub(super) fn static_token(cluster: &Cluster) -> Access<'_> {
    bearer("static").until(|| cluster.write("tokens", ADMIN))
}

pub(super) fn service_account(cluster: &Cluster) -> Access<'_> {
    let token = cluster.keys[0].sign(&cluster.account("deleted"));
    bearer(&token).until(|| cluster.delete(&format!("{DEFAULT}/serviceaccounts"), "deleted"))
}

pub(super) fn bound_token<'a>(cluster: &'a Cluster, kind: &str) -> Access<'a> {
    let (collection, object) = match kind {
        "pod" => (format!("{DEFAULT}/pods"), json!({"spec": {"containers": [{"name": "a", "image": "a"}]}})),
        "secret" => (format!("{DEFAULT}/secrets"), json!({})),
        _ => ("/api/v1/nodes".to_owned(), json!({})),
    };
    let mut claims = cluster.account(kind);
    claims["kubernetes.io"][kind] = cluster.create(&collection, "bound", object);
    bearer(&cluster.keys[0].sign(&claims)).until(move || cluster.delete(&collection, "bound"))
}

pub(super) fn legacy_token(cluster: &Cluster) -> Access<'_> {
    let account = cluster.account("legacy");
    let token = cluster.keys[0].sign(&json!({
        "iss": "kubernetes/serviceaccount", "sub": account["sub"],
        "kubernetes.io/serviceaccount/namespace": "default",
        "kubernetes.io/serviceaccount/secret.name": "legacy",
        "kubernetes.io/serviceaccount/service-account.name": "legacy",
        "kubernetes.io/serviceaccount/service-account.uid": account["kubernetes.io"]["serviceaccount"]["uid"],
    }));
    let secrets = format!("{DEFAULT}/secrets");
    cluster.create(&secrets, "legacy", json!({"stringData": {"token": token}}));
    bearer(&token).until(move || cluster.delete(&secrets, "legacy"))
}

pub(super) fn expiring_token(cluster: &Cluster) -> Access<'_> {
    const CLOCK_SKEW: u64 = 60;
    let mut claims = cluster.account("brief");
    claims["exp"] = json!(expiry() - CLOCK_SKEW);
    bearer(&cluster.keys[0].sign(&claims)).until(|| sleep(LIFETIME))
}

pub(super) fn signer_key(cluster: &Cluster) -> Access<'_> {
    bearer(&cluster.keys[1].sign(&cluster.account("leaked"))).until(|| cluster.signer.withdraw("second"))
}

pub(super) fn bootstrap_token(cluster: &Cluster) -> Access<'_> {
    const SECRETS: &str = "/api/v1/namespaces/kube-system/secrets";
    let secret = json!({"type": "bootstrap.kubernetes.io/token", "stringData": {
        "token-id": "abcdef", "token-secret": "0123456789abcdef", "usage-bootstrap-authentication": "true"}});
    cluster.create(SECRETS, "bootstrap-token-abcdef", secret);
    bearer("abcdef.0123456789abcdef").until(|| cluster.delete(SECRETS, "bootstrap-token-abcdef"))
}

pub(super) fn expiring_oidc_token(cluster: &Cluster) -> Access<'_> {
    let mut claims = claims(&cluster.url("first"), AUDIENCE, "brief");
    claims["exp"] = json!(expiry());
    bearer(&cluster.keys[0].sign(&claims)).until(|| sleep(LIFETIME))
}

pub(super) fn oidc_key(cluster: &Cluster) -> Access<'_> {
    let claims = claims(&cluster.url("first"), AUDIENCE, "leaked");
    bearer(&cluster.keys[1].sign(&claims)).until(move || {
        cluster.withdraw_remotely("first");
        // This brings the next fetch forward. The tests of `authn` wait for the regular one, in virtual time.
        let unknown = TokenKey::new("third").sign(&claims);
        cluster.replicas.each_ref().map(|replica| replica.ask(&unknown, "GET", "/api", None))
    })
}

pub(super) fn oidc_issuer(cluster: &Cluster) -> Access<'_> {
    let token = cluster.keys[0].sign(&claims(&cluster.url("second"), AUDIENCE, "partner"));
    bearer(&token).until(|| cluster.write_issuers(&["first"]))
}

pub(super) fn webhook_token(cluster: &Cluster) -> Access<'_> {
    bearer("reviewed").until(|| cluster.withdraw_remotely("reviewed"))
}

/// Gives a user a role and a binding of the same name. Returns the path that has their collections.
fn bind(cluster: &Cluster, kind: &str, name: &str, rule: Value) -> String {
    let scope = if kind == "Role" { format!("{RBAC}/namespaces/default") } else { RBAC.to_owned() };
    let binding = json!({"roleRef": {"kind": kind, "name": name}, "subjects": [{"kind": "User", "name": name}]});
    cluster.create(&format!("{scope}/{}s", kind.to_lowercase()), name, json!({"rules": [rule]}));
    cluster.create(&format!("{scope}/{}bindings", kind.to_lowercase()), name, binding);
    scope
}

pub(super) fn rbac<'a>(cluster: &'a Cluster, kind: &str, deleted: &'a str) -> Access<'a> {
    let scope = bind(cluster, kind, deleted, json!({"verbs": ["get"], "apiGroups": [""], "resources": ["namespaces"]}));
    user(cluster, deleted).reading(DEFAULT).until(move || cluster.delete(&format!("{scope}/{deleted}"), deleted))
}

pub(super) fn impersonation(cluster: &Cluster) -> Access<'_> {
    bind(cluster, "ClusterRole", "actor", json!({"verbs": ["impersonate"], "apiGroups": [""], "resources": ["users"]}));
    user(cluster, "actor").sending("Impersonate-User: other").until(|| {
        cluster.replicas[0].request("PATCH", &format!("{RBAC}/clusterroles/actor"), Some(&json!({"rules": []})))
    })
}

pub(super) fn node(cluster: &Cluster) -> Access<'_> {
    let spec = json!({"nodeName": "a", "containers": [{"name": "a", "image": "a"}],
        "volumes": [{"name": "a", "secret": {"secretName": "mounted"}}]});
    cluster.create(&format!("{DEFAULT}/secrets"), "mounted", json!({}));
    cluster.create(&format!("{DEFAULT}/pods"), "placed", json!({"spec": spec}));
    holder(&cluster.client_cas[0].issue("system:node:a", &["system:nodes"], &[]))
        .reading(&format!("{DEFAULT}/secrets/mounted"))
        .until(|| cluster.delete(&format!("{DEFAULT}/pods"), "placed"))
}

pub(super) fn webhook_grant(cluster: &Cluster) -> Access<'_> {
    user(cluster, "ann").reading(DEFAULT).until(|| cluster.withdraw_remotely("ann"))
}

pub(super) fn authorizer(cluster: &Cluster) -> Access<'_> {
    user(cluster, "bob").reading(DEFAULT).until(|| cluster.write_authorizers(&["ann"]))
}
