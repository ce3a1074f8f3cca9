//! Configuration of peer API servers (`--peer-*`).

use std::{
    net::{IpAddr, SocketAddr},
    path::PathBuf,
};

use flags::Parsed;
use registry::features::{FeatureGate, GateState};

use super::Findings;

const GATE: FeatureGate = FeatureGate::UnknownVersionInteroperabilityProxy;

/// Peer API server settings.
#[derive(Clone, Debug, Default)]
pub struct Peers {
    /// Whether servers advertise their addresses to each other.
    pub meets: bool,
    /// `--peer-ca-file`: the CA for peer certificates; `None` disables proxying to peers.
    pub authorities: Option<PathBuf>,
    /// `--peer-advertise-ip` and `--peer-advertise-port`, if both are set: the address at which peers reach this
    /// server.
    pub advertised: Option<SocketAddr>,
}

impl Peers {
    pub(super) fn from_flags(flags: &Parsed, features: &GateState, findings: &mut Findings) -> Self {
        let meets = features.enabled(GATE);
        for flag in ["peer-ca-file", "peer-advertise-ip", "peer-advertise-port"] {
            if !meets && !flags.text(flag).is_empty() {
                findings.error(format!("--{flag} requires {GATE} feature to be turned on"));
            }
        }
        let (ip, port) = (flags.text("peer-advertise-ip"), flags.text("peer-advertise-port"));
        if !ip.is_empty() && ip.parse::<IpAddr>().is_err() {
            findings.error(format!("--peer-advertise-ip: {ip:?} is not an IP address"));
        }
        if !port.is_empty() && !port.parse::<u16>().is_ok_and(|port| port > 0) {
            findings.error(format!("--peer-advertise-port: {port:?} is not a port from 1 to 65535"));
        }
        let advertised = ip.parse().ok().zip(port.parse().ok()).map(|(ip, port)| SocketAddr::new(ip, port));
        Peers { meets, authorities: findings.file(flags, "peer-ca-file"), advertised }
    }
}
