//! A server with the clients of a cluster, and the requests that each of them makes.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

use anyhow::{Context as _, Result};
use bytes::Bytes;
use http::StatusCode;
use serde_json::{Value, json};
use tokio::sync::Mutex;

use crate::{
    client::{Client, Refused, Request},
    load::Limit,
    objects::{
        self, encode, node,
        pod::{Pod, Template, Variety},
        uid_of,
    },
    server::{Server, Target},
    watch::{Start, Watches},
};

pub(crate) const PODS: &str = "/api/v1/pods";
pub(crate) const NODES: &str = "/api/v1/nodes";
pub(crate) const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases";
/// With 30 pods on a node, a namespace has 3,000, which is Kubernetes' threshold.
const NODES_PER_NAMESPACE: usize = 100;
/// Requests in flight while a cluster is filled. More of them share a sync of the disk.
const FILLING: usize = 48;

pub(crate) struct Kubelet {
    pub(crate) client: Arc<Client>,
    /// The lease as the server last sent it. It is empty if a renewal failed.
    lease: Mutex<Bytes>,
}

/// A running server, with its nodes, pods and control plane clients.
pub struct Cluster {
    pub(crate) admin: Arc<Client>,
    pub(crate) controller_manager: Arc<Client>,
    pub(crate) replica_sets: Arc<Client>,
    scheduler: Arc<Client>,
    pub(crate) kubelets: Vec<Kubelet>,
    /// The running pods. A pod is locked while it is written, as a kubelet has one worker for each.
    pub(crate) pods: Vec<Mutex<Pod>>,
    pub(crate) variety: Variety,
    /// The controller's watches, and the writes that they should have seen.
    pub(crate) controller: Option<Watches>,
    writes: AtomicUsize,
    ticks: AtomicUsize,
    pub(crate) server: Server,
}

/// Returns the namespace of a node's pods.
pub(crate) fn namespace_of(node: usize) -> String {
    format!("team-{}", node / NODES_PER_NAMESPACE)
}

/// Creates an object unless it exists.
async fn ensure(admin: &Client, path: &str, object: &Value) -> Result<()> {
    match admin.call(&Request::create_json(path, object)).await {
        Err(error) if !Refused::with(&error, StatusCode::CONFLICT) => Err(error),
        _ => Ok(()),
    }
}

async fn ensure_named(admin: &Client, path: &str, name: &str) -> Result<()> {
    ensure(admin, path, &json!({"metadata": {"name": name}})).await
}

/// Creates a service account, and returns a client with its token.
pub(crate) async fn service_account(
    server: &Server,
    program: &str,
    namespace: &str,
    name: &str,
) -> Result<Arc<Client>> {
    let (admin, accounts) = (server.admin()?, format!("/api/v1/namespaces/{namespace}/serviceaccounts"));
    ensure_named(&admin, "/api/v1/namespaces", namespace).await?;
    ensure_named(&admin, &accounts, name).await?;
    let request =
        Request::create_json(format!("{accounts}/{name}/token"), &json!({"spec": {"expirationSeconds": 86400}}));
    let response: Value = serde_json::from_slice(&admin.eventually(&request).await?)?;
    let client = server.token_client(program, response["status"]["token"].as_str().context("no token")?);
    client.eventually(&Request::get("/api")).await?;
    Ok(client)
}

impl Cluster {
    /// Starts a server, and fills it with nodes and with running pods, which are spread evenly over the nodes.
    pub async fn start(target: &Target, nodes: usize, pods: usize) -> Result<Self> {
        Self::with_variety(target, nodes, pods, Variety::default()).await
    }

    /// Like [`Cluster::start`], with pods that differ more. Each workload has its own nodes.
    pub(crate) async fn with_variety(target: &Target, nodes: usize, pods: usize, variety: Variety) -> Result<Self> {
        Self::on(Server::start(target).await?, nodes, pods, variety).await
    }

    /// Like [`Cluster::with_variety`], on a server that runs already.
    pub(crate) async fn on(server: Server, nodes: usize, pods: usize, variety: Variety) -> Result<Self> {
        let mut cluster = Cluster {
            admin: server.admin()?,
            controller_manager: server.client("kube-controller-manager", "system:kube-controller-manager", &[])?,
            replica_sets: service_account(&server, "kube-controller-manager", "kube-system", "replicaset-controller")
                .await?,
            scheduler: server.client("kube-scheduler", "system:kube-scheduler", &[])?,
            kubelets: Vec::new(),
            pods: Vec::new(),
            variety,
            controller: None,
            writes: AtomicUsize::new(0),
            ticks: AtomicUsize::new(1),
            server,
        };
        ensure_named(&cluster.admin, "/api/v1/namespaces", "kube-node-lease").await?;
        cluster.grow(nodes, pods).await?;
        Ok(cluster)
    }

