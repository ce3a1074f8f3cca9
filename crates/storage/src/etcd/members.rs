//! The members of one cluster and their condition, and the choice of a member for each request.

use std::{
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::Duration,
};

use etcd_client::KvClient;
use futures_util::{StreamExt as _, stream::FuturesUnordered};
use tokio::{sync::watch, time::sleep};

use super::{
    address::Address,
    convert::{Failure, failure},
    dial::Connection,
    history::History,
    progress::Progress,
};
use crate::Error;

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
    /// How the member responds to progress requests.
    pub(super) progress: Progress,
    /// Whether the member has answered that it has no `RangeStream`.
    pub(super) lacks_range_stream: AtomicBool,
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
            Condition::Failing(why) => Some(why.clone()),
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
    history: Mutex<Arc<History>>,
    turn: AtomicUsize,
}

impl Members {
    pub(super) fn new(addresses: Vec<Address>) -> Self {
        Members {
            conditions: watch::Sender::new(vec![Condition::Silent; addresses.len()]),
            addresses,
            cut_off: watch::Sender::new(false),
            history: Mutex::new(Arc::new(History::new(0))),
            turn: AtomicUsize::new(0),
        }
    }

    /// Returns the current history.
    pub(super) fn history(&self) -> Arc<History> {
        self.history.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Ends the history `old` in favor of `new`, unless that has happened already. Returns whether it did.
    pub(super) fn rewind(&self, old: &Arc<History>, new: History) -> bool {
        let mut history = self.history.lock().unwrap_or_else(PoisonError::into_inner);
        let is_current = Arc::ptr_eq(&history, old);
        if is_current {
            old.epoch.end();
            *history = Arc::new(new);
        }
        is_current
    }

    /// Records a member's condition.
    pub(super) fn set(&self, member: usize, condition: Condition) {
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

    /// Returns whether any member is in the rotation.
    pub(super) fn is_reachable(&self) -> bool {
        any_ranked(&self.conditions.borrow())
    }

    /// Returns whether a member in the rotation can report progress ahead of its events.
    pub(super) fn is_any_loose(&self) -> bool {
        self.conditions.borrow().iter().filter_map(Condition::ranked).any(|(link, _)| link.progress == Progress::Loose)
    }

    /// Returns whether no member in the rotation has refused a `RangeStream`.
    pub(super) fn all_stream_ranges(&self) -> bool {
        let all = self.conditions.borrow();
        all.iter().filter_map(Condition::ranked).all(|(link, _)| !link.lacks_range_stream.load(Ordering::Relaxed))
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

    /// Waits for a member to send a request to. Fails if there is none and a member refuses requests.
    pub(super) async fn pick(&self) -> Result<Arc<Link>, Error> {
        let refusal = |condition: &Condition| match condition {
            Condition::Refusing(error) => Some(Err(error.clone())),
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
        let fails = |condition: &Condition| matches!(condition, Condition::Failing(_) | Condition::Refusing(_));
        self.until(|all| all.iter().all(fails).then_some(())).await;
    }

    /// Logs each outage once, and declares the cluster cut off while it lasts.
    pub(super) async fn report_outages(&self) {
        let endpoints = self.addresses.iter().map(Address::to_string).collect::<Vec<_>>().join(",");
        loop {
            self.until(|all| (!any_ranked(all)).then_some(())).await;
            let (begun, mut is_logged) = (tokio::time::Instant::now(), false);
            let outage = async {
                let _ = tokio::time::timeout(SILENCE, self.until(|all| (!all_silent(all)).then_some(()))).await;
                sleep(LOGGED_AFTER).await;
                let error = self.faults(&self.conditions.borrow());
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

fn any_ranked(all: &[Condition]) -> bool {
    all.iter().any(|condition| condition.ranked().is_some())
}

fn all_silent(all: &[Condition]) -> bool {
    all.iter().all(|condition| matches!(condition, Condition::Silent))
}
