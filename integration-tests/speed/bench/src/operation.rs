//! The operations that are measured, and their cost.

use std::{sync::Arc, time::Instant};

use anyhow::{Context as _, Result, ensure};
use http::StatusCode;
use serde_json::json;
use tokio::sync::Mutex;

use crate::{
    client::{Client, Request},
    cluster::{Cluster, LEASES, NODES, PODS, service_account},
    exec::Session,
    load::Limit,
    objects::{
        custom, encode,
        pod::{Pod, Template},
    },
    proxy::{self, backend::Backend},
    server::Target,
    watch::{self, Start, Watches},
};

/// Something that a cluster's components do all day.
#[derive(Clone, Copy, PartialEq)]
pub enum Operation {
    /// A controller lists all pods.
    List,
    /// A controller reads all pods through a watch.
    WatchList,
    /// A kubelet renews its lease.
    Lease,
    /// A kubelet patches its node's status.
    NodeStatus,
    /// A kubelet patches a pod's status.
    PodStatus,
    /// A kubelet gets a pod.
    PodGet,
    /// A kubelet creates an event.
    Event,
    /// An operator applies a custom resource.
    Apply,
    /// The ReplicaSet controller creates a pod.
    PodCreate,
    /// The scheduler binds a pod.
    Binding,
    /// A controller lists all pods, and accepts gzip as client-go does by default.
    GzipList,
    /// `kubectl get` reads all pods as a table.
    Table,
    /// A client reads the core group's OpenAPI v3 document, and accepts gzip.
    OpenApi,
    /// A client gets an object of an aggregated server.
    Proxied,
    /// A controller lists the metadata of all pods.
    Metadata,
    /// An access review of a user with 200 groups.
    ManyGroups,
    /// A ConfigMap changes under 200 watchers, each of which selects another label.
    Selected,
    /// 128 KiB go through `kubectl exec` and back, over SPDY.
    ExecSpdy,
    /// The same over a WebSocket.
    ExecWebSocket,
}

/// What one unit of an operation cost: a request, or a pod of a list.
#[derive(Clone, Copy)]
pub(crate) struct Cost {
    pub(crate) cpu_micros: f64,
    pub(crate) etcd_cpu_micros: f64,
    pub(crate) etcd_requests: f64,
    pub(crate) per_second: f64,
}

impl std::fmt::Display for Cost {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:8.2} µs {:9.0}/s", self.cpu_micros, self.per_second)?;
        if self.etcd_requests > 0.0 {
            write!(f, "   etcd {:6.1} µs, {:.2} requests", self.etcd_cpu_micros, self.etcd_requests)?;
        }
        Ok(())
    }
}

impl Operation {
    /// All operations. Those that add pods come last.
    pub const ALL: [Operation; 11] = {
        use Operation::*;
        [List, GzipList, WatchList, Lease, NodeStatus, PodStatus, PodGet, Event, Apply, PodCreate, Binding]
    };

    /// The requests of people and their tools, which only `bench run` measures.
    pub(crate) const OF_TOOLS: [Operation; 8] = {
        use Operation::*;
        [Table, OpenApi, Metadata, ManyGroups, Selected, ExecSpdy, ExecWebSocket, Proxied]
    };

