//! Two replicas with every authenticator and authorizer that can change while they run. Of each pair of CAs, keys,
//! issuers and webhooks, the first stays, and the second is there to be withdrawn.

use std::{
    collections::HashSet,
    fs,
    sync::{Arc, Mutex},
};

use integration_tests::{Answer, Authority, Etcd, Server, TokenKey, Webhook, claims};
use serde_json::{Value, json};

use super::signer::Signer;

pub(super) const DEFAULT: &str = "/api/v1/namespaces/default";
pub(super) const ADMIN: &str = "admintoken,admin,admin,system:masters\n";
pub(super) const AUDIENCE: &str = "https://cluster.test";

pub(super) struct Cluster {
    pub(super) replicas: [Server; 2],
    pub(super) client_cas: [Authority; 2],
    pub(super) proxy_cas: [Authority; 2],
    /// The keys of the signer and of the identity providers.
    pub(super) keys: [TokenKey; 2],
    pub(super) signer: Signer,
    /// The identity providers and the webhooks, each at its own path.
    remote: Webhook,
    state: Arc<Mutex<RemoteState>>,
    _etcd: Etcd,
}

#[derive(Default)]
struct RemoteState {
    url: String,
    keys: Vec<Value>,
    withdrawn: HashSet<String>,
}

impl RemoteState {
    /// A webhook accepts the token or the user that its path names.
    fn answer(&self, path: &str, mut review: Value) -> Value {
        let (name, rest) = path[1..].split_once('/').expect("two segments");
        let is_withdrawn = self.withdrawn.contains(name);
        let accepts = |field: &str| review["spec"][field] == name && !is_withdrawn;
        let status = match rest {
            "authenticate" => json!({"authenticated": accepts("token"), "user": {"username": name}}),
            "authorize" => json!({"allowed": accepts("user")}),
            "keys" => return json!({"keys": self.keys[..if is_withdrawn { 1 } else { 2 }]}),
            _ => {
                return json!({"issuer": format!("{}/{name}", self.url), "jwks_uri": format!("{}/{name}/keys", self.url)});
            }
        };
        review["status"] = status;
        review
    }
}

impl Cluster {
    pub(super) fn start() -> Self {
        let replicas = [Server::prepare(), Server::prepare()];
        let keys = ["first", "second"].map(TokenKey::new);
        let state = Arc::new(Mutex::new(RemoteState::default()));
        let shared = state.clone();
        let remote = Webhook::serve(&["localhost"], move |path, review| {
            Answer::Json(shared.lock().expect("not poisoned").answer(path, review))
        });
        *state.lock().expect("not poisoned") = RemoteState {
            url: format!("https://localhost:{}", remote.port()),
            keys: keys.iter().map(TokenKey::jwk).collect(),
            withdrawn: HashSet::new(),
        };
        let (etcd, socket) = (Etcd::start(), replicas[0].dir().join("signer"));
        let etcd_url = etcd.url();
        let mut cluster = Cluster {
            client_cas: ["clients-1", "clients-2"].map(Authority::new),
            proxy_cas: ["proxies-1", "proxies-2"].map(Authority::new),
            signer: Signer::start(&socket, &keys),
            replicas,
            keys,
            remote,
            state,
            _etcd: etcd,
        };
        let bundle = |name, pair: &[Authority; 2]| cluster.write(name, &pair.each_ref().map(Authority::pem).concat());
        let flags = [
            ("etcd-servers", etcd_url),
            ("client-ca-file", bundle("clients", &cluster.client_cas)),
            ("requestheader-client-ca-file", bundle("proxies", &cluster.proxy_cas)),
            ("requestheader-username-headers", "X-Remote-User".to_owned()),
            ("token-auth-file", cluster.write("tokens", &format!("{ADMIN}static,static,1\n"))),
            ("service-account-signing-endpoint", socket.display().to_string()),
            ("service-account-issuer", AUDIENCE.to_owned()),
            ("enable-bootstrap-token-auth", "true".to_owned()),
            ("authentication-config", cluster.write_issuers(&["first", "second"])),
            ("authentication-token-webhook-config-file", cluster.write_webhook("reviewed", "authenticate")),
            ("authentication-token-webhook-cache-ttl", "1s".to_owned()),
            ("authorization-config", cluster.write_authorizers(&["ann", "bob"])),
            ("disable-admission-plugins", "ServiceAccount".to_owned()),
        ];
        let flags = flags.map(|(name, value)| format!("--{name}={value}"));
        for replica in &mut cluster.replicas {
            replica.set_arguments(&flags.each_ref().map(String::as_str));
            replica.run();
        }
        cluster
    }

