//! The process's compiled expressions: one program for each text, and a bound on their memory.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use parking_lot::Mutex;

use super::program::Program;
use crate::Str;

/// The default bound on the memory of compiled expressions.
pub const DEFAULT_CACHE_BYTES: usize = 64 << 20;

/// Only this and running searches own programs, so eviction frees them.
pub(super) static PROGRAMS: Mutex<Programs> = Mutex::new(Programs::new(DEFAULT_CACHE_BYTES));

/// Programs by expression. The oldest goes first, so that a search need not record its use.
pub(super) struct Programs {
    entries: BTreeMap<Str, Entry>,
    oldest_first: VecDeque<Str>,
    bytes: usize,
    pub(super) capacity: usize,
}

struct Entry {
    program: Arc<Program>,
    bytes: usize,
}

impl Programs {
    const fn new(capacity: usize) -> Self {
        Programs { entries: BTreeMap::new(), oldest_first: VecDeque::new(), bytes: 0, capacity }
    }

    pub(super) fn get(&self, expression: &str) -> Option<Arc<Program>> {
        self.entries.get(expression).map(|entry| entry.program.clone())
    }

    /// Adds a program. Returns it, or one as good that another thread has added in the meantime.
    pub(super) fn insert(&mut self, expression: &Str, program: Program) -> Arc<Program> {
        if let Some(known) = self.get(expression).filter(|known| known.has_dfa() || !program.has_dfa()) {
            return known;
        }
        let program = Arc::new(program);
        match self.entries.insert(expression.clone(), Entry { program: program.clone(), bytes: 0 }) {
            Some(replaced) => self.bytes -= replaced.bytes,
            None => self.oldest_first.push_back(expression.clone()),
        }
        self.charge(expression, expression.len() + program.memory_usage());
        program
    }

    /// Notes that a program has grown, and evicts what no longer fits. The newest program always stays.
    pub(super) fn charge(&mut self, expression: &str, bytes: usize) {
        let Some(entry) = self.entries.get_mut(expression) else { return };
        entry.bytes += bytes;
        self.bytes += bytes;
        while self.bytes > self.capacity && self.entries.len() > 1 {
            let oldest = self.oldest_first.pop_front().and_then(|expression| self.entries.remove(&expression));
            self.bytes -= oldest.expect("both hold the same expressions").bytes;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{super::program::Checked, *};

    #[test]
    fn replaced_program_is_not_counted() {
        let mut programs = Programs::new(1 << 20);
        let checked = || Checked::new("a+b").expect("valid");
        for program in [checked().compile(), checked().compile_with_dfa(), checked().compile()] {
            programs.insert(&"a+b".into(), program);
        }
        let kept = programs.get("a+b").expect("it fits");
        assert!(kept.has_dfa());
        assert_eq!((programs.bytes, programs.oldest_first.len()), (3 + kept.memory_usage(), 1));
    }

    #[test]
    fn oldest_programs_are_freed() {
        let mut programs = Programs::new(1 << 20);
        let added = ["a", "b", "a", "c"]
            .map(|text| Arc::downgrade(&programs.insert(&text.into(), Checked::new(text).expect("valid").compile())));
        let alive = || added.each_ref().map(|program| program.strong_count() > 0);
        programs.charge("a", 600 << 10);
        assert_eq!(alive(), [true; 4]);
        programs.charge("b", 600 << 10);
        assert_eq!(alive(), [false, true, false, true]);
        programs.charge("c", 2 << 20);
        assert_eq!(alive(), [false, false, false, true]);
    }
}
