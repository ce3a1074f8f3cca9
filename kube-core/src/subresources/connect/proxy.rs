//! `pods/proxy`, `services/proxy`, and `nodes/proxy`: HTTP proxy subresources.

use std::{net::IpAddr, sync::Arc};

use apimachinery::{
    Value,
    compatibility::Change,
    go_text::quote,
    meta::status::{Quotes, Status},
};
use async_trait::async_trait;
use generic_server::{
    audit::Party,
    endpoint::Endpoint,
    proxy::{ForwardError, forward_at, headers_of, refuse_dry_run, target_of, wants_upgrade},
    request::Request,
    response::{self, Response},
};
use http::{HeaderMap, HeaderValue, Method, StatusCode, Uri, header};
use outbound::HttpsClient;

use super::{
    Outlets, admit,
    backends::{self, Backend},
    local_ports::{self, LOCAL_PORTS_ADVICE, local_port},
    rewrite::{Place, cleaned, rewritten},
    simulated,
    target::{authority, is_port, is_proxyable, parse},
    warned,
};

/// The kind of proxy target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Proxied {
    Pod,
    Service,
    Node,
}

/// Serves proxy requests.
pub(super) struct Proxy {
    pub(super) what: Proxied,
    pub(super) outlets: Arc<Outlets>,
}

/// The destination of a request.
struct Location<'a> {
    scheme: &'a str,
    authority: String,
    client: HttpsClient,
    party: Party,
}

#[async_trait]
impl Endpoint for Proxy {
    async fn serve(&self, mut request: Request) -> Result<Response, Status> {
        refuse_dry_run(&request)?;
        let mut warnings = Vec::new();
        let answer = self.connect(&mut request, &mut warnings).await;
        warned(answer, &request, &warnings)
    }
}

impl Proxy {
    async fn connect(&self, request: &mut Request, warnings: &mut Vec<String>) -> Result<Response, Status> {
        let (registry, kind) = match self.what {
            Proxied::Pod => (&self.outlets.pods, "PodProxyOptions"),
            Proxied::Service => (&self.outlets.services, "ServiceProxyOptions"),
            Proxied::Node => (&self.outlets.nodes, "NodeProxyOptions"),
        };
        let mutated_path = admit(registry, request, kind, warnings).await?.as_ref().map(super::options::path);
        let id = request.info.name.clone();
        // The client has chosen the target, which may well have no endpoints.
        request.audit.blame(Party::Client);
        let location = match self.what {
            Proxied::Pod => self.pod(&request.info.namespace, &id).await?,
            Proxied::Service => self.service(&request.info.namespace, &id).await?,
            Proxied::Node => self.node(&id).await?,
        };
        request.audit.blame(location.party);
        let (base, rest) = split_path(request.uri.path(), self.what != Proxied::Node);
        let is_read = matches!(request.method, Method::GET | Method::HEAD);
        // A slash is added only to a request that lacks one, or a mutation that empties the path would never end.
        if rest.is_empty() && mutated_path.is_none() && is_read && !wants_upgrade(&request.headers) {
            return target_of(request, "/").map(|_| with_slash(&request.uri));
        }
        let base = base.to_owned();
        let query = request.uri.query().map(|query| format!("?{query}")).unwrap_or_default();
        let rest = cleaned(mutated_path.as_deref().unwrap_or(rest));
        let target = format!("{}://{}{rest}{query}", location.scheme, location.authority);
        let target = target_of(request, &target)?;
        let (upgrades, host) = (wants_upgrade(&request.headers), host_of(request));
        let headers = headers_for(request, &host, (!upgrades).then(|| format!("{base}{rest}")));
        match forward_at(&location.client, request, target, headers, self.outlets.rate).await {
            Ok(answer) if upgrades => Ok(answer),
            Ok(answer) => rewritten(answer, Place { base, authority: location.authority, host }),
            Err(ForwardError::Unreachable(why)) if upgrades => {
                Err(Status::unknown_error(format!("error dialing backend: {why}")).quoting(Quotes::Names))
            }
            Err(ForwardError::Unreachable(why)) => {
                Err(Status::service_unavailable(format!("error trying to reach service: {why}")))
            }
            Err(ForwardError::Protocol(why) | ForwardError::Broken(why)) => Err(Status::unknown_error(why)),
        }
    }

