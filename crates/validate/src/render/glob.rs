//! The patterns by which Flux and Argo CD select files.

use regex_automata::meta::Regex;

/// What `*` stands for if it stays within one name.
pub(super) const IN_NAME: &str = "[^/]*";
/// What it stands for if it also matches slashes.
pub(super) const IN_PATH: &str = ".*";

/// Compiles a pattern in which `*` stands for `star`. Returns `None` if it is empty or malformed.
pub(super) fn glob(pattern: &str, star: &str) -> Option<Regex> {
    if pattern.is_empty() {
        return None;
    }
    let literal = |character: char| format!("\\x{{{:x}}}", u32::from(character));
    let (mut rest, mut expression, mut braces) = (pattern.chars(), String::new(), 0);
    while let Some(character) = rest.next() {
        match character {
            '*' if star == IN_NAME && rest.as_str().starts_with("*/") => {
                rest.nth(1);
                expression += "(?:.*/)?";
            }
            '*' if rest.as_str() == "*" => expression += IN_PATH,
            '*' => expression += star,
            '?' => expression += star.trim_end_matches('*'),
            '{' => {
                braces += 1;
                expression += "(?:";
            }
            ',' if braces > 0 => expression.push('|'),
            '}' if braces > 0 => {
                braces -= 1;
                expression.push(')');
            }
            '!' | '^' if expression.ends_with('[') => expression.push('^'),
            '[' | '-' | ']' => expression.push(character),
            '\\' => expression += &literal(rest.next()?),
            _ => expression += &literal(character),
        }
    }
    Regex::new(&format!("^(?:{expression})$")).ok()
}
