//! Keeps a connection to one member, and probes it to decide whether the member is in the rotation.
//!
//! The probe is a linearizable read, which a member can answer only while it runs, has a leader and keeps up with it.

use std::{pin::pin, sync::Arc, time::Duration};

use etcd_client::{GetOptions, GetResponse, KvClient, ResponseHeader};
use tokio::time::{Instant, sleep, timeout};

use super::{
    convert::{Failure, failure, revision_of, root_cause},
    dial::Dialer,
    history::History,
    members::{BACKOFF, Condition, Link, Members},
    progress::Progress,
};
use crate::Error;

/// The pause between two probes of a serving member.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);
/// The time within which a serving member answers a probe.
const PROMPT: Duration = Duration::from_secs(1);
/// The pause between two probes of a failing member.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// The longest pause between two attempts to connect.
const MAX_BACKOFF: Duration = Duration::from_millis(500);
/// The first and the longest limit for an attempt to connect, which doubles as long as attempts time out.
const OPEN_TIMEOUT: (Duration, Duration) = (Duration::from_secs(5), Duration::from_secs(40));
/// How often the client certificate is read, and how long a member is out of the rotation before it is dialed anew or
/// its absence is logged.
const REVIEW_INTERVAL: Duration = Duration::from_secs(2);

/// The task of one member.
pub(super) struct Monitor {
    pub(super) members: Arc<Members>,
    /// The member's position in `members`.
    pub(super) member: usize,
    pub(super) dialer: Dialer,
    /// The key that probes read.
    pub(super) key: String,
}

impl Monitor {
    /// Runs until it is dropped.
    pub(super) async fn run(&self) {
        tokio::join!(self.keep_connected(), self.report());
    }

    async fn keep_connected(&self) {
        loop {
            let (mut link, mut term) = self.connect().await;
            let why = loop {
                self.set(Condition::Serving(link.clone(), term));
                let replacement = tokio::select! {
                    biased;
                    () = link.history.epoch.ended() => break "its history has changed".to_owned(),
                    () = link.connection.closed.cancelled() => break "the connection is closed".to_owned(),
                    why = self.probe(&link) => break why,
                    replacement = self.replace(&link) => replacement,
                };
                (link, term) = replacement;
            };
            self.set(Condition::Failing(why));
            sleep(BACKOFF).await;
        }
    }

    fn set(&self, condition: Condition) {
        self.members.set(self.member, condition);
    }

    /// Connects, for as long as it takes. Returns the link and the member's Raft term.
    async fn connect(&self) -> (Arc<Link>, u64) {
        let (mut pause, mut limit) = (BACKOFF, OPEN_TIMEOUT.0);
        loop {
            match timeout(limit, self.open()).await {
                Ok(Ok(opened)) => return opened,
                Ok(Err(failed)) => self.set(condition_after(failed)),
                Err(_) => {
                    self.set(Condition::Silent);
                    limit = (limit * 2).min(OPEN_TIMEOUT.1);
                }
            }
            sleep(pause).await;
            pause = (pause * 2).min(MAX_BACKOFF);
        }
    }

    /// Opens a connection and compares the member's history with the one known.
    async fn open(&self) -> Result<(Arc<Link>, u64), Failure> {
        let connection = self.dialer.open().await.map_err(|error| Failure::NotApplied(root_cause(&*error)))?;
        // Responses are bounded by the page size instead.
        let mut kv = connection.client.kv_client().max_decoding_message_size(usize::MAX);
        let progress = Progress::of(&connection.client).await?;
        loop {
            let history = self.members.history();
            let seen = history.revision();
            let answer = self.read(&mut kv).await?;
            let contradiction = match history.header_contradiction(seen, answer.header()) {
                None => history.contradiction(&mut kv).await?,
                found => found,
            };
            match contradiction {
                _ if history.epoch.is_over() => {}
                None => {
                    history.saw(answer.header());
                    let link = Link { connection, kv, history, progress, lacks_range_stream: false.into() };
                    return Ok((Arc::new(link), term_of(&answer)));
                }
                // A member that was wiped or restored alone must not displace the cluster.
                Some(why) if self.members.is_reachable() => {
                    return Err(Failure::NotApplied(format!("its data differs from the other members': {why}")));
                }
                Some(reason) => {
                    if self.members.rewind(&history, History::new(revision_of(answer.header()))) {
                        let endpoint = &self.dialer.address;
                        tracing::warn!(%endpoint, reason, "etcd was restored or replaced, rebuilding all caches");
                    }
                }
            }
        }
    }