    async fn pod(&self, namespace: &str, id: &str) -> Result<Location<'_>, Status> {
        let invalid = || Status::bad_request(format!("invalid pod request {}", quote(id)));
        let (scheme, name, port) = parse(id).ok_or_else(invalid)?;
        let pod = self.outlets.pods.get_value(namespace, name).await?;
        if !is_port(port) {
            return Err(invalid());
        }
        let port = if port.is_empty() { first_port(&pod) } else { port.to_owned() };
        if let Some(local) = self.local_pod(&pod, port.parse().unwrap_or(80)).await? {
            return Ok(self.plain(scheme, local));
        }
        let ip = pod_ips(&pod).next().unwrap_or_default();
        if !ip.parse().is_ok_and(is_proxyable) {
            return Err(Status::bad_request("address not allowed"));
        }
        Ok(self.plain(scheme, authority(ip, &port)))
    }

    async fn service(&self, namespace: &str, id: &str) -> Result<Location<'_>, Status> {
        let invalid = || Status::bad_request(format!("invalid service request {}", quote(id)));
        let (scheme, name, port) = parse(id).ok_or_else(invalid)?;
        let mut port = port.to_owned();
        if let Ok(number) = port.parse::<i64>() {
            let service = self.outlets.services.get_value(namespace, name).await?;
            let ports = service.at(&["spec", "ports"]).and_then(Value::as_array).unwrap_or_default();
            let found =
                ports.iter().find(|p| p.get("port").and_then(Value::as_i64) == Some(number)).ok_or_else(|| {
                    Status::service_unavailable(format!("no service port {number} found for service {name:?}"))
                })?;
            port = found.str_at(&["name"]).unwrap_or_default().to_owned();
        }
        if let Some(local) = self.local_service(namespace, name, &port).await? {
            return Ok(self.plain(scheme, local));
        }
        let (mut found, shown) =
            match self.outlets.slices.settings().features.enabled(Change::ServiceProxyByEndpointSlices) {
                true => (backends::of_slices(&self.outlets, namespace, name, &port).await?, name),
                false => (backends::of_endpoints(&self.outlets, namespace, name, &port).await?, id),
            };
        found.sort_by_cached_key(|backend| (backend.is_secondary, rand::random::<u64>()));
        let mut refusal = backends::none_for(shown);
        for backend in &found {
            let Some(pod) = self.pod_behind(namespace, backend).await else { continue };
            match self.local_pod(&pod, backend.port).await {
                Ok(Some(local)) => return Ok(self.plain(scheme, local)),
                Ok(None) => return Ok(self.plain(scheme, authority(&backend.ip, &backend.port.to_string()))),
                Err(status) => refusal = status,
            }
        }
        Err(refusal)
    }

    /// Returns the local address of a pod's port, or `None` for a real pod. Fails for a simulated one that has none.
    async fn local_pod(&self, pod: &Value, port: i64) -> Result<Option<String>, Status> {
        let local = local_authority(pod, port, None)?;
        if local.is_none() {
            simulated::refuse_pod(&self.outlets.kubelets.nodes, pod).await.map_err(|status| match status.code {
                400 => Status::bad_request(format!("{}; {LOCAL_PORTS_ADVICE}", status.message)),
                _ => status,
            })?;
        }
        Ok(local)
    }

    /// Returns the local address that a Service gives its port of this name, if any.
    async fn local_service(&self, namespace: &str, name: &str, port: &str) -> Result<Option<String>, Status> {
        if !local_ports::are_allowed() {
            return Ok(None);
        }
        let service = self.outlets.services.get_value(namespace, name).await?;
        let ports = service.at(&["spec", "ports"]).and_then(Value::as_array).unwrap_or_default();
        let named = ports.iter().find(|p| p.str_at(&["name"]).unwrap_or_default() == port);
        named.and_then(|p| p.get("port")?.as_i64()).map_or(Ok(None), |n| local_authority(&service, n, Some(port)))
    }

    /// Returns the pod that a backend refers to, if the address is that pod's.
    async fn pod_behind(&self, namespace: &str, backend: &Backend) -> Option<Value> {
        if backend.target.str_at(&["namespace"]) != Some(namespace) {
            return None;
        }
        let pod = self.outlets.pods.get_value(namespace, backend.target.str_at(&["name"])?).await.ok()?;
        let is_own = pod_ips(&pod).any(|own| own == backend.ip.as_str());
        is_own.then_some(pod)
    }

    async fn node(&self, id: &str) -> Result<Location<'_>, Status> {
        let invalid = || Status::bad_request(format!("invalid node request {}", quote(id)));
        let (scheme, name, port) = parse(id).ok_or_else(invalid)?;
        let kubelets = &self.outlets.kubelets;
        let kubelet = kubelets.find(name, &kubelets.nodes.group_resource()).await?;
        if simulated::has_node(&kubelets.nodes, name).await? {
            let why = format!("node {name} is simulated (--simulate-nodes): it has no kubelet to connect to");
            return Err(Status::bad_request(why));
        }
        if !is_port(port) {
            return Err(invalid());
        }
        let resolved = net::dns::lookup(kubelet.host.as_str(), 0).await;
        let addresses: Vec<IpAddr> =
            resolved.map_err(|e| Status::bad_request(e.to_string()))?.iter().map(|a| a.ip()).collect();
        // This also applies to the kubelet port, because a node reports its own address.
        if addresses.is_empty() || !addresses.into_iter().all(is_proxyable) {
            return Err(Status::bad_request("address not allowed"));
        }
        if port.is_empty() || port == kubelet.port {
            return Ok(Location {
                scheme: "https",
                authority: kubelet.authority(),
                client: kubelets.client.current(),
                party: Party::Kubelet,
            });
        }
        Ok(self.plain(scheme, authority(&kubelet.host, port)))
    }

    fn plain(&self, scheme: &str, authority: String) -> Location<'_> {
        let scheme = if scheme == "https" { "https" } else { "http" };
        Location { scheme, authority, client: self.outlets.plain.clone(), party: Party::Client }
    }
}

