//! Resolves a service to an endpoint, its cluster IP or its external name.

use std::sync::Arc;

use apimachinery::{Str, Value, codec::json};
use futures_util::future::BoxFuture;
use outbound::{AddressSource, Balancer, ServiceRef, Services, egress::Egress};
use storage::cache::{Cache, CacheError, Object, Term};

/// The reason a service is unavailable, as reported in the `Available` condition.
#[derive(Clone, Debug, PartialEq)]
pub struct Unavailable {
    /// A machine-readable reason.
    pub reason: &'static str,
    /// A human-readable message.
    pub message: String,
}

/// An error resolving a service to an address. Displays upstream's message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
enum ResolveError {
    /// There is no such service.
    #[error("service {0:?} not found")]
    NotFound(Str),
    /// The service has no cluster IP.
    #[error("cannot route to service with ClusterIP \"None\"")]
    Headless,
    /// The service does not expose this port.
    #[error("no service port {port} found for service {name:?}")]
    NoPort {
        /// The service's name.
        name: Str,
        /// The port.
        port: u16,
    },
    /// The service has no ready endpoints.
    #[error("no endpoints available for service {0:?}")]
    NoEndpoints(Str),
    /// The service's type cannot be dialed.
    #[error("unsupported service type {0:?}")]
    Type(String),
}

/// A service resolver backed by this server's caches.
pub struct Resolver {
    /// The services.
    pub services: Arc<Cache>,
    /// The key prefix of services.
    pub service_prefix: Str,
    /// The endpoint slices.
    pub slices: Arc<Cache>,
    /// The key prefix of endpoint slices.
    pub slice_prefix: Str,
    /// Whether to dial endpoints instead of the cluster IP.
    pub to_endpoints: bool,
    /// The egress proxies.
    pub egress: Egress,
}

impl Resolver {
    /// Waits, up to the read timeout, until services and their endpoints are loaded. Nothing resolves before that.
    ///
    /// # Errors
    /// A cache has not synced.
    pub async fn ready(&self) -> Result<(), CacheError> {
        self.services.synced_in_time().await?;
        self.slices.synced_in_time().await.map(drop)
    }

    /// Returns the host and port to dial.
    ///
    /// # Errors
    /// There is no address to dial.
    fn resolve(&self, service: &ServiceRef) -> Result<(String, u16), ResolveError> {
        let mut addresses = self.addresses(service)?;
        Ok(addresses.swap_remove(rand::random_range(0..addresses.len())))
    }

    /// Returns the hosts and ports that may be dialed, of which there is at least one.
    fn addresses(&self, service: &ServiceRef) -> Result<Vec<(String, u16)>, ResolveError> {
        let ServiceRef { name, port, .. } = service;
        let found = self.find(service).ok_or_else(|| ResolveError::NotFound(name.clone()))?;
        let kind = found.str_at(&["spec", "type"]).unwrap_or_default();
        let no_port = || ResolveError::NoPort { name: name.clone(), port: *port };
        let listening = || service_port(&found, *port).ok_or_else(no_port);
        let cluster_ip = found.str_at(&["spec", "clusterIP"]).unwrap_or_default();
        match kind {
            "ClusterIP" if !self.to_endpoints && cluster_ip == "None" => Err(ResolveError::Headless),
            "ClusterIP" | "LoadBalancer" | "NodePort" => {
                let listening = listening()?;
                if !self.to_endpoints {
                    return Ok(vec![(cluster_ip.to_owned(), *port)]);
                }
                let family =
                    found.at(&["spec", "ipFamilies"]).and_then(Value::as_array).and_then(|f| f.first()?.as_str());
                let port_name = listening.str_at(&["name"]).unwrap_or_default();
                let ready = endpoints(&self.slices_of(service), port_name, family.unwrap_or_default());
                if ready.is_empty() { Err(ResolveError::NoEndpoints(name.clone())) } else { Ok(ready) }
            }
            // An external name is not an endpoint: users who can write services must not be able to send this server's
            // identity to arbitrary hosts.
            "ExternalName" if !self.to_endpoints => {
                Ok(vec![(found.str_at(&["spec", "externalName"]).unwrap_or_default().to_owned(), *port)])
            }
            kind => Err(ResolveError::Type(kind.to_owned())),
        }
    }

