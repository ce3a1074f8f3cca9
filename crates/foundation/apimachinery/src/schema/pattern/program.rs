//! Sizes, compiles and runs one expression.

use std::{
    borrow::Cow,
    sync::atomic::{AtomicUsize, Ordering},
};

use parking_lot::Mutex;
use regex_automata::{Input, meta, nfa::thompson::WhichCaptures, util::iter::Searcher};
use regex_syntax::{
    hir::{Class, Hir, HirKind},
    utf8::Utf8Sequences,
};

use super::{RegexError, alphabet::Alphabet, parse};

/// The size limit of an expression's automaton, since expressions come from clients.
const MAX_STATES: usize = 1 << 19;
/// An automaton of up to this many states is not worth the translation of each text.
const FEW_STATES: usize = 512;
/// The bytes that a program searches before it gets a DFA, which searches faster, but takes far longer to build.
const WORTH_A_DFA: usize = 1024;
const LAZY_DFA_BYTES: usize = 256 << 10;
/// What regex-automata leaves out of a program's size: its own structures.
const FIXED_BYTES: usize = 8 << 10;

/// A parsed expression that is known to compile.
pub(super) struct Checked {
    hir: Hir,
    /// The alphabet that `hir` is written in, if it is not Unicode.
    alphabet: Option<Alphabet>,
}

impl Checked {
    /// Checks an expression without expanding its repetitions.
    pub(super) fn new(expression: &str) -> Result<Self, RegexError> {
        let mut hir = parse::parse(expression)?;
        let alphabet = if states(&hir, FEW_STATES).is_some() { None } else { Alphabet::of(&hir) };
        if let Some(alphabet) = &alphabet {
            hir = alphabet.translate(hir);
        }
        match states(&hir, MAX_STATES) {
            Some(_) => Ok(Checked { hir, alphabet }),
            None => Err(RegexError { code: parse::TOO_LARGE, expression: expression.into() }),
        }
    }

    /// Compiles it for a few short texts, if it is small.
    pub(super) fn compile(self) -> Program {
        if states(&self.hir, FEW_STATES).is_none() {
            return self.compile_with_dfa();
        }
        let regex = build(&self.hir, config(WhichCaptures::Implicit).hybrid(false).auto_prefilter(false));
        Program { regex, alphabet: self.alphabet, searched: Some(AtomicUsize::new(0)), idle: Mutex::default() }
    }

    pub(super) fn compile_with_dfa(self) -> Program {
        let regex = build(&self.hir, config(WhichCaptures::Implicit));
        Program { regex, alphabet: self.alphabet, searched: None, idle: Mutex::default() }
    }
}

/// Estimates the states of an expression's automaton. Returns `None` if they exceed `limit`.
fn states(hir: &Hir, limit: usize) -> Option<usize> {
    let sum = |parts: &[Hir]| parts.iter().try_fold(0, |sum, part| Some(sum + states(part, limit - sum)?));
    let count = match hir.kind() {
        HirKind::Empty | HirKind::Look(_) => 1,
        HirKind::Literal(text) => text.0.len(),
        // Four transitions take the room of a state.
        HirKind::Class(Class::Bytes(class)) => 2 + class.ranges().len() / 4,
        HirKind::Class(Class::Unicode(class)) if class.is_ascii() => 2 + class.ranges().len() / 4,
        HirKind::Class(Class::Unicode(class)) => {
            let sequences = class.iter().flat_map(|range| Utf8Sequences::new(range.start(), range.end()));
            2 + sequences.take(limit).map(|sequence| sequence.len()).sum::<usize>()
        }
        HirKind::Capture(capture) => states(&capture.sub, limit)?,
        HirKind::Repetition(repeated) => {
            let copies = repeated.max.unwrap_or(repeated.min).max(1) as usize;
            1 + copies * states(&repeated.sub, limit)? + (copies - repeated.min as usize)
        }
        HirKind::Concat(parts) => sum(parts)?,
        HirKind::Alternation(parts) => 2 + sum(parts)?,
    };
    (count <= limit).then_some(count)
}

/// Returns the settings for a lazy DFA, without a limit on the expression's size.
pub(crate) fn config(captures: WhichCaptures) -> meta::Config {
    meta::Config::new()
        .which_captures(captures)
        .nfa_size_limit(None)
        .hybrid_cache_capacity(LAZY_DFA_BYTES)
        .onepass(false)
        .dfa(false)
}

pub(crate) fn build(hir: &Hir, config: meta::Config) -> meta::Regex {
    meta::Builder::new().configure(config).build_from_hir(hir).expect("only a size limit fails a build")
}

/// A compiled expression.
pub(super) struct Program {
    regex: meta::Regex,
    alphabet: Option<Alphabet>,
    /// The bytes searched so far, or `None` if it has a DFA.
    searched: Option<AtomicUsize>,
    /// The memory of finished searches. regex-automata has such a pool too, but does not tell its size.
    idle: Mutex<Vec<Scratch>>,
}

/// The memory of one search, which grows as the lazy DFA is built.
struct Scratch {
    cache: Box<meta::Cache>,
    /// The size that has been reported for it.
    bytes: usize,
}

impl Program {
    /// Returns its size before any search, in bytes.
    pub(super) fn memory_usage(&self) -> usize {
        FIXED_BYTES + self.regex.memory_usage() + self.alphabet.as_ref().map_or(0, Alphabet::memory_usage)
    }

