//! The members of one cluster and their condition, and the choice of a member for each request.

mod census;
mod readers;
mod unlisted;

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::Duration,
};

use etcd_client::KvClient;
use futures_util::{StreamExt as _, stream::FuturesUnordered};
use parking_lot::Mutex;
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

use super::{
    address::Address,
    convert::{Failure, failure},
    dial::Connection,
    history::History,
    progress::Answers,
    vote::{Identity, Verdict, Vote},
    watch_slots::WatchSlots,
};
use crate::{Error, Guarantees, Progress};

/// The delay before a failed request is sent again.
pub(super) const BACKOFF: Duration = Duration::from_millis(50);
/// How long no member may be in the rotation before that is logged.
const LOGGED_AFTER: Duration = Duration::from_secs(1);
/// How much longer before watches end. An election takes less.
const CUT_OFF_AFTER: Duration = Duration::from_secs(4);
/// How long a cluster whose members are all silent counts as slow rather than lost.
const SILENCE: Duration = Duration::from_secs(15);

/// A connection to a member that is known to hold a history.
pub(super) struct Link {
    pub(super) connection: Connection,
    pub(super) kv: KvClient,
    pub(super) history: Arc<History>,
    pub(super) guarantees: Guarantees,
    /// Whether the member has answered that it has no `RangeStream`.
    pub(super) lacks_range_stream: AtomicBool,
    pub(super) watch_slots: WatchSlots,
    pub(super) answers: Arc<Answers>,
}

/// What the latest probe says about a member.
#[derive(Clone)]
pub(super) enum Condition {
    /// It answered in time, in this Raft term.
    Serving(Arc<Link>, u64),
    /// It answered late, in this Raft term, and is used only if no member is serving.
    Slow(Arc<Link>, u64),
    /// Its answer is overdue.
    Silent,
    /// It cannot be reached or has no leader.
    Failing(String),
    /// It rejects requests for a reason that waiting does not remove, such as an alarm or missing permissions.
    Refusing(Error),
    /// The members disagree, as the text describes, and this one has no majority.
    Disputed(String),
}

impl Condition {
    /// Returns the link of a member in the rotation, and its rank. Higher ranks are preferred.
    fn ranked(&self) -> Option<(&Arc<Link>, u8)> {
        let (link, rank) = match self {
            Condition::Serving(link, _) => (link, 2),
            Condition::Slow(link, _) => (link, 1),
            _ => return None,
        };
        Some((link, rank))
    }

    fn term(&self) -> u64 {
        match self {
            Condition::Serving(_, term) | Condition::Slow(_, term) => *term,
            _ => 0,
        }
    }

    /// Returns why the member is not in the rotation, if it is not.
    fn fault(&self) -> Option<String> {
        match self {
            Condition::Serving(..) | Condition::Slow(..) => None,
            Condition::Silent => Some("no answer".to_owned()),
            Condition::Failing(why) | Condition::Disputed(why) => Some(why.clone()),
            Condition::Refusing(error) => Some(error.to_string()),
        }
    }

    fn is_like(&self, other: &Condition) -> bool {
        match (self.ranked(), other.ranked()) {
            (Some((a, rank)), Some((b, others))) => Arc::ptr_eq(a, b) && (rank, self.term()) == (others, other.term()),
            _ => self.fault() == other.fault(),
        }
    }
}

/// The members of a cluster.
pub(super) struct Members {
    addresses: Vec<Address>,
    conditions: watch::Sender<Vec<Condition>>,
    /// Whether no member has been in the rotation for longer than an election takes.
    cut_off: watch::Sender<bool>,
    /// Locked before `history` and `conditions` change, so that both always match it.
    vote: Mutex<Vote>,
    history: Mutex<Arc<History>>,
    permanent_keys: Vec<String>,
    turn: AtomicUsize,
    /// When the latest census began that accounted for every member. It is locked while one is taken.
    complete_census: tokio::sync::Mutex<Option<Instant>>,
}

impl Members {
    pub(super) fn new(addresses: Vec<Address>, permanent_keys: Vec<String>) -> Self {
        Members {
            conditions: watch::Sender::new(vec![Condition::Silent; addresses.len()]),
            vote: Mutex::new(Vote::new(addresses.len(), Instant::now())),
            addresses,
            cut_off: watch::Sender::new(false),
            history: Mutex::new(Arc::new(History::new(0, &permanent_keys))),
            permanent_keys,
            turn: AtomicUsize::new(0),
            complete_census: tokio::sync::Mutex::default(),
        }
    }

