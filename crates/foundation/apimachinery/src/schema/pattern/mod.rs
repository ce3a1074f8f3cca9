//! Regular expressions in Go's RE2 syntax, used by `pattern` in schemas and `matches()` in CEL.
//!
//! Creating a [`Regex`] only checks it. It is compiled by its first search, into a bounded cache that the whole process
//! shares, so the expressions of a request or of a stored object hold no more memory than their text.

mod alphabet;
mod cache;
pub(super) mod class;
pub(crate) mod parse;
pub(crate) mod program;

use std::{
    fmt,
    sync::{Arc, OnceLock, Weak},
};

use parking_lot::Mutex;
use regex_automata::meta;

pub use self::cache::DEFAULT_CACHE_BYTES;
use self::{
    cache::PROGRAMS,
    program::{Checked, Program},
};
use crate::Str;

/// A valid regular expression.
#[derive(Clone, Debug)]
pub struct Regex(Arc<Handle>);

#[derive(Debug)]
struct Handle {
    expression: Str,
    /// Its program while the cache has it, which saves a search the cache's lock.
    program: Mutex<Weak<Program>>,
}

/// A regular expression error, with the message of Go's regexp package: ``error parsing regexp: missing closing ]: `[a`
/// ``.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("error parsing regexp: {code}: `{expression}`")]
pub struct RegexError {
    /// Go's error code.
    pub code: &'static str,
    /// The offending part of the expression.
    pub expression: String,
}

impl Regex {
    /// Checks an expression. Differs: groups nest 250 deep at most (Go: 1000), and the size limits are lower.
    pub fn new(expression: &str) -> Result<Self, RegexError> {
        Self::check(expression)?;
        Ok(Regex(Arc::new(Handle { expression: expression.into(), program: Mutex::default() })))
    }

    /// Checks that an expression compiles, without compiling it.
    pub fn check(expression: &str) -> Result<(), RegexError> {
        let is_compiled = PROGRAMS.lock().get(expression).is_some();
        if is_compiled { Ok(()) } else { Checked::new(expression).map(drop) }
    }

    /// Returns whether the expression matches anywhere in `text`.
    pub fn is_match(&self, text: &str) -> bool {
        self.search(text, |program, scratch| program.is_match(scratch, text))
    }

    /// Returns the first `most` matches that do not overlap, like Go's `FindAllString`.
    pub fn find_all<'t>(&self, text: &'t str, most: usize) -> Vec<&'t str> {
        self.search(text, |program, scratch| program.find_all(scratch, text, most))
    }

    fn search<T>(&self, text: &str, search: impl FnOnce(&Program, &mut meta::Cache) -> T) -> T {
        let program = self.program(text);
        let (found, grown) = program.with_scratch(|scratch| search(&program, scratch));
        if grown > 0 {
            PROGRAMS.lock().charge(&self.0.expression, grown);
        }
        found
    }

    /// Returns the program for a search of `text`.
    fn program(&self, text: &str) -> Arc<Program> {
        let expression = &self.0.expression;
        let add = |compile: fn(Checked) -> Program| {
            let compiled = compile(Checked::new(expression).expect("`new` checked it"));
            PROGRAMS.lock().insert(expression, compiled)
        };
        // Held during compilation, so that concurrent searches wait for one result.
        let mut own = self.0.program.lock();
        if let Some(program) = own.upgrade().filter(|program| program.admits(text)) {
            return program;
        }
        let shared = PROGRAMS.lock().get(expression);
        let mut program = shared.unwrap_or_else(|| add(Checked::compile));
        if !program.admits(text) {
            program = add(Checked::compile_with_dfa);
        }
        *own = Arc::downgrade(&program);
        program
    }
}

/// Sets the bound on the memory of the process's compiled expressions, in bytes. It starts as [`DEFAULT_CACHE_BYTES`].
#[doc(hidden)]
pub fn set_cache_bytes(bytes: usize) {
    PROGRAMS.lock().capacity = bytes;
}

