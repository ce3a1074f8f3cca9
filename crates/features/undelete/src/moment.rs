//! Finds the state that an order means, from the versions of the deleted object itself.

use std::time::{Duration, UNIX_EPOCH};

use apimachinery::{
    Str,
    meta::{Status, TimeForm, Timestamp},
};
use storage::Revision;

use crate::{
    failed,
    object::Place,
    order::{Moment, Order},
    refusal,
    values::Past,
};

/// The state that comes back.
pub(crate) struct Chosen {
    pub(crate) revision: Revision,
    pub(crate) time: Option<String>,
    /// Whether the source has nothing later of the object but its deletion.
    pub(crate) is_just_before: bool,
    /// The revisions just before the other deletions in the source.
    pub(crate) other_deletions: Vec<Revision>,
}

/// What a write has left of the object.
#[derive(Clone, PartialEq)]
enum State {
    /// It exists with this UID.
    Intact(Str),
    Terminating,
    Absent,
}

/// The part of a source's history that matters for the choice.
struct Timeline {
    /// The object's writes, in order.
    states: Vec<(Revision, State)>,
    /// The revision and time of every write since `oldest`, in order.
    times: Vec<(Revision, u64)>,
    oldest: Revision,
    /// Why one of its writes is not among the states, as after a rotation of keys.
    unreadable: Option<String>,
}

/// Chooses the state. `live` is the UID that the object has on the server, if it exists.
pub(crate) fn choose(past: &Past, order: &Order, target: &Place, live: Option<&str>) -> Result<Chosen, Status> {
    let timeline = Timeline::read(past, target)?;
    if let Some(why) = &timeline.unreadable
        && timeline.states.iter().all(|(_, state)| *state == State::Absent)
    {
        return Err(refusal(format!("{order} cannot be read in the source: {why}")));
    }
    let (deletions, newest) = (timeline.deletions(), timeline.times.last().map_or(timeline.oldest, |(last, _)| *last));
    let revision = match order.moment {
        Moment::Revision(revision) if revision > newest => {
            return Err(refusal(format!("the source ends at revision {newest}")));
        }
        Moment::Revision(revision) => revision,
        Moment::Time(time) if time > Timestamp::now() => return Err(refusal("that time is in the future")),
        Moment::Time(time) => timeline.revision_at(micros(time)).ok_or_else(too_short)?,
        Moment::Default => match (timeline.state_at(newest), deletions.last()) {
            (State::Intact(uid), _) if live != Some(uid.as_str()) => newest,
            (_, Some(Some(before))) => *before,
            (_, Some(None)) => return Err(too_short()),
            (_, None) => {
                let message =
                    format!("the source has no deletion of {order}; check the name, or give an older one in --from");
                return Err(Status::expired(message));
            }
        },
    };
    if revision < timeline.oldest {
        return Err(too_short());
    }
    let mut other_deletions: Vec<_> = deletions.into_iter().flatten().collect();
    let advice = match other_deletions.iter().rfind(|before| **before < revision) {
        Some(before) => format!("; for the state before that deletion, pass --revision={before}"),
        None => "; choose another moment".to_owned(),
    };
    let is_back = match timeline.state_at(revision) {
        State::Absent => return Err(refusal(format!("{order} did not exist at that moment{advice}"))),
        State::Terminating => return Err(refusal(format!("{order} was being deleted at that moment{advice}"))),
        State::Intact(uid) => live == Some(uid.as_str()),
    };
    if is_back && order.moment == Moment::Default {
        return Err(refusal(format!("{order} is back; to add what is still missing, pass --revision={revision}")));
    }
    let is_just_before = !is_back && other_deletions.last() == Some(&revision);
    other_deletions.retain(|before| *before != revision);
    let time = timeline.times.iter().rfind(|(written, time)| *written <= revision && *time != 0);
    let time = time.map(|(_, time)| Timestamp::from(UNIX_EPOCH + Duration::from_micros(*time)).text(TimeForm::Micros));
    Ok(Chosen { revision, time, is_just_before, other_deletions })
}

/// Returns the 410 of a source that begins too late.
pub(crate) fn too_short() -> Status {
    Status::expired("the source's history does not reach back that far; give an older snapshot or backup in --from")
}

fn micros(time: Timestamp) -> u64 {
    u64::try_from(time.seconds()).map_or(0, |seconds| seconds * 1_000_000 + u64::from(time.nanos() / 1000))
}

impl Timeline {
    fn read(past: &Past, target: &Place) -> Result<Timeline, Status> {
        let oldest = past.history.oldest().map_err(failed)?;
        let (mut times, mut states, mut written) = (Vec::new(), Vec::new(), Vec::new());
        let read = past.history.writes(&mut |write| {
            if write.revision >= oldest {
                times.push((write.revision, write.time));
            }
            if *write.key == *target.key && write.is_deletion {
                states.push((write.revision, State::Absent));
            } else if *write.key == *target.key {
                written.push((write.revision, target));
            }
        });
        read.map_err(failed)?;
        let mut unreadable = None;
        past.values(&written, &mut |at, read| match read {
            Ok(content) if content.is_being_deleted() => states.push((written[at].0, State::Terminating)),
            Ok(content) => states.push((written[at].0, State::Intact(content.uid()))),
            Err(why) => unreadable = Some(why),
        })?;
        states.sort_unstable_by_key(|(revision, _)| *revision);
        Ok(Timeline { states, times, oldest, unreadable })
    }

    fn state_at(&self, revision: Revision) -> State {
        self.states.iter().rfind(|(written, _)| *written <= revision).map_or(State::Absent, |(_, state)| state.clone())
    }

    fn revision_at(&self, time: u64) -> Option<Revision> {
        self.times.iter().rfind(|(_, written)| (1..=time).contains(written)).map(|(revision, _)| *revision)
    }

    /// Returns the revision just before each deletion, or `None` where the source begins later.
    fn deletions(&self) -> Vec<Option<Revision>> {
        let mut deletions = Vec::new();
        for (at, (began, state)) in self.states.iter().enumerate() {
            let was_intact = at.checked_sub(1).map(|before| matches!(self.states[before].1, State::Intact(_)));
            let before = match (was_intact, state) {
                (_, State::Intact(_)) | (Some(false), _) => continue,
                (None, _) => None,
                (Some(true), State::Terminating) => Some(began - 1),
                // Only a restore deletes without a mark. All writes of its commit have one time.
                (Some(true), State::Absent) => {
                    let time = self.times.iter().find(|(revision, _)| revision == began).map(|(_, time)| *time);
                    time.and_then(|time| self.revision_at(time.saturating_sub(1)))
                }
            };
            deletions.push(before.filter(|before| *before >= self.oldest));
        }
        deletions
    }
}
