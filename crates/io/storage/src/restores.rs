//! Keeps restores apart from work that reads first and writes afterward.
//!
//! A restore brings objects back with their UIDs, and leaves unchanged ones at their revisions. No precondition can
//! therefore tell that the reason for a write, read before a restore, no longer holds after it.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::SeqCst},
};

use tokio::sync::{
    OwnedRwLockReadGuard, OwnedRwLockWriteGuard, RwLock,
    broadcast::{self, error::TryRecvError},
    watch,
};

use crate::Epoch;

/// The number of restores that a [`RestoreLog`] tells apart. More count as a restore of all keys.
const LOG_CAPACITY: usize = 64;

/// The gate that a store's restores pass. Clones share it.
#[derive(Clone, Debug)]
pub struct RestoreGate {
    holds: Arc<RwLock<()>>,
    /// The number of restores that are waiting or running.
    restores: watch::Sender<usize>,
    log: broadcast::Sender<RestoredKeys>,
    commit_stamp: Arc<AtomicU64>,
}

impl Default for RestoreGate {
    fn default() -> Self {
        RestoreGate {
            holds: Arc::default(),
            restores: Default::default(),
            log: broadcast::Sender::new(LOG_CAPACITY),
            commit_stamp: Arc::default(),
        }
    }
}

impl RestoreGate {
    /// Waits until no restore is under way, and delays later ones until the hold is dropped.
    pub async fn hold(&self) -> RestoreHold {
        // This cannot fail: `self` is the sender.
        let _ = self.restores.subscribe().wait_for(|restores| *restores == 0).await;
        let _held = self.holds.clone().read_owned().await;
        RestoreHold { _held, restores: self.restores.clone(), log: self.log.clone(), epoch: Epoch::default() }
    }

    /// Returns a number that grows when a restore begins to hand its commit to the caches, and again when it has finished.
    /// It is odd in between.
    pub fn commit_stamp(&self) -> u64 {
        self.commit_stamp.load(SeqCst)
    }

    pub(crate) fn advance_commit_stamp(&self) {
        self.commit_stamp.fetch_add(1, SeqCst);
    }

    /// Begins a restore of all keys. Interrupts all holds and waits until they are dropped.
    pub(crate) async fn enter(&self) -> Restoring {
        let restoring = self.interrupt_holds().await;
        self.record(RestoredKeys::All);
        restoring
    }

    /// Tells the owners of the interrupted holds what has been restored. Call it before [`Restoring`] is dropped.
    pub(crate) fn record(&self, keys: RestoredKeys) {
        // An error only means that nobody keeps a log.
        let _ = self.log.send(keys);
    }

    /// Interrupts all holds and waits until they are dropped. The caller must [`record`](Self::record) what it restores.
    pub(crate) async fn interrupt_holds(&self) -> Restoring {
        self.restores.send_modify(|restores| *restores += 1);
        let mut restoring = Restoring { alone: None, restores: self.restores.clone() };
        restoring.alone = Some(self.holds.clone().write_owned().await);
        restoring
    }
}

/// The guarantee that the store is not restored. Its owner must drop it promptly once it is interrupted.
#[derive(Debug)]
pub struct RestoreHold {
    _held: OwnedRwLockReadGuard<()>,
    restores: watch::Sender<usize>,
    log: broadcast::Sender<RestoredKeys>,
    epoch: Epoch,
}

impl RestoreHold {
    /// Ties the hold to an epoch. A restore of etcd passes no gate, and can only be noticed afterward.
    pub fn within(self, epoch: Epoch) -> Self {
        RestoreHold { epoch, ..self }
    }

    /// Returns whether the store was restored in spite of the hold.
    pub fn is_void(&self) -> bool {
        self.epoch.is_over()
    }

    /// Resolves when a restore is waiting for this hold, or has made it void. Cancel safe.
    pub async fn interrupted(&self) {
        let mut restores = self.restores.subscribe();
        tokio::select! {
            // This cannot fail: `self` has a sender.
            _ = restores.wait_for(|restores| *restores > 0) => {}
            () = self.epoch.ended() => {}
        }
    }

