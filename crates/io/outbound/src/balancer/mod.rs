//! Spreads requests over a Service's endpoints by the `rules`, and `report`s the endpoints that it avoids.

pub(crate) mod report;
mod rules;

use std::{collections::HashMap, sync::Arc, time::Duration};

use http::uri::Authority;
use parking_lot::Mutex;
use tokio::time::Instant;

pub(crate) use self::rules::{Outcome, SUSPICIOUS_WAIT};
use self::{report::Report, rules::Health};

/// The addresses of one Service's port. Without endpoint routing, there is only one.
pub struct Balancer {
    /// Its namespace and name.
    service: String,
    source: Box<dyn AddressSource>,
    state: Arc<Mutex<State>>,
}

/// Where a balancer's addresses come from.
pub trait AddressSource: Send + Sync {
    /// Returns numbers that change with the addresses, or none if those must be read each time.
    fn serials(&self) -> Vec<u64>;

    /// Returns at least one host and port.
    fn addresses(&self) -> Result<Vec<(String, u16)>, String>;
}

#[derive(Default)]
struct State {
    /// The serials of the objects that the addresses were read from.
    serials: Vec<u64>,
    endpoints: Vec<Endpoint>,
    next: usize,
    last_id: u64,
}

struct Endpoint {
    /// An address that leaves and comes back gets a new one, so that earlier requests do not count.
    id: u64,
    address: Authority,
    health: Health,
    report: Report,
}

/// A request that an endpoint has yet to answer.
pub(crate) struct Pending {
    state: Arc<Mutex<State>>,
    endpoint: u64,
    begun: Instant,
    timeout: Duration,
    outcome: Option<Outcome>,
}

impl Balancer {
    /// Creates the balancer of the Service with this namespace and name.
    pub fn of(service: String, source: impl AddressSource + 'static) -> Self {
        Balancer { service, source: Box::new(source), state: Arc::default() }
    }

    /// Returns the address for a request.
    ///
    /// # Errors
    /// There is no address to dial.
    pub fn pick(&self) -> Result<Authority, String> {
        self.pick_except(&[])
    }

    /// Returns up to `count` different addresses, and at least one.
    ///
    /// # Errors
    /// There is no address to dial.
    pub fn pick_several(&self, count: usize) -> Result<Vec<Authority>, String> {
        let mut picked = vec![self.pick()?];
        let mut state = self.state.lock();
        while picked.len() < count
            && let Some(next) = state.pick(&picked)
        {
            picked.push(next);
        }
        Ok(picked)
    }

    /// Notes that an address works.
    pub fn restore(&self, address: &Authority) {
        if let Some(endpoint) = self.state.lock().find(address) {
            endpoint.health.restore();
            endpoint.report.returned();
        }
    }

    /// Notes that an address has failed.
    pub fn avoid(&self, address: &Authority) {
        let mut state = self.state.lock();
        if state.endpoints.len() > 1
            && let Some(endpoint) = state.find(address)
        {
            endpoint.health.eject(Instant::now().into_std());
            endpoint.report.avoided("failed probe");
        }
    }

    /// Notes a request to an address, unless that has left the Service or is its only one.
    pub(crate) fn begin(&self, address: &Authority, timeout: Duration) -> Option<Pending> {
        let mut state = self.state.lock();
        if state.endpoints.len() == 1 {
            return None;
        }
        let endpoint = state.find(address)?;
        endpoint.health.begin();
        Some(Pending {
            state: self.state.clone(),
            endpoint: endpoint.id,
            begun: Instant::now(),
            timeout,
            outcome: None,
        })
    }

    pub(crate) fn pick_except(&self, excluded: &[Authority]) -> Result<Authority, String> {
        let mut state = self.state.lock();
        let serials = self.source.serials();
        if serials.is_empty() || serials != state.serials {
            state.set(&self.service, self.source.addresses()?.into_iter().map(authority).collect::<Result<_, _>>()?);
            state.serials = serials;
        }
        state.pick(excluded).ok_or_else(|| "all endpoints have failed".to_owned())
    }

    /// Returns the number of addresses at the last pick.
    pub(crate) fn len(&self) -> usize {
        self.state.lock().endpoints.len()
    }
}

impl State {
    /// Replaces the addresses, and keeps what is known of those that stay, if there is still a choice.
    fn set(&mut self, service: &str, addresses: Vec<Authority>) {
        if addresses.len() == 1 {
            self.endpoints.clear();
        }
        let mut known: HashMap<_, _> = self.endpoints.drain(..).map(|it| (it.address.clone(), it)).collect();
        for address in addresses {
            let endpoint = known.remove(&address).unwrap_or_else(|| {
                self.last_id += 1;
                let report = Report::new(service, &address);
                Endpoint { id: self.last_id, address, health: Health::default(), report }
            });
            self.endpoints.push(endpoint);
        }
    }

    /// Returns the best address. Equally good ones take turns.
    fn pick(&mut self, excluded: &[Authority]) -> Option<Authority> {
        let count = self.endpoints.len();
        let position = |address: &Authority| self.endpoints.iter().position(|endpoint| endpoint.address == *address);
        let excluded: Vec<_> = excluded.iter().filter_map(position).collect();
        let in_turn = (self.next..self.next + count).map(|at| at % count);
        let allowed = in_turn.filter(|at| !excluded.contains(at));
        let best = rules::choose(&mut self.endpoints, allowed, Instant::now().into_std())?;
        self.next = best + 1;
        Some(self.endpoints[best].address.clone())
    }

    fn find(&mut self, address: &Authority) -> Option<&mut Endpoint> {
        self.endpoints.iter_mut().find(|endpoint| endpoint.address == *address)
    }
}

impl AsMut<Health> for Endpoint {
    fn as_mut(&mut self) -> &mut Health {
        &mut self.health
    }
}

impl Pending {
    /// Ends the request. One that is only dropped has timed out, or was cancelled.
    pub(crate) fn end(mut self, outcome: Outcome) {
        self.outcome = Some(outcome);
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        let now = Instant::now();
        let dropped = if now - self.begun >= SUSPICIOUS_WAIT { Outcome::Unanswered } else { Outcome::Inconclusive };
        let outcome = self.outcome.unwrap_or(dropped);
        let mut state = self.state.lock();
        let Some(endpoint) = state.endpoints.iter_mut().find(|endpoint| endpoint.id == self.endpoint) else { return };
        endpoint.health.end(outcome, self.begun.into_std(), self.timeout, now.into_std());
        if !endpoint.health.is_ejected() {
            endpoint.report.returned();
        } else if outcome == Outcome::Unanswered {
            endpoint.report.avoided(if self.outcome.is_some() { "no connection" } else { "no response" });
        }
    }
}

fn authority((host, port): (String, u16)) -> Result<Authority, String> {
    let address = if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
    address.parse().map_err(|error| format!("{address:?}: {error}"))
}

#[cfg(test)]
mod simulation_tests;
#[cfg(test)]
pub(crate) mod tests;