/// A regular expression that is checked on first use, once for all clones.
#[derive(Clone)]
pub struct Pattern {
    text: Str,
    compiled: Arc<OnceLock<Result<Regex, RegexError>>>,
}

impl Pattern {
    /// Creates a pattern from its source.
    pub fn new(text: Str) -> Self {
        Pattern { text, compiled: Arc::default() }
    }

    /// Returns the expression as written.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Returns the expression, if it is valid.
    pub fn regex(&self) -> Result<&Regex, &RegexError> {
        self.compiled.get_or_init(|| Regex::new(&self.text)).as_ref()
    }
}

impl fmt::Debug for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.text.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expressions_mean_what_they_mean_in_go() {
        let check = |expression: &str, matching: &[&str], other: &[&str]| {
            let regex = Regex::new(expression).unwrap_or_else(|e| panic!("{expression}: {e}"));
            matching.iter().for_each(|t| assert!(regex.is_match(t), "{expression} on {t:?}"));
            other.iter().for_each(|t| assert!(!regex.is_match(t), "{expression} on {t:?}"));
        };
        check("^[a-z]+-[0-9]{2}$", &["ab-12"], &["ab-123", "Ab-12", "ab-12\n"]);
        check("b+", &["abc"], &["ac"]);
        check(r"\d\w\s", &["1a "], &["٣a ", "1é ", "1a\u{a0}"]);
        check("^(?i)straße$", &["STRAßE", "straẞe"], &["strasse"]);
        check("^(?i:k)s$", &["Ks", "\u{212a}s"], &["KS"]);
        check("^a.c$", &["abc", "a☃c"], &["a\nc"]);
        check("(?s)^a.c$", &["a\nc"], &[]);
        check("(?m)^b$", &["a\nb\nc"], &["ab"]);
        check(r"^\Qa.b\E+$", &["a.bb"], &["axb"]);
        check(r"^[[:alpha:]_][^[:space:]]$", &["_x"], &["1x", "a "]);
        check("^[]a]$", &["]", "a"], &["b"]);
        check("^[a&&b]$", &["&", "a", "b"], &["c"]);
        check("^[[]$", &["["], &[]);
        check("^[a-]$", &["a", "-"], &["b"]);
        check("^a{,2}$", &["a{,2}"], &["aa"]);
        check("^a{2,}?$", &["aa", "aaa"], &["a"]);
        check(r"^\x41\x{1F600}\101\a$", &["A😀A\u{7}"], &[]);
        check(r"^\p{Greek}\pN\P{L}\p{^Lu}$", &["α1-a"], &["a1-a"]);
        check("^(|a|b)(?P<n>c)(?<m>d)$", &["cd", "acd"], &["d"]);
        check(r"\bfoo\b", &["a foo b", "éfooé"], &["afoo"]);
        check("", &["", "x"], &[]);
        check("^((a{1000}){0}b){2}$", &["bb"], &["ab"]);
        check("^[^a]$", &["\n", "b"], &["a"]);
        check("(?P<a>x)(?P<a>y)", &["xy"], &[]);
        check("^(?U)a+?$", &["aaa"], &["b"]);
        check(r"^\pl\p{uppercase letter}\p{GREEK}\p{ascii}\p{any}$", &["éAα-\n"], &["éaα-\n", "éAαé\n"]);
        check(r"^\p{Zl}\P{Zp}$", &["\u{2028}a"], &["\u{2028}\u{2029}"]);
        check(r"(?i)^\W[[:^alpha:]]$", &["-1"], &["k1", "-s"]);
        check(r"^[^\x{D800}-\x{DFFF}]\P{Cs}$|\x{D800}", &["\u{d7ff}\u{e000}"], &["a"]);
        check(r"^[a-\x{D900}]$", &["\u{d7ff}"], &["\u{e000}"]);
    }

    #[test]
    fn unicode_classes_repeat_fully() {
        for (class, member, other) in
            [(r"[\p{L}\p{N} ]", "語", "—"), (r"\PC", "😀", "\u{80}"), (r"(?i:\p{Lu})", "é", "1")]
        {
            let regex = Regex::new(&format!("^{class}{{0,1000}}$")).expect(class);
            assert!(regex.is_match(&member.repeat(1000)), "{class}");
            assert!(!regex.is_match(&member.repeat(1001)) && !regex.is_match(other), "{class}");
        }
        let words = Regex::new(r"\pL{2,900}").expect("valid");
        assert_eq!(words.find_all("😀日本語—é, Straße ab", 2), ["日本語", "Straße"]);
    }

    #[test]
    fn equal_expressions_share_and_outlive_eviction() {
        let [one, other] = ["^shared+$"; 2].map(|text| Regex::new(text).expect("valid"));
        assert!(PROGRAMS.lock().get("^shared+$").is_none(), "only a search compiles");
        assert!(Arc::ptr_eq(&one.program("a"), &other.program("a")));
        assert!(!one.program("a").has_dfa());
        (0..200).for_each(|_| assert!(one.is_match("shared")));
        assert!(other.program("a").has_dfa(), "much text is worth a DFA");
        assert!(Regex::new("^long+$").expect("valid").program(&"a".repeat(2000)).has_dfa());
        assert!(Regex::new("newer").expect("valid").is_match("newer"));
        PROGRAMS.lock().charge("^shared+$", 1 << 30);
        assert_eq!(one.0.program.lock().strong_count(), 0);
        assert!(one.is_match("sharedd") && !other.is_match("share"));
    }

    #[test]
    fn huge_expressions_are_refused() {
        for (part, times) in [("a{1000}", 600), (r"\pL{1000}", 200), ("|", 1 << 20)] {
            assert_eq!(Regex::check(&part.repeat(times)).expect_err(part).code, "expression too large");
        }
    }

    #[test]
    fn what_go_refuses_is_refused_in_its_words() {
        let check = |expression: &str, want: &str| {
            let error = Regex::new(expression).map(|_| expression).expect_err("refused");
            assert_eq!(Regex::check(expression), Err(error.clone()));
            assert_eq!(error.to_string(), format!("error parsing regexp: {want}"));
        };
        check("[a", "missing closing ]: `[a`");
        check("(a", "missing closing ): `(a`");
        check("a)", "unexpected ): `a)`");
        check("*a", "missing argument to repetition operator: `*`");
        check("(+)", "missing argument to repetition operator: `+`");
        check("a**", "invalid nested repetition operator: `**`");
        check("x{2}{3}", "invalid nested repetition operator: `{2}{3}`");
        check("a{1001}", "invalid repeat count: `{1001}`");
        check("a{2,1}", "invalid repeat count: `{2,1}`");
        check("(a{100}){100}", "invalid repeat count: `{100}`");
        check("[z-a]", "invalid character class range: `z-a`");
        check("[[:foo:]]", "invalid character class range: `[:foo:]`");
        check(r"\p{Nope}", r"invalid character class range: `\p{Nope}`");
        check(r"a\", "trailing backslash at end of expression: ``");
        check(r"\y", r"invalid escape sequence: `\y`");
        check(r"\8", r"invalid escape sequence: `\8`");
        check("(?=a)", "invalid or unsupported Perl syntax: `(?=`");
        check("(?x)a", "invalid or unsupported Perl syntax: `(?x`");
        check("(?P<n", "invalid named capture: `(?P<n`");
        check("(?<=a)", "invalid named capture: `(?<=a)`");
        check("(?<", "invalid or unsupported Perl syntax: `(?<`");
        check("(?i", "invalid or unsupported Perl syntax: `(?i`");
        check(r"\x{g}", r"invalid escape sequence: `\x{g`");
        check(r"\x{110000}", r"invalid escape sequence: `\x{110000`");
        check(r"\p{}", r"invalid character class range: `\p{}`");
    }
}
