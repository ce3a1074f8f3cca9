//! Regular expressions in Go's RE2 syntax, used by `pattern` in schemas and `matches()` in CEL.

pub(super) mod class;
mod parse;

use std::{
    fmt,
    sync::{Arc, OnceLock},
};

use regex_automata::meta;

use crate::Str;

/// The size limit of each compiled program, since patterns come from clients.
const PROGRAM_BYTES: usize = 16 << 20;
const CACHE_BYTES: usize = 256 << 10;

/// A compiled regular expression.
#[derive(Clone, Debug)]
pub struct Regex(meta::Regex);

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
    /// Compiles an expression. Differs: groups nest 250 deep at most (Go: 1000).
    pub fn new(expression: &str) -> Result<Self, RegexError> {
        let hir = parse::parse(expression)?;
        let config = meta::Config::new()
            .nfa_size_limit(Some(PROGRAM_BYTES))
            .onepass_size_limit(Some(CACHE_BYTES))
            .hybrid_cache_capacity(CACHE_BYTES)
            .dfa(false);
        let built = meta::Builder::new().configure(config).build_from_hir(&hir);
        built.map(Regex).map_err(|_| RegexError { code: "expression too large", expression: expression.into() })
    }

    /// Checks that an expression compiles, only parsing it where that suffices: only counted repetitions can blow up in
    /// size.
    pub fn check(expression: &str) -> Result<(), RegexError> {
        if expression.contains('{') { Self::new(expression).map(|_| ()) } else { parse::parse(expression).map(|_| ()) }
    }

    /// Returns whether the expression matches anywhere in `text`.
    pub fn is_match(&self, text: &str) -> bool {
        self.0.is_match(text)
    }

    /// Returns the underlying regex-automata regex.
    pub fn inner(&self) -> &meta::Regex {
        &self.0
    }
}

/// A regular expression that is compiled on first use, once for all clones.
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

    /// Returns the compiled expression.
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
