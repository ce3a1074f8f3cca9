//! Character classes of Go regular expressions.

use std::sync::LazyLock;

use regex_syntax::hir::{Class, ClassUnicode, ClassUnicodeRange, HirKind};

/// Builds a class from inclusive ranges.
pub(super) fn ranges(ranges: &[(char, char)]) -> ClassUnicode {
    ClassUnicode::new(ranges.iter().map(|&(a, b)| ClassUnicodeRange::new(a, b)))
}

/// Returns the class of all characters.
pub(super) fn any() -> ClassUnicode {
    ranges(&[('\0', char::MAX)])
}

const WORD: &[(char, char)] = &[('0', '9'), ('A', 'Z'), ('_', '_'), ('a', 'z')];

/// Returns the ASCII-only class for `\d`, `\s` or `\w`.
pub(super) fn perl(letter: char) -> Option<ClassUnicode> {
    Some(match letter {
        'd' => ranges(&[('0', '9')]),
        's' => ranges(&[('\t', '\n'), ('\x0c', '\r'), (' ', ' ')]),
        'w' => ranges(WORD),
        _ => return None,
    })
}

/// Returns a POSIX class such as `[:alpha:]`.
pub(super) fn posix(name: &str) -> Option<ClassUnicode> {
    Some(ranges(match name {
        "alnum" => &[('0', '9'), ('A', 'Z'), ('a', 'z')],
        "alpha" => &[('A', 'Z'), ('a', 'z')],
        "ascii" => &[('\0', '\x7f')],
        "blank" => &[('\t', '\t'), (' ', ' ')],
        "cntrl" => &[('\0', '\x1f'), ('\x7f', '\x7f')],
        "digit" => &[('0', '9')],
        "graph" => &[('!', '~')],
        "lower" => &[('a', 'z')],
        "print" => &[(' ', '~')],
        "punct" => &[('!', '/'), (':', '@'), ('[', '`'), ('{', '~')],
        "space" => &[('\t', '\r'), (' ', ' ')],
        "upper" => &[('A', 'Z')],
        "word" => WORD,
        "xdigit" => &[('0', '9'), ('A', 'F'), ('a', 'f')],
        _ => return None,
    }))
}

/// Returns the class for `\p{Name}`: a category, a script, `Any`, `ASCII` or `Assigned`. Case, spaces, hyphens and
/// underscores do not matter. Differs: Unicode's binary properties and the short names of scripts are known too.
pub(in crate::schema) fn unicode(name: &str) -> Option<ClassUnicode> {
    let name = name.replace([' ', '-', '_'], "").to_ascii_lowercase();
    if !name.bytes().all(|byte| byte.is_ascii_alphabetic()) {
        return None;
    }
    if matches!(name.as_str(), "cs" | "surrogate") {
        return Some(ClassUnicode::empty());
    }
    match regex_syntax::parse(&format!(r"\p{{{name}}}")).ok()?.into_kind() {
        HirKind::Class(Class::Unicode(class)) => Some(class),
        // Some categories have only one character.
        HirKind::Literal(literal) => str::from_utf8(&literal.0).ok()?.chars().next().map(|c| ranges(&[(c, c)])),
        _ => None,
    }
}

/// Returns the characters in an inclusive range of code points. Surrogates occur in no text, and are left out.
pub(super) fn code_points(low: u32, high: u32) -> ClassUnicode {
    let (low, high) = (char::from_u32(low).unwrap_or('\u{e000}'), char::from_u32(high).unwrap_or('\u{d7ff}'));
    ClassUnicode::new((low <= high).then(|| ClassUnicodeRange::new(low, high)))
}

/// Adds the other cases of a class's characters. regex-syntax visits every character of a range, so it gets only the few
/// thousand that have another case.
pub(super) fn fold_case(class: &mut ClassUnicode) {
    static CASED: LazyLock<ClassUnicode> =
        LazyLock::new(|| unicode("Changes_When_Casemapped").expect("a Unicode property"));
    if class.is_ascii() {
        return class.case_fold_simple();
    }
    let mut cased = class.clone();
    cased.intersect(&CASED);
    cased.case_fold_simple();
    class.union(&cased);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn folding_misses_no_character() {
        let mut uncased = unicode("Changes_When_Casemapped").expect("a Unicode property");
        uncased.negate();
        // Only the first two planes have scripts with cases.
        for c in uncased.iter().flat_map(|range| range.start()..=range.end().min('\u{1ffff}')) {
            let mut class = ranges(&[(c, c)]);
            class.case_fold_simple();
            assert_eq!(class.ranges(), [ClassUnicodeRange::new(c, c)]);
        }
    }
}
