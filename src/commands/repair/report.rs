//! Says what a repair has lost.

use std::time::SystemTime;

use jiff::Timestamp;
use storage::embedded::{LostWrites, Outcome, Repaired};

/// The number of ranges of lost writes that are listed. The last one stands for all the rest.
const MAX_RANGES: usize = 50;

/// Returns one line for each loss, the `further` findings, and a conclusion.
pub(super) fn lines(Repaired { damaged, lost, unknown_after, .. }: &Repaired, further: Vec<String>) -> Vec<String> {
    let of_key = |(key, outcome): &(_, Outcome)| match outcome {
        Outcome::Older(revision) => {
            format!("older: {key}: its newest value is lost; it is back at revision {revision}")
        }
        Outcome::FromBackup(revision) => format!("from backup: {key}: it is as it was written at revision {revision}"),
        Outcome::MaybeDeleted => format!("uncertain: {key}: it is kept, but may have been deleted"),
        _ => format!("lost: {key}"),
    };
    let mut lines: Vec<String> = damaged.iter().map(of_key).collect();
    let (listed, rest) = lost.split_at(lost.len().min(MAX_RANGES - 1));
    lines.extend(listed.chunks(1).chain([rest]).filter_map(writes));
    if !lost.is_empty() {
        lines.push(
            "The keys of the lost writes are unknown. Objects that they created are missing. Objects that they changed \
             or deleted are missing, or back at an earlier state."
                .to_owned(),
        );
    }
    lines.extend(further);
    match unknown_after {
        Some(last) => lines.push(format!(
            "The files do not show whether revision {last} was the last write. Any later ones are lost."
        )),
        None if lines.is_empty() => lines.push("No object was lost.".to_owned()),
        None => {}
    }
    lines
}

/// Describes one or more ranges of lost writes.
fn writes(ranges: &[LostWrites]) -> Option<String> {
    let (first, last) = (ranges.first()?, ranges.last()?);
    let (from, to) = (first.revisions.start(), last.revisions.end());
    let what = match ranges.len() {
        1 if from == to => format!("the write of revision {from}"),
        1 => format!("the writes of revisions {from} to {to}"),
        _ => format!("some of the writes of revisions {from} to {to}"),
    };
    let time = |word: &str, time: Option<SystemTime>| {
        let time = time.and_then(|time| Timestamp::try_from(time).ok());
        time.map(|time| format!(", {word} {time}")).unwrap_or_default()
    };
    Some(format!("lost: {what}{}{}", time("after", first.after), time("before", last.before)))
}
