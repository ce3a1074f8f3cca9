//! Which old backups may be deleted. One stays beyond its time if it holds more than all newer ones.

/// What an old backup is worth.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// It restores, with this number of unreadable objects.
    Intact(u64),
    Damaged,
    /// It cannot be examined at the moment.
    Unknown,
}

/// Returns the backups to delete. `older` begins with the oldest, and lacks the one that has just been verified with
/// `unreadable` objects. `examine` also gets the number of unreadable objects below which the answer matters.
pub(super) fn expired<T>(
    older: &[T],
    retention: usize,
    mut unreadable: u64,
    mut examine: impl FnMut(&T, u64) -> State,
) -> Vec<&T> {
    let surplus = (older.len() + 1).saturating_sub(retention);
    let mut expired = Vec::new();
    for (index, backup) in older.iter().enumerate().rev().filter(|_| surplus > 0) {
        match (unreadable > 0).then(|| examine(backup, unreadable)) {
            Some(State::Intact(fewer)) if fewer < unreadable => unreadable = fewer,
            Some(State::Unknown) => {}
            _ => expired.extend((index < surplus).then_some(backup)),
        }
    }
    expired
}

#[cfg(test)]
mod tests {
    use super::{State::*, *};

    #[test]
    fn best_backup_stays_and_the_rest_rotates() {
        const STATES: [State; 5] = [Intact(0), Intact(1), Intact(2), Damaged, Unknown];
        let best = |states: &mut dyn Iterator<Item = State>| {
            states.filter_map(|state| if let Intact(unreadable) = state { Some(unreadable) } else { None }).min()
        };
        for (digits, retention, new) in (0..625 * 4 * 3).map(|n| (n % 625, n / 625 % 4 + 1, n as u64 / 2500)) {
            let older = [0, 1, 2, 3].map(|age| (age, STATES[digits / 5_usize.pow(age) % 5]));
            let expired = expired(&older, retention, new, |(_, state), _| *state);
            let kept: Vec<_> = older.iter().filter(|backup| !expired.contains(backup)).map(|(_, it)| *it).collect();
            let all = &mut older.iter().map(|(_, state)| *state).chain([Intact(new)]);
            assert_eq!(best(&mut kept.iter().copied().chain([Intact(new)])), best(all), "{older:?} {retention} {new}");
            assert!(expired.iter().all(|(age, _)| *age as usize + retention <= 4), "the newest stay");
            let known = kept.iter().filter(|state| **state != Unknown).count();
            assert!(known < retention + new as usize, "{older:?} {retention} {new}");
        }
    }
}
