//! What a production cluster has besides nodes and pods: its flags, its add-ons, and their requests.

use std::{fs, sync::Arc, time::Duration};

use anyhow::{Context as _, Result, ensure};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use http::StatusCode;
use integration_tests::Webhook;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::informers;
use crate::{
    client::{Client, Request},
    cluster::{Cluster, PODS, namespace_of, service_account},
    etcd::Topology,
    guards,
    load::Limit,
    objects::{self, node, pod::Pod},
    operation::{self, WIDGETS},
    options::Options,
    proxy::{self, backend::Backend},
    server::Server,
    watch,
};

const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1";
const SECRETS: &str = "/api/v1/namespaces/add-on/secrets";
const CONFIG_MAPS: &str = "/api/v1/namespaces/add-on/configmaps";
/// The ConfigMap that every node watches.
pub(super) const BUNDLE: &str = "/api/v1/namespaces/add-on/configmaps?fieldSelector=metadata.name%3Dbundle";
const BUNDLE_BYTES: usize = 250_000;

/// Starts the replicas and their etcd. The directory has their configuration files.
pub(super) async fn start(options: &Options, default_delay: Duration) -> Result<(Server, TempDir)> {
    let (mut target, directory) = (options.target_on_etcd()?, tempfile::tempdir()?);
    ensure!(target.watch_lists, "the Go server needs etcd 3.4.31, 3.5.13 or later for watch-lists; see --etcd");
    let audit = json!({"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "omitStages": ["RequestReceived"],
        "rules": [{"level": "Metadata"}]});
    let keys = json!([{"name": "first", "secret": STANDARD.encode([7; 32])}]);
    let encryption = json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration",
        "resources": [{"resources": ["secrets"], "providers": [{"aescbc": {"keys": keys}}]}]});
    let mut flags = Vec::from(
        [
            "--storage-media-type=application/vnd.kubernetes.protobuf",
            "--audit-log-path=audit-REPLICA.log",
            "--audit-log-maxsize=100",
            "--audit-log-maxbackup=1",
            // Otherwise the Go server waits a minute for its watches when it stops.
            "--shutdown-watch-termination-grace-period=5s",
            // Unlike client-go, the generator opens no second connection when one is full.
            "--http2-max-streams-per-connection=1000",
        ]
        .map(str::to_owned),
    );
    for (flag, content) in [("audit-policy-file", audit), ("encryption-provider-config", encryption)] {
        let file = directory.path().join(flag);
        fs::write(&file, content.to_string())?;
        flags.push(format!("--{flag}={}", file.display()));
    }
    target.flags.splice(..0, flags);
    let (members, delay) = (options.members, options.etcd_delay.unwrap_or(default_delay));
    println!("{}: three replicas, {members} etcd member(s), and {delay:?} of delay to them.\n", target.title);
    options.print_versions()?;
    Ok((Server::start_as(&target, Topology { replicas: 3, members, delay, etcd_tls: true }).await?, directory))
}

/// A kind of request that can be repeated without end.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Kind {
    NodeList,
    NamespaceList,
    WatchList,
    Token,
    Allowed,
    Denied,
    Forbidden,
    SecretGet,
    SecretPatch,
    Apply,
    Aggregated,
}

/// Each kind's title, and how many are sent in a second.
pub(super) const KINDS: [(Kind, &str, f64); 11] = [
    (Kind::NodeList, "List of a node's pods", 5.0),
    (Kind::NamespaceList, "List of a namespace's pods", 0.2),
    (Kind::WatchList, "Watch-list of a node's pods", 5.0),
    (Kind::Token, "Token request", 20.0),
    (Kind::Allowed, "Access review, allowed", 10.0),
    (Kind::Denied, "Access review, denied", 10.0),
    (Kind::Forbidden, "Forbidden get", 5.0),
    (Kind::SecretGet, "Secret get", 5.0),
    (Kind::SecretPatch, "Secret patch", 5.0),
    (Kind::Apply, "Custom resource apply", 5.0),
    (Kind::Aggregated, "Aggregated get", 5.0),
];

pub(super) struct AddOns<'a> {
    cluster: &'a Cluster,
    /// Connections of one service account, which start on different replicas.
    pub(super) clients: Vec<Arc<Client>>,
    operator: Arc<Client>,
}

impl<'a> AddOns<'a> {
    /// Installs an operator, a webhook for pods, an aggregated API, Secrets and the large ConfigMap, and waits until
    /// every replica serves them.
    pub(super) async fn install(cluster: &'a Cluster, webhook: &Webhook) -> Result<Self> {
        let (admin, server) = (&cluster.admin, &cluster.server);
        let account = service_account(server, "add-on", "add-on", "add-on").await?;
        let rules = json!([
            {"apiGroups": ["*"], "resources": ["pods", "widgets", "carts"], "verbs": ["get", "list", "watch"]},
            {"apiGroups": [""], "resources": ["secrets", "configmaps"], "verbs": ["get", "patch"]},
            {"apiGroups": [""], "resources": ["pods/eviction"], "verbs": ["create"]}]);
        grant(admin, "add-on", "system:serviceaccounts:add-on", rules).await?;
        let rules = json!([
            {"apiGroups": [""], "resources": ["configmaps"], "resourceNames": ["bundle"], "verbs": ["list", "watch"]}]);
        grant(admin, "bundle", "system:nodes", rules).await?;
        admin.call(&Request::create_json(CONFIG_MAPS, &bundle(0))).await?;
        let add_secret = |i| async move { admin.call(&Request::create_json(SECRETS, &secret(i, 0))).await.map(drop) };
        Limit::count(cluster.kubelets.len()).drive(add_secret).await?;
        let operator = operation::install_operator(cluster).await?;
        guards::add_some_webhooks(admin, "validating", 1, webhook).await?;
        proxy::register(admin, &Backend::start()?).await?;
        let mut clients = Vec::new();
        for _ in server.replicas() {
            let client = account.reconnected();
            client.eventually(&Request::get(proxy::backend::GET)).await?;
            client.eventually(&Request::get(format!("{WIDGETS}?limit=1"))).await?;
            clients.push(client);
        }
        Ok(AddOns { cluster, clients, operator })
    }