    /// Returns the current history.
    pub(super) fn history(&self) -> Arc<History> {
        self.history.lock().clone()
    }

    /// Returns whether several members are configured.
    pub(super) fn are_several(&self) -> bool {
        self.addresses.len() > 1
    }

    /// Records that a member cannot be asked for its cluster.
    pub(super) fn absent(&self, member: usize) {
        self.vote.lock().absent(member, Instant::now());
    }

    /// Records that an attempt to ask a member, which began at `asked`, has timed out.
    pub(super) fn timed_out(&self, member: usize, asked: Instant) {
        self.vote.lock().timed_out(member, asked, Instant::now());
    }

    /// Returns whether this process refuses a member that a new one would use.
    pub(super) fn needs_restart(&self, member: usize) -> bool {
        self.vote.lock().needs_restart(member)
    }

    /// Records the cluster of a member that may have no leader.
    pub(super) fn identify(&self, member: usize, identity: Identity) {
        let mut vote = self.vote.lock();
        vote.identify(member, identity, Instant::now());
        self.evict(&vote);
    }

    /// Counts a member's answer to a linearizable read that was sent at `asked`, with the way in which it contradicts
    /// `history`. Returns whether the member may be used. If it wins with other data, `history` ends instead.
    pub(super) fn admit(
        &self,
        member: usize,
        identity: Identity,
        history: &History,
        contradiction: Option<&str>,
        asked: Instant,
    ) -> bool {
        let mut vote = self.vote.lock();
        if history.epoch.is_over() {
            return false;
        }
        let (cluster, revision) = (identity.cluster, identity.revision);
        let verdict = vote.cast(member, identity, contradiction.is_some(), asked, Instant::now());
        self.evict(&vote);
        match verdict {
            Verdict::Follow => history.saw_cluster(cluster),
            Verdict::Replace => {
                let (endpoint, reason) = (&self.addresses[member], contradiction.unwrap_or("it has other members"));
                tracing::warn!(%endpoint, reason, "etcd was restored or replaced, rebuilding all caches");
                let mut current = self.history.lock();
                history.epoch.end();
                *current = Arc::new(History::new(revision, &self.permanent_keys));
                current.saw_cluster(cluster);
            }
            Verdict::Wait => {}
        }
        verdict == Verdict::Follow
    }

    /// Returns each member's cluster and revision, if they disagree.
    pub(super) fn disagreement(&self) -> Option<String> {
        let vote = self.vote.lock();
        vote.is_disputed().then(|| self.describe(&vote))
    }

    fn describe(&self, vote: &Vote) -> String {
        let each = self.addresses.iter().enumerate().map(|(n, address)| format!("{address} {}", vote.describe(n)));
        let text = format!("etcd's members disagree: {}", each.collect::<Vec<_>>().join(", "));
        match (0..self.addresses.len()).find(|member| vote.needs_restart(*member)) {
            Some(member) => format!(
                "{text}. Bring the unreachable members back. If they are gone for good and {} has the right data, \
                 restart kube-apiserver to use it",
                self.addresses[member]
            ),
            None => text,
        }
    }

    /// Returns the condition of a member that answers, but is not admitted.
    pub(super) fn unadmitted(&self) -> Condition {
        let vote = self.vote.lock();
        if vote.stays_disputed(Instant::now()) {
            Condition::Disputed(self.describe(&vote))
        } else if vote.is_disputed() {
            Condition::Failing(self.describe(&vote))
        } else {
            Condition::Failing("waiting for the other members to confirm its cluster".to_owned())
        }
    }

    /// Takes the members that have lost the vote out of the rotation.
    fn evict(&self, vote: &Vote) {
        for member in (0..self.addresses.len()).filter(|member| !vote.may_stay(*member)) {
            let condition = self.conditions.borrow()[member].clone();
            self.set_under(vote, member, condition);
        }
    }

    /// Records a member's condition.
    pub(super) fn set(&self, member: usize, condition: Condition) {
        self.set_under(&self.vote.lock(), member, condition);
    }

    fn set_under(&self, vote: &Vote, member: usize, mut condition: Condition) {
        if let Some((link, _)) = condition.ranked()
            && !vote.may_stay(member)
        {
            // Its monitor connects again, and compares the data anew.
            link.connection.closed.cancel();
            condition = Condition::Failing("other members contradict it".to_owned());
        }
        self.conditions.send_if_modified(|all| {
            let changes = !all[member].is_like(&condition);
            all[member] = condition;
            changes
        });
    }