    /// Drops the hold, and starts a log of the restores that follow.
    pub fn release(self) -> RestoreLog {
        RestoreLog { entries: self.log.subscribe(), epoch: self.epoch }
    }
}

/// The keys that restores may have changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RestoredKeys {
    /// The store has been restored to a snapshot.
    All,
    /// These keys were absent, and have been added.
    Only(Vec<Arc<str>>),
}

/// The restores since a hold was released.
#[derive(Debug)]
pub struct RestoreLog {
    entries: broadcast::Receiver<RestoredKeys>,
    epoch: Epoch,
}

impl RestoreLog {
    /// Returns the keys of all those restores. Take the next hold first, so that no restore is under way.
    pub fn into_keys(mut self) -> RestoredKeys {
        if self.epoch.is_over() {
            return RestoredKeys::All;
        }

        let mut keys = Vec::new();
        loop {
            match self.entries.try_recv() {
                Ok(RestoredKeys::Only(added)) => keys.extend(added),
                Ok(RestoredKeys::All) | Err(TryRecvError::Lagged(_)) => return RestoredKeys::All,
                Err(TryRecvError::Empty | TryRecvError::Closed) => return RestoredKeys::Only(keys),
            }
        }
    }
}

/// A restore that is waiting or running.
pub(crate) struct Restoring {
    alone: Option<OwnedRwLockWriteGuard<()>>,
    restores: watch::Sender<usize>,
}

impl Drop for Restoring {
    fn drop(&mut self) {
        self.restores.send_modify(|restores| *restores -= 1);
    }
}

#[cfg(test)]
mod tests {
    use std::{
        pin::{Pin, pin},
        task::{Context, Poll, Waker},
    };

    use super::*;

    fn poll<T>(future: Pin<&mut impl Future<Output = T>>) -> Poll<T> {
        future.poll(&mut Context::from_waker(Waker::noop()))
    }

    #[tokio::test]
    async fn holds_and_restores_take_turns() {
        let gate = RestoreGate::default();
        let hold = gate.hold().await;
        assert!(poll(pin!(hold.interrupted())).is_pending());
        let mut entering = pin!(gate.enter());
        assert!(poll(entering.as_mut()).is_pending());
        hold.interrupted().await;
        drop(hold);
        let restoring = entering.await;
        assert!(poll(pin!(gate.hold())).is_pending());
        drop(restoring);
        gate.hold().await;
    }

    #[tokio::test]
    async fn end_of_epoch_voids_the_hold() {
        let epoch = Epoch::starting_at(1);
        let hold = RestoreGate::default().hold().await.within(epoch.clone());
        assert!(!hold.is_void() && poll(pin!(hold.interrupted())).is_pending());
        epoch.end();
        assert!(hold.is_void() && poll(pin!(hold.interrupted())).is_ready());
        assert_eq!(hold.release().into_keys(), RestoredKeys::All);
    }

    #[tokio::test]
    async fn log_tells_additions_from_restores() {
        let gate = RestoreGate::default();
        let only = |keys: &[&str]| RestoredKeys::Only(keys.iter().map(|key| Arc::from(*key)).collect());
        let additions = gate.hold().await.release();
        let all = gate.hold().await.release();
        for key in ["a", "b"] {
            let _restoring = gate.interrupt_holds().await;
            gate.record(only(&[key]));
        }
        assert_eq!(additions.into_keys(), only(&["a", "b"]));

        drop(gate.enter().await);
        assert_eq!(all.into_keys(), RestoredKeys::All);
        assert_eq!(gate.hold().await.release().into_keys(), only(&[]));
    }

    #[tokio::test]
    async fn abandoned_restore_reopens_the_gate() {
        let gate = RestoreGate::default();
        let _hold = gate.hold().await;
        assert!(poll(pin!(gate.enter())).is_pending());
        assert!(poll(pin!(gate.hold())).is_ready());
    }
}
