//! Generated histories of restarts, bases, clock steps and losses, against a model that knows the true time.

use std::{collections::BTreeSet, time::Duration};

use proptest::{collection::vec, prelude::*};

use super::{FIRST, catalog, hour};
use crate::{
    names::{After, Base, ChainId, GenerationId, Hash, Jump, Moment, Name, Parent, Segment},
    restore::choice::{Target, choose},
    retention::{Window, plan},
    time::Time,
};

#[derive(Clone, Copy, Debug)]
enum Step {
    /// A write after this many hours.
    Write(u64),
    Restart,
    Base {
        keys: u32,
        unreadable: u64,
    },
    SetClock(i64),
    /// A clone of the disk starts, continues the chain, and is not heard of again.
    Clone,
    /// The destination loses the open chain's first object, and the server takes a base.
    Lose,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        20 => (1..6_u64).prop_map(Step::Write),
        6 => Just(Step::Restart),
        6 => Just(Step::Base { keys: 0, unreadable: 1 }),
        2 => (0..3_u32, 0..3_u64).prop_map(|(keys, unreadable)| Step::Base { keys, unreadable }),
        2 => prop_oneof![-40..0_i64, 1..40_i64].prop_map(Step::SetClock),
        1 => Just(Step::Clone),
        1 => Just(Step::Lose),
    ];
    vec(step, 0..40)
}

/// A state that was uploaded.
struct State {
    /// The true hour, and the moment by the server's clock.
    hour: u64,
    moment: Moment,
    /// The chains that its restore needs, the last of which has it.
    needs: Vec<ChainId>,
    base: (u32, u64),
}

#[derive(Default)]
struct Model {
    names: Vec<Name>,
    states: Vec<State>,
    hour: u64,
    clock: u64,
    clock_set: Time,
    /// Each hour that the clock has shown since it was set.
    shown: Vec<BTreeSet<u64>>,
    revision: u64,
    open: Vec<ChainId>,
    segments: u32,
    base: (u32, u64),
    cloned: BTreeSet<ChainId>,
    lost: BTreeSet<ChainId>,
}

impl Model {
    fn of(steps: &[Step]) -> Self {
        let open = vec![ChainId { generation: FIRST, number: 0 }];
        let mut model = Model { clock: 10_000, open, shown: vec![BTreeSet::new()], ..Model::default() };
        model.take(Step::Base { keys: 0, unreadable: 1 });
        steps.iter().for_each(|step| model.take(*step));
        model
    }

    fn chain(&self) -> ChainId {
        *self.open.last().unwrap()
    }

    fn moment(&self) -> Moment {
        Moment { revision: self.revision, time: hour(self.clock) }
    }

    fn take(&mut self, step: Step) {
        let (chain, hash) = (self.chain(), Hash::default());
        let next = ChainId { number: chain.number + 1, ..chain };
        match step {
            Step::Write(hours) => {
                self.shown.last_mut().unwrap().extend(self.clock..=self.clock + hours);
                (self.hour, self.clock, self.revision) = (self.hour + hours, self.clock + hours, self.revision + 1);
                self.segments += 1;
                self.names.push(Name::Segment(chain, Segment { number: self.segments, moment: self.moment(), hash }));
                self.states.push(State {
                    hour: self.hour,
                    moment: self.moment(),
                    needs: self.open.clone(),
                    base: self.base,
                });
                return;
            }
            Step::Restart => {
                let id = self.child(0);
                self.resume(id);
            }
            Step::Base { keys, unreadable } => {
                let moment = self.moment();
                self.names.push(Name::Base(next, Base { since: moment.time, moment, unreadable, keys, hash }));
                (self.open, self.segments, self.base) = (vec![next], 0, (keys, unreadable));
            }
            Step::SetClock(hours) => {
                let from = hour(self.clock);
                self.clock = self.clock.saturating_add_signed(hours);
                self.clock_set = hour(self.clock);
                self.shown.push(BTreeSet::new());
                // Two real jumps differ in their microseconds.
                self.names.push(Name::Clock(next, Jump { from: Time(from.0 + self.revision), to: self.clock_set }));
                self.resume(next);
            }
            Step::Clone => {
                let id = self.child(self.names.len() as u32);
                self.names.push(self.after(id));
                self.cloned.extend(self.open.iter().chain([&id]));
            }
            Step::Lose => {
                self.names.retain(|name| !matches!(name, Name::Base(id, _) | Name::After(id, _) if *id == chain));
                self.lost.insert(chain);
                self.take(Step::Base { keys: self.base.0, unreadable: self.base.1 });
            }
        }
        self.take(Step::Write(1));
    }

