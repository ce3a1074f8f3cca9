//! The requests of the last minutes, by time and by client. As metrics, clients would make too many series.

use std::{
    net::IpAddr,
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, Instant},
};

use apimachinery::Str;
use auth::User;
use http::{HeaderValue, StatusCode, header::USER_AGENT};

use super::clients::{ClientTraffic, Clients, Counts, MINUTES, Sample};
use crate::{request::Request, transport::Peer};

const STEPS: u64 = MINUTES as u64 * 60 / Traffic::STEP_SECONDS;

/// One server's requests of the last five minutes.
pub struct Traffic {
    started: Instant,
    /// A ring of steps, each with its number.
    steps: Mutex<Vec<(u64, Counts)>>,
    clients: Clients,
}

impl Default for Traffic {
    fn default() -> Self {
        let steps = Mutex::new(vec![(0, Counts::default()); STEPS as usize]);
        Traffic { started: Instant::now(), steps, clients: Clients::default() }
    }
}

impl Traffic {
    /// The length of a step of the timeline.
    pub const STEP_SECONDS: u64 = 5;

    /// Returns the totals of each step, oldest first. The last step has not ended yet.
    pub fn timeline(&self) -> Vec<Counts> {
        let end = self.started.elapsed().as_secs() / Self::STEP_SECONDS + 1;
        let steps = self.steps.lock().unwrap_or_else(PoisonError::into_inner);
        let counts = |step| match steps[(step % STEPS) as usize] {
            (number, counts) if number == step => counts,
            _ => Counts::default(),
        };
        (end.saturating_sub(STEPS)..end).map(counts).collect()
    }

    /// Returns the clients, in no order. Among very many, quiet ones are missing or counted too low.
    pub fn clients(&self) -> Vec<ClientTraffic> {
        self.clients.list(self.started.elapsed().as_secs() / 60)
    }

    pub(crate) fn start(&self, request: &Request, received: Instant) -> TrafficGuard<'_> {
        let info = &request.info;
        TrafficGuard {
            traffic: self,
            received,
            agent: request.headers.get(USER_AGENT).cloned(),
            verb: if info.is_resource { info.verb.name() } else { "" },
            target: if info.is_resource { info.resource.clone() } else { info.path.clone() },
            address: request.extensions.get::<Peer>().map(|peer| peer.remote.ip().to_canonical()),
            user: None,
            is_throttled: false,
            response: None,
        }
    }
}

/// Counts a request when it is dropped, so also one whose client gave up.
pub(crate) struct TrafficGuard<'a> {
    traffic: &'a Traffic,
    received: Instant,
    agent: Option<HeaderValue>,
    verb: &'static str,
    target: Str,
    pub(crate) address: Option<IpAddr>,
    pub(crate) user: Option<Arc<User>>,
    pub(crate) is_throttled: bool,
    /// The response's status, and the time until it began.
    pub(crate) response: Option<(StatusCode, Duration)>,
}

impl TrafficGuard<'_> {
    pub(crate) fn agent(&self) -> &[u8] {
        self.agent.as_ref().map_or(&[], HeaderValue::as_bytes)
    }
}

impl Drop for TrafficGuard<'_> {
    fn drop(&mut self) {
        let elapsed = self.response.map_or_else(|| self.received.elapsed(), |(_, elapsed)| elapsed);
        let micros = elapsed.as_micros() as u64;
        let counts = Counts {
            requests: 1,
            errors: self.response.is_some_and(|(status, _)| status.is_server_error()).into(),
            throttled: self.is_throttled.into(),
            total_micros: micros,
            longest_micros: micros,
        };
        let second = (self.received.saturating_duration_since(self.traffic.started) + elapsed).as_secs();
        let user = self.user.as_ref().map_or(&[][..], |user| user.name.as_bytes());
        let (verb, target) = (self.verb, self.target.as_bytes());
        let sample = Sample { user, agent: self.agent(), address: self.address, verb, target };
        self.traffic.clients.count(&sample, &counts, second / 60);

        let step = second / Traffic::STEP_SECONDS;
        let mut steps = self.traffic.steps.lock().unwrap_or_else(PoisonError::into_inner);
        match &mut steps[(step % STEPS) as usize] {
            (number, total) if *number == step => total.add(&counts),
            old => *old = (step, counts),
        }
    }
}
