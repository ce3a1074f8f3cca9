//! Sets up outbound connections: egress proxies, kubelets, peer API servers, and aggregated servers.

use std::{net::SocketAddr, path::Path, sync::Arc};

use anyhow::{Context as _, Result};
use apimachinery::Str;
use auth::User;
use configuration::config::Config;
use generic_server::{pipeline::Pipeline, transport::CertificateFiles};
use outbound::egress::{Egress, EgressMetrics, Network};
use pki::Pki;
use registry::{Listers, features::FeatureGate};
use x509::pem::{Bundle, Pem};

use super::identity::read;

/// Builds the proxy selection for outbound connections, from the environment and the configuration. It must precede
/// every client.
pub fn open_egress(config: &Config, metrics: &prometheus::Registry) -> Result<Egress> {
    outbound::read_environment();
    let Some(selections) = &config.egress else { return Ok(Egress::default()) };
    Egress::new(selections, &EgressMetrics::registered(metrics)).context("--egress-selector-config-file")
}

/// Returns the way to Services, which on simulated nodes does not lead through their cluster IPs.
pub(super) fn to_services(config: &Config, egress: &Egress, listers: &Listers) -> Egress {
    if config.simulation.nodes == 0 {
        return egress.clone();
    }
    let routes = simulation::Routes::new(listers);
    egress.clone().with_service_router(Box::new(move |service, port, slices| routes.find(service, port, slices)))
}

/// Serves the calls to webhooks at the service `default/kubernetes` in this process, as the server's own user.
pub(crate) fn open_loopback(egress: &Egress, pipeline: &Arc<Pipeline>) {
    let (pipeline, user) = (Arc::downgrade(pipeline), Arc::new(User::loopback()));
    egress.set_loopback(move |request| Some(pipeline.upgrade()?.handle_as(user.clone(), request)));
}

/// Reads the CA bundles that verify kubelets.
fn kubelet_ca_files(config: &Config, pki: &Pki) -> Result<Vec<outbound::CaFile>> {
    let mut paths = Vec::from_iter(config.kubelet.ca.clone());
    // A dry run has no path for a CA that it would generate.
    if config.kubelet.uses_client_ca && !pki::is_unset(&pki.client_ca) {
        let signer = config.controllers.authorities.as_ref().and_then(|signers| signers.kubelet_serving.as_ref());
        paths.push(pki.client_ca.clone());
        paths.extend(signer.map(|files| files.certificate.clone()));
        paths.dedup();
    }
    paths.into_iter().map(|path| authorities(&path).map(|content| (path, content))).collect()
}

/// Builds the kubelet connection settings.
pub(crate) fn kubelets(
    config: &Config,
    pki: &Pki,
    egress: &Egress,
    metrics: &prometheus::Registry,
) -> Result<kube_core::subresources::connect::KubeletSettings> {
    Ok(kube_core::subresources::connect::KubeletSettings {
        identity: reloading_identity(&pki.kubelet_client)?,
        dial: egress.to(Network::Cluster).cloned(),
        ca_files: kubelet_ca_files(config, pki)?,
        address_types: config.kubelet.address_types.iter().map(|kind| Str::from(kind.as_str())).collect(),
        default_port: config.kubelet.port,
        streams_need_create: config.features.enabled(FeatureGate::AuthorizePodWebsocketUpgradeCreatePermission),
        splits_logs: config.features.enabled(FeatureGate::PodLogsQuerySplitStreams),
        websockets: kube_core::subresources::connect::Websockets {
            translates: config.features.enabled(FeatureGate::TranslateStreamCloseWebsocketRequests),
            tunnels: config.features.enabled(FeatureGate::PortForwardWebsockets),
            extends: config.features.enabled(FeatureGate::ExtendWebSocketsToKubelet),
        },
        rate: config.kubelet.rate,
        metrics: kube_core::subresources::connect::StreamMetrics::registered(metrics),
    })
}

/// Returns the address at which other API servers reach this one, if peering is enabled.
pub(crate) fn peer_address(config: &Config, port: u16) -> Option<SocketAddr> {
    let public = || config.serving.public_address().map(|address| SocketAddr::new(address, port));
    config.peers.advertised.or_else(public).filter(|_| config.peers.meets)
}

/// Builds the options for discovering peer API servers. The embedded store is never shared with peers.
pub(crate) fn peers<'a>(
    config: &Config,
    listers: &Listers,
    egress: &'a Egress,
    (name, identity, port): (&str, &'a outbound::Identity, u16),
    metrics: &'a prometheus::Registry,
) -> Result<Option<aggregator::PeerOptions<'a>>> {
    if !config.peers.meets || config.storage.etcd.is_none() {
        return Ok(None);
    }
    Ok(Some(aggregator::PeerOptions {
        name: name.to_owned(),
        address: peer_address(config, port),
        leases: listers.of("coordination.k8s.io", "leases").clone(),
        authorities: config.peers.authorities.as_deref().map(authorities).transpose()?,
        ca_file: config.peers.authorities.clone(),
        identity,
        dial: egress.to(Network::ControlPlane),
        metrics,
    }))
}

/// Loads the client certificate presented to aggregated servers.
pub(crate) fn proxy_client(pki: &Pki) -> Result<outbound::Identity> {
    reloading_identity(&pki.proxy_client)
}

/// Reads a client certificate that is reloaded when its files change.
fn reloading_identity(files: &CertificateFiles) -> Result<outbound::Identity> {
    if files.certificate.as_os_str().is_empty() {
        return Ok(outbound::Identity::default());
    }
    let (certificate, key) = (read(&files.certificate)?, read(&files.key)?);
    let (_, leaf) = Pem::parse(&certificate).chain().with_context(|| files.certificate.display().to_string())?;
    Pem::parse(&key).key_for(&leaf, &x509::provider()).with_context(|| files.key.display().to_string())?;
    Ok(outbound::Identity { certificate, key, files: Some((files.certificate.clone(), files.key.clone())) })
}

/// Reads the CAs that other servers' certificates must come from.
fn authorities(path: &Path) -> Result<Vec<u8>> {
    let content = read(path)?;
    Pem::parse(&content).authorities(Bundle::Servers).with_context(|| path.display().to_string())?;
    Ok(content)
}