    fn child(&mut self, nonce: u32) -> ChainId {
        let parent = self.chain().generation;
        let generation = GenerationId { number: parent.number + 1, nonce, ..parent };
        self.names.push(Name::Parent(generation, Parent { generation: parent, moment: self.moment() }));
        ChainId { generation, number: 1 }
    }

    fn after(&self, id: ChainId) -> Name {
        Name::After(
            id,
            After { chain: self.chain(), segments: self.segments, moment: self.moment(), hash: Hash::default() },
        )
    }

    fn resume(&mut self, id: ChainId) {
        self.names.push(self.after(id));
        self.open.push(id);
        self.segments = 0;
    }

    /// Returns the states that can be restored without some chains.
    fn restorable(&self, gone: &BTreeSet<ChainId>) -> Vec<&State> {
        self.states
            .iter()
            .filter(|state| state.needs.iter().all(|id| !self.lost.contains(id) && !gone.contains(id)))
            .collect()
    }

    fn outdated(&self, hours: u64, now: Time, clock_set: Time) -> BTreeSet<ChainId> {
        let window = Window { length: Duration::from_secs(hours * 3600), now, clock_set };
        plan(&catalog(&self.names), self.chain().generation, None, window)
            .outdated
            .iter()
            .map(|chain| chain.id)
            .collect()
    }
}

proptest! {
    #[test]
    fn retention_keeps_what_is_needed(steps in steps(), hours in 1..40_u64, unsent_step in prop::option::of(0..20_000_u64)) {
        let model = Model::of(&steps);
        let outdated = match unsent_step {
            Some(clock) => model.outdated(hours, hour(clock), hour(clock)),
            None => model.outdated(hours, hour(model.clock), model.clock_set),
        };
        let worth = |states: Vec<&State>| {
            let recent: Vec<_> = states.iter().map(|it| it.hour).filter(|at| at + hours > model.hour).collect();
            let keys: BTreeSet<_> = states.iter().map(|it| it.base.0).collect();
            (recent, keys, states.iter().map(|it| it.base.1).min())
        };
        prop_assert_eq!(worth(model.restorable(&outdated)), worth(model.restorable(&BTreeSet::new())));
        prop_assert!(!model.lost.is_empty() || model.cloned.is_disjoint(&outdated));
    }

    #[test]
    fn retention_frees_the_rest(mut steps in steps(), hours in 1..40_u64) {
        steps.retain(|step| matches!(step, Step::Write(_) | Step::Restart | Step::Base { keys: 0, unreadable: 1 }));
        let model = Model::of(&steps);
        let outdated = model.outdated(hours, hour(model.clock), Time(0));
        let recent = model.states.iter().filter(|state| state.hour + hours >= model.hour);
        let needed: BTreeSet<_> = recent.flat_map(|state| &state.needs).collect();
        for id in model.states.iter().flat_map(|state| &state.needs) {
            prop_assert!(needed.contains(id) || outdated.contains(id), "{:?}", id);
        }
    }

    #[test]
    fn only_a_repeated_time_is_refused(mut steps in steps()) {
        steps.retain(|step| !matches!(step, Step::Lose));
        let model = Model::of(&steps);
        let (catalog, head) = (catalog(&model.names), Some(model.chain().generation));
        for State { moment, .. } in &model.states {
            let clock = moment.time.0 / hour(1).0;
            let count = model.shown.iter().filter(|hours| hours.contains(&clock)).count();
            for target in [Target::Time(moment.time), Target::Revision(moment.revision)] {
                let choice = choose(&catalog, head, target).unwrap();
                let is_repeated = target == Target::Time(moment.time) && (count > 1 || clock > model.clock);
                prop_assert_eq!(choice.is_ambiguous, is_repeated);
                let offered = if is_repeated { &choice.spans[..] } else { &choice.spans[..1] };
                prop_assert!(offered.iter().any(|span| (span.start.revision..=span.end.revision).contains(&moment.revision)));
            }
        }
    }
}
