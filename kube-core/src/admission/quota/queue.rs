//! Queues writes awaiting quota. Writes in a namespace are evaluated as a batch, and its quotas are updated once per
//! batch.

use std::{collections::HashMap, sync::Arc};

use apimachinery::{
    Str, Value,
    meta::{MetaMut, Quantity, refusal::CauseRecorder, status::Status},
};
use parking_lot::Mutex;
use registry::Registry;
use tokio::sync::oneshot;

use super::{
    Quota,
    charge::{Ask, Limited},
};
use crate::{admission::parsed::Parsed, groups::core::pods::Amounts};

/// The maximum number of attempts when quota writes conflict.
const MAX_ATTEMPTS: usize = 8;

/// A queued write and the channel for its decision.
struct Waiter {
    ask: Ask,
    /// The recorder of the request, which is decided in another task.
    recorder: Option<CauseRecorder>,
    decision: oneshot::Sender<Result<(), Status>>,
}

impl Waiter {
    fn tell(self, decision: Result<(), Status>) {
        let _ = self.decision.send(decision); // the request may have been canceled
    }
}

/// Queued writes by namespace. An entry exists while the namespace is being evaluated.
type Waiting = Mutex<HashMap<Str, Vec<Waiter>>>;

/// The evaluation queue, bounded by the number of in-flight requests.
pub(super) struct Queue {
    waiting: Arc<Waiting>,
    decider: Arc<Decider>,
}

/// Evaluates a namespace's writes against its quotas.
struct Decider {
    quotas: Arc<Parsed<Quota>>,
    /// The registry for writing quota usage.
    writer: Arc<Registry>,
    limited: Arc<[Limited]>,
}

impl Queue {
    pub(super) fn new(quotas: Arc<Parsed<Quota>>, writer: Arc<Registry>, limited: Arc<[Limited]>) -> Self {
        Queue { waiting: Arc::default(), decider: Arc::new(Decider { quotas, writer, limited }) }
    }

    /// Waits for the decision. Charges are not rolled back if the request is canceled.
    pub(super) async fn decide(&self, namespace: &str, ask: Ask) -> Result<(), Status> {
        let (decision, decided) = oneshot::channel();
        self.enter(namespace, Waiter { ask, recorder: CauseRecorder::current(), decision });
        decided.await.unwrap_or_else(|_| Err(Status::internal_error("resource quota evaluation was given up")))
    }

    /// Queues a write and starts evaluating its namespace if it is idle.
    fn enter(&self, namespace: &str, waiter: Waiter) {
        let mut waiting = self.waiting.lock();
        if let Some(others) = waiting.get_mut(namespace) {
            return others.push(waiter);
        }
        waiting.insert(namespace.into(), vec![waiter]);
        let turn = Turn { waiting: self.waiting.clone(), namespace: namespace.into() };
        let decider = self.decider.clone();
        tokio::spawn(async move {
            while let Some(waiters) = turn.next() {
                decider.decide(&turn.namespace, waiters).await;
            }
        });
    }
}

/// A namespace's evaluation run, which lasts until its queue is empty.
struct Turn {
    waiting: Arc<Waiting>,
    namespace: Str,
}

impl Turn {
    /// Takes the current waiters. Ends the turn if there are none.
    fn next(&self) -> Option<Vec<Waiter>> {
        let mut waiting = self.waiting.lock();
        match waiting.get_mut(&self.namespace).map(std::mem::take) {
            Some(waiters) if !waiters.is_empty() => Some(waiters),
            _ => {
                waiting.remove(&self.namespace);
                None
            }
        }
    }
}

/// Cleans up after a panic, so that the next write starts a new turn.
impl Drop for Turn {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.waiting.lock().remove(&self.namespace);
        }
    }
}

