//! Configuration of service IPs and ports, and of connections to kubelets, aggregated servers, and webhooks.

use std::{num::NonZeroU64, path::PathBuf, time::Duration};

use flags::Parsed;
use generic_server::transport::CertificateFiles;
use kube_core::allocators::Reconciler;
use registry::features::{FeatureGate, GateState};

use super::{Cidr, Findings};

/// Host bits of the smallest network with room for services (same as upstream).
const SMALLEST_FREE_BITS: u8 = 2;

/// Host bits of the largest network that a bitmap can track (same as upstream).
const LARGEST_FREE_BITS: u8 = 20;

/// Service IP and port settings.
#[derive(Clone, Debug)]
pub struct Services {
    /// `--service-cluster-ip-range`: one network, or two of different families; the first is the preferred one.
    pub cluster_ip_ranges: Vec<Cidr>,
    /// `--service-node-port-range`, inclusive.
    pub node_ports: (u16, u16),
    /// `--kubernetes-service-node-port`; `None`: the service has none.
    pub kubernetes_node_port: Option<u16>,
    /// `--endpoint-reconciler-type`.
    pub reconciler: Reconciler,
}

impl Services {
    pub(super) fn from_flags(flags: &Parsed, features: &GateState, findings: &mut Findings) -> Self {
        let text = flags.text("service-cluster-ip-range");
        let text = if text.is_empty() { "10.0.0.0/24" } else { &text };
        let mut ranges: Vec<Cidr> = Vec::new();
        for part in text.split(',') {
            match part.trim().parse() {
                Ok(range) => ranges.push(range),
                Err(error) => findings.error(format!("--service-cluster-ip-range: {error}")),
            }
        }
        if ranges.len() > 2 {
            findings.error("--service-cluster-ip-range must not contain more than two entries");
        }
        if let [first, second] = ranges[..]
            && first.network.is_ipv4() == second.network.is_ipv4()
        {
            findings.error(
                "--service-cluster-ip-range and --secondary-service-cluster-ip-range must be of different IP family",
            );
        }
        for range in &ranges {
            let bits = if range.network.is_ipv4() { 32 } else { 128 };
            if bits - range.prefix < SMALLEST_FREE_BITS {
                findings.error(format!("--service-cluster-ip-range: {range} is too small"));
            }
        }
        if ![FeatureGate::MultiCIDRServiceAllocator, FeatureGate::DisableAllocatorDualWrite]
            .iter()
            .all(|gate| features.enabled(*gate))
        {
            fit_for_bitmaps(&ranges, findings);
        }
        let ports = flags.ports("service-node-port-range");
        if ports.first == 0 {
            findings.error("--service-node-port-range must not contain port 0");
        }
        let node_ports = (ports.first, ports.last);
        let kubernetes_node_port = kubernetes_node_port(flags, node_ports, findings);
        let reconciler = reconciler(flags, findings);
        Self { cluster_ip_ranges: ranges, node_ports, kubernetes_node_port, reconciler }
    }
}

/// Checks that the ranges fit the bitmap that tracks addresses when the newer feature is disabled.
fn fit_for_bitmaps(ranges: &[Cidr], findings: &mut Findings) {
    for (range, place) in ranges.iter().zip(["", "[1]"]) {
        let bits: u8 = if range.network.is_ipv4() { 32 } else { 128 };
        if bits - range.prefix > LARGEST_FREE_BITS {
            findings.error(format!(
                "specified --service-cluster-ip-range{place} is too large; for {bits}-bit addresses, the mask must be >= {}",
                bits - LARGEST_FREE_BITS
            ));
        }
    }
}

fn kubernetes_node_port(flags: &Parsed, (first, last): (u16, u16), findings: &mut Findings) -> Option<u16> {
    let port = flags.int("kubernetes-service-node-port");
    if port == 0 {
        return None;
    }
    let port = u16::try_from(port).ok().filter(|port| (first..=last).contains(port));
    if port.is_none() {
        findings.error("--kubernetes-service-node-port must be a port of --service-node-port-range");
    }
    port
}

fn reconciler(flags: &Parsed, findings: &mut Findings) -> Reconciler {
    let count = flags.int("apiserver-count");
    if count <= 0 {
        findings.error(format!("--apiserver-count should be a positive number, but value '{count}' provided"));
    }
    match flags.text("endpoint-reconciler-type").as_str() {
        "lease" => Reconciler::Lease,
        "master-count" => Reconciler::MasterCount(usize::try_from(count).unwrap_or(1)),
        "none" => Reconciler::None,
        _ => {
            findings.error("--endpoint-reconciler-type must be one of lease, master-count, none");
            Reconciler::None
        }
    }
}

/// Settings for connecting to kubelets.
#[derive(Clone, Debug)]
pub struct Kubelet {
    /// `--kubelet-certificate-authority`.
    pub ca: Option<PathBuf>,
    /// Whether the client CA takes the place of that flag. It does if it is the server's own, which signs kubelets'
    /// certificates. With neither, they are not verified, as upstream.
    pub uses_client_ca: bool,
    /// `--kubelet-client-certificate` and `--kubelet-client-key`; `None`: the server's own.
    pub certificate: Option<CertificateFiles>,
    /// `--kubelet-preferred-address-types`.
    pub address_types: Vec<String>,
    /// `--kubelet-port`.
    pub port: u16,
    /// `--kubelet-timeout`.
    pub timeout: Duration,
    /// `--max-connection-bytes-per-sec`; `None`: no limit.
    pub rate: Option<NonZeroU64>,
}

impl Kubelet {
    pub(super) fn from_flags(flags: &Parsed, findings: &mut Findings) -> Self {
        let port = u16::try_from(flags.int("kubelet-port")).unwrap_or_else(|_| {
            findings.error("--kubelet-port must be between 0 and 65535");
            0
        });
        Self {
            ca: findings.file(flags, "kubelet-certificate-authority"),
            uses_client_ca: !flags.is_given("kubelet-certificate-authority")
                && super::authentication::trusts_own_ca(flags),
            certificate: findings.pair(flags, "kubelet-client-certificate", "kubelet-client-key"),
            address_types: flags.list("kubelet-preferred-address-types"),
            port,
            timeout: findings.duration(flags, "kubelet-timeout"),
            // As upstream, zero and negative values mean no limit.
            rate: u64::try_from(flags.int("max-connection-bytes-per-sec")).ok().and_then(NonZeroU64::new),
        }
    }
}

/// Settings for connecting to aggregated servers and webhooks.
#[derive(Clone, Debug)]
pub struct Proxying {
    /// `--proxy-client-cert-file` and `--proxy-client-key-file`; `None`: the server's own.
    pub certificate: Option<CertificateFiles>,
    /// `--enable-aggregator-routing`.
    pub route_to_endpoints: bool,
    /// `--aggregator-reject-forwarding-redirect`.
    pub reject_redirects: bool,
}

impl Proxying {
    pub(super) fn from_flags(flags: &Parsed, findings: &mut Findings) -> Self {
        Self {
            certificate: findings.pair(flags, "proxy-client-cert-file", "proxy-client-key-file"),
            route_to_endpoints: flags.bool("enable-aggregator-routing"),
            reject_redirects: flags.bool("aggregator-reject-forwarding-redirect"),
        }
    }
}
