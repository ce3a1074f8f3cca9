//! The patterns by which Flux and Argo CD select files.
//!
//! They must match Go's: `?` and brackets stand for a character, and a backslash escapes in brackets too. The globset
//! crate differs in both, and would select other files without an error.

use regex_automata::meta::Regex;

/// What `*` and `?` may match.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Star {
    /// Anything but a slash. As a whole name, `**` stands for any number of directories.
    InName,
    /// Slashes too. `**` is then no different from `*`.
    InPath,
}

/// Compiles a pattern. Returns `None` if it is empty or malformed.
pub(super) fn glob(pattern: &str, star: Star) -> Option<Regex> {
    if pattern.is_empty() {
        return None;
    }
    let any = if star == Star::InName { "[^/]" } else { "." };
    let literal = |character: char| format!("\\x{{{:x}}}", u32::from(character));
    let (mut rest, mut expression, mut braces, mut previous) = (pattern.chars(), String::new(), 0, '/');
    while let Some(character) = rest.next() {
        match character {
            '*' => {
                let after = rest.as_str().trim_start_matches('*');
                let is_deep = star == Star::InName && after.len() < rest.as_str().len() && "/{,".contains(previous);
                rest = after.chars();
                match after.chars().next() {
                    Some('/') if is_deep => {
                        rest.next();
                        expression += "(?:.*/)?";
                        continue;
                    }
                    None | Some(',' | '}') if is_deep => expression += ".*",
                    _ => expression.extend([any, "*"]),
                }
            }
            '?' => expression += any,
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
        previous = character;
    }
    Regex::new(&format!("^(?:{expression})$")).ok()
}

#[cfg(test)]
mod tests {
    use super::{Star::*, *};

    #[test]
    fn patterns_match_as_in_go() {
        for (pattern, star, matched, other) in [
            ("apps/*", InName, "apps/é", "apps/a/b"),
            ("apps/**", InName, "apps/a/b", "apps"),
            ("a**", InName, "ab", "a/b"),
            ("d/***/a", InName, "d/e/f/a", "d/ea"),
            ("**/**/a", InName, "a", "ba"),
            ("**/a.{yml,yaml}", InName, "a.yml", "ba.yml"),
            ("**/a{,/**/*}", InName, "x/a/b/c", "x/ab"),
            ("**/a{,/**/*}", InName, "a", "b"),
            ("[!a-c]?\\*", InName, "dx*", "ax*"),
            ("?[é]", InName, "üé", "üüé"),
            ("[a\\-c\\]]", InName, "-", "b"),
            ("*.yaml", InPath, "a/b.yaml", "a.yml"),
            ("apps/**/c.json", InPath, "apps/a/b/c.json", "apps/c.json"),
            ("{a/*,b.yaml}", InPath, "a/b/c", "c/b.yaml"),
        ] {
            let glob = glob(pattern, star).expect(pattern);
            assert!(glob.is_match(matched) && !glob.is_match(other), "{pattern}");
        }
        assert!(["", "[a", "{a", "a\\"].iter().all(|pattern| glob(pattern, InName).is_none()));
    }
}
