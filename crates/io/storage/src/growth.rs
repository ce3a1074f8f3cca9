//! The one rule for which writes go on when room is short, whether it is memory, disk space or a budget.

use crate::limits::HEADROOM;

/// Why a task writes, where the size of the write does not tell.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Purpose {
    /// A client has asked for it.
    #[default]
    Request,
    /// It marks an object for deletion, or removes a finalizer or an owner.
    Deletion,
    /// The server needs it to start, to stay ready or to finish a deletion.
    Server,
}

// It is local to the task, because `Store::put` has no argument that could carry it through the layers.
tokio::task_local! {
    static PURPOSE: Purpose;
}

impl Purpose {
    /// Runs `work`, whose writes have this purpose. Tasks that it spawns do not inherit it.
    pub fn of<F: Future>(self, work: F) -> impl Future<Output = F::Output> {
        PURPOSE.scope(self, work)
    }

    /// Returns the purpose of this task's writes.
    pub fn current() -> Purpose {
        PURPOSE.try_with(|purpose| *purpose).unwrap_or_default()
    }
}

/// What a write asks of a full store. Later variants are refused sooner.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Demand {
    /// It adds nothing, or the store could not be emptied without it. It passes as long as it can be written.
    Essential,
    /// It adds nothing, but a client replaces a large object. That takes no stored bytes. It may take memory, since a cache
    /// may hold only the old one compressed, and there it counts as [`Demand::Small`].
    Rewrite,
    /// It adds at most `HEADROOM` bytes to an object. It passes until such writes have used up their reserve.
    Small,
    /// It creates an object, or adds more to one. A full store refuses it.
    Growth,
}

impl Demand {
    /// Judges a write by the bytes of its object before and after it. A deletion leaves 0.
    pub fn of(before: Option<u64>, after: u64, purpose: Purpose) -> Demand {
        let is_large = after > (HEADROOM as u64).max(before.unwrap_or(0) / 2);
        match (before.map(|before| after.saturating_sub(before)), purpose) {
            (Some(0), Purpose::Request) if is_large => Demand::Rewrite,
            // A mark may also convert the object, but it does so only once.
            (Some(0), _) | (Some(_), Purpose::Deletion) | (_, Purpose::Server) => Demand::Essential,
            (Some(added), Purpose::Request) if added <= HEADROOM as u64 => Demand::Small,
            _ => Demand::Growth,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Demand::*, Purpose::*, *};

    #[test]
    fn only_creates_and_large_additions_are_growth() {
        let cases = [
            (None, 1, Request, Growth),
            (None, 1, Deletion, Growth),
            (None, 1 << 20, Server, Essential),
            (Some(1 << 20), 0, Request, Essential),
            (Some(4096), 4096, Request, Essential),
            (Some(1 << 20), 1 << 19, Request, Essential),
            (Some(1 << 20), 1 << 20, Request, Rewrite),
            (Some(1 << 20), 1 << 20, Deletion, Essential),
            (Some(1 << 20), (1 << 20) + 1, Request, Small),
            (Some(100), 101, Request, Small),
            (Some(100), 4196, Request, Small),
            (Some(100), 4197, Request, Growth),
            (Some(100), 4197, Deletion, Essential),
        ];
        for (before, after, purpose, demand) in cases {
            assert_eq!(Demand::of(before, after, purpose), demand, "{before:?} {after} {purpose:?}");
        }
    }
}