    /// Adds nodes and pods up to these numbers. If there are new nodes, the new pods go to them.
    pub(crate) async fn grow(&mut self, nodes: usize, pods: usize) -> Result<()> {
        let old = self.kubelets.len();
        for node in old..nodes {
            if node.is_multiple_of(NODES_PER_NAMESPACE) {
                self.add_namespace(&namespace_of(node)).await?;
            }
            let client =
                self.server.client("kubelet", &format!("system:node:{}", node::name(node)), &["system:nodes"])?;
            self.kubelets.push(Kubelet { client, lease: Mutex::default() });
        }
        let this = &*self;
        Limit::count(nodes - old).in_flight(FILLING).drive(|i| this.register(old + i)).await?;

        let hosts = if nodes > old { old..nodes } else { 0..nodes };
        let (templates, added) = (Template::resident(true, self.variety)?, Mutex::new(Vec::<Pod>::new()));
        let add = |i: usize| {
            let (added, node) = (&added, hosts.start + i % hosts.len());
            let template = &templates[node * templates.len() / nodes];
            async move {
                let pod = this.create_pod(template, node).await?;
                this.patch_pod(&pod, &pod.started()).await?;
                added.lock().await.push(pod);
                anyhow::Ok(())
            }
        };
        Limit::count(pods - this.pods.len()).in_flight(FILLING).drive(add).await?;
        let mut added = added.into_inner();
        // The Go server authorizes a node from a graph that follows the pods with a delay.
        if let Some(last) = added.last() {
            self.kubelets[last.node].client.eventually(&Request::get(last.path())).await?;
        }
        added.sort_by_key(|pod| pod.number);
        self.pods.extend(added.into_iter().map(Mutex::new));
        Ok(())
    }

    async fn add_namespace(&self, name: &str) -> Result<()> {
        ensure_named(&self.admin, "/api/v1/namespaces", name).await?;
        ensure_named(&self.admin, &format!("/api/v1/namespaces/{name}/serviceaccounts"), "default").await?;
        ensure(&self.admin, &format!("/api/v1/namespaces/{name}/configmaps"), &objects::root_ca()).await
    }

    async fn register(&self, node: usize) -> Result<()> {
        let (kubelet, path) = (&self.kubelets[node], format!("{NODES}/{}", node::name(node)));
        let created = self.write(&kubelet.client, &Request::create(NODES, encode(&node::registration(node))?)).await?;
        self.write(&self.admin, &Request::patch(&path, &node::initialization(node))).await?;
        self.write(&kubelet.client, &Request::patch(format!("{path}/status"), &node::images())).await?;
        let lease = encode(&node::lease(node, &uid_of(&created)?))?;
        *kubelet.lease.lock().await = self.write(&kubelet.client, &Request::create(LEASES, lease)).await?;
        Ok(())
    }

    /// Creates services, spread over the namespaces.
    pub(crate) async fn add_services(&self, count: usize) -> Result<()> {
        Limit::count(count).drive(|i| self.add_service(i)).await.map(drop)
    }

    pub(crate) async fn add_service(&self, number: usize) -> Result<()> {
        let path = format!("/api/v1/namespaces/{}/services", namespace_of(number % self.kubelets.len()));
        self.admin.call(&Request::create(path, encode(&objects::service(number))?)).await.map(drop)
    }

    /// Renews the nodes' leases in turn, this many times in all.
    pub(crate) async fn renew_leases(&self, count: usize) -> Result<()> {
        Limit::count(count).in_flight(FILLING).drive(|i| self.renew_lease(i % self.kubelets.len())).await.map(drop)
    }

    /// Returns the size of the pods, nodes, leases and services as JSON, in bytes.
    pub(crate) async fn json_size(&self) -> Result<usize> {
        let mut size = 0;
        for collection in [PODS, NODES, LEASES, "/api/v1/services"] {
            size += self.admin.open(&Request::get(collection).accept_json()).await?.drain().await?;
        }
        Ok(size)
    }

    /// Returns a number that no earlier call has returned.
    pub(crate) fn tick(&self) -> usize {
        self.ticks.fetch_add(1, Relaxed)
    }

    /// Makes a write that the controller watches.
    pub(crate) async fn write(&self, client: &Client, request: &Request) -> Result<Bytes> {
        let response = client.call(request).await?;
        self.writes.fetch_add(1, Relaxed);
        Ok(response)
    }

    pub(crate) async fn renew_lease(&self, node: usize) -> Result<()> {
        let kubelet = &self.kubelets[node];
        let path = format!("{LEASES}/{}?timeout=10s", node::name(node));
        let mut lease = kubelet.lease.lock().await;
        if lease.is_empty() {
            *lease = kubelet.client.call(&Request::get(&path)).await?;
        }
        let renewed = node::renewed(&std::mem::take(&mut *lease))?;
        // A copy, so that the connection's read buffer is not held.
        *lease = Bytes::copy_from_slice(&self.write(&kubelet.client, &Request::update(path, renewed)).await?);
        Ok(())
    }