    fn client(&self, i: usize) -> &Client {
        &self.clients[i % self.clients.len()]
    }

    /// Sends the `i`th request of a kind.
    pub(super) async fn send(&self, kind: Kind, i: usize) -> Result<()> {
        let (cluster, client) = (self.cluster, self.client(i));
        let node = i % cluster.kubelets.len();
        let of_node = format!("{PODS}?fieldSelector=spec.nodeName%3D{}", node::name(node));
        let own_secret = format!("{SECRETS}/secret-{node}");
        let call = async |client: &Client, request| client.call(&request).await.map(drop);
        match kind {
            Kind::NodeList => informers::list(client, &of_node).await.map(drop),
            Kind::NamespaceList => {
                informers::list(client, &format!("/api/v1/namespaces/{}/pods", namespace_of(node))).await.map(drop)
            }
            Kind::WatchList => watch::watch_list(client, &of_node).await.map(drop),
            Kind::Token => self.request_token(i).await,
            Kind::Allowed | Kind::Denied => self.review(node, kind == Kind::Allowed).await,
            Kind::Forbidden => {
                let path = "/apis/apps/v1/namespaces/add-on/deployments/web";
                call(client, Request::get(path).expect(StatusCode::FORBIDDEN)).await
            }
            Kind::SecretGet => call(client, Request::get(own_secret)).await,
            Kind::SecretPatch => call(client, Request::patch(own_secret, &secret(node, cluster.tick()))).await,
            Kind::Apply => call(&self.operator, operation::apply(node, cluster.tick())).await,
            Kind::Aggregated => call(client, Request::get(proxy::backend::GET)).await,
        }
    }

    /// Has a kubelet request a token for a pod that is not being replaced.
    async fn request_token(&self, i: usize) -> Result<()> {
        let pods = &self.cluster.pods;
        let mut candidates = (0..pods.len()).map(|next| &pods[pods.len() - 1 - (i + next) % pods.len()]);
        let pod = candidates.find_map(|pod| pod.try_lock().ok()).context("all pods are busy")?;
        let request = json!({"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest",
            "spec": {"expirationSeconds": 3607,
                "boundObjectRef": {"apiVersion": "v1", "kind": "Pod", "name": pod.name(), "uid": pod.uid}}});
        let path = format!("/api/v1/namespaces/{}/serviceaccounts/default/token", pod.namespace);
        self.cluster.kubelets[pod.node].client.call(&Request::create(path, objects::encode(&request)?)).await.map(drop)
    }

    /// Has a kubelet ask whether a caller may do something.
    async fn review(&self, node: usize, is_allowed: bool) -> Result<()> {
        let review = json!({"spec": {"user": format!("user-{node}"), "groups": ["system:serviceaccounts:add-on"],
            "resourceAttributes": {"verb": if is_allowed { "get" } else { "delete" }, "resource": "pods",
                "namespace": namespace_of(node)}}});
        let request = Request::create_json("/apis/authorization.k8s.io/v1/subjectaccessreviews", &review);
        let answer: Value = serde_json::from_slice(&self.cluster.kubelets[node].client.call(&request).await?)?;
        ensure!(answer["status"]["allowed"] == is_allowed, "a wrong verdict: {}", answer["status"]);
        Ok(())
    }

    pub(super) async fn change_bundle(&self, i: usize) -> Result<()> {
        self.client(i).call(&Request::patch(format!("{CONFIG_MAPS}/bundle"), &bundle(i + 1))).await.map(drop)
    }

    pub(super) async fn evict(&self, pod: &Pod) -> Result<()> {
        let eviction = json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod.name()}});
        self.client(pod.node).call(&Request::create_json(format!("{}/eviction", pod.path()), &eviction)).await.map(drop)
    }
}

async fn grant(admin: &Client, name: &str, group: &str, rules: Value) -> Result<()> {
    let role = json!({"metadata": {"name": name}, "rules": rules});
    admin.call(&Request::create_json(format!("{RBAC}/clusterroles"), &role)).await?;
    let binding = json!({"metadata": {"name": name}, "subjects": [{"kind": "Group", "name": group}],
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": name}});
    admin.call(&Request::create_json(format!("{RBAC}/clusterrolebindings"), &binding)).await.map(drop)
}

fn secret(number: usize, tick: usize) -> Value {
    json!({"metadata": {"name": format!("secret-{number}")}, "data": {"key": objects::digest(tick).repeat(32)}})
}

fn bundle(version: usize) -> Value {
    let text: String = (0..BUNDLE_BYTES / 64).map(|part| objects::digest(version + part)).collect();
    json!({"metadata": {"name": "bundle"}, "data": {"ca.crt": text}})
}
