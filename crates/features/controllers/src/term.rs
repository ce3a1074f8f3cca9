//! Terms: the periods in which this server's controllers may write.
//!
//! A term ends when the lease is lost or a restore begins. Controllers start every term from scratch, so nothing that
//! they read in one term is the reason for a write in another.

use storage::RestoreHold;
use tokio::{sync::watch, time::Instant};

/// The role of this server's controllers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Role {
    /// Not yet known.
    #[default]
    Undecided,
    /// This server's controllers run.
    Leads,
    /// Another process's controllers run.
    StandsDown,
}

/// The current result of the leader election.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Standing {
    pub(crate) role: Role,
    /// The number of times that the role has changed.
    pub(crate) transitions: u64,
    /// When leadership lapses unless the lease is renewed, or `None` if no lease is needed.
    pub(crate) until: Option<Instant>,
}

/// A handle to the current role.
#[derive(Clone)]
pub struct Leadership(pub(crate) watch::Receiver<Standing>);

impl Leadership {
    /// Waits until the election's result is a wanted one, and returns it.
    pub(crate) async fn until(&self, wanted: impl Fn(&Standing) -> bool) -> Standing {
        let found = self.0.clone().wait_for(wanted).await.ok().map(|standing| *standing);
        match found {
            Some(standing) => standing,
            None => std::future::pending().await, // the sender is gone: the server is shutting down
        }
    }
}

/// One term of one controller. No restore commits while it exists.
pub(crate) struct Term {
    leadership: Leadership,
    transitions: u64,
    hold: RestoreHold,
}

impl Term {
    /// Begins a term under this result of the election.
    pub(crate) fn new(leadership: Leadership, standing: Standing, hold: RestoreHold) -> Self {
        Term { leadership, transitions: standing.transitions, hold }
    }

    /// Returns whether the term lasts. It reads the clock, because a process that was suspended runs on before its
    /// election has noticed that the lease is lost.
    pub(crate) fn lasts(&self) -> bool {
        let standing = *self.leadership.0.borrow();
        let leads = standing.until.is_none_or(|until| Instant::now() < until);
        leads && standing.transitions == self.transitions && !self.hold.is_void()
    }

    /// Resolves when the term has ended.
    pub(crate) async fn ended(&self) {
        tokio::select! {
            _ = self.leadership.until(|standing| standing.transitions != self.transitions) => {}
            () = self.hold.interrupted() => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use storage::RestoreGate;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn term_lapses_by_the_clock_and_ends_with_the_role() {
        let second = Duration::from_secs(1);
        let leads = Standing { role: Role::Leads, transitions: 1, until: Some(Instant::now() + second) };
        let (election, leadership) = watch::channel(leads);
        let term = Term::new(Leadership(leadership), leads, RestoreGate::default().hold().await);
        assert!(term.lasts());
        tokio::time::advance(second).await;
        assert!(!term.lasts());
        election.send_replace(Standing { transitions: 3, until: Some(Instant::now() + second), ..leads });
        assert!(!term.lasts(), "leading again is another term");
        term.ended().await;
    }
}