impl Decider {
    /// Evaluates writes against cached quotas. This cannot overcommit, because usage is written by compare-and-swap.
    /// Writes rejected by possibly stale quotas are reevaluated against the store.
    async fn decide(&self, namespace: &str, waiters: Vec<Waiter>) {
        let known = self.quotas.known(namespace).await;
        let is_latest = known.as_ref().map_or(true, |(_, is_latest)| *is_latest);
        let refused = self.decide_by(known.map(|(quotas, _)| quotas), namespace, waiters).await;
        if is_latest || refused.is_empty() {
            return refused.into_iter().for_each(|(waiter, refusal)| waiter.tell(Err(refusal)));
        }
        let again = refused.into_iter().map(|(waiter, _)| waiter).collect();
        let refused = self.decide_by(self.quotas.fresh(namespace).await, namespace, again).await;
        refused.into_iter().for_each(|(waiter, refusal)| waiter.tell(Err(refusal)));
    }

    /// Evaluates writes against these quotas, notifies the admitted ones and returns the rejected ones.
    async fn decide_by(
        &self,
        mut quotas: Result<Vec<Arc<Quota>>, Status>,
        namespace: &str,
        mut waiters: Vec<Waiter>,
    ) -> Vec<(Waiter, Status)> {
        let mut refused = Vec::new();
        let mut last = Status::internal_error("resource quota evaluation was given up");
        for attempt in 0..MAX_ATTEMPTS {
            let (before, mut after): (Vec<Arc<Quota>>, Vec<Quota>) = match quotas {
                Ok(quotas) => (quotas.clone(), quotas.iter().map(|quota| Quota::clone(quota)).collect()),
                Err(status) => {
                    last = status;
                    break;
                }
            };
            let refusals = self.charge(&mut waiters, &mut after);
            if attempt == 0 {
                refused = refusals;
            } else {
                refusals.into_iter().for_each(|(waiter, refusal)| waiter.tell(Err(refusal)));
            }
            let mut failed = Vec::new();
            for (old, new) in before.iter().zip(&after).filter(|(old, new)| old.used != new.used) {
                if let Err(status) = self.write(namespace, old, &new.used).await {
                    failed.push(old.name.clone());
                    last = status;
                }
            }
            if failed.is_empty() {
                waiters.into_iter().for_each(|waiter| waiter.tell(Ok(())));
                return refused;
            }
            // Successfully written quotas are already charged, and deleted ones no longer apply.
            quotas = self.quotas.fresh(namespace).await;
            if let Ok(quotas) = &mut quotas {
                quotas.retain(|quota| failed.contains(&quota.name));
            }
        }
        waiters.into_iter().for_each(|waiter| waiter.tell(Err(last.clone())));
        refused
    }

    /// Charges the waiters in order and returns the rejected ones. Those that remain await the quota writes.
    fn charge(&self, waiters: &mut Vec<Waiter>, quotas: &mut [Quota]) -> Vec<(Waiter, Status)> {
        let mut refused = Vec::new();
        for waiter in std::mem::take(waiters) {
            let charge = || waiter.ask.charge(quotas, &self.limited);
            let charged = match &waiter.recorder {
                Some(recorder) => recorder.during(charge),
                None => charge(),
            };
            match charged {
                Err(refusal) => refused.push((waiter, refusal)),
                Ok(changes) if changes.is_empty() || waiter.ask.dry_run => waiter.tell(Ok(())),
                Ok(changes) => {
                    changes.into_iter().for_each(|(at, used)| quotas[at].used = used);
                    waiters.push(waiter);
                }
            }
        }
        refused
    }

    /// Writes the usage unless the quota was modified concurrently.
    async fn write(&self, namespace: &str, quota: &Quota, used: &Amounts) -> Result<(), Status> {
        let edit = |current: &Value| {
            let mut new = current.clone();
            MetaMut::of(&mut new).set_resource_version(quota.resource_version.clone());
            for (name, amount) in used {
                let same = current.at(&["status", "used", name]).and_then(|v| Quantity::from_value(v).ok());
                if same.as_ref() != Some(amount) {
                    new.set(&["status", "used", name], amount);
                }
            }
            Ok(new)
        };
        self.writer.edit(namespace, &quota.name, "status", edit).await.map(|_| ())
    }
}