    /// Returns why a member is not in the rotation, if it is not.
    pub(super) fn fault(&self, member: usize) -> Option<String> {
        self.conditions.borrow()[member].fault()
    }

    /// Returns whether a member is out of the rotation because the members disagree.
    pub(super) fn is_disputed(&self, member: usize) -> bool {
        matches!(self.conditions.borrow()[member], Condition::Disputed(_))
    }

    /// Returns whether any member is in the rotation.
    pub(super) fn is_reachable(&self) -> bool {
        any_ranked(&self.conditions.borrow())
    }

    /// Returns what every member in the rotation guarantees.
    pub(super) fn guarantees(&self) -> Guarantees {
        let cluster = self.history().cluster();
        let all = self.conditions.borrow();
        let mut links = all.iter().filter_map(Condition::ranked);
        guarantees_of(cluster, links.any(|(link, _)| link.guarantees.progress == Progress::Loose))
    }

    /// Returns whether no member in the rotation has refused a `RangeStream`.
    pub(super) fn all_stream_ranges(&self) -> bool {
        let all = self.conditions.borrow();
        all.iter().filter_map(Condition::ranked).all(|(link, _)| !link.lacks_range_stream.load(Ordering::Relaxed))
    }

    /// Returns whether the members in the rotation answer progress requests, as far as watches have asked them.
    pub(super) fn answer_progress(&self) -> bool {
        let all = self.conditions.borrow();
        let verdicts = all.iter().filter_map(Condition::ranked).filter_map(|(link, _)| link.answers.verdict());
        verdicts.reduce(|a, b| a && b).unwrap_or(false)
    }

    /// Returns each member's address, and whether it is in the rotation.
    pub(super) fn health(&self) -> Vec<(String, bool)> {
        let all = self.conditions.borrow();
        self.addresses.iter().zip(&*all).map(|(address, is)| (address.to_string(), is.ranked().is_some())).collect()
    }

    /// Returns the newest Raft term among the members in the rotation.
    pub(super) fn term(&self) -> u64 {
        self.conditions.borrow().iter().map(Condition::term).max().unwrap_or(0)
    }

    /// Waits for a member to send a request to. Fails if there is none and a member refuses requests or is
    /// disputed.
    pub(super) async fn pick(&self) -> Result<Arc<Link>, Error> {
        let refusal = |condition: &Condition| match condition {
            Condition::Refusing(error) => Some(Err(error.clone())),
            Condition::Disputed(why) => Some(Err(Error::Unavailable(why.clone()))),
            _ => None,
        };
        self.until(|all| self.best(all, &[]).map(Ok).or_else(|| all.iter().find_map(refusal))).await
    }

    /// Waits for a member that is in a better condition than all of `used`.
    pub(super) async fn better_than(&self, used: &[Arc<Link>]) -> Arc<Link> {
        self.until(|all| self.best(all, used)).await
    }

    /// Waits until a member serves in a later term, which means that the leader has changed.
    pub(super) async fn term_after(&self, term: u64) {
        self.until(|all| all.iter().any(|condition| condition.term() > term).then_some(())).await;
    }

    async fn until<T>(&self, found: impl Fn(&[Condition]) -> Option<T>) -> T {
        let mut conditions = self.conditions.subscribe();
        loop {
            if let Some(found) = found(&conditions.borrow_and_update()) {
                return found;
            }
            // The sender is a field of `self`, so it outlives the wait.
            let _ = conditions.changed().await;
        }
    }

    /// Takes turns among the members of the highest rank, unless one of `used` has that rank.
    fn best(&self, all: &[Condition], used: &[Arc<Link>]) -> Option<Arc<Link>> {
        let ranked = all.iter().filter_map(Condition::ranked);
        let highest = ranked.clone().map(|(_, rank)| rank).max()?;
        let mut best = ranked.filter(|(_, rank)| *rank == highest).map(|(link, _)| link);
        if best.clone().any(|link| used.iter().any(|used| Arc::ptr_eq(used, link))) {
            return None;
        }
        let turn = self.turn.fetch_add(1, Ordering::Relaxed).checked_rem(best.clone().count())?;
        best.nth(turn).cloned()
    }

