//! Decides which cluster to follow when the configured members are not all of one, as when a wiped member has started
//! a cluster of its own.
//!
//! A member's vote is its latest answer, and a majority of the configured members always wins. Fewer are followed only
//! if no reachable member contradicts them. No decision is final: each answer is counted anew.

use std::time::Duration;

use tokio::time::Instant;

use crate::Revision;

/// How long a minority waits for the other members, at startup and before it replaces another cluster.
const WAIT: Duration = Duration::from_secs(5);
/// How long an empty minority waits at startup.
const WAIT_IF_EMPTY: Duration = Duration::from_secs(15);
/// How long members may seem to disagree only because they are not all asked at the same moment.
const TRANSIENT: Duration = Duration::from_secs(2);

/// What a member says about itself.
#[derive(Clone, Debug, Default)]
pub(super) struct Identity {
    pub(super) cluster: u64,
    pub(super) member: u64,
    /// The sorted IDs of its cluster's members, or none if it does not tell them.
    pub(super) peers: Vec<u64>,
    pub(super) revision: Revision,
}

impl Identity {
    /// The cluster ID is not enough. It derives from the flags of the first members, so the wiped first member of a
    /// cluster that grew has it again, and `--force-new-cluster` keeps it.
    fn is_same_cluster(&self, other: &Identity) -> bool {
        let lists = |a: &Identity, b: &Identity| a.peers.is_empty() || a.peers.contains(&b.member);
        self.cluster == other.cluster && lists(self, other) && lists(other, self)
    }

    fn is_empty(&self) -> bool {
        self.revision <= 1
    }
}

/// What to do with a member that has answered a linearizable read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// Use it.
    Follow,
    /// End the current history in favor of the member's.
    Replace,
    /// Do not use it for now.
    Wait,
}

/// A member's latest answer.
#[derive(Clone)]
struct Ballot {
    identity: Identity,
    /// Whether its data contradicts the current history.
    lacks_history: bool,
    /// Since when it has given this answer.
    since: Instant,
    /// Whether it has been used in the current history.
    has_served: bool,
    /// Whether it has run beside the cluster that was followed, and so is not that cluster's successor.
    is_stray: bool,
}

impl Ballot {
    fn is_current(&self) -> bool {
        self.has_served && !self.lacks_history
    }

    fn agrees(&self, other: &Ballot) -> bool {
        self.identity.is_same_cluster(&other.identity) && self.lacks_history == other.lacks_history
    }
}

#[derive(Clone, Default)]
struct Seat {
    ballot: Option<Ballot>,
    /// Whether the last attempt to ask the member failed or timed out.
    is_absent: bool,
    /// When it last answered.
    heard: Option<Instant>,
}

/// The votes of the configured members, by position.
pub(super) struct Vote {
    seats: Vec<Seat>,
    started: Instant,
    /// When a member last left or changed its answer.
    changed: Instant,
    disputed_since: Option<Instant>,
}

impl Vote {
    pub(super) fn new(members: usize, now: Instant) -> Self {
        Vote { seats: vec![Seat::default(); members], started: now, changed: now, disputed_since: None }
    }

    /// Records that a member cannot be asked.
    pub(super) fn absent(&mut self, member: usize, now: Instant) {
        if !std::mem::replace(&mut self.seats[member].is_absent, true) {
            self.changed = now;
        }
    }

    /// Records that an attempt which began at `asked` has timed out. A member that has answered anything meanwhile is
    /// only slow, and one that has never answered gets the waits of the startup.
    pub(super) fn timed_out(&mut self, member: usize, asked: Instant, now: Instant) {
        if self.seats[member].heard.is_some_and(|heard| heard < asked) {
            self.absent(member, now);
        }
    }

    /// Records an answer that needs no leader, and so says nothing about the member's data.
    pub(super) fn identify(&mut self, member: usize, identity: Identity, now: Instant) {
        let before = self.seats[member].ballot.as_ref();
        let lacks_history = before.is_some_and(|was| was.lacks_history && was.identity.is_same_cluster(&identity));
        self.record(member, identity, lacks_history, now);
    }

    /// Records the answer to a linearizable read that was sent at `asked`, and decides about the member.
    pub(super) fn cast(
        &mut self,
        member: usize,
        identity: Identity,
        lacks_history: bool,
        asked: Instant,
        now: Instant,
    ) -> Verdict {
        let ballot = self.record(member, identity, lacks_history, now);
        if !lacks_history {
            self.mark_strays(&ballot, asked);
        }
        if !self.has_majority(&ballot) && !self.minority_suffices(&ballot, now) {
            return Verdict::Wait;
        }
        let served: Vec<&Ballot> = self.ballots().filter(|other| other.has_served).collect();
        let continues = served.is_empty() || served.iter().any(|other| other.agrees(&ballot));
        if continues && !lacks_history {
            self.seats[member].ballot = Some(Ballot { has_served: true, is_stray: false, ..ballot });
            return Verdict::Follow;
        }
        for seat in &mut self.seats {
            let winner = seat.ballot.take().filter(|other| other.agrees(&ballot));
            seat.ballot = winner.map(|won| Ballot { lacks_history: false, has_served: false, is_stray: false, ..won });
        }
        self.disputed_since = None;
        Verdict::Replace
    }

