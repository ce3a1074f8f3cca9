//! Which moments a listing offers, and which of them retention leaves. Times are in hours.

use std::time::Duration;

use super::{choice::choose, listing::times};
use crate::{
    catalog::Catalog,
    names::{Base, ChainId, GenerationId, Hash, Moment, Name, Parent, Segment},
    retention::plan,
    time::Time,
};

const FIRST: GenerationId = GenerationId { store: 1, number: 1, nonce: 0 };
const SECOND: GenerationId = GenerationId { number: 2, ..FIRST };
const THIRD: GenerationId = GenerationId { number: 3, ..FIRST };
const COPY: GenerationId = GenerationId { nonce: 1, ..SECOND };

fn hour(hour: u64) -> Time {
    Time(hour * 3_600_000_000)
}

/// Returns a chain with a base at the first hour and a segment at each other. Revisions equal hours.
fn chain(generation: GenerationId, number: u32, hours: &[u64]) -> Vec<Name> {
    let (id, hash) = (ChainId { generation, number }, Hash::of(b""));
    let name = |(number, at): (u32, &u64)| match (Moment { revision: *at, time: hour(*at) }) {
        moment if number == 0 => Name::Base(id, Base { since: moment.time, moment, unreadable: 0, keys: 0, hash }),
        moment => Name::Segment(id, Segment { number, moment, hash }),
    };
    (0..).zip(hours).map(name).collect()
}

fn link(child: GenerationId, generation: GenerationId, revision: u64, at: u64) -> Vec<Name> {
    vec![Name::Parent(child, Parent { generation, moment: Moment { revision, time: hour(at) } })]
}

fn catalog(names: &[Name]) -> Catalog {
    let mut catalog = Catalog::default();
    for name in names {
        assert_eq!(Name::parse(&name.to_string()), Some(*name));
        catalog.add(&name.to_string(), 1);
    }
    catalog
}

fn refusal(names: &[Name], at: Option<u64>) -> String {
    choose(&catalog(names), None, at.map(hour)).err().map(|error| error.to_string()).unwrap_or_default()
}

/// Applies a retention of ten hours.
fn retain(names: &mut Vec<Name>, generation: GenerationId, number: u32, now: u64) {
    let plan = plan(&catalog(names), ChainId { generation, number }, hour(now), Duration::from_secs(36_000));
    names.extend(plan.expire.iter().map(|chain| Name::Expired(*chain, hour(now))));
    names.retain(|name| !plan.delete.concat().contains(name));
}

#[test]
fn idle_time_is_no_gap_but_a_lost_end_is() {
    let with = |last| [chain(FIRST, 1, &[1, 2]), link(SECOND, FIRST, last, 8), chain(SECOND, 1, &[8, 9])].concat();
    assert_eq!(times(&catalog(&with(2)), SECOND), [(hour(1), hour(9))]);
    assert_eq!(refusal(&with(2), Some(5)), "");
    assert_eq!(times(&catalog(&with(3)), SECOND), [(hour(1), hour(2)), (hour(8), hour(9))]);
    assert!(refusal(&with(3), Some(5)).ends_with(&format!("--at={} or --at={}", hour(2), hour(8))));
    assert!(refusal(&with(3), Some(0)).contains("before the earliest"));
}

#[test]
fn start_without_a_base_is_no_fork() {
    let links = [link(COPY, FIRST, 2, 2), link(SECOND, FIRST, 2, 2), link(THIRD, SECOND, 3, 3)].concat();
    assert_eq!(catalog(&[chain(FIRST, 1, &[1, 2]), links.clone()].concat()).heads(), [FIRST]);
    assert_eq!(catalog(&[chain(FIRST, 1, &[1, 2]), links, chain(THIRD, 1, &[4])].concat()).heads(), [THIRD]);
}

#[test]
fn forks_need_a_choice_once_they_part() {
    let names = [chain(FIRST, 1, &[1, 3, 6]), link(SECOND, FIRST, 3, 3), chain(SECOND, 1, &[5, 7])].concat();
    assert_eq!(refusal(&names, Some(2)), "");
    for at in [Some(4), Some(5), None] {
        assert!(refusal(&names, at).contains("2 forks"), "{at:?}");
    }
    assert_eq!(times(&catalog(&names), SECOND), [(hour(1), hour(3)), (hour(5), hour(7))]);
}

#[test]
fn retention_keeps_its_window_and_deletes_in_two_steps() {
    let kept = [link(THIRD, SECOND, 5, 5), chain(THIRD, 1, &[5, 20]), chain(THIRD, 2, &[20])].concat();
    let all = [chain(FIRST, 1, &[1, 3]), link(SECOND, FIRST, 3, 3), chain(SECOND, 1, &[3, 5]), kept.clone()].concat();
    let mut names = all.clone();
    retain(&mut names, THIRD, 3, 20);
    assert_eq!(names, all, "the newest chain is not listed");
    for _ in 0..2 {
        retain(&mut names, THIRD, 2, 20);
        assert!(names.starts_with(&all));
        assert_eq!(times(&catalog(&names), THIRD), [(hour(5), hour(20))]);
    }
    retain(&mut names, THIRD, 2, 21);
    assert_eq!(names, kept);
}

#[test]
fn retention_spares_other_stores_forks_and_better_bases() {
    let restored = GenerationId { store: 2, ..SECOND };
    let child = |id, from| [link(id, FIRST, from, from), chain(id, 1, &[5])].concat();
    let changed = |unreadable, keys| {
        let mut names = child(SECOND, 3);
        if let Name::Base(_, base) = &mut names[1] {
            *base = Base { unreadable, keys, ..*base };
        }
        (SECOND, names)
    };
    let copied = [child(SECOND, 3), child(COPY, 3)].concat();
    for (id, rest) in
        [(restored, child(restored, 3)), (SECOND, child(SECOND, 2)), (SECOND, copied), changed(1, 0), changed(0, 1)]
    {
        let all = [chain(FIRST, 1, &[1, 2, 3]), rest].concat();
        let mut names = all.clone();
        retain(&mut names, id, 1, 100);
        assert_eq!(names, all);
    }
}