    pub(crate) async fn report_node_status(&self, node: usize) -> Result<()> {
        let path = format!("{NODES}/{}/status?timeout=10s", node::name(node));
        self.write(&self.kubelets[node].client, &Request::patch(path, &node::heartbeat(self.tick()))).await.map(drop)
    }

    /// Creates a pod that is meant for `node`.
    pub(crate) async fn create_pod(&self, template: &Template, node: usize) -> Result<Pod> {
        let (number, namespace) = (self.tick(), namespace_of(node));
        let request = Request::create(format!("/api/v1/namespaces/{namespace}/pods"), template.fill(number, node));
        let uid = uid_of(&self.write(&self.replica_sets, &request).await?)?;
        Ok(Pod { number, workload: template.workload, namespace, node, uid, ready: true })
    }

    pub(crate) async fn bind(&self, pod: &Pod) -> Result<()> {
        let request = Request::create(format!("{}/binding", pod.path()), encode(&pod.binding())?);
        self.write(&self.scheduler, &request).await.map(drop)
    }

    /// Patches a pod's status as its kubelet.
    pub(crate) async fn patch_pod(&self, pod: &Pod, patch: &Value) -> Result<()> {
        let request = Request::patch(format!("{}/status", pod.path()), patch);
        self.write(&self.kubelets[pod.node].client, &request).await.map(drop)
    }

    /// Deletes a pod as its kubelet does once it has stopped.
    pub(crate) async fn remove_pod(&self, pod: &Pod) -> Result<()> {
        let request = Request::delete(pod.path(), &json!({"gracePeriodSeconds": 0, "preconditions": {"uid": pod.uid}}));
        self.write(&self.kubelets[pod.node].client, &request).await.map(drop)
    }

    /// Starts, or restarts, the controller's watches of pods, nodes and leases. No write may be in flight.
    pub async fn start_controller(&mut self) -> Result<()> {
        let mut watches = Watches::default();
        for collection in [PODS, NODES, LEASES] {
            watches.add(&self.controller_manager, collection, Start::Now);
        }
        self.writes.store(0, Relaxed);
        self.controller.insert(watches).established().await
    }

    /// Waits until the controller, if there is one, has an event for each write. This also proves that each had an
    /// effect.
    pub(crate) async fn wait_for_events(&self) -> Result<()> {
        match &self.controller {
            Some(watches) => watches.received(self.writes.load(Relaxed)).await,
            None => Ok(()),
        }
    }

    /// Opens the first `each` watches of every kubelet, all at once.
    pub(crate) fn watch_as_kubelets(&self, each: usize) -> Watches {
        let mut watches = Watches::default();
        for (node, kubelet) in self.kubelets.iter().enumerate() {
            for (collection, start) in self.watched_by(node).into_iter().take(each) {
                watches.add(&kubelet.client, collection, start);
            }
        }
        watches
    }

    /// Returns the collections that a kubelet watches.
    pub(crate) fn watched_by(&self, node: usize) -> [(String, Start); 6] {
        let listed = || if self.server.target.watch_lists { Start::Objects } else { Start::Now };
        let (name, namespace) = (node::name(node), namespace_of(node));
        let root_ca = "configmaps?fieldSelector=metadata.name%3Dkube-root-ca.crt";
        [
            (format!("{PODS}?fieldSelector=spec.nodeName%3D{name}"), listed()),
            (format!("{NODES}?fieldSelector=metadata.name%3D{name}"), listed()),
            // As after a reconnect. All services for all nodes would be tens of gigabytes.
            ("/api/v1/services?fieldSelector=spec.clusterIP%21%3DNone".to_owned(), Start::Now),
            (format!("/api/v1/namespaces/{namespace}/{root_ca}"), listed()),
            ("/apis/storage.k8s.io/v1/csidrivers".to_owned(), listed()),
            ("/apis/node.k8s.io/v1/runtimeclasses".to_owned(), listed()),
        ]
    }

    /// Closes the connections of the kubelets and the controller.
    pub(crate) async fn disconnect(&mut self) {
        self.controller = None;
        for kubelet in &self.kubelets {
            kubelet.client.disconnect().await;
        }
    }

    /// Describes the sizes of the objects, as JSON with managedFields.
    pub(crate) async fn sizes(&self) -> Result<String> {
        let path = format!("/api/v1/namespaces/{}/pods?dryRun=All", namespace_of(0));
        let new = Request::create(path, Template::pending()?.fill(0, 0));
        let running = Request::get(self.pods.first().context("no pods")?.lock().await.path());
        let node = Request::get(format!("{NODES}/{}", node::name(0)));
        let mut sizes = Vec::new();
        for (what, request) in [("a created pod", new), ("a running pod", running), ("a node", node)] {
            let bytes = self.admin.call(&request.accept_json()).await?.len();
            sizes.push(format!("{what} {:.1} kB", bytes as f64 / 1000.0));
        }
        Ok(format!("Sizes as JSON: {}.", sizes.join(", ")))
    }
}