    /// Sends a request that is safe to repeat until a member answers it. While an answer is outstanding from a member
    /// that has fallen behind the others, another is asked as well, and the first answer counts. The caller limits the
    /// time.
    pub(super) async fn call<T, F>(&self, send: impl Fn(Arc<Link>) -> F) -> Result<(T, Arc<Link>), Failure>
    where
        F: Future<Output = Result<T, etcd_client::Error>>,
    {
        let (mut attempts, mut used) = (FuturesUnordered::new(), Vec::new());
        loop {
            let next = async {
                match used.is_empty() {
                    true => self.pick().await,
                    false => Ok(self.better_than(&used).await),
                }
            };
            let (answer, link): (Result<T, Failure>, Arc<Link>) = tokio::select! {
                biased;
                Some(answered) = attempts.next() => answered,
                link = next => {
                    let link = link?;
                    used.push(link.clone());
                    let sent = send(link.clone());
                    attempts.push(async move { (sent.await.map_err(failure), link) });
                    continue;
                }
            };
            match answer {
                Ok(answer) if !link.history.epoch.is_over() => return Ok((answer, link)),
                Ok(_) | Err(Failure::NotApplied(_) | Failure::Unknown(_)) => {}
                Err(failed) => return Err(failed),
            }
            used.retain(|used| !Arc::ptr_eq(used, &link));
            sleep(BACKOFF).await;
        }
    }

    /// Returns the error for a request that got no answer in time.
    pub(super) fn unanswered(&self, limit: Duration) -> Error {
        let all = self.conditions.borrow();
        match any_ranked(&all) || all_silent(&all) {
            true => Error::Timeout(format!("etcd did not answer in {limit:?}")),
            false => Error::Unavailable(self.faults(&all)),
        }
    }

    fn faults(&self, all: &[Condition]) -> String {
        let fault = |(address, condition): (_, &Condition)| Some(format!("etcd at {address}: {}", condition.fault()?));
        self.addresses.iter().zip(all).filter_map(fault).collect::<Vec<_>>().join("; ")
    }

    /// Waits until no member has been in the rotation for longer than an election takes, and returns why.
    pub(super) async fn cut_off(&self) -> Error {
        // The sender is a field of `self`, so it outlives the wait.
        let _ = self.cut_off.subscribe().wait_for(|is| *is && !self.is_reachable()).await;
        Error::Unavailable(self.faults(&self.conditions.borrow()))
    }

    /// Waits until the latest probe of every member has failed, rather than gone unanswered.
    pub(super) async fn all_failing(&self) {
        let fails = |condition: &Condition| {
            matches!(condition, Condition::Failing(_) | Condition::Refusing(_) | Condition::Disputed(_))
        };
        self.until(|all| all.iter().all(fails).then_some(())).await;
    }

    /// Logs each outage once, and declares the cluster cut off while it lasts.
    pub(super) async fn report_outages(&self) {
        let endpoints = self.addresses.iter().map(Address::to_string).collect::<Vec<_>>().join(",");
        // An earlier run may have panicked during an outage.
        self.cut_off.send_replace(false);
        loop {
            self.until(|all| (!any_ranked(all)).then_some(())).await;
            let (begun, mut is_logged) = (Instant::now(), false);
            let outage = async {
                let _ = tokio::time::timeout(SILENCE, self.until(|all| (!all_silent(all)).then_some(()))).await;
                sleep(LOGGED_AFTER).await;
                let error = self.disagreement().unwrap_or_else(|| self.faults(&self.conditions.borrow()));
                tracing::warn!(
                    endpoints,
                    error,
                    "etcd is unreachable; check its members, --etcd-servers and certificates"
                );
                is_logged = true;
                sleep(CUT_OFF_AFTER).await;
                self.cut_off.send_replace(true);
                std::future::pending().await
            };
            tokio::select! {
                biased;
                () = self.until(|all| any_ranked(all).then_some(())) => {}
                () = outage => {}
            }
            self.cut_off.send_replace(false);
            if is_logged {
                tracing::info!(endpoints, after = ?begun.elapsed(), "etcd is reachable again");
            }
        }
    }
}

/// Returns the guarantees of a server with this cluster ID. kine has none, and claims any version of etcd.
pub(super) fn guarantees_of(cluster: Option<u64>, is_old: bool) -> Guarantees {
    match cluster {
        Some(0) => Guarantees::KINE,
        _ if is_old => Guarantees::OLD_ETCD,
        _ => Guarantees::ETCD,
    }
}

fn any_ranked(all: &[Condition]) -> bool {
    all.iter().any(|condition| condition.ranked().is_some())
}

fn all_silent(all: &[Condition]) -> bool {
    all.iter().all(|condition| matches!(condition, Condition::Silent))
}