    /// Like [`resolve`](Self::resolve), but in a simulated cluster, whose addresses are made up, its router decides.
    ///
    /// # Errors
    /// There is no address to dial.
    fn route(&self, service: &ServiceRef) -> Result<(String, u16), String> {
        let resolved = self.resolve(service);
        let (Some(router), Ok(_) | Err(ResolveError::NoEndpoints(_))) = (self.egress.router(), &resolved) else {
            return resolved.map_err(|why| why.to_string());
        };
        let ServiceRef { name, port, .. } = service;
        let found = self.find(service).ok_or_else(|| ResolveError::NotFound(name.clone()).to_string())?;
        if found.str_at(&["spec", "type"]) == Some("ExternalName") {
            return resolved.map_err(|why| why.to_string());
        }
        let no_port = || ResolveError::NoPort { name: name.clone(), port: *port }.to_string();
        router(&found, service_port(&found, *port).ok_or_else(no_port)?, &self.slices_of(service))
    }

    fn routes(&self, service: &ServiceRef) -> Result<Vec<(String, u16)>, String> {
        if self.egress.router().is_some() {
            return Ok(vec![self.route(service)?]);
        }
        self.addresses(service).map_err(|why| why.to_string())
    }

    /// Checks that the service exists and, if it has a cluster IP, has endpoints.
    ///
    /// # Errors
    /// Returns the failure to report in the `Available` condition.
    pub fn check(&self, service: &ServiceRef) -> Result<(), Unavailable> {
        let ServiceRef { namespace, name, port } = service;
        self.services.synced().and(self.slices.synced()).map_err(|error| Unavailable {
            reason: "ServiceAccessError",
            message: format!("service/{name} in {namespace:?} cannot be checked due to: {error}"),
        })?;
        let found = self.find(service).ok_or_else(|| Unavailable {
            reason: "ServiceNotFound",
            message: format!("service/{name} in {namespace:?} is not present"),
        })?;
        if found.str_at(&["spec", "type"]) != Some("ClusterIP") {
            return Ok(());
        }
        let listening = service_port(&found, *port).ok_or_else(|| Unavailable {
            reason: "ServicePortError",
            message: format!("service/{name} in {namespace:?} is not listening on port {port}"),
        })?;
        let slices = self.slices_of(service);
        if slices.is_empty() {
            return Err(Unavailable {
                reason: "EndpointsNotFound",
                message: format!("cannot find endpointslices for service/{name} in {namespace:?}"),
            });
        }
        let port_name = listening.str_at(&["name"]).unwrap_or_default();
        endpoints(&slices, port_name, "").first().map(|_| ()).ok_or_else(|| Unavailable {
            reason: "MissingEndpoints",
            message: format!(
                "endpointslices for service/{name} in {namespace:?} have no addresses with port name {port_name:?}"
            ),
        })
    }

    /// Returns numbers that change with a service and its endpoints.
    pub fn serials(&self, service: &ServiceRef) -> Vec<u64> {
        self.service_object(service).into_iter().chain(self.slice_objects(service)).map(|it| it.serial()).collect()
    }

    fn find(&self, service: &ServiceRef) -> Option<Value> {
        json::decode(&self.service_object(service)?.json()).ok()
    }

    fn slices_of(&self, service: &ServiceRef) -> Vec<Value> {
        self.slice_objects(service).iter().filter_map(|o| json::decode(&o.json()).ok()).collect()
    }

    fn service_object(&self, service: &ServiceRef) -> Option<Arc<Object>> {
        let key = format!("{}{}/{}", self.service_prefix, service.namespace, service.name);
        self.services.synced().ok()?.get(&key).and_then(|e| e.object().cloned())
    }

    fn slice_objects(&self, service: &ServiceRef) -> Vec<Arc<Object>> {
        let Ok(snapshot) = self.slices.synced() else { return Vec::new() };
        let prefix = format!("{}{}/", self.slice_prefix, service.namespace);
        let label = [Term::Label(Str::new_static("kubernetes.io/service-name"), service.name.clone())];
        // The index does not answer while a slice is unreadable.
        let scan = || snapshot.range(&prefix, None).filter_map(|e| e.object()).filter(|o| label[0].holds(o)).collect();
        snapshot.by_terms(&label, &prefix, None).unwrap_or_else(scan).into_iter().cloned().collect()
    }
}

impl Services for Resolver {
    fn egress(&self) -> &Egress {
        &self.egress
    }

