//! Keeps restores apart from work that reads first and writes afterward.
//!
//! A restore brings objects back with their UIDs, and leaves unchanged ones at their revisions. No precondition can
//! therefore tell that the reason for a write, read before a restore, no longer holds after it.

use std::sync::Arc;

use tokio::sync::{OwnedRwLockReadGuard, OwnedRwLockWriteGuard, RwLock, watch};

use crate::Epoch;

/// The gate that a store's restores pass. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct RestoreGate {
    holds: Arc<RwLock<()>>,
    /// The number of restores that are waiting or running.
    restores: watch::Sender<usize>,
}

impl RestoreGate {
    /// Waits until no restore is under way, and delays later ones until the hold is dropped.
    pub async fn hold(&self) -> RestoreHold {
        // This cannot fail: `self` is the sender.
        let _ = self.restores.subscribe().wait_for(|restores| *restores == 0).await;
        let _held = self.holds.clone().read_owned().await;
        RestoreHold { _held, restores: self.restores.clone(), epoch: Epoch::default() }
    }

    /// Interrupts all holds and waits until they are dropped.
    pub(crate) async fn enter(&self) -> Restoring {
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
    }

    #[tokio::test]
    async fn abandoned_restore_reopens_the_gate() {
        let gate = RestoreGate::default();
        let _hold = gate.hold().await;
        assert!(poll(pin!(gate.enter())).is_pending());
        assert!(poll(pin!(gate.hold())).is_ready());
    }
}
