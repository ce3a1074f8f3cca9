//! How long the writer waits for more writes before it commits. A sync costs as much CPU as a small request, whatever
//! the number of writes that share it.
//!
//! The writer waits only for callers that it has seen writing at the same time, and only for some of them, so that the
//! rest keep the server busy during the commit. A single caller never waits.

use std::time::Duration;

/// The longest wait after a commit, as a duration and as a multiple of the time that the commit's journal write took.
const MAX_WAIT: Duration = Duration::from_millis(2);
const MAX_WAIT_FACTOR: u32 = 8;

/// The number of writes that the next commit waits for, and the limit on that wait.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Group {
    pub(crate) size: usize,
    pub(crate) wait: Duration,
}

impl Group {
    /// Returns the group that follows a commit for this many callers, during which `queued` more arrived.
    pub(crate) fn next(self, callers: usize, queued: usize, took: Duration) -> Group {
        let kept = if callers >= self.size { self.size } else { (self.size - 1).min(2 * callers) };
        Group { size: kept.max((callers + queued) * 2 / 3), wait: MAX_WAIT.min(took * MAX_WAIT_FACTOR) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn group_follows_concurrency() {
        let mut group = Group::default();
        let mut size = |callers, queued| {
            group = group.next(callers, queued, Duration::from_millis(1));
            assert_eq!(group.wait, MAX_WAIT);
            group.size
        };
        assert_eq!([size(1, 0), size(1, 1)], [0, 1], "one or two callers do not wait");
        assert_eq!([size(1, 14), size(10, 0), size(8, 0)], [10, 10, 9]);
        assert_eq!([size(1, 0), size(1, 0)], [2, 1], "the others have stopped");
    }
}
