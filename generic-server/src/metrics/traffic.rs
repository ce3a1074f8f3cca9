//! The requests of the last minutes, by time and by client. As metrics, clients would make too many series.

use std::{
    net::IpAddr,
    sync::Arc,
    time::{Duration, Instant},
};

use apimachinery::{
    Str,
    meta::{Quotes, Status},
};
use audit::{Party, Recorder};
use auth::User;
use authn::Refusal;
use histograms::recent::{Outcomes, UNANSWERED_AFTER};
use http::{HeaderValue, StatusCode, header::USER_AGENT};
use parking_lot::Mutex;
use prometheus::IntCounter;

use super::{
    Handler, RequestGuard,
    apis::{ApiOperation, Apis, Routed},
    clients::{ClientTraffic, Clients, Counts, MINUTES, Sample},
    labels::Labels,
    refused::{Refused, RefusedRequests, is_refusal},
};
use crate::{
    recorded::{Exposure, SentError},
    request::Request,
    response::{Response, sent_status},
    transport::Peer,
};

const STEPS: u64 = MINUTES as u64 * 60 / Traffic::STEP_SECONDS;

/// One server's requests of the last five minutes.
pub struct Traffic {
    started: Instant,
    /// A ring of steps, each with its number.
    steps: Mutex<Vec<(u64, Counts)>>,
    clients: Clients,
    outcomes: Outcomes,
    /// The failures among `outcomes`, for alerts.
    pub(super) failures: IntCounter,
    apis: Apis,
    latencies: Outcomes,
    refusals: Outcomes,
    refused: Refused,
}

impl Default for Traffic {
    fn default() -> Self {
        let steps = Mutex::new(vec![(0, Counts::default()); STEPS as usize]);
        Traffic {
            started: Instant::now(),
            steps,
            clients: Clients::default(),
            outcomes: Outcomes::default(),
            failures: IntCounter::new(
                "apiserver_request_failures_total",
                "Requests that have failed through this server's fault.",
            )
            .expect("a constant name is valid"),
            apis: Apis::default(),
            latencies: Outcomes::default(),
            refusals: Outcomes::default(),
            refused: Refused::default(),
        }
    }
}

impl Traffic {
    /// The length of a step of the timeline.
    pub const STEP_SECONDS: u64 = 5;

    /// Returns the totals of each step, oldest first. The last step has not ended yet.
    pub fn timeline(&self) -> Vec<Counts> {
        let end = self.started.elapsed().as_secs() / Self::STEP_SECONDS + 1;
        let steps = self.steps.lock();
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

    /// Returns the outcomes, without those of health checks. Only what this server is responsible for is a failure.
    pub fn outcomes(&self) -> &Outcomes {
        &self.outcomes
    }

    /// Returns the outcomes of the authorized requests for each API. Their one cause has the latest error as its detail.
    pub fn apis(&self) -> Vec<(ApiOperation, Outcomes)> {
        self.apis.list()
    }

    /// Returns the requests for single objects. A failure is one that was slow, apart from its upload, queue and webhooks.
    pub fn latencies(&self) -> &Outcomes {
        &self.latencies
    }

    /// Returns the refusals of the cluster's own credentials. The detail of a cause is its latest client.
    pub fn refusals(&self) -> &Outcomes {
        &self.refusals
    }

    /// Returns the requests of authenticated users that keep being refused, in no order.
    #[doc(hidden)]
    pub fn refused_requests(&self) -> Vec<RefusedRequests> {
        self.refused.list(self.started.elapsed().as_secs())
    }

    pub(crate) fn refused(&self, Refusal { user, cause, .. }: &Refusal, address: Option<IpAddr>) {
        let client = address.map_or_else(|| user.to_string(), |address| format!("{user} at {address}"));
        self.refusals.failed(Instant::now(), cause, &client);
    }

    pub(crate) fn start(&self, request: &Request, received: Instant) -> TrafficGuard<'_> {
        let info = &request.info;
        TrafficGuard {
            traffic: self,
            received,
            recorder: request.audit.clone(),
            agent: request.headers.get(USER_AGENT).cloned(),
            verb: if info.is_resource { info.verb.name() } else { "" },
            target: if info.is_resource { info.resource.clone() } else { info.path.clone() },
            group: info.group.clone(),
            subresource: info.subresource.clone(),
            namespace: info.namespace.clone(),
            name: info.name.clone(),
            address: request.extensions.get::<Peer>().map(|peer| peer.remote.ip().to_canonical()),
            user: None,
            is_throttled: false,
            routed: None,
            response: None,
        }
    }
}

/// Counts a request when it is dropped, so also one whose client gave up.
pub(crate) struct TrafficGuard<'a> {
    traffic: &'a Traffic,
    received: Instant,
    recorder: Recorder,
    agent: Option<HeaderValue>,
    verb: &'static str,
    target: Str,
    group: Str,
    subresource: Str,
    namespace: Str,
    name: Str,
    pub(crate) address: Option<IpAddr>,
    pub(crate) user: Option<Arc<User>>,
    pub(crate) is_throttled: bool,
    routed: Option<Routed>,
    /// The response's status, and the time until it began.
    response: Option<(StatusCode, Duration)>,
}

