//! Keeps a connection to one member, and probes it to decide whether the member is in the rotation.
//!
//! The probe is a linearizable read, which a member can answer only while it runs, has a leader and keeps up with it.

use std::{pin::pin, sync::Arc, time::Duration};

use etcd_client::{GetOptions, GetResponse, KvClient, ResponseHeader};
use futures_util::future::join;
use tokio::time::{Instant, error::Elapsed, sleep, timeout};

use super::{
    convert::{Failure, failure, revision_of, root_cause},
    dial::{Connection, Dialer},
    members::{BACKOFF, Condition, Link, Members, guarantees_of},
    progress,
    vote::Identity,
    watch_slots::WatchSlots,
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
    pub(super) dialer: Arc<Dialer>,
    /// The key that probes read.
    pub(super) key: String,
    pub(super) answers: Arc<progress::Answers>,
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
        let mut backoff = supervisor::Backoff::new(BACKOFF, MAX_BACKOFF);
        let mut limit = supervisor::Backoff::new(OPEN_TIMEOUT.0, OPEN_TIMEOUT.1);
        loop {
            match self.open_within(limit.delay()).await {
                Ok(Ok(opened)) => return opened,
                Ok(Err(condition)) => self.set(condition),
                Err(_) => {
                    self.set(Condition::Silent);
                    limit.step();
                }
            }
            sleep(backoff.step()).await;
        }
    }

    /// Limits an attempt to connect. The kernel of a hung member still accepts connections, so only this timeout shows
    /// that the member is gone.
    async fn open_within(&self, limit: Duration) -> Result<Result<(Arc<Link>, u64), Condition>, Elapsed> {
        let asked = Instant::now();
        timeout(limit, self.open()).await.inspect_err(|_| self.members.timed_out(self.member, asked))
    }

    /// Opens a connection, compares the member's history with the one known, and puts the result to the vote.
    async fn open(&self) -> Result<(Arc<Link>, u64), Condition> {
        let connection = self.dialer.open().await.map_err(|error| {
            self.members.absent(self.member);
            Condition::Failing(root_cause(&*error))
        })?;
        // Responses are bounded by the page size instead.
        let mut kv = connection.client.kv_client().max_decoding_message_size(usize::MAX);
        let (peers, is_old) = tokio::join!(self.identify(&connection), progress::is_old(&connection.client));
        let failing = |failed: Failure| {
            if peers.is_none() {
                self.members.absent(self.member);
            }
            condition_after(failed)
        };
        let is_old = is_old.map_err(failing)?;
        loop {
            let history = self.members.history();
            let (asked, seen) = (Instant::now(), history.revision());
            let answer = self.read(&mut kv).await.map_err(failing)?;
            let guarantees = guarantees_of(answer.header().map(ResponseHeader::cluster_id), is_old);
            let contradiction = match history.header_contradiction(seen, answer.header(), guarantees) {
                None => history.contradiction(&mut kv, guarantees).await.map_err(failing)?,
                found => found,
            };
            let identity = identity_of(&answer, peers.as_deref().unwrap_or_default());
            if self.members.admit(self.member, identity, &history, contradiction.as_deref(), asked) {
                history.saw(answer.header());
                let watch_slots = WatchSlots::new(&connection, self.dialer.clone(), self.key.clone());
                let link = Link {
                    connection,
                    kv,
                    history,
                    guarantees,
                    lacks_range_stream: false.into(),
                    watch_slots,
                    answers: self.answers.clone(),
                };
                return Ok((Arc::new(link), term_of(&answer)));
            }
            if !history.epoch.is_over() {
                return Err(self.members.unadmitted());
            }
        }
    }

    /// Has the member vote even if it has no leader, as the rest of a cluster that has lost its quorum must. Returns its
    /// peers if it did.
    async fn identify(&self, connection: &Connection) -> Option<Vec<u64>> {
        if !self.members.are_several() {
            return None;
        }
        let (mut kv, options) =
            (connection.leaderless.kv_client(), GetOptions::new().with_count_only().with_serializable());
        let (answer, peers) = tokio::join!(kv.get(self.key.as_str(), Some(options)), peers_of(connection));
        self.members.identify(self.member, identity_of(&answer.ok()?, &peers));
        Some(peers)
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
            // Members seem to disagree if one was added after the others were asked for their peers.
            let peers = async {
                if self.members.disagreement().is_some() { peers_of(&link.connection).await } else { Vec::new() }
            };
            let mut read = pin!(join(self.read(&mut kv), peers));
            let (answer, peers) = match timeout(due, &mut read).await {
                Ok(answer) => answer,
                Err(_) => {
                    self.set(Condition::Silent);
                    read.await
                }
            };
            if let Some(header) = answer.as_ref().ok().and_then(GetResponse::header)
                && let Some(why) = link.history.header_contradiction(seen, Some(header), link.guarantees)
            {
                return why;
            }
            if let Ok(answer) = &answer {
                // A member that loses is evicted, which ends this task.
                self.members.admit(self.member, identity_of(answer, &peers), &link.history, None, sent);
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
                match self.open_within(OPEN_TIMEOUT.0).await {
                    Ok(Ok(opened)) if has_rotated || is_out() => return opened,
                    // A probe that was under way when the member lost its leader takes seconds to say so.
                    Ok(Err(condition)) if is_out() => self.set(condition),
                    _ => {}
                }
            }
        }
    }

    /// Logs when the member stays out of the rotation while others serve, when it is disputed, and when it returns.
    async fn report(&self) {
        let (endpoint, mut was_out, mut is_logged) = (&self.dialer.address, false, false);
        let (mut was_disputed, mut needed_restart) = (false, false);
        loop {
            sleep(REVIEW_INTERVAL).await;
            let (fault, is_disputed) = (self.members.fault(self.member), self.members.is_disputed(self.member));
            let needs_restart = is_disputed && self.members.needs_restart(self.member);
            match &fault {
                Some(_) if needs_restart && !needed_restart => {
                    tracing::warn!(
                        %endpoint,
                        reason = self.members.disagreement(),
                        "etcd member has no majority for its cluster, not using it unless kube-apiserver is restarted"
                    );
                    is_logged = true;
                }
                Some(reason) if is_disputed && !was_disputed => {
                    tracing::warn!(
                        %endpoint,
                        reason,
                        "etcd member has no majority for its cluster, not using it; stop the members of the wrong cluster"
                    );
                    is_logged = true;
                }
                Some(reason) if was_out && !is_logged && self.members.is_reachable() => {
                    tracing::warn!(%endpoint, reason, "etcd member is unhealthy, using the others; check that member");
                    is_logged = true;
                }
                None if std::mem::take(&mut is_logged) => {
                    tracing::info!(%endpoint, "etcd member is healthy again")
                }
                _ => {}
            }
            (was_out, was_disputed, needed_restart) = (fault.is_some(), is_disputed, needs_restart);
        }
    }
}

/// Returns the sorted IDs of the members that a member knows, or none if it does not tell them.
async fn peers_of(connection: &Connection) -> Vec<u64> {
    let Ok(list) = connection.leaderless.cluster_client().member_list().await else { return Vec::new() };
    let mut peers: Vec<u64> = list.members().iter().map(etcd_client::Member::id).collect();
    peers.sort_unstable();
    peers
}

fn identity_of(answer: &GetResponse, peers: &[u64]) -> Identity {
    let (cluster, member) = answer.header().map_or((0, 0), |header| (header.cluster_id(), header.member_id()));
    // A proxy lists itself instead of the members.
    let peers = if peers.contains(&member) { peers.to_vec() } else { Vec::new() };
    Identity { cluster, member, peers, revision: revision_of(answer.header()) }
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
