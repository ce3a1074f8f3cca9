//! Which moments a listing offers, and which of them retention leaves. Times are in hours.

mod branches;
mod generated;

use std::{io::Read, ops::Range, time::Duration};

use anyhow::{Result, bail};
use bytes::Bytes;
use parking_lot::Mutex;

use crate::{
    catalog::Catalog,
    destination::Destination,
    names::{Base, ChainId, GenerationId, Hash, Moment, Name, Parent, Segment},
    restore::{
        choice::{Target, candidates, choose},
        listing,
    },
    retention::{self, Window, plan},
    time::Time,
    timeline::Timeline,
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

/// A destination that has only names.
struct Names(Mutex<Vec<Name>>);

impl Destination for Names {
    fn put(&self, name: &str, _: &mut dyn Read, _: u64) -> Result<()> {
        self.0.lock().push(Name::parse(name).unwrap());
        Ok(())
    }

    fn get(&self, name: &str, _: Range<u64>) -> Result<Option<Bytes>> {
        bail!("{name} has no content")
    }

    fn list(&self, _: &str, visit: &mut dyn FnMut(&str, u64)) -> Result<()> {
        self.0.lock().iter().for_each(|name| visit(&name.to_string(), 1));
        Ok(())
    }

    fn delete(&self, names: Vec<String>) -> Result<()> {
        let names: Vec<_> = names.iter().map(|name| Name::parse(name).unwrap()).collect();
        self.0.lock().retain(|name| !names.contains(name));
        Ok(())
    }
}

fn catalog(names: &[Name]) -> Catalog {
    Catalog::read(&Names(Mutex::new(names.to_vec())), "").unwrap()
}

fn times(catalog: &Catalog, head: GenerationId) -> Vec<(Time, Time)> {
    listing::times(&Timeline::of(catalog, head))
}

fn refusal(names: &[Name], at: Option<u64>) -> String {
    match choose(&catalog(names), None, at.map(hour).map_or(Target::Newest, Target::Time)) {
        Ok(choice) if choice.is_ambiguous => "ambiguous".to_owned(),
        Ok(_) => String::new(),
        Err(error) => error.to_string(),
    }
}

/// Applies a retention of ten hours.
fn retain(names: &mut Vec<Name>, head: GenerationId, now: u64) {
    let (catalog, destination) = (catalog(names), Names(Mutex::new(names.clone())));
    let plan =
        plan(&catalog, head, None, Window { length: Duration::from_secs(36_000), now: hour(now), clock_set: Time(0) });
    let due = plan.expire(hour(now), &|name| destination.put(name, &mut std::io::empty(), 0)).unwrap();
    plan.revive(&destination).unwrap();
    due.iter().for_each(|chain| retention::delete_chain(&destination, chain).unwrap());
    retention::delete_emptied(&destination, &catalog, head, &due).unwrap();
    *names = destination.0.into_inner();
}

#[test]
fn unannounced_step_is_ambiguous() {
    let mut slow = chain(SECOND, 1, &[2, 9]);
    if let Name::Base(_, base) = &mut slow[0] {
        base.moment.revision = 7;
    }
    let names = [chain(FIRST, 1, &[1, 4, 6]), link(SECOND, FIRST, 6, 6), slow].concat();
    assert_eq!([Some(1), Some(5), Some(8), None].map(|at| refusal(&names, at)), ["", "ambiguous", "", ""]);
}

#[test]
fn unrelated_stores_time_is_refused() {
    let repaired = GenerationId { store: 2, ..FIRST };
    let catalog = catalog(&[chain(FIRST, 1, &[5, 7]), chain(repaired, 1, &[2])].concat());
    assert_eq!([6, 8].map(|at| choose(&catalog, Some(repaired), Target::Time(hour(at))).is_ok()), [false, true]);
}

#[test]
fn repeated_time_of_unrelated_store_is_ambiguous() {
    let (repaired, later) = (GenerationId { store: 2, ..FIRST }, GenerationId { store: 2, ..SECOND });
    let mut slow = chain(later, 1, &[2, 12]);
    if let Name::Base(_, base) = &mut slow[0] {
        base.moment.revision = 10;
    }
    let names = [chain(FIRST, 1, &[5, 7]), chain(repaired, 1, &[8, 9]), link(later, repaired, 9, 9), slow];
    let catalog = catalog(&names.concat());
    let is_ambiguous = |head, at| choose(&catalog, Some(head), Target::Time(hour(at))).unwrap().is_ambiguous;
    assert_eq!([is_ambiguous(later, 6), is_ambiguous(later, 3), is_ambiguous(FIRST, 6)], [true, false, false]);
}

#[test]
fn disordered_history_has_several_candidates() {
    let history: Vec<_> = (1..).zip([5, 7, 2, 9]).map(|(revision, at)| Moment { revision, time: hour(at) }).collect();
    for (at, expected) in [(1, &[][..]), (3, &[3]), (6, &[1, 3]), (8, &[2, 3]), (9, &[4])] {
        let found: Vec<_> = candidates(&history, hour(at)).iter().map(|write| write.revision).collect();
        assert_eq!(found, expected, "{at}");
    }
}

#[test]
fn corrected_clock_revives_chains() {
    let all = [chain(FIRST, 1, &[1, 3]), chain(FIRST, 2, &[3, 5])].concat();
    let mut names = all.clone();
    retain(&mut names, FIRST, 1000);
    assert_ne!(names, all);
    retain(&mut names, FIRST, 6);
    assert_eq!(names, all);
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
fn start_without_a_base_is_no_branch() {
    let links = [link(COPY, FIRST, 2, 2), link(SECOND, FIRST, 2, 2), link(THIRD, SECOND, 3, 3)].concat();
    assert_eq!(catalog(&[chain(FIRST, 1, &[1, 2]), links.clone()].concat()).heads(), [FIRST]);
    assert_eq!(catalog(&[chain(FIRST, 1, &[1, 2]), links, chain(THIRD, 1, &[4])].concat()).heads(), [THIRD]);
}

#[test]
fn branches_need_a_choice_once_they_part() {
    let names = [chain(FIRST, 1, &[1, 3, 6]), link(SECOND, FIRST, 3, 3), chain(SECOND, 1, &[5, 7])].concat();
    assert_eq!(refusal(&names, Some(2)), "");
    for at in [Some(4), Some(5), None] {
        assert!(refusal(&names, at).contains("2 branches"), "{at:?}");
    }
    assert_eq!(times(&catalog(&names), SECOND), [(hour(1), hour(3)), (hour(5), hour(7))]);
}

#[test]
fn retention_keeps_its_window_and_deletes_in_two_steps() {
    let kept = [link(THIRD, SECOND, 5, 5), chain(THIRD, 1, &[5, 20]), chain(THIRD, 2, &[20])].concat();
    let all = [chain(FIRST, 1, &[1, 3]), link(SECOND, FIRST, 3, 3), chain(SECOND, 1, &[3, 5]), kept.clone()].concat();
    let mut names = all.clone();
    for _ in 0..2 {
        retain(&mut names, THIRD, 20);
        assert!(names.starts_with(&all));
        assert_eq!(times(&catalog(&names), THIRD), [(hour(5), hour(20))]);
    }
    retain(&mut names, THIRD, 21);
    assert_eq!(names, kept);
}

#[test]
fn retention_spares_other_stores_branches_and_better_bases() {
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
    let disowned = [child(SECOND, 3), vec![Name::Branch(SECOND)]].concat();
    for (id, rest) in [
        (SECOND, disowned),
        (restored, child(restored, 3)),
        (SECOND, child(SECOND, 2)),
        (SECOND, copied),
        changed(1, 0),
        changed(0, 1),
    ] {
        let all = [chain(FIRST, 1, &[1, 2, 3]), rest].concat();
        let mut names = all.clone();
        retain(&mut names, id, 100);
        assert_eq!(names, all);
    }
}