impl TrafficGuard<'_> {
    pub(crate) fn agent(&self) -> &[u8] {
        self.agent.as_ref().map_or(&[], HeaderValue::as_bytes)
    }

    /// Records which API gets the request.
    pub(crate) fn routed(&mut self, counted: &RequestGuard, handler: Handler) {
        let is_known = match handler {
            Handler::BuiltIn | Handler::Custom => true,
            Handler::Aggregated | Handler::Wildcard => false,
            Handler::Page | Handler::None => return,
        };
        let Labels { group, version, resource, subresource, .. } = counted.labels().clone();
        let operation = ApiOperation { group, version, resource, subresource, verb: self.verb };
        self.routed = Some(Routed { operation, is_known });
    }

    /// Records the response, and the time until it began.
    pub(crate) fn answered(&mut self, response: &Response, elapsed: Duration, exposure: Exposure) {
        let code = response.status();
        self.response = Some((code, elapsed));
        if is_refusal(code, sent_status(response), &self.subresource) && !self.is_health_check() {
            self.count_refusal(response, exposure);
        }
        let has_failed = match code {
            // This server has accepted the client, so the backend refuses this server's own credentials.
            StatusCode::UNAUTHORIZED => matches!(self.recorder.blamed(), Party::Aggregated | Party::Kubelet),
            // An aggregated server authorizes the client, but a kubelet authorizes this server.
            StatusCode::FORBIDDEN => self.recorder.blamed() == Party::Kubelet,
            _ => code.is_server_error(),
        };
        if !has_failed {
            return self.record(elapsed, None);
        }
        self.record(elapsed, Some(&format!("{}: {}", code.as_u16(), self.message_of(response, exposure))));
    }

    /// Returns what a report may say of an error.
    fn message_of(&self, response: &Response, exposure: Exposure) -> String {
        match (sent_status(response), response.extensions().get::<SentError>()) {
            (Some(status), _) => exposure.reported(status, &self.recorder),
            (None, Some(SentError(text))) => {
                // Plain text comes from pages and from failures to reach a backend.
                let status = Status::new(response.status().as_u16(), "", String::from_utf8_lossy(text).trim_end());
                exposure.reported(&status.quoting(Quotes::Names), &self.recorder)
            }
            (None, None) => "the request was proxied to another server".to_owned(),
        }
    }

    fn count_refusal(&self, response: &Response, exposure: Exposure) {
        let Some(user) = self.user.as_ref().filter(|user| !user.is_anonymous()) else { return };
        let mut resource = self.target.to_string();
        for (separator, part) in [('.', &self.group), ('/', &self.subresource)] {
            if !self.verb.is_empty() && !part.is_empty() {
                resource = format!("{resource}{separator}{part}");
            }
        }
        let is_per_object = user.in_group("system:nodes") && !self.name.is_empty();
        let refusal = RefusedRequests {
            user: user.name.to_string(),
            verb: self.verb.to_owned(),
            resource,
            object: if is_per_object { format!("{}/{}", self.namespace, self.name) } else { String::new() },
            refused_by: self.recorder.refuser(),
            user_agent: String::from_utf8_lossy(self.agent()).into_owned(),
            address: self.address,
            code: response.status().as_u16(),
            message: self.message_of(response, exposure),
            ..RefusedRequests::default()
        };
        self.traffic.refused.count(refusal, self.traffic.started.elapsed().as_secs());
    }

    /// A health check that says no has done its job.
    fn is_health_check(&self) -> bool {
        self.verb.is_empty() && matches!(self.target.split('/').nth(1), Some("readyz" | "livez" | "healthz"))
    }

    fn record(&self, elapsed: Duration, error: Option<&str>) {
        if self.is_health_check() {
            return;
        }
        let (outcomes, now) = (&self.traffic.outcomes, self.received + elapsed);
        let party = self.recorder.blamed();
        if let Some(routed) = &self.routed {
            let error = if matches!(party, Party::Client | Party::Monitored) { None } else { error };
            self.traffic.apis.record(routed, now, error);
        }
        match error {
            Some(error) if party == Party::Server => {
                self.traffic.failures.inc();
                outcomes.failed(now, error, format!("{} {}", self.verb, self.target).trim_start());
            }
            _ => outcomes.succeeded(now),
        }
    }
}

impl Drop for TrafficGuard<'_> {
    fn drop(&mut self) {
        let elapsed = self.response.map_or_else(|| self.received.elapsed(), |(_, elapsed)| elapsed);
        if self.response.is_none() && elapsed >= UNANSWERED_AFTER {
            self.record(elapsed, Some("no response before the client gave up"));
        }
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
        let mut steps = self.traffic.steps.lock();
        match &mut steps[(step % STEPS) as usize] {
            (number, total) if *number == step => total.add(&counts),
            old => *old = (step, counts),
        }
    }
}
