//! Finds the name that a misspelled one was meant to be.

use crate::go_text::quote;

/// Returns the known name that is nearest to `given`, if it is a likely misspelling of it: they differ in case, in
/// punctuation or by a few letters, or one begins with the other.
pub fn nearest<'a>(given: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let letters = |name: &str| name.to_lowercase().bytes().filter(u8::is_ascii_alphanumeric).collect::<Vec<_>>();
    let given = letters(given);
    let near = |name: &'a str| {
        let known = letters(name);
        let shorter = given.len().min(known.len());
        if given.len().abs_diff(known.len()) > 8 {
            return None;
        }
        let edits = distance(&given, &known);
        let abbreviates = shorter >= 4 && given[..shorter] == known[..shorter];
        (edits <= (shorter / 4).clamp(usize::from(shorter > 2), 2) || abbreviates).then_some((edits, name))
    };
    known.into_iter().filter_map(near).min().map(|(_, name)| name)
}

/// Returns `; did you mean "NAME"?` for the [`nearest`] name, or nothing.
pub fn suggestion<'a>(given: &str, known: impl IntoIterator<Item = &'a str>) -> String {
    nearest(given, known).map(|name| format!("; did you mean {}?", quote(name))).unwrap_or_default()
}

/// Counts the insertions, deletions, substitutions and swaps of neighbors that turn one text into the other.
fn distance(a: &[u8], b: &[u8]) -> usize {
    let mut rows: Vec<Vec<usize>> = vec![(0..=b.len()).collect()];
    for (i, x) in a.iter().enumerate() {
        let mut row = vec![i + 1];
        for (j, y) in b.iter().enumerate() {
            let edited = (rows[i][j] + usize::from(x != y)).min(rows[i][j + 1] + 1).min(row[j] + 1);
            let swapped = i > 0 && j > 0 && *x == b[j - 1] && a[i - 1] == *y;
            row.push(if swapped { edited.min(rows[i - 1][j - 1] + 1) } else { edited });
        }
        rows.push(row);
    }
    rows[a.len()][b.len()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn misspellings_are_matched() {
        let known = ["configuration", "defaults", "readonly", "user", "enforce", "enforce-version"];
        for (given, expect) in [
            ("default", Some("defaults")),
            ("config", Some("configuration")),
            ("readOnly", Some("readonly")),
            ("uesr", Some("user")),
            ("enforceVersion", Some("enforce-version")),
            ("other", None),
            ("", None),
        ] {
            assert_eq!(nearest(given, known), expect, "{given}");
        }
    }
}