    pub(super) fn has_dfa(&self) -> bool {
        self.searched.is_none()
    }

    /// Counts a search of `text`. Returns `false` if it should be left to a program with a DFA.
    pub(super) fn admits(&self, text: &str) -> bool {
        let Some(searched) = &self.searched else { return true };
        searched.fetch_add(text.len(), Ordering::Relaxed) + text.len() <= WORTH_A_DFA
    }

    /// Lends memory to a search. Returns its result, and the bytes by which the program has grown.
    pub(super) fn with_scratch<T>(&self, search: impl FnOnce(&mut meta::Cache) -> T) -> (T, usize) {
        let idle = self.idle.lock().pop();
        let mut scratch = idle.unwrap_or_else(|| Scratch { cache: Box::new(self.regex.create_cache()), bytes: 0 });
        let found = search(&mut scratch.cache);
        // Its vectors report their lengths, but grow by doubling.
        let bytes = (size_of::<meta::Cache>() + scratch.cache.memory_usage()).next_power_of_two();
        let grown = bytes.saturating_sub(scratch.bytes);
        scratch.bytes += grown;
        self.idle.lock().push(scratch);
        (found, grown)
    }

    pub(super) fn is_match(&self, scratch: &mut meta::Cache, text: &str) -> bool {
        self.regex.search_half_with(scratch, &Input::new(&*self.translate(text)).earliest(true)).is_some()
    }

    pub(super) fn find_all<'t>(&self, scratch: &mut meta::Cache, text: &'t str, most: usize) -> Vec<&'t str> {
        let symbols = self.translate(text);
        let searcher = Searcher::new(Input::new(&*symbols));
        let matches = searcher.into_matches_iter(|input| Ok(self.regex.search_with(scratch, input)));
        let matches = matches.infallible().take(most);
        if matches!(symbols, Cow::Borrowed(_)) {
            return matches.map(|found| &text[found.range()]).collect();
        }
        // Both texts have equally many characters, and the offsets ascend.
        let mut places = symbols.char_indices().zip(text.char_indices()).map(|(a, b)| (a.0, b.0)).peekable();
        let mut in_text = |offset: usize| {
            while places.next_if(|&(in_symbols, _)| in_symbols < offset).is_some() {}
            places.peek().map_or(text.len(), |&(_, in_text)| in_text)
        };
        matches.map(|found| &text[in_text(found.start())..in_text(found.end())]).collect()
    }

    fn translate<'t>(&self, text: &'t str) -> Cow<'t, str> {
        match &self.alphabet {
            Some(alphabet) if !text.is_ascii() => alphabet.translate_text(text).into(),
            _ => text.into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, sample::select};

    use super::*;

    fn expression() -> impl Strategy<Value = String> {
        let atoms =
            r"a é 語 \x{80} \x{81} . \p{Greek} \pN \P{Han} [^é] [a-ω] (?i:k) (?i:σ) [\x{D7FF}-\x{E000}] \W \b ^ $";
        let atom = select(atoms.split(' ').map(str::to_owned).collect::<Vec<_>>());
        atom.prop_recursive(3, 8, 2, |inner| {
            let (join, repeat) = (select(&["", "|"][..]), select(&["", "", "*", "+?", "?", "{1,2}"][..]));
            (inner.clone(), join, inner, repeat).prop_map(|(a, join, b, repeat)| format!("({a}{join}{b}){repeat}"))
        })
    }

    proptest! {
        #[test]
        fn translation_keeps_matches(
            expression in expression(),
            has_dfa in any::<bool>(),
            text in "[ak1 \n\u{7f}-\u{82}è-ê語Σςω-ϊ٣\u{212a}\u{d7ff}\u{e000}😀\u{10ffff}]{0,24}",
        ) {
            let mut hir = parse::parse(&expression).expect("valid");
            let original = build(&hir, config(WhichCaptures::All));
            let want: Vec<&str> = original.find_iter(&text).map(|found| &text[found.range()]).collect();
            let alphabet = Alphabet::of(&hir);
            if let Some(alphabet) = &alphabet {
                hir = alphabet.translate(hir);
            }
            let checked = Checked { hir, alphabet };
            let program = if has_dfa { checked.compile_with_dfa() } else { checked.compile() };
            let scratch = &mut program.regex.create_cache();
            prop_assert_eq!(program.is_match(scratch, &text), !want.is_empty());
            prop_assert_eq!(program.find_all(scratch, &text, usize::MAX), want);
        }
    }

    #[test]
    fn repeated_unicode_class_stays_small() {
        let bytes = Checked::new(r"^[\p{L}\p{N} ]{0,512}$").expect("valid").compile().memory_usage();
        assert!(bytes < 256 << 10, "{bytes}");
    }

    #[test]
    fn estimate_bounds_memory() {
        for part in ["a", "[acegikmoqsuwy]", ".", r"\pL\pN?", "(ab|c*)+", "(?i)straße", r"\b|$|x"] {
            let checked = Checked::new(&format!("^(?:{part}){{50,200}}")).expect("valid");
            let states = states(&checked.hir, MAX_STATES).expect("checked");
            let bytes = checked.compile_with_dfa().memory_usage() - FIXED_BYTES;
            assert!(bytes < 80 * states, "{part}: {bytes} bytes for {states} states");
        }
    }
}