    /// Returns its name on the command line.
    pub fn name(self) -> &'static str {
        self.row().0
    }

    /// Returns its name, and its title in tables.
    pub(crate) fn row(self) -> (&'static str, &'static str) {
        match self {
            Operation::List => ("list", "Protobuf list, per pod"),
            Operation::GzipList => ("gzip-list", "Protobuf list with gzip, per pod"),
            Operation::WatchList => ("watch-list", "Watch-list, per pod"),
            Operation::Lease => ("lease", "Lease renewal"),
            Operation::NodeStatus => ("node-status", "Node status patch"),
            Operation::PodStatus => ("pod-status", "Pod status patch"),
            Operation::PodGet => ("pod-get", "Pod get by a node"),
            Operation::Event => ("event", "Event create"),
            Operation::Apply => ("apply", "Custom resource apply with CEL"),
            Operation::PodCreate => ("pod-create", "Pod create"),
            Operation::Binding => ("binding", "Binding"),
            Operation::Table => ("table", "Table of all pods"),
            Operation::OpenApi => ("openapi", "OpenAPI v3 with gzip"),
            Operation::Proxied => ("proxied", "Get from an aggregated server"),
            Operation::Metadata => ("metadata", "Metadata of all pods"),
            Operation::ManyGroups => ("many-groups", "Access review with many groups"),
            Operation::Selected => ("selected", "Write under watchers with selectors"),
            Operation::ExecSpdy => ("exec-spdy", "Exec over SPDY"),
            Operation::ExecWebSocket => ("exec-websocket", "Exec over a WebSocket"),
        }
    }

    pub(crate) fn is_list(self) -> bool {
        matches!(self, Operation::List | Operation::GzipList | Operation::WatchList)
    }

    /// Returns the collection in which the controller's watches see it, if they do.
    pub(crate) fn watched(self) -> Option<&'static str> {
        match self {
            Operation::Lease => Some(LEASES),
            Operation::NodeStatus => Some(NODES),
            Operation::PodStatus | Operation::PodCreate | Operation::Binding => Some(PODS),
            Operation::List
            | Operation::GzipList
            | Operation::WatchList
            | Operation::PodGet
            | Operation::Event
            | Operation::Apply
            | Operation::Table
            | Operation::OpenApi
            | Operation::Proxied
            | Operation::Metadata
            | Operation::ManyGroups
            | Operation::Selected
            | Operation::ExecSpdy
            | Operation::ExecWebSocket => None,
        }
    }

    pub(crate) fn works_on(self, target: &Target) -> bool {
        self != Operation::WatchList || target.watch_lists
    }

    /// Creates what the operation needs for a load of `limit`, and warms it up.
    pub async fn prepare(self, cluster: &Cluster, limit: Limit) -> Result<Prepared<'_>> {
        let mut load = Prepared {
            cluster,
            operation: Operation::PodCreate,
            template: Template::pending()?,
            pending: Mutex::default(),
            operator: None,
            watches: Watches::default(),
            session: None,
        };
        match self {
            Operation::Binding => {
                load.run(limit).await?;
                load.run(limit.warm_up()).await?;
            }
            Operation::Apply => load.operator = Some(install_operator(cluster).await?),
            Operation::Proxied => proxy::register(&cluster.admin, &Backend::start()?).await?,
            Operation::Selected => load.watches = watch_each_label(&cluster.admin).await?,
            Operation::ExecSpdy => load.session = Some(Session::over_spdy(cluster).await?.into()),
            Operation::ExecWebSocket => load.session = Some(Session::over_websocket(cluster).await?.into()),
            _ => {}
        }
        load.operation = self;
        load.run(limit.warm_up()).await?;
        Ok(load)
    }

    /// Prepares the operation and measures it.
    pub(crate) async fn measure(self, cluster: &Cluster, limit: Limit) -> Result<Cost> {
        self.prepare(cluster, limit).await?.measure(limit).await
    }
}

/// An operation that is ready to run on a cluster.
pub struct Prepared<'a> {
    cluster: &'a Cluster,
    operation: Operation,
    template: Template,
    /// Pods that have no node yet.
    pending: Mutex<Vec<Pod>>,
    operator: Option<Arc<Client>>,
    /// They end with the operation.
    watches: Watches,
    session: Option<Mutex<Session>>,
}

impl Prepared<'_> {
    /// Sends requests up to the limit, and waits for their watch events. Returns the number of requests or, for a list,
    /// of pods. Any unexpected response is an error.
    pub async fn run(&self, mut limit: Limit) -> Result<usize> {
        let mut units = 1;
        if self.operation.is_list() {
            (limit, units) = (limit.in_flight(1), self.cluster.pods.len());
        } else if self.operation == Operation::Binding {
            limit.count = limit.count.min(self.pending.lock().await.len());
            ensure!(limit.count > 0, "no pod is left to bind");
        }
        let requests = limit.drive(|i| self.request(i)).await?;
        self.cluster.wait_for_events().await?;
        Ok(requests * units)
    }

    pub(crate) async fn measure(&self, limit: Limit) -> Result<Cost> {
        let before = self.cluster.server.usage().await?;
        let start = Instant::now();
        let units = self.run(limit).await? as f64;
        let per_second = units / start.elapsed().as_secs_f64();
        let after = self.cluster.server.usage().await?;
        Ok(Cost {
            cpu_micros: (after.cpu - before.cpu).as_secs_f64() * 1e6 / units,
            etcd_cpu_micros: (after.etcd_cpu - before.etcd_cpu).as_secs_f64() * 1e6 / units,
            etcd_requests: (after.etcd_requests - before.etcd_requests) / units,
            per_second,
        })
    }

    pub(crate) async fn request(&self, i: usize) -> Result<()> {
        let cluster = self.cluster;
        let (node, pod) = (i % cluster.kubelets.len(), &cluster.pods[i % cluster.pods.len()]);
        let all_pods = |count: usize| {
            ensure!(count == cluster.pods.len(), "got {count} of {} pods", cluster.pods.len());
            Ok(())
        };
        match self.operation {
            Operation::List => all_pods(watch::list(&cluster.controller_manager, PODS).await?.0),
            Operation::GzipList => watch::gzip_list(&cluster.controller_manager, PODS).await,
            Operation::WatchList => all_pods(watch::watch_list(&cluster.controller_manager, PODS).await?),
            Operation::Lease => cluster.renew_lease(node).await,
            Operation::NodeStatus => cluster.report_node_status(node).await,
            Operation::PodStatus => {
                let mut pod = pod.lock().await;
                pod.ready = !pod.ready;
                cluster.patch_pod(&pod, &pod.readiness(cluster.tick())).await
            }
            Operation::PodGet => {
                let pod = pod.lock().await.clone();
                cluster.kubelets[pod.node].client.call(&Request::get(pod.path())).await.map(drop)
            }
            Operation::Event => {
                let pod = pod.lock().await.clone();
                let path = format!("/api/v1/namespaces/{}/events", pod.namespace);
                let request = Request::create(path, encode(&pod.event(cluster.tick()))?);
                cluster.kubelets[pod.node].client.call(&request).await.map(drop)
            }
            Operation::Apply => {
                let operator = self.operator.as_ref().context("no operator")?;
                operator.call(&apply(node, cluster.tick())).await.map(drop)
            }
            Operation::PodCreate => {
                let pod = cluster.create_pod(&self.template, node).await?;
                self.pending.lock().await.push(pod);
                Ok(())
            }
            Operation::Binding => {
                let pod = self.pending.lock().await.pop().context("no pod is left to bind")?;
                cluster.bind(&pod).await
            }
            Operation::Table => cluster.admin.call(&Request::get(PODS).accept(TABLE)).await.map(drop),
            Operation::OpenApi => {
                cluster.admin.call(&Request::get("/openapi/v3/api/v1").accept_json().accept_gzip()).await.map(drop)
            }
            Operation::Proxied => cluster.admin.call(&Request::get(proxy::backend::GET)).await.map(drop),
            Operation::Metadata => cluster.admin.call(&Request::get(PODS).accept(METADATA)).await.map(drop),
            Operation::ManyGroups => {
                let groups: Vec<String> = (0..MANY).map(|i| format!("team-{i}")).collect();
                let review = json!({"spec": {"user": "ann", "groups": groups,
                    "resourceAttributes": {"namespace": "kube-system", "verb": "get", "resource": "pods"}}});
                cluster.admin.call(&Request::create_json(ACCESS_REVIEWS, &review)).await.map(drop)
            }
            Operation::Selected => {
                let change = json!({"data": {"tick": cluster.tick().to_string()}});
                cluster.admin.call(&Request::patch(format!("{CONFIG_MAPS}/selected"), &change)).await.map(drop)
            }
            Operation::ExecSpdy | Operation::ExecWebSocket => {
                self.session.as_ref().context("no session")?.lock().await.round_trip().await
            }
        }
    }
}

