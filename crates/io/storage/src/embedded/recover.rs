//! Recovers journaled writes that are missing from the database at startup.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{
    frame::Frame,
    journal::{SEGMENTS, frames, is_blank},
    memtable::Entry,
};
use crate::{Error, Revision};

/// The result of journal recovery.
#[derive(Debug, Default)]
pub(crate) struct Recovered {
    /// The consecutive entries missing from the database.
    pub(crate) entries: BTreeMap<Revision, Entry>,
    /// The highest segment number ever used.
    pub(crate) segment: u64,
    /// The highest revision that may have been issued.
    pub(crate) floor: Revision,
}

/// Reads a journal whose database is complete up to `applied`, given the revision in its note, if it has one.
///
/// Stops at the first missing frame that the database needs, normally the final one, which was still being written and
/// never acknowledged. If the note or any frame shows that more was durable, acknowledged data is corrupt and this
/// fails with [`Error::Corrupt`].
pub(crate) fn recover(
    store: u64,
    contents: &[Bytes; 2],
    applied: Revision,
    acknowledged: Option<Revision>,
) -> Result<Recovered, Error> {
    let mut segments = [0, 1].map(|file| (file, frames(store, &contents[file])));
    let heads = || segments.iter().flat_map(|(_, frames)| frames).map(|(_, frame)| frame.head);
    let durable = heads().map(|head| head.durable).chain(acknowledged).max().unwrap_or(0);
    let mut found = Recovered { segment: heads().map(|head| head.segment).max().unwrap_or(0), ..Recovered::default() };
    let zeroed = segments.iter().find(|(file, frames)| frames.is_empty() && is_blank(&contents[*file]));
    let zeroed = zeroed.filter(|_| acknowledged.is_some()).map(|(file, _)| SEGMENTS[*file]);
    for (_, frames) in &mut segments {
        let newest = frames.iter().map(|(_, frame)| frame.head.segment).max();
        frames.retain(|(_, frame)| Some(frame.head.segment) == newest);
    }
    segments.sort_by_key(|(_, frames)| frames.first().map(|(_, frame)| frame.head.segment));
    let all = segments.into_iter().flat_map(|(file, frames)| frames.into_iter().map(move |frame| (file, frame)));
    // The file and offset at which the next frame is expected.
    let (mut last, mut next) = (applied, (0, 0));
    for (file, (offset, Frame { head, entries, size })) in all {
        if head.first > last + 1 {
            if file != next.0 && offset > 0 {
                next = (file, 0);
            }
            break;
        }
        // A failed write may have left these revisions, which were then reissued.
        found.entries.split_off(&head.first);
        found.floor = found.floor.max(head.floor);
        found.entries.extend((head.first..).zip(entries).filter(|(revision, _)| *revision > applied));
        last = found.entries.last_key_value().map_or(applied, |(revision, _)| *revision);
        next = (file, offset + size);
    }
    let missing = format!("writes up to revision {durable} were acknowledged, and those after {last} are missing");
    Err(Error::Corrupt(match (zeroed, durable > last) {
        (None, false) => return Ok(found),
        (None, true) => format!("{}: the frame at byte {} is damaged: {missing}", SEGMENTS[next.0], next.1),
        (Some(name), true) => format!("{name} was overwritten with zeros: {missing}"),
        // The note is behind after a power loss.
        (Some(name), false) => {
            format!("{name} was overwritten with zeros: any writes after revision {last} are missing")
        }
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::embedded::{
        frame::{BLOCK, Head, encode, tests::entry},
        journal::SEGMENT,
    };

    const STORE: u64 = 77;

    /// A frame's segment, first revision, entry count and previously durable revision.
    struct Written(u64, Revision, usize, Revision);

    fn segment(frames: &[Written]) -> Vec<u8> {
        let (mut content, mut frame) = (Vec::new(), Vec::new());
        for Written(segment, first, count, durable) in frames {
            let head = Head { store: STORE, segment: *segment, first: *first, durable: *durable, floor: 0 };
            let entries: Vec<_> = (0..*count).map(|n| entry(&format!("/{segment}/{first}/{n}"), Some("v"))).collect();
            encode(&head, entries.iter(), &mut frame);
            content.extend_from_slice(&frame);
        }
        content.resize(SEGMENT, 0);
        content
    }

    fn revisions(one: &[u8], two: &[u8], applied: Revision) -> Result<(Vec<Revision>, u64), Error> {
        let contents = [Bytes::copy_from_slice(one), Bytes::copy_from_slice(two)];
        recover(STORE, &contents, applied, None).map(|found| (found.entries.into_keys().collect(), found.segment))
    }

    fn damage(content: &mut [u8], block: usize) {
        content[block * BLOCK + 60] ^= 1;
    }

    #[test]
    fn what_the_database_lacks_is_found_in_order() {
        let older = segment(&[Written(4, 2, 2, 1), Written(4, 4, 1, 3)]);
        let newer = segment(&[Written(5, 5, 3, 4)]);
        let check = |applied, expect: &[Revision]| {
            for (one, two) in [(&older, &newer), (&newer, &older)] {
                assert_eq!(revisions(one, two, applied).unwrap(), (expect.to_vec(), 5), "{applied}");
            }
        };
        check(1, &[2, 3, 4, 5, 6, 7]);
        check(5, &[6, 7]);
        check(7, &[]);
        assert_eq!(revisions(&segment(&[]), &segment(&[]), 9).unwrap(), (vec![], 0));
    }

    #[test]
    fn a_cut_last_frame_was_not_answered_and_damage_before_it_is_refused() {
        let frames = [Written(4, 2, 2, 1), Written(4, 4, 1, 3), Written(4, 5, 1, 4)];
        let other = segment(&[]);
        let mut cut = segment(&frames);
        damage(&mut cut, 2);
        assert_eq!(revisions(&cut, &other, 1).unwrap().0, [2, 3, 4]);
        for block in [0, 1] {
            let mut bad = segment(&frames);
            damage(&mut bad, block);
            let error = revisions(&bad, &other, 1).unwrap_err().to_string();
            assert!(error.contains(&format!("store.journal.0: the frame at byte {}", block * BLOCK)), "{error}");
            // Its contents are already in the database.
            assert!(revisions(&bad, &other, 4).is_ok());
        }
        let mut bad = segment(&frames);
        damage(&mut bad, 2);
        let error = revisions(&segment(&[Written(5, 6, 1, 5)]), &bad, 1).unwrap_err().to_string();
        assert!(error.contains("store.journal.1: the frame at byte 8192"), "{error}");
    }

    #[test]
    fn what_a_failed_write_left_counts_no_more_once_its_revisions_were_given_out_again() {
        let failed = segment(&[Written(4, 2, 2, 1), Written(4, 4, 3, 3)]);
        let next = segment(&[Written(5, 4, 1, 3)]);
        let contents = [Bytes::from(failed.clone()), Bytes::from(next)];
        let found = recover(STORE, &contents, 3, None).unwrap();
        assert_eq!(found.entries.values().map(|entry| &*entry.key).collect::<Vec<_>>(), ["/5/4/0"]);
        assert_eq!(revisions(&failed, &segment(&[]), 3).unwrap().0, [4, 5, 6]);
        assert_eq!(
            revisions(&failed, &segment(&[Written(5, 4, 0, 3)]), 3).unwrap().0.len(),
            0,
            "a frame that only says so"
        );
    }

    #[test]
    fn damage_to_checkpointed_frames_is_harmless() {
        let mut content = segment(&[Written(4, 2, 1, 1), Written(4, 3, 1, 2), Written(4, 4, 1, 3)]);
        damage(&mut content, 1);
        assert_eq!(revisions(&content, &segment(&[]), 3).unwrap().0, [4]);
    }

    #[test]
    fn the_note_proves_the_last_frame() {
        let mut content = segment(&[Written(4, 2, 1, 1), Written(4, 3, 1, 2)]);
        damage(&mut content, 1);
        let used = [Bytes::from(content), Bytes::from(segment(&[Written(3, 1, 0, 1)]))];
        assert_eq!(recover(STORE, &used, 1, Some(2)).unwrap().entries.len(), 1);
        let error = recover(STORE, &used, 1, Some(3)).unwrap_err().to_string();
        assert!(error.contains("store.journal.0: the frame at byte 4096"), "{error}");
        let error = recover(STORE, &[used[0].clone(), segment(&[]).into()], 1, Some(2)).unwrap_err().to_string();
        assert!(error.contains("store.journal.1 was overwritten with zeros"), "{error}");
    }

    #[test]
    fn frames_that_were_not_synced_may_be_lost_in_any_order() {
        let mut relaxed =
            segment(&[Written(4, 2, 1, 1), Written(4, 3, 1, 1), Written(4, 4, 1, 1), Written(4, 5, 1, 1)]);
        damage(&mut relaxed, 1);
        assert_eq!(revisions(&relaxed, &segment(&[]), 1).unwrap().0, [2]);
    }

    #[test]
    fn a_segments_old_frames_behind_its_new_ones_are_not_read() {
        let mut content = segment(&[Written(6, 9, 1, 8)]);
        let old = segment(&[Written(4, 2, 1, 1), Written(4, 3, 1, 2)]);
        content[BLOCK..2 * BLOCK].copy_from_slice(&old[BLOCK..2 * BLOCK]);
        assert_eq!(revisions(&content, &segment(&[]), 8).unwrap(), (vec![9], 6));
    }
}
