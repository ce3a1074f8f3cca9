//! Spreads requests over a Service's endpoints, and avoids those that have failed.

use std::{
    collections::HashMap,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use http::uri::Authority;
use tokio::time::Instant;

/// How long an endpoint that has failed gets only the requests that no other can take.
const AVOIDANCE: Duration = Duration::from_secs(10);

/// The addresses of one Service's port. Without endpoint routing, there is only one.
pub struct Balancer {
    source: Box<dyn AddressSource>,
    state: Mutex<State>,
}

/// Where a balancer's addresses come from.
pub(crate) trait AddressSource: Send + Sync {
    /// Returns numbers that change with the addresses, or none if those must be read each time.
    fn serials(&self) -> Vec<u64>;

    /// Returns at least one host and port.
    fn addresses(&self) -> Result<Vec<(String, u16)>, String>;
}

#[derive(Default)]
struct State {
    /// The serials of the objects that the addresses were read from.
    serials: Vec<u64>,
    addresses: Vec<Authority>,
    failed_at: HashMap<Authority, Instant>,
    next: usize,
}

impl Balancer {
    pub(crate) fn of(source: impl AddressSource + 'static) -> Self {
        Balancer { source: Box::new(source), state: Mutex::default() }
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
        let mut state = self.state();
        while picked.len() < count
            && let Some(next) = state.pick(&picked)
        {
            picked.push(next);
        }
        Ok(picked)
    }

    /// Notes that an address works.
    pub fn restore(&self, address: &Authority) {
        self.state().failed_at.remove(address);
    }

    /// Notes that an address has failed.
    pub fn avoid(&self, address: &Authority) {
        self.state().failed_at.insert(address.clone(), Instant::now());
    }

    pub(crate) fn pick_except(&self, excluded: &[Authority]) -> Result<Authority, String> {
        let mut state = self.state();
        let serials = self.source.serials();
        if serials.is_empty() || serials != state.serials {
            state.addresses = self.source.addresses()?.into_iter().map(authority).collect::<Result<_, _>>()?;
            state.serials = serials;
        }
        state.pick(excluded).ok_or_else(|| "all endpoints have failed".to_owned())
    }

    /// Returns the number of addresses at the last pick.
    pub(crate) fn len(&self) -> usize {
        self.state().addresses.len()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    /// Returns the next address in turn that has not failed, or else the one that failed longest ago.
    fn pick(&mut self, excluded: &[Authority]) -> Option<Authority> {
        self.failed_at.retain(|_, at| at.elapsed() < AVOIDANCE);
        let count = self.addresses.len();
        let in_turn = (0..count).map(|offset| (self.next + offset) % count);
        let allowed = in_turn.filter(|at| !excluded.contains(&self.addresses[*at]));
        let best = allowed.min_by_key(|at| self.failed_at.get(&self.addresses[*at]))?;
        self.next = best + 1;
        Some(self.addresses[best].clone())
    }
}

fn authority((host, port): (String, u16)) -> Result<Authority, String> {
    let address = if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
    address.parse().map_err(|error| format!("{address:?}: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn failed_endpoints_come_last() {
        let [a, b, c] = ["a", "b", "c"].map(Authority::from_static);
        let mut state = State { addresses: vec![a.clone(), b.clone(), c.clone()], ..State::default() };
        let picks = |state: &mut State, excluded: &[Authority]| -> String {
            (0..4).filter_map(|_| state.pick(excluded)).map(|address| address.to_string()).collect()
        };
        state.failed_at.insert(b.clone(), Instant::now());
        assert_eq!(picks(&mut state, &[]), "acac");
        tokio::time::advance(AVOIDANCE / 2).await;
        state.failed_at.insert(a.clone(), Instant::now());
        assert_eq!(picks(&mut state, std::slice::from_ref(&c)), "bbbb");
        assert_eq!(picks(&mut state, &[a, b, c]), "");
        tokio::time::advance(AVOIDANCE).await;
        assert_eq!(picks(&mut state, &[]), "cabc");
    }
}