const TABLE: &str = "application/json;as=Table;v=v1;g=meta.k8s.io";
const METADATA: &str = "application/vnd.kubernetes.protobuf;as=PartialObjectMetadataList;v=v1;g=meta.k8s.io";
const ACCESS_REVIEWS: &str = "/apis/authorization.k8s.io/v1/subjectaccessreviews";
const CONFIG_MAPS: &str = "/api/v1/namespaces/default/configmaps";
/// The number of a user's groups, and of watchers.
const MANY: usize = 200;
pub(crate) const WIDGETS: &str = "/apis/example.com/v1/namespaces/operator/widgets";

pub(crate) fn apply(widget: usize, tick: usize) -> Request {
    let name = format!("widget-{widget}");
    Request::apply(format!("{WIDGETS}/{name}?fieldManager=operator&force=true"), &custom::widget(&name, tick))
}

/// Creates a ConfigMap, and watches of which only the first selects it.
async fn watch_each_label(admin: &Client) -> Result<Watches> {
    let selected = json!({"metadata": {"name": "selected", "labels": {"app": "0"}}});
    admin.call(&Request::create_json(CONFIG_MAPS, &selected)).await?;
    let (_, version) = watch::list(admin, CONFIG_MAPS).await?;
    let mut watches = Watches::default();
    // A connection has room for 100 streams.
    let clients: Vec<_> = (0..MANY / 50).map(|_| admin.reconnected()).collect();
    for (i, client) in clients.iter().cycle().take(MANY).enumerate() {
        watches.add(client, format!("{CONFIG_MAPS}?labelSelector=app={i}"), Start::At(version.clone()));
    }
    watches.established().await?;
    Ok(watches)
}

/// Creates the CRD, the operator's permissions, and as many widgets as there are nodes.
pub(crate) async fn install_operator(cluster: &Cluster) -> Result<Arc<Client>> {
    let operator = service_account(&cluster.server, "operator", "operator", "operator").await?;
    let role = json!({"metadata": {"name": "operator"},
        "rules": [{"apiGroups": ["example.com"], "resources": ["widgets"], "verbs": ["create", "list", "patch"]}]});
    let binding = json!({"metadata": {"name": "operator"},
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "operator"},
        "subjects": [{"kind": "ServiceAccount", "namespace": "operator", "name": "operator"}]});
    for (path, object) in [
        (custom::DEFINITIONS, custom::definition("example.com", "Widget")),
        ("/apis/rbac.authorization.k8s.io/v1/clusterroles", role),
        ("/apis/rbac.authorization.k8s.io/v1/clusterrolebindings", binding),
    ] {
        cluster.admin.call(&Request::create_json(path, &object)).await?;
    }
    operator.eventually(&Request::get(WIDGETS).accept_json()).await?;
    let client = &operator;
    let create = |i| async move { client.call(&apply(i, 0).expect(StatusCode::CREATED)).await.map(drop) };
    Limit::count(cluster.kubelets.len()).drive(create).await?;
    Ok(operator)
}
