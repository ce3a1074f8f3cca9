//! Epochs: the stretches of a store's life within which its revisions only grow.

use tokio_util::sync::CancellationToken;

use crate::Revision;

/// One unbroken history of a store. It ends when the store turns out to have gone back in time, as after a restore of
/// etcd: revisions are then used again, and whatever was read before is void. The default never ends.
#[derive(Clone, Debug, Default)]
pub struct Epoch {
    end: Option<CancellationToken>,
    start: Revision,
}

impl Epoch {
    /// Creates an epoch that can end, and whose first known revision is `start`.
    #[cfg(any(test, feature = "etcd"))]
    pub(crate) fn starting_at(start: Revision) -> Self {
        Epoch { end: Some(CancellationToken::new()), start }
    }

    /// Returns an epoch that ends with this one. If this one can end, the child can also be ended alone.
    pub(crate) fn child(&self) -> Self {
        Epoch { end: self.end.as_ref().map(CancellationToken::child_token), start: self.start }
    }

    pub(crate) fn end(&self) {
        self.end.iter().for_each(CancellationToken::cancel);
    }

    /// Returns the first revision seen in this epoch, or 0 for the first epoch. A client that names an earlier revision
    /// may have it from the previous one.
    pub fn start(&self) -> Revision {
        self.start
    }

    /// Returns whether the epoch has ended.
    pub fn is_over(&self) -> bool {
        self.end.as_ref().is_some_and(CancellationToken::is_cancelled)
    }

    /// Waits until the epoch ends.
    pub async fn ended(&self) {
        match &self.end {
            Some(end) => end.cancelled().await,
            None => std::future::pending().await,
        }
    }
}
