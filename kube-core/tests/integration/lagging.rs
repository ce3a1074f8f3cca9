//! Tests decisions on a server whose caches lag behind the store: what another server has just written is not missing.

#[allow(dead_code, reason = "shared with other tests")]
use std::sync::Arc;

use apimachinery::{
    Value,
    codec::json,
    meta::GvrRef,
    request::{RequestInfo, resource_info},
};
use auth::{Attributes, Authorizer, SystemMasters, User};
use kube_core::{groups::rbac::Rbac, node_authorizer::NodeAuthorizer};
use registry::{Backing, Listers, RegistrySettings, StoredForm};
use storage::{Expect, Memory, Store};

use crate::late::Late;

const GROUP: &str = "rbac.authorization.k8s.io";

/// A server that learns of no write after its start.
struct Lagging {
    memory: Arc<Memory>,
    store: Arc<Late>,
    listers: Listers,
}

impl Lagging {
    async fn start() -> Self {
        let memory = Memory::new();
        let store = Late::new(&memory, 0);
        let settings = RegistrySettings::default();
        let backing = Backing { store: store.clone(), encryption: None, root: "/registry".into(), settings };
        let listers = Listers::start(&kube_core::resources(), &backing);
        for lister in listers.values() {
            lister.cache().ready().await.expect("it syncs");
        }
        store.hold();
        Lagging { memory, store, listers }
    }

    /// Stores an object of the cluster or of the namespace `team`, as another server would.
    async fn put(&self, (group, plural): (&str, &str), name: &str, text: &str) {
        let lister = self.listers.of(group, plural);
        let mut object: Value = json::decode(text.as_bytes()).expect("JSON");
        object.set(&["kind"], lister.row.kind.clone());
        object.set(&["apiVersion"], lister.row.api_version());
        object.set(&["metadata", "name"], name);
        let namespace = if plural.starts_with("cluster") { "" } else { "team" };
        object.set(&["metadata", "namespace"], namespace);
        let bytes = StoredForm::new(&lister.row, &[]).encode(&object);
        self.memory.put(&lister.key(namespace, name), bytes, Expect::Absent, None).await.expect("stored");
    }

    async fn may_read_secret(&self, user: &User, name: &str) -> bool {
        let nodes = NodeAuthorizer::new(&self.listers, &RegistrySettings::default().features);
        let chain = SystemMasters(vec![Arc::new(nodes), Arc::new(Rbac::new(&self.listers))]);
        let get = resource_info("get", GvrRef::new("", "v1", "secrets"));
        let info = RequestInfo { namespace: "team".into(), name: name.into(), ..get };
        let decision = chain.authorize(&Attributes { user, info: &info }).await;
        assert_eq!(decision.error, None);
        decision.is_allowed()
    }
}

#[tokio::test(start_paused = true)]
async fn new_binding_is_honored() {
    let server = Lagging::start().await;
    let role = r#"{"rules":[{"verbs":["get"],"apiGroups":[""],"resources":["secrets"],"resourceNames":["shared"]}]}"#;
    server.put((GROUP, "roles"), "reader", role).await;
    let binding = r#"{"roleRef":{"kind":"Role","name":"reader"},"subjects":[{"kind":"User","name":"bob"}]}"#;
    server.put((GROUP, "rolebindings"), "reader", binding).await;
    let bob = User { name: "bob".into(), ..User::default() };
    assert!(server.may_read_secret(&bob, "shared").await);
    assert!(!server.may_read_secret(&bob, "other").await);
}

#[tokio::test(start_paused = true)]
async fn node_reads_secret_of_new_pod() {
    let server = Lagging::start().await;
    server.put(("", "pods"), "web", r#"{"spec":{"nodeName":"n1","imagePullSecrets":[{"name":"pull"}]}}"#).await;
    let node = User { name: "system:node:n1".into(), groups: vec!["system:nodes".into()], ..User::default() };
    assert!(server.may_read_secret(&node, "pull").await);
    assert!(!server.may_read_secret(&node, "other").await);
}

#[tokio::test(start_paused = true)]
async fn new_object_is_found() {
    let server = Lagging::start().await;
    server.put(("", "serviceaccounts"), "builder", "{}").await;
    let accounts = server.listers.of("", "serviceaccounts");
    assert!(accounts.synced().await.expect("it has synced").is_empty());
    assert!(accounts.find("team", "builder").await.expect("the store answers").is_some());
    assert!(accounts.find("team", "other").await.expect("the store answers").is_none());
}

#[tokio::test(start_paused = true)]
async fn liveness_probe_passes_while_rbac_reloads() {
    let server = Lagging::start().await;
    let rbac = Rbac::new(&server.listers);
    let may_get = async |name: &str, path: &str| {
        let get = resource_info("get", GvrRef::new("", "", ""));
        let info = RequestInfo { is_resource: false, path: path.into(), ..get };
        let user = User { name: name.into(), ..User::default() };
        rbac.authorize(&Attributes { user: &user, info: &info }).await.is_allowed()
    };
    server.put((GROUP, "clusterroles"), "pages", r#"{"rules":[{"verbs":["get"],"nonResourceURLs":["*"]}]}"#).await;
    server.store.tell_one();
    for name in ["probe", "former"] {
        let binding = r#"{"roleRef":{"kind":"ClusterRole","name":"pages"},"subjects":[{"kind":"User","name":"NAME"}]}"#;
        server.put((GROUP, "clusterrolebindings"), name, &binding.replace("NAME", name)).await;
        server.store.tell_one();
        assert!(may_get(name, "/metrics").await);
    }
    // No request sees this deletion before the reload.
    let key = server.listers.of(GROUP, "clusterrolebindings").key("", "former");
    server.memory.delete(&key, server.memory.revision().await.expect("it answers")).await.expect("deleted");
    server.store.tell_one();

    server.store.stall_in_reload();
    let asked = tokio::time::Instant::now();
    for path in ["/livez", "/livez/ping", "/healthz"] {
        assert!(may_get("probe", path).await, "{path}");
    }
    assert!(asked.elapsed().is_zero(), "on a clock that only moves where all wait");
    for (name, path) in [("probe", "/metrics"), ("probe", "/livezz"), ("former", "/livez"), ("other", "/livez")] {
        assert!(!may_get(name, path).await, "{name} {path}");
    }
}
