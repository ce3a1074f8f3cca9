//! Tests decisions on a server whose caches lag behind the store: what another server has just written is not missing.

#[allow(dead_code, reason = "shared with other tests")]
use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use admission::RestMapper;
use apimachinery::{
    Value,
    codec::json,
    meta::GvrRef,
    request::{RequestInfo, resource_info},
};
use auth::{Attributes, Authorizer, Decision, SystemMasters, User};
use kube_core::{
    admission::{PluginContext, PluginOptions, build_plugin},
    groups::rbac::Rbac,
    node_authorizer::NodeAuthorizer,
};
use registry::{Backing, Listers, Registry, RegistrySettings, StoredForm, admission::OwnChain};
use storage::{Expect, Memory, Store};

use crate::{late::Late, writes::write};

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

    async fn decide(&self, user: &User, plural: &str, name: &str) -> Decision {
        let nodes = NodeAuthorizer::new(&self.listers, &RegistrySettings::default().features);
        let chain = SystemMasters(vec![Arc::new(nodes), Arc::new(Rbac::new(&self.listers))]);
        let get = resource_info("get", GvrRef::new("", "v1", plural));
        let info = RequestInfo { namespace: "team".into(), name: name.into(), ..get };
        chain.authorize(&Attributes { user, info: &info }).await
    }

    /// Checks a grant that the caches lack. It is undecided while they lag, and holds if they catch up in time.
    async fn check_new_grant(&self, user: &User, secret: &str) {
        for name in [secret, "other"] {
            let status = self.decide(user, "secrets", name).await.retry_status();
            assert_eq!(status.map(|status| status.code), Some(503), "{name}");
        }
        let catch_up = async {
            tokio::time::sleep(Duration::from_secs(1)).await;
            self.store.release();
        };
        let (granted, other, ()) =
            tokio::join!(self.decide(user, "secrets", secret), self.decide(user, "secrets", "other"), catch_up);
        assert!(granted.is_allowed());
        assert_eq!((other.is_allowed(), other.error), (false, None));
        assert_eq!(self.store_reads(), 0);
    }

    /// Returns how many lists have read the store.
    fn store_reads(&self) -> u64 {
        self.listers.values().map(|lister| lister.cache().metrics().store_reads).sum()
    }
}

fn node() -> User {
    User { name: "system:node:n1".into(), groups: vec!["system:nodes".into()], ..User::default() }
}

#[tokio::test(start_paused = true)]
async fn new_binding_is_honored() {
    let server = Lagging::start().await;
    let role = r#"{"rules":[{"verbs":["get"],"apiGroups":[""],"resources":["secrets"],"resourceNames":["shared"]}]}"#;
    server.put((GROUP, "roles"), "reader", role).await;
    let binding = r#"{"roleRef":{"kind":"Role","name":"reader"},"subjects":[{"kind":"User","name":"bob"}]}"#;
    server.put((GROUP, "rolebindings"), "reader", binding).await;
    let bob = User { name: "bob".into(), ..User::default() };
    server.check_new_grant(&bob, "shared").await;
}

#[tokio::test(start_paused = true)]
async fn node_reads_secret_of_new_pod() {
    let server = Lagging::start().await;
    server.put(("", "pods"), "web", r#"{"spec":{"nodeName":"n1","imagePullSecrets":[{"name":"pull"}]}}"#).await;
    server.check_new_grant(&node(), "pull").await;
}

#[tokio::test(start_paused = true)]
async fn node_reads_new_pod_by_its_key() {
    let server = Lagging::start().await;
    server.put(("", "pods"), "web", r#"{"spec":{"nodeName":"n1"}}"#).await;
    assert!(server.decide(&node(), "pods", "web").await.is_allowed());
    assert_eq!(server.store_reads(), 0);
}

#[tokio::test(start_paused = true)]
async fn new_limit_range_is_enforced() {
    let server = Lagging::start().await;
    let limits = r#"{"spec":{"limits":[{"type":"PersistentVolumeClaim","max":{"storage":"1"}}]}}"#;
    server.put(("", "limitranges"), "small", limits).await;
    let authorizer: Arc<dyn Authorizer> = Arc::new(SystemMasters(Vec::new()));
    let (tables, options) = (RestMapper(Vec::new()), PluginOptions::default());
    let context = PluginContext::new(&server.listers, OwnChain(Weak::new()), &authorizer, &tables, &options);
    let plugin = build_plugin("LimitRanger", &context).expect("a plugin");
    let claims = Registry::new(server.listers.of("", "persistentvolumeclaims").clone(), plugin);
    let claim = r#"{"kind":"PersistentVolumeClaim","apiVersion":"v1","metadata":{"name":"large","namespace":"team"},
        "spec":{"accessModes":["ReadWriteOnce"],"volumeMode":"Filesystem","resources":{"requests":{"storage":"2"}}}}"#;
    for _ in 0..2 {
        let created = write(&claims, false, async |write| {
            write.namespace = "team";
            claims.create(write, json::decode(claim.as_bytes()).expect("JSON")).await
        });
        assert_eq!(created.await.err().map(|status| status.code), Some(403));
    }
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