    /// Returns whether a member that is in use may stay in use.
    pub(super) fn may_stay(&self, member: usize) -> bool {
        let Some(ballot) = &self.seats[member].ballot else { return false };
        !ballot.lacks_history && (self.has_majority(ballot) || !self.is_contradicted(ballot))
    }

    /// Returns whether any two members' latest answers disagree.
    pub(super) fn is_disputed(&self) -> bool {
        self.disputed_since.is_some()
    }

    /// Returns whether they have disagreed for longer than it takes to ask all members.
    pub(super) fn stays_disputed(&self, now: Instant) -> bool {
        self.disputed_since.is_some_and(|since| now >= since + TRANSIENT)
    }

    /// Returns whether only what this vote remembers keeps a member out, so that a new vote would follow it.
    pub(super) fn needs_restart(&self, member: usize) -> bool {
        let Seat { ballot: Some(ballot), is_absent: false, .. } = &self.seats[member] else { return false };
        !self.has_majority(ballot) && !self.is_contradicted(ballot) && self.is_barred(ballot)
    }

    /// Describes a member's latest answer, as a sentence without its subject.
    pub(super) fn describe(&self, member: usize) -> String {
        let Seat { ballot, is_absent, .. } = &self.seats[member];
        let Some(Ballot { identity, .. }) = ballot else { return "has not answered".to_owned() };
        let verb = if *is_absent { "is unreachable and had" } else { "has" };
        let size = match identity.peers.len() {
            0 => String::new(),
            1 => " (1 member)".to_owned(),
            count => format!(" ({count} members)"),
        };
        format!("{verb} cluster {:x}{size} at revision {}", identity.cluster, identity.revision)
    }

    fn record(&mut self, member: usize, identity: Identity, lacks_history: bool, now: Instant) -> Ballot {
        let Seat { ballot: before, is_absent, .. } = std::mem::take(&mut self.seats[member]);
        let mut ballot = Ballot { identity, lacks_history, since: now, has_served: false, is_stray: false };
        if let Some(before) = before.filter(|before| before.identity.is_same_cluster(&ballot.identity)) {
            if ballot.identity.peers.is_empty() {
                ballot.identity.peers.clone_from(&before.identity.peers);
            }
            ballot.has_served = before.has_served;
            let was_restored = is_absent && before.identity.is_empty() && !ballot.identity.is_empty();
            if ballot.identity.peers == before.identity.peers && !was_restored {
                ballot.is_stray = before.is_stray;
                if lacks_history == before.lacks_history {
                    ballot.since = before.since;
                }
            }
        }
        self.changed = self.changed.max(ballot.since);
        self.seats[member] = Seat { ballot: Some(ballot.clone()), is_absent: false, heard: Some(now) };
        let is_disputed = self.ballots().any(|a| self.ballots().any(|b| !a.agrees(b)));
        self.disputed_since = if is_disputed { self.disputed_since.or(Some(now)) } else { None };
        ballot
    }

    /// Marks the members that already disagreed at a time when `alive` still served the current history.
    fn mark_strays(&mut self, alive: &Ballot, at: Instant) {
        let has_majority = self.has_majority(alive);
        for other in self.seats.iter_mut().filter_map(|seat| seat.ballot.as_mut()) {
            let is_behind = other.lacks_history && other.identity.revision <= alive.identity.revision;
            if other.since < at && !other.agrees(alive) && (has_majority || is_behind) {
                other.is_stray = true;
            }
        }
    }

    fn ballots(&self) -> impl Iterator<Item = &Ballot> {
        self.seats.iter().filter_map(|seat| seat.ballot.as_ref())
    }

    fn has_majority(&self, ballot: &Ballot) -> bool {
        self.ballots().filter(|other| other.agrees(ballot)).count() > self.seats.len() / 2
    }

    fn is_contradicted(&self, ballot: &Ballot) -> bool {
        let present = self.seats.iter().filter(|seat| !seat.is_absent);
        present.filter_map(|seat| seat.ballot.as_ref()).any(|other| !other.agrees(ballot))
    }

    /// Returns whether a minority is refused however long the other members stay away.
    fn is_barred(&self, ballot: &Ballot) -> bool {
        // The rivals may only be restarting, and an empty member is no restore of their data.
        let mut rivals = self.ballots().filter(|other| !other.agrees(ballot));
        let loses_all =
            ballot.identity.is_empty() && rivals.any(|rival| rival.has_served || !rival.identity.is_empty());
        ballot.is_stray || loses_all && !ballot.is_current()
    }

    fn minority_suffices(&self, ballot: &Ballot, now: Instant) -> bool {
        if self.is_barred(ballot) || self.is_contradicted(ballot) {
            return false;
        }
        let is_empty = ballot.identity.is_empty();
        let awaits_answers = self.seats.iter().any(|seat| seat.ballot.is_none() && !seat.is_absent);
        if awaits_answers && now < self.started + if is_empty { WAIT_IF_EMPTY } else { WAIT } {
            return false;
        }
        ballot.is_current() || self.ballots().all(|other| other.agrees(ballot)) || now >= self.changed + WAIT
    }
}

#[cfg(test)]
mod tests;
