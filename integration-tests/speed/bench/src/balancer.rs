//! The choice of a replica for each new connection, as a TCP load balancer makes it.

use std::sync::{
    Arc,
    atomic::{AtomicU16, AtomicUsize, Ordering::Relaxed},
};

pub(crate) struct Balancer {
    pub(crate) ports: Vec<u16>,
    /// The port of the replica that is not ready, or 0.
    unready: AtomicU16,
    turn: AtomicUsize,
}

impl Balancer {
    pub(crate) fn new(ports: Vec<u16>) -> Arc<Self> {
        Arc::new(Balancer { ports, unready: AtomicU16::new(0), turn: AtomicUsize::new(0) })
    }

    /// Takes turns among the replicas that are ready. A single one is used in any case.
    pub(crate) fn pick(&self) -> u16 {
        let mut turns = self.ports.iter().map(|_| self.ports[self.turn.fetch_add(1, Relaxed) % self.ports.len()]);
        turns.find(|port| *port != self.unready.load(Relaxed)).unwrap_or(self.ports[0])
    }

    pub(crate) fn set_unready(&self, replica: Option<usize>) {
        self.unready.store(replica.map_or(0, |replica| self.ports[replica]), Relaxed);
    }
}
