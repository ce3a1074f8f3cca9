//! Authorizes a watch again before it shows what a restore or an `undelete` has brought back.
//!
//! Such a commit can withdraw a permission and revive another tenant's objects at once, and the tracker of streams ends
//! a watch only some seconds later.

use std::sync::Arc;

use apimachinery::request::RequestInfo;
use auth::{Attributes, Authorizer, User};
use storage::{RestoreGate, cache::WatchEvent};

use super::Target;

/// The check of one watch.
pub(super) struct RestoreCheck {
    gate: RestoreGate,
    /// The gate's [`commit_stamp`](RestoreGate::commit_stamp) when the watch was last allowed.
    allowed_at: u64,
    authorizer: Arc<dyn Authorizer>,
    user: Arc<User>,
    info: RequestInfo,
    /// The event that waits for the check. It is kept here so that [`Self::admit`] is cancel safe.
    held: Option<WatchEvent>,
}

impl RestoreCheck {
    /// Returns `None` if the store cannot be restored while it is open, or if the user cannot lose access.
    pub(super) fn of(target: &Target) -> Option<Box<Self>> {
        let request = &target.request;
        if request.user.in_group(User::MASTERS) {
            return None;
        }
        let gate = target.registry.restore_gate()?;
        Some(Box::new(RestoreCheck {
            // A commit that is under way now may not have been visible when the watch was authorized.
            allowed_at: gate.commit_stamp() & !1,
            gate,
            authorizer: request.authorizer.clone(),
            user: request.user.clone(),
            info: request.info.clone(),
            held: None,
        }))
    }

    /// Returns the event of a call to [`Self::admit`] that was canceled.
    pub(super) fn take_held(&mut self) -> Option<WatchEvent> {
        self.held.take()
    }

    /// Returns an event that was just read, unless the watch is not allowed after a restore that may have caused it.
    pub(super) async fn admit(&mut self, event: WatchEvent) -> Option<WatchEvent> {
        if self.gate.commit_stamp() == self.allowed_at {
            return Some(event);
        }
        self.held = Some(event);
        // Boxed, so that an idle watch stays small.
        Box::pin(self.authorize()).await?;
        self.held.take()
    }

    async fn authorize(&mut self) -> Option<()> {
        // Caches receive a commit one after another, so those of RBAC may lack it until the restore has ended.
        let hold = self.gate.hold().await;
        let stamp = self.gate.commit_stamp();
        drop(hold);

        let decision = self.authorizer.authorize(&Attributes { user: &self.user, info: &self.info }).await;
        decision.is_allowed().then(|| self.allowed_at = stamp)
    }
}
