//! Shrinks Unicode to the characters that one expression can tell apart.
//!
//! regex-automata matches bytes, so `\pL` becomes hundreds of states, and a counted repetition copies them all. But to
//! `\pL{512}`, a character is only a letter or not. With one symbol for each such kind of character, in both the
//! expression and the text, a class takes a few states. ASCII characters stand for themselves.

use std::collections::{BTreeSet, HashMap};

use regex_syntax::hir::{Class, ClassUnicode, ClassUnicodeRange, Hir, HirKind, Repetition};

/// The first code point after ASCII, and the first symbol.
const FIRST: u32 = 0x80;
/// Keeps the symbols below the surrogates.
const MAX_INTERVALS: usize = 50_000;
/// Bounds the work, which is the product of classes and intervals.
const MAX_STEPS: usize = 1 << 20;

/// Half-open ranges of code points beyond ASCII.
type Set = Vec<(u32, u32)>;

/// A map from characters to symbols.
pub(super) struct Alphabet {
    /// The first code point of each interval. No class of the expression divides an interval.
    starts: Vec<u32>,
    /// The symbol of each interval.
    symbols: Vec<char>,
    /// The first code point of each symbol. These ascend, so the symbols that begin in a range form a range too.
    firsts: Vec<u32>,
}

impl Alphabet {
    /// Returns an expression's alphabet, or `None` if it names only ASCII, or tells too many characters apart.
    pub(super) fn of(hir: &Hir) -> Option<Self> {
        let mut sets = BTreeSet::new();
        collect_sets(hir, &mut sets);
        let bounds = sets.iter().flatten().flat_map(|&(start, end)| [start, end]);
        let mut starts = BTreeSet::from([FIRST]);
        starts.extend(bounds);
        if starts.len() == 1 || starts.len() > MAX_INTERVALS {
            return None;
        }
        let starts = Vec::from_iter(starts);
        // The sets that contain each interval. Intervals in the same sets share a symbol.
        let mut containing = vec![Vec::new(); starts.len()];
        let mut steps = MAX_STEPS;
        for (index, set) in sets.iter().enumerate() {
            for &(start, end) in set {
                let covered = &mut containing[count_below(&starts, start)..count_below(&starts, end)];
                steps = steps.checked_sub(covered.len())?;
                covered.iter_mut().for_each(|sets| sets.push(index));
            }
        }
        let (mut known, mut symbols, mut firsts) = (HashMap::new(), Vec::new(), Vec::new());
        for (sets, start) in containing.into_iter().zip(&starts) {
            symbols.push(*known.entry(sets).or_insert_with(|| {
                firsts.push(*start);
                symbol(firsts.len() - 1)
            }));
        }
        Some(Alphabet { starts, symbols, firsts })
    }

    /// Replaces each character with its symbol.
    pub(super) fn translate_text(&self, text: &str) -> String {
        let symbol_of = |c: char| self.symbols[count_below(&self.starts, u32::from(c) + 1) - 1];
        text.chars().map(|c| if c.is_ascii() { c } else { symbol_of(c) }).collect()
    }

    /// Returns the expression that matches a translated text where `hir` matches the original. It has no captures.
    pub(super) fn translate(&self, hir: Hir) -> Hir {
        let all = |parts: Vec<Hir>| parts.into_iter().map(|part| self.translate(part)).collect();
        match hir.into_kind() {
            HirKind::Empty => Hir::empty(),
            HirKind::Look(look) => Hir::look(look),
            HirKind::Literal(text) => Hir::literal(self.translate_text(&String::from_utf8_lossy(&text.0)).into_bytes()),
            HirKind::Class(Class::Unicode(class)) => Hir::class(Class::Unicode(self.translate_class(&class))),
            HirKind::Class(ascii) => Hir::class(ascii),
            HirKind::Capture(capture) => self.translate(*capture.sub),
            HirKind::Repetition(old) => Hir::repetition(Repetition { sub: Box::new(self.translate(*old.sub)), ..old }),
            HirKind::Concat(parts) => Hir::concat(all(parts)),
            HirKind::Alternation(parts) => Hir::alternation(all(parts)),
        }
    }

    fn translate_class(&self, class: &ClassUnicode) -> ClassUnicode {
        let ascii = class.iter().take_while(|range| range.start().is_ascii());
        let mut ranges: Vec<_> = ascii.map(|r| ClassUnicodeRange::new(r.start(), r.end().min('\x7f'))).collect();
        for (start, end) in beyond_ascii(class) {
            let (start, end) = (count_below(&self.firsts, start), count_below(&self.firsts, end));
            if start < end {
                ranges.push(ClassUnicodeRange::new(symbol(start), symbol(end - 1)));
            }
        }
        ClassUnicode::new(ranges)
    }

    /// Returns its size on the heap, in bytes.
    pub(super) fn memory_usage(&self) -> usize {
        size_of::<u32>() * (self.starts.capacity() + self.symbols.capacity() + self.firsts.capacity())
    }
}

fn collect_sets(hir: &Hir, sets: &mut BTreeSet<Set>) {
    match hir.kind() {
        HirKind::Literal(text) => {
            let text = String::from_utf8_lossy(&text.0);
            sets.extend(text.chars().map(u32::from).filter(|&c| c >= FIRST).map(|c| vec![(c, c + 1)]));
        }
        HirKind::Class(Class::Unicode(class)) => {
            sets.insert(beyond_ascii(class).collect());
        }
        other => other.subs().iter().for_each(|part| collect_sets(part, sets)),
    }
}

fn beyond_ascii(class: &ClassUnicode) -> impl Iterator<Item = (u32, u32)> {
    let ranges = class.iter().filter(|range| !range.end().is_ascii());
    ranges.map(|range| (u32::from(range.start()).max(FIRST), u32::from(range.end()) + 1))
}

fn count_below(sorted: &[u32], bound: u32) -> usize {
    sorted.partition_point(|&code| code < bound)
}

fn symbol(index: usize) -> char {
    char::from_u32(FIRST + index as u32).expect("MAX_INTERVALS is below the surrogates")
}