    async fn read(&self, kv: &mut KvClient) -> Result<GetResponse, Failure> {
        kv.get(self.key.as_str(), Some(GetOptions::new().with_count_only())).await.map_err(failure)
    }

    /// Probes the member until its history contradicts the one known, as can happen behind a proxy. Returns how.
    async fn probe(&self, link: &Arc<Link>) -> String {
        let (mut kv, mut pause, mut due) = (link.kv.clone(), PROBE_INTERVAL, PROMPT);
        loop {
            sleep(pause).await;
            let (sent, seen) = (Instant::now(), link.history.revision());
            let mut read = pin!(self.read(&mut kv));
            let answer = match timeout(due, &mut read).await {
                Ok(answer) => answer,
                Err(_) => {
                    self.set(Condition::Silent);
                    read.await
                }
            };
            // SQL gateways have no cluster ID, and may report a revision that trails their writes.
            if let Some(header) = answer.as_ref().ok().and_then(GetResponse::header).filter(|h| h.cluster_id() != 0)
                && let Some(why) = link.history.header_contradiction(seen, Some(header))
            {
                return why;
            }
            let took = sent.elapsed();
            (pause, due) = match answer {
                Ok(answer) if took <= PROMPT => {
                    self.set(Condition::Serving(link.clone(), term_of(&answer)));
                    (PROBE_INTERVAL, PROMPT)
                }
                Ok(answer) => {
                    self.set(Condition::Slow(link.clone(), term_of(&answer)));
                    (Duration::ZERO, took * 2)
                }
                Err(failed) => {
                    self.set(condition_after(failed));
                    (RETRY_INTERVAL, PROMPT)
                }
            };
        }
    }

    /// Opens another connection if the client certificate changes, or while the member stays out of the rotation: the
    /// old connection may be stuck in retransmission, or a load balancer may choose another member.
    async fn replace(&self, link: &Link) -> (Arc<Link>, u64) {
        let is_out = || self.members.fault(self.member).is_some();
        loop {
            let was_out = is_out();
            // Certificates are checked twice as often, so that a rotation takes effect within one interval.
            sleep(REVIEW_INTERVAL / 2).await;
            if !self.dialer.has_rotated(&link.connection) {
                sleep(REVIEW_INTERVAL / 2).await;
            }
            let has_rotated = self.dialer.has_rotated(&link.connection);
            if has_rotated || was_out && is_out() {
                match timeout(OPEN_TIMEOUT.0, self.open()).await {
                    Ok(Ok(opened)) if has_rotated || is_out() => return opened,
                    // A probe that was under way when the member lost its leader takes seconds to say so.
                    Ok(Err(failed)) if is_out() => self.set(condition_after(failed)),
                    _ => {}
                }
            }
        }
    }

    /// Logs when the member stays out of the rotation while others serve, and when it returns.
    async fn report(&self) {
        let (endpoint, mut was_out, mut is_logged) = (&self.dialer.address, false, false);
        loop {
            sleep(REVIEW_INTERVAL).await;
            let fault = self.members.fault(self.member);
            match &fault {
                Some(reason) if was_out && !is_logged && self.members.is_reachable() => {
                    tracing::warn!(%endpoint, reason, "etcd member is unhealthy, using the others; check that member");
                    is_logged = true;
                }
                None if std::mem::take(&mut is_logged) => {
                    tracing::info!(%endpoint, "etcd member is healthy again")
                }
                _ => {}
            }
            was_out = fault.is_some();
        }
    }
}

fn term_of(answer: &GetResponse) -> u64 {
    answer.header().map_or(0, ResponseHeader::raft_term)
}

fn condition_after(failed: Failure) -> Condition {
    match failed {
        Failure::NotApplied(why) | Failure::Unknown(why) => Condition::Failing(why),
        refusal => Condition::Refusing(Error::from(refusal)),
    }
}
