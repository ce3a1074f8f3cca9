//! The patterns by which Flux and Argo CD select files.

use globset::{GlobBuilder, GlobSet};

/// What `*` and `?` may match.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Star {
    /// Anything but a slash. `**` stands for any number of directories.
    InName,
    /// Slashes too. `**` is then no different from `*`.
    InPath,
}

/// Compiles a pattern. Returns `None` if it is empty or malformed.
pub(super) fn glob(pattern: &str, star: Star) -> Option<GlobSet> {
    if pattern.is_empty() {
        return None;
    }
    let mut pattern = pattern.to_owned();
    while star == Star::InPath && pattern.contains("**") {
        pattern = pattern.replace("**", "*");
    }
    let glob =
        GlobBuilder::new(&pattern).literal_separator(star == Star::InName).empty_alternates(true).build().ok()?;
    // A single glob's matcher would panic at a pattern that is too large.
    GlobSet::new([glob]).ok()
}

#[cfg(test)]
mod tests {
    use super::{Star::*, *};

    #[test]
    fn stars_cross_slashes_only_where_they_may() {
        for (pattern, star, matched, other) in [
            ("apps/*", InName, "apps/é", "apps/a/b"),
            ("apps/**", InName, "apps/a/b", "apps"),
            ("**/a.{yml,yaml}", InName, "a.yml", "ba.yml"),
            ("**/a{,/**/*}", InName, "x/a/b/c", "x/ab"),
            ("**/a{,/**/*}", InName, "a", "b"),
            ("[!a-c]?\\*", InName, "dx*", "ax*"),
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
