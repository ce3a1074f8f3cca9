//! Requests proxied to kubelets (logs, exec, attach, port-forward) and to nodes, pods, and services.

mod backends;
mod container;
mod kubelet;
mod local_forward;
pub(crate) mod local_logs;
pub(crate) mod local_ports;
mod log;
mod metrics;
mod options;
mod proxy;
mod rewrite;
pub(crate) mod simulated;
mod stream;
mod target;
mod websocket;

use std::sync::Arc;

use apimachinery::{Str, Value, meta::status::Status};
use generic_server::{endpoint::Endpoint, request::Request, response, response::Response};
use http::StatusCode;
use kubelet::Kubelets;
use log::Logs;
pub use metrics::StreamMetrics;
use net::Dial;
use outbound::{ClientError, HttpsClient, Identity, ReloadingClient, Trust, client_through, plain_client};
use proxy::{Proxied, Proxy};
use registry::{Lister, Registries, Registry, Write, options::WriteOptions};
use stream::{Stream, Streamed};
use streaming::throttle::Rate;

/// Settings for connecting to kubelets.
#[derive(Clone, Default)]
pub struct KubeletSettings {
    /// The client identity presented to kubelets.
    pub identity: Identity,
    /// The files whose CAs verify kubelet certificates. Their changes are followed. Without any, nothing is verified.
    pub ca_files: Vec<outbound::CaFile>,
    /// The dialer for kubelets and proxy targets; `None` uses the default.
    pub dial: Option<Dial>,
    /// Node address types, in order of preference.
    pub address_types: Vec<Str>,
    /// The port of a kubelet whose node does not report one.
    pub default_port: u16,
    /// Whether streams upgraded with GET need the create permission, as with POST.
    pub streams_need_create: bool,
    /// Whether a single stream of a container's log can be requested (PodLogsQuerySplitStreams).
    pub splits_logs: bool,
    /// WebSocket handling settings.
    pub websockets: Websockets,
    /// Rate limit for each direction of an upgraded connection (`--max-connection-bytes-per-sec`).
    pub rate: Option<Rate>,
    /// Stream metrics.
    pub metrics: StreamMetrics,
}

/// The feature gates that determine which component terminates client WebSockets.
#[derive(Clone, Copy, Default)]
pub struct Websockets {
    /// Whether this server translates remote commands (TranslateStreamCloseWebsocketRequests).
    pub translates: bool,
    /// Whether this server tunnels port forwarding (PortForwardWebsockets).
    pub tunnels: bool,
    /// Whether kubelets that advertise support handle these themselves (ExtendWebSocketsToKubelet).
    pub extends: bool,
}

/// Dependencies shared by all connect handlers.
struct Outlets {
    pods: Arc<Registry>,
    services: Arc<Registry>,
    nodes: Arc<Registry>,
    endpoints: Arc<Lister>,
    slices: Arc<Lister>,
    kubelets: Kubelets,
    /// The client for pod, service and node targets other than the kubelet.
    plain: HttpsClient,
    /// Rate limit for each direction of an upgraded connection.
    rate: Option<Rate>,
}

/// A core group subresource, as `resource/subresource`, and its handler.
pub(crate) type Served = (&'static str, Arc<dyn Endpoint>);

/// Builds the handler for each subresource.
///
/// # Errors
/// A certificate is unusable.
pub(crate) fn endpoints(registries: &Registries, settings: &KubeletSettings) -> Result<Vec<Served>, ClientError> {
    let lister = |plural: &str| registries.of("", plural).lister().clone();
    let dial = settings.dial.as_ref();
    let client = if settings.ca_files.is_empty() {
        ReloadingClient::new(dial, (Trust::Anybody, None), None, &settings.identity)?
    } else {
        ReloadingClient::of_files(dial, settings.ca_files.clone(), &settings.identity)?
    };
    let kubelets = Kubelets {
        nodes: lister("nodes"),
        client,
        unchecked: client_through(dial, Trust::Anybody, None, Some(&settings.identity))?,
        address_types: settings.address_types.clone(),
        default_port: settings.default_port,
    };
    let outlets = Arc::new(Outlets {
        pods: registries.of("", "pods").clone(),
        services: registries.of("", "services").clone(),
        nodes: registries.of("", "nodes").clone(),
        endpoints: lister("endpoints"),
        slices: registries.of("discovery.k8s.io", "endpointslices").lister().clone(),
        kubelets,
        plain: plain_client(dial)?,
        rate: settings.rate,
    });
    let stream = |what| -> Arc<dyn Endpoint> {
        Arc::new(Stream {
            what,
            outlets: outlets.clone(),
            needs_create: settings.streams_need_create,
            websockets: settings.websockets,
            metrics: settings.metrics.clone(),
        })
    };
    let proxy = |what| -> Arc<dyn Endpoint> { Arc::new(Proxy { what, outlets: outlets.clone() }) };
    Ok(vec![
        ("pods/log", Arc::new(Logs { outlets: outlets.clone(), splits: settings.splits_logs })),
        ("pods/exec", stream(Streamed::Exec)),
        ("pods/attach", stream(Streamed::Attach)),
        ("pods/portforward", stream(Streamed::PortForward)),
        ("pods/proxy", proxy(Proxied::Pod)),
        ("services/proxy", proxy(Proxied::Service)),
        ("nodes/proxy", proxy(Proxied::Node)),
    ])
}

/// Runs admission on the request's options object of the given kind. Returns the options if they were mutated.
async fn admit(
    registry: &Registry,
    request: &Request,
    kind: &str,
    warnings: &mut Vec<String>,
) -> Result<Option<Value>, Status> {
    let write_options = WriteOptions::default();
    let mut write = Write {
        row: &registry.row,
        namespace: &request.info.namespace,
        subresource: &request.info.subresource,
        user: &request.user,
        audit: &request.audit,
        options: &write_options,
        warnings,
    };
    let asked = options::document(kind, request);
    let mut admitted = asked.clone();
    registry.admit_connect(&mut write, &request.info.name, &mut admitted).await?;
    Ok((admitted != asked).then_some(admitted))
}

/// Adds admission warnings to the response. As upstream, they are dropped on an upgrade, whose response comes from the
/// backend.
fn warned(answer: Result<Response, Status>, request: &Request, warnings: &[String]) -> Result<Response, Status> {
    match answer {
        answer if warnings.is_empty() => answer,
        Ok(answer) if answer.status() == StatusCode::SWITCHING_PROTOCOLS => Ok(answer),
        Ok(answer) => Ok(response::add_warnings(answer, warnings)),
        Err(status) => Ok(response::add_warnings(response::error(&status, response::wanted(request)), warnings)),
    }
}
