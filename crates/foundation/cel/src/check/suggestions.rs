//! Reports undeclared names, with the declared ones that cel-go suggests in their place.

use apimachinery::compatibility::Change;

use super::Checker;
use crate::{
    syntax::{Offset, SHOWN_ISSUES},
    types::Type,
};

/// The names that cel-go knows besides an environment's variables and functions: types, macros, and the old form of
/// the operator `in`.
const BUILT_IN: [&str; 25] = [
    "bool",
    "bytes",
    "double",
    "google.protobuf.Duration",
    "google.protobuf.Timestamp",
    "int",
    "list",
    "map",
    "null_type",
    "string",
    "type",
    "uint",
    "all",
    "exists",
    "existsOne",
    "exists_one",
    "filter",
    "has",
    "optFlatMap",
    "optMap",
    "transformList",
    "transformMap",
    "transformMapEntry",
    "in",
    "cel.@mapInsert",
];

impl Checker<'_> {
    /// Reports a name that is not declared.
    pub(super) fn undeclared(&mut self, at: Offset, name: &str) -> Type {
        if Change::CELNameSuggestions.applies() {
            let similar = self.similar_names(name);
            self.complain(at, message(name, &similar));
        } else {
            self.complain(at, format!("undeclared reference to '{name}' (in container '')"));
        }
        Type::Error
    }

    /// Reports a dotted name as a whole if no prefix of it is declared, and it resembles a name that is. Returns whether
    /// it did. Otherwise, the name is checked part by part.
    pub(super) fn report_misspelled(&mut self, at: Offset, name: &str) -> bool {
        let mut prefixes = name.match_indices('.').map(|(end, _)| &name[..end]).chain([name]);
        if prefixes.any(|prefix| self.lookup(prefix).is_some()) || !Change::CELNameSuggestions.applies() {
            return false;
        }

        let similar = self.similar_names(name);
        if !similar.is_empty() {
            self.complain(at, message(name, &similar));
        }
        !similar.is_empty()
    }

    /// Returns the name itself if it is known, or else up to two that are closest to it, or else that begin with it.
    fn similar_names(&self, name: &str) -> Vec<String> {
        if self.issues.len() >= SHOWN_ISSUES {
            return Vec::new();
        }
        let mut known = self.env.names();
        known.extend(BUILT_IN);
        known.extend((!self.env.dialect.lacks_lists).then_some("sortBy"));
        known.extend(self.env.dialect.bindings.then_some("bind"));
        if known.contains(&name) {
            return vec![name.to_owned()];
        }

        let is_dotted = name.contains('.');
        known.retain(|other| other.contains('.') == is_dotted);
        known.sort_unstable_by_key(|other| (other.len(), *other));
        known.dedup();

        let tolerance = match name.len() {
            ..=3 => 1,
            4..=8 => 2,
            length => length / 3,
        };
        let distance = |other: &str| edit_distance(name.as_bytes(), other.as_bytes());
        match known.iter().filter_map(|other| distance(other)).min().filter(|least| *least <= tolerance) {
            Some(least) => known.retain(|other| distance(other) == Some(least)),
            None => known.retain(|other| name.len() >= 2 && other.starts_with(name)),
        }
        known.into_iter().take(2).map(str::to_owned).collect()
    }
}

fn message(name: &str, similar: &[String]) -> String {
    let suggestion = match similar {
        [only] if only != name => format!(" (did you mean '{only}'?)"),
        [first, second] => format!(" (did you mean '{first}' or '{second}'?)"),
        _ => String::new(),
    };
    format!("undeclared reference to '{name}'{suggestion}")
}

/// Counts the insertions, deletions, substitutions and swaps that turn one name into another. It has the shortcuts of
/// cel-go's `EditDistance`, which decide what is suggested, and is `None` where that gives up.
fn edit_distance(from: &[u8], to: &[u8]) -> Option<usize> {
    let longer = from.len().max(to.len());
    let shorter = from.len().min(to.len());
    if longer >= 16 && longer * 2 >= shorter * 3 {
        return Some(longer - shorter);
    }

    // `rows[i][j]` is the distance between the first `i` bytes of `from` and the first `j` of `to`.
    let mut rows: Vec<Vec<usize>> = vec![(0..=to.len()).collect()];
    for i in 1..=from.len() {
        let mut row = vec![i];
        for j in 1..=to.len() {
            let substituted = rows[i - 1][j - 1] + usize::from(from[i - 1] != to[j - 1]);
            let mut least = substituted.min(rows[i - 1][j] + 1).min(row[j - 1] + 1);
            if i > 1 && j > 1 && from[i - 1] == to[j - 2] && from[i - 2] == to[j - 1] {
                least = least.min(rows[i - 2][j - 2] + 1);
            }
            row.push(least);
        }
        if row.iter().all(|distance| *distance > longer / 3) {
            return None;
        }
        rows.push(row);
    }
    Some(rows[from.len()][to.len()])
}
