//! What `--generation` selects, and how branches are listed.

use proptest::{collection::vec, prelude::*};

use super::*;
use crate::{branches, restore::choice::choose_named};

/// Returns the generation whose newest state a name gives, and whether there is a warning.
fn newest(names: &[Name], id: GenerationId) -> Option<(GenerationId, bool)> {
    choose_named(&catalog(names), &id.to_string(), Target::Newest).ok().map(|it| (it.head, !it.warnings.is_empty()))
}

#[test]
fn name_outlives_its_generation() {
    let names = [link(THIRD, SECOND, 5, 5), chain(THIRD, 1, &[5, 6])].concat();
    assert_eq!([FIRST, SECOND].map(|id| newest(&names, id)), [Some((THIRD, false)); 2]);
    for unknown in [COPY, GenerationId { store: 0, ..FIRST }, GenerationId { number: 4, ..FIRST }] {
        assert_eq!(newest(&names, unknown), None);
    }
}

#[test]
fn name_before_clones_needs_a_choice() {
    let clone = |id| [link(id, FIRST, 2, 2), chain(id, 1, &[2, 3])].concat();
    let names = [chain(FIRST, 1, &[1, 2]), clone(SECOND), clone(COPY)].concat();
    assert_eq!([FIRST, COPY].map(|id| newest(&names, id)), [None, Some((COPY, false))]);
    assert!(choose_named(&catalog(&names), &FIRST.to_string(), Target::Revision(2)).is_ok());
}

#[test]
fn replaced_store_gets_a_warning() {
    let next = GenerationId { store: 0, ..SECOND };
    // After a restore, a rollback and a repair.
    for link in [link(next, FIRST, 2, 2), link(next, FIRST, 1, 1), Vec::new()] {
        let names = [chain(FIRST, 1, &[1, 2]), link, chain(next, 1, &[3])].concat();
        assert_eq!([FIRST, next].map(|id| newest(&names, id)), [Some((FIRST, true)), Some((next, false))]);
    }
}

proptest! {
    /// Each step restarts a store, or rolls one of its runs back into a new store.
    #[test]
    fn branches_match_their_history(
        stores in Just((0..20_u32).collect::<Vec<_>>()).prop_shuffle(),
        steps in vec((any::<prop::sample::Index>(), any::<bool>()), 1..14),
    ) {
        let first = GenerationId { store: stores[0], ..FIRST };
        // Each run has the hour at which it began, and the next.
        let (mut names, mut runs, mut parted) = (chain(first, 1, &[0, 1]), vec![(first, 0)], Vec::new());
        let last_run = |runs: &[(GenerationId, u64)], store| *runs.iter().rfind(|run| run.0.store == store).unwrap();
        let order = |names: &[Name]| branches::all(&catalog(names)).iter().map(|it| it.head.store).collect::<Vec<_>>();
        for (index, is_restart) in steps {
            let (before, now, (picked, began)) = (order(&names), 2 * runs.len() as u64, *index.get(&runs));
            let (parent, at, store) = if is_restart {
                let (last, began) = last_run(&runs, picked.store);
                (last, began + 1, picked.store)
            } else {
                parted.push((stores[runs.len()], picked.store, began));
                (picked, began, stores[runs.len()])
            };
            let id = GenerationId { store, number: parent.number + 1, nonce: 0 };
            names.extend([link(id, parent, at, at), chain(id, 1, &[now, now + 1])].concat());
            runs.push((id, now));
            prop_assert!(order(&names).iter().filter(|store| before.contains(store)).eq(&before));
        }
        let (live, order, lines) = (runs[runs.len() - 1].0.store, order(&names), listing::lines(&catalog(&names)));
        for (id, _) in &runs {
            prop_assert_eq!(newest(&names, *id), Some((last_run(&runs, id.store).0, id.store != live)));
        }
        let number = |store| order.iter().position(|it| *it == store).unwrap() + 1;
        for (store, from, at) in parted {
            let start = format!("Branch {}: parted from branch {} at {}", number(store), number(from), hour(at));
            let line = lines.iter().find(|line| line.starts_with(&start));
            prop_assert_eq!(line.map(|line| line.contains("most recently")), Some(store == live), "{:#?}", lines);
        }
    }
}