    /// Replaces a file that the replicas share, and returns its path.
    pub(super) fn write(&self, name: &str, text: &str) -> String {
        let path = self.replicas[0].dir().join(name);
        let new = path.with_extension("new");
        fs::write(&new, text).and_then(|()| fs::rename(new, &path)).expect("written");
        path.display().to_string()
    }

    pub(super) fn url(&self, path: &str) -> String {
        format!("https://localhost:{}/{path}", self.remote.port())
    }

    /// Makes a webhook refuse, or a provider drop its second key.
    pub(super) fn withdraw_remotely(&self, name: &str) {
        self.state.lock().expect("not poisoned").withdrawn.insert(name.to_owned());
    }

    pub(super) fn write_issuers(&self, names: &[&str]) -> String {
        let issuers = names.iter().map(|name| {
            json!({"claimMappings": {"username": {"claim": "sub", "prefix": ""}}, "issuer": {
                "url": self.url(name), "audiences": [AUDIENCE], "certificateAuthority": self.remote.authority()}})
        });
        self.write_configuration("AuthenticationConfiguration", "jwt", issuers.collect())
    }

    pub(super) fn write_authorizers(&self, users: &[&str]) -> String {
        let mut all = vec![json!({"type": "Node", "name": "node"}), json!({"type": "RBAC", "name": "rbac"})];
        all.extend(users.iter().map(|user| {
            json!({"type": "Webhook", "name": user, "webhook": {"timeout": "30s", "authorizedTTL": "1s",
                "subjectAccessReviewVersion": "v1", "failurePolicy": "NoOpinion",
                "connectionInfo": {"type": "KubeConfigFile", "kubeConfigFile": self.write_webhook(user, "authorize")}}})
        }));
        self.write_configuration("AuthorizationConfiguration", "authorizers", all)
    }

    fn write_configuration(&self, kind: &str, field: &str, items: Vec<Value>) -> String {
        self.write(kind, &json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": kind, field: items}).to_string())
    }

    fn write_webhook(&self, name: &str, job: &str) -> String {
        let url = self.url(&format!("{name}/{job}"));
        let config = json!({"current-context": "a", "contexts": [{"name": "a", "context": {"cluster": "a"}}],
            "clusters": [{"name": "a", "cluster": {"server": url, "certificate-authority-data": self.remote.bundle()}}]});
        self.write(name, &config.to_string())
    }

    /// Creates an object, and returns a token's reference to it.
    pub(super) fn create(&self, collection: &str, name: &str, mut object: Value) -> Value {
        object["metadata"] = json!({"name": name});
        json!({"name": name, "uid": self.replicas[0].made(collection, object)["metadata"]["uid"]})
    }

    pub(super) fn delete(&self, collection: &str, name: &str) {
        let reply = self.replicas[0].request("DELETE", &format!("{collection}/{name}?gracePeriodSeconds=0"), None);
        assert_eq!(reply.status, 200, "{}", reply.text());
    }

    /// Creates a service account, and returns the claims of a token for it.
    pub(super) fn account(&self, name: &str) -> Value {
        let account = self.create(&format!("{DEFAULT}/serviceaccounts"), name, json!({}));
        let mut claims = claims(AUDIENCE, AUDIENCE, &format!("system:serviceaccount:default:{name}"));
        claims["kubernetes.io"] = json!({"namespace": "default", "serviceaccount": account});
        claims
    }
}
