//! What a client needs to know about Services, wherever they are stored.

use std::sync::Arc;

use apimachinery::Str;
use futures_util::future::BoxFuture;

use crate::{
    balancer::Balancer,
    certificates::{Asker, ServerCertificates, ServiceLookup},
    egress::Egress,
};

/// A reference to a service and port.
#[derive(Clone, Debug, PartialEq)]
pub struct ServiceRef {
    /// The service's namespace.
    pub namespace: Str,
    /// The service's name.
    pub name: Str,
    /// The port of the service.
    pub port: u16,
}

impl ServiceRef {
    /// Returns the name required in the server's certificate.
    pub fn server_name(&self) -> String {
        format!("{}.{}.svc", self.name, self.namespace)
    }
}

/// The Services of a cluster.
pub trait Services: Send + Sync {
    /// Returns the ways into the cluster.
    fn egress(&self) -> &Egress;

    /// Waits for a limited time until the Services are loaded.
    fn loaded(&self) -> BoxFuture<'_, Result<(), String>>;

    /// Returns why a Service cannot be reached, if that is known without calling it.
    fn fault(&self, service: &ServiceRef) -> Option<String>;

    /// Returns a balancer over a Service's addresses.
    fn balancer(self: Arc<Self>, service: ServiceRef) -> Balancer;

    /// Returns the hosts and ports that calls may dial, or `None` while the Services are not loaded.
    fn endpoints(&self, service: &ServiceRef) -> Option<Vec<(String, u16)>>;
}

impl ServerCertificates {
    /// Creates an instance for a Service, whose expiry is reported for its current endpoints.
    pub fn of_service(asker: Asker, services: Arc<dyn Services>, service: ServiceRef) -> Self {
        let server_name = service.server_name();
        let mut certificates = Self::new(asker).with_expiry(format!("{server_name}:{}", service.port));
        let endpoints = Box::new(move || services.endpoints(&service));
        certificates.service = Some(Arc::new(ServiceLookup { server_name, endpoints }));
        certificates
    }
}