fn local_authority(object: &Value, number: i64, name: Option<&str>) -> Result<Option<String>, Status> {
    Ok(local_port(object, number, name).map_err(Status::bad_request)?.map(|port| format!("127.0.0.1:{port}")))
}

/// Returns the pod's first container port; empty if there is none.
fn first_port(pod: &Value) -> String {
    let containers = pod.at(&["spec", "containers"]).and_then(Value::as_array).unwrap_or_default();
    let first = |container: &Value| container.get("ports")?.as_array()?.first()?.get("containerPort")?.as_i64();
    containers.iter().find_map(first).map(|port| port.to_string()).unwrap_or_default()
}

fn pod_ips(pod: &Value) -> impl Iterator<Item = &str> {
    let ips = pod.at(&["status", "podIPs"]).and_then(Value::as_array).unwrap_or_default();
    ips.iter().filter_map(|ip| ip.str_at(&["ip"]))
}

/// Splits the path after `proxy`, preserving the client's spelling.
fn split_path(path: &str, namespaced: bool) -> (&str, &str) {
    // /api/v1/namespaces/NAMESPACE/RESOURCE/NAME/proxy or /api/v1/RESOURCE/NAME/proxy
    let segments = if namespaced { 7 } else { 5 };
    let end = path.match_indices('/').nth(segments).map_or(path.len(), |(at, _)| at);
    path.split_at(end)
}

/// Builds the headers for the proxy target: the original request's, plus the location where clients reach the target.
fn headers_for(request: &Request, host: &str, path: Option<String>) -> HeaderMap {
    let mut headers = headers_of(request);
    for name in ["x-forwarded-host", "x-forwarded-proto", "x-forwarded-uri"] {
        match request.headers.get(name) {
            Some(own) => drop(headers.insert(name, own.clone())),
            None => drop(headers.remove(name)),
        }
    }
    if let Ok(host) = HeaderValue::from_str(host) {
        headers.insert(header::HOST, host);
    }
    if let Some(path) = path {
        generic_server::proxy::replace_header(&mut headers, "x-forwarded-uri", path.as_bytes());
    }
    headers
}

/// Returns the host that the client requested.
fn host_of(request: &Request) -> String {
    let named = request.header(header::HOST.as_str()).map(str::to_owned);
    named.or_else(|| request.uri.authority().map(ToString::to_string)).unwrap_or_default()
}

/// Redirects to the root with a trailing slash, which relative links need.
fn with_slash(uri: &Uri) -> Response {
    let query = uri.query().map(|query| format!("?{query}")).unwrap_or_default();
    let mut response = response::text(StatusCode::MOVED_PERMANENTLY, "");
    let headers = response.headers_mut();
    headers.clear();
    if let Ok(location) = HeaderValue::from_bytes(format!("{}/{query}", uri.path()).as_bytes()) {
        headers.insert(header::LOCATION, location);
    }
    response
}

#[cfg(test)]
mod tests {
    use apimachinery::{array, object};

    use super::*;

    #[test]
    fn what_follows_proxy_is_handed_on_as_it_is() {
        let check =
            |path: &str, namespaced: bool, rest: &str| assert_eq!(split_path(path, namespaced).1, rest, "{path}");
        check("/api/v1/namespaces/n/pods/p/proxy", true, "");
        check("/api/v1/namespaces/n/pods/p/proxy/", true, "/");
        check("/api/v1/namespaces/n/services/s:80/proxy/a%2Fb/c", true, "/a%2Fb/c");
        check("/api/v1/nodes/n/proxy/metrics", false, "/metrics");
    }

    #[test]
    fn a_pod_serves_at_its_first_port() {
        let ports = array![object! { "containerPort" => 8080 }];
        let containers = array![object! { "name" => "a" }, object! { "ports" => ports }];
        let ips = array![object! { "ip" => "192.0.2.1" }];
        let pod = object! { "spec" => object! { "containers" => containers }, "status" => object! { "podIPs" => ips } };
        assert_eq!(first_port(&pod), "8080");
        assert_eq!(pod_ips(&pod).collect::<Vec<_>>(), ["192.0.2.1"]);
    }
}