    fn loaded(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async { self.ready().await.map_err(|error| error.to_string()) })
    }

    fn fault(&self, service: &ServiceRef) -> Option<String> {
        if self.egress.router().is_some() {
            self.route(service).err()
        } else {
            self.check(service).err().map(|why| why.message)
        }
    }

    fn balancer(self: Arc<Self>, service: ServiceRef) -> Balancer {
        let name = format!("{}/{}", service.namespace, service.name);
        Balancer::of(name, ServiceAddresses { resolver: self, service })
    }

    fn endpoints(&self, service: &ServiceRef) -> Option<Vec<(String, u16)>> {
        self.services.synced().and(self.slices.synced()).ok()?;
        Some(self.routes(service).unwrap_or_default())
    }
}

struct ServiceAddresses {
    resolver: Arc<Resolver>,
    service: ServiceRef,
}

impl AddressSource for ServiceAddresses {
    fn serials(&self) -> Vec<u64> {
        if self.resolver.egress.router().is_some() {
            Vec::new()
        } else if self.resolver.to_endpoints {
            self.resolver.serials(&self.service)
        } else {
            self.resolver.service_object(&self.service).iter().map(|it| it.serial()).collect()
        }
    }

    fn addresses(&self) -> Result<Vec<(String, u16)>, String> {
        self.resolver.routes(&self.service)
    }
}

/// Returns the service port with this number.
fn service_port(service: &Value, port: u16) -> Option<&Value> {
    let ports = service.at(&["spec", "ports"]).and_then(Value::as_array)?;
    ports.iter().find(|p| p.get("port").and_then(Value::as_i64) == Some(i64::from(port)))
}

/// Returns the ready endpoints of the named port: those of the service's first address family, if it has any.
fn endpoints(slices: &[Value], port_name: &str, family: &str) -> Vec<(String, u16)> {
    let ready = |slice: &Value| ready_in(slice, port_name).unwrap_or_default();
    let preferred = slices.iter().filter(|slice| slice.str_at(&["addressType"]) == Some(family));
    let mut found: Vec<_> = preferred.flat_map(ready).collect();
    if found.is_empty() {
        found = slices.iter().flat_map(ready).collect();
    }
    // An endpoint may be in two slices for a while.
    found.sort_unstable();
    found.dedup();
    found
}

fn ready_in(slice: &Value, port_name: &str) -> Option<Vec<(String, u16)>> {
    let ports = slice.get("ports").and_then(Value::as_array)?;
    let port = ports.iter().find(|p| p.str_at(&["name"]).unwrap_or_default() == port_name)?.get("port")?;
    let port = port.as_i64().and_then(|port| u16::try_from(port).ok())?;
    let is_ready = |e: &&Value| e.at(&["conditions", "ready"]).and_then(Value::as_bool).unwrap_or(true);
    let ready = slice.get("endpoints").and_then(Value::as_array)?.iter().filter(is_ready);
    let addresses = ready.filter_map(|e| e.get("addresses").and_then(Value::as_array)?.first()?.as_str());
    Some(addresses.map(|address| (address.to_owned(), port)).collect())
}

#[cfg(test)]
mod tests {
    use apimachinery::{array, object};

    use super::*;

    fn slice(family: &str, port_name: &str, endpoints: Value) -> Value {
        let ports = array![object! { "name" => port_name, "port" => 8443 }];
        object! { "addressType" => family, "ports" => ports, "endpoints" => endpoints }
    }

    fn at(address: &str, ready: bool) -> Value {
        object! { "addresses" => array![address], "conditions" => object! { "ready" => ready } }
    }

    #[test]
    fn an_endpoint_is_ready_serves_the_port_and_is_of_the_first_family() {
        let slices = [
            slice("IPv6", "https", array![at("2001:db8::1", true)]),
            slice("IPv4", "https", array![at("192.0.2.1", false), at("192.0.2.2", true)]),
            slice("IPv4", "other", array![at("192.0.2.3", true)]),
        ];
        for (family, expect) in [("IPv4", "192.0.2.2"), ("IPv6", "2001:db8::1")] {
            assert_eq!(endpoints(&slices, "https", family), [(expect.to_owned(), 8443)]);
        }
        assert_eq!(endpoints(&slices, "none", ""), []);
        assert_eq!(endpoints(&[], "https", ""), []);
    }
}
