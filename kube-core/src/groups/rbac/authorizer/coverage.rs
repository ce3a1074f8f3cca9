//! Decides whether held rules grant everything that another rule does. Clients control the size of both sides, so lists
//! are sorted for binary search and the total work is bounded.

use std::{cell::Cell, collections::HashSet};

use apimachinery::Str;

use super::rule::{ALL, Rule, path_matches};

/// The budget for all queries of one [`Coverage`]: enough to compare about 2,000 rules with 2,000 others.
const MAX_STEPS: usize = 10_000_000;

/// Looking up a string costs one step, plus one for each multiple of this length.
const BYTES_PER_STEP: usize = 64;

/// Held rules, prepared for queries. It fails closed: once the budget is spent, only exact matches are covered.
pub(crate) struct Coverage<'a> {
    held: Vec<SortedRule<'a>>,
    /// Granting a rule exactly as it is held is free, so an aggregated role of any size can be passed on.
    exact: HashSet<&'a Rule>,
    steps: Cell<usize>,
}

struct SortedRule<'a> {
    verbs: Sorted<'a>,
    groups: Sorted<'a>,
    resources: Sorted<'a>,
    /// Subresources that are granted on every resource, as in `*/scale`.
    subresources: Sorted<'a>,
    names: Sorted<'a>,
    paths: &'a [Str],
}

struct Sorted<'a>(Vec<&'a str>);

impl<'a> Sorted<'a> {
    fn new(texts: impl Iterator<Item = &'a str>) -> Self {
        let mut texts: Vec<&str> = texts.collect();
        texts.sort_unstable();
        Sorted(texts)
    }

    fn has(&self, text: &str) -> bool {
        self.0.binary_search(&text).is_ok()
    }
}

impl<'a> SortedRule<'a> {
    fn new(rule: &'a Rule) -> Self {
        let sorted = |texts: &'a [Str]| Sorted::new(texts.iter().map(Str::as_str));
        SortedRule {
            verbs: sorted(&rule.verbs),
            groups: sorted(&rule.groups),
            resources: sorted(&rule.resources),
            subresources: Sorted::new(rule.resources.iter().filter_map(|resource| resource.strip_prefix("*/"))),
            names: sorted(&rule.names),
            paths: &rule.paths,
        }
    }

    fn has_resource(&self, resource: &str) -> bool {
        self.resources.has(ALL)
            || self.resources.has(resource)
            || resource.split_once('/').is_some_and(|(_, sub)| self.subresources.has(sub))
    }
}

impl<'a> Coverage<'a> {
    pub(crate) fn new(held: &'a [Rule]) -> Self {
        Coverage { held: held.iter().map(SortedRule::new).collect(), exact: held.iter().collect(), steps: Cell::new(0) }
    }

    /// Whether a single held rule grants everything in `rule`, which must not have both paths and resources.
    pub(crate) fn covers(&self, rule: &Rule) -> bool {
        self.exact.contains(rule) || self.held.iter().take_while(|_| self.charge("")).any(|own| self.grants(own, rule))
    }

    fn grants(&self, own: &SortedRule<'_>, rule: &Rule) -> bool {
        let includes = |held: &Sorted<'_>, wanted: &[Str]| held.has(ALL) || self.all(wanted, |text| held.has(text));
        if !rule.paths.is_empty() {
            let has_path = |path: &str| {
                own.paths.iter().take_while(|_| self.charge(path)).any(|pattern| path_matches(pattern, path))
            };
            return self.all(&rule.paths, has_path) && includes(&own.verbs, &rule.verbs);
        }
        self.all(&rule.resources, |resource| own.has_resource(resource))
            && (own.names.0.is_empty() || (!rule.names.is_empty() && self.all(&rule.names, |name| own.names.has(name))))
            && includes(&own.groups, &rule.groups)
            && includes(&own.verbs, &rule.verbs)
    }

    fn all(&self, wanted: &[Str], is_held: impl Fn(&str) -> bool) -> bool {
        wanted.iter().all(|text| self.charge(text) && is_held(text.as_str()))
    }

    /// Charges for one lookup of `text`, and returns whether the budget allows it.
    fn charge(&self, text: &str) -> bool {
        self.steps.set(self.steps.get().saturating_add(1 + text.len() / BYTES_PER_STEP));
        self.steps.get() <= MAX_STEPS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(items: &[&str]) -> Vec<Str> {
        items.iter().copied().map(Str::from).collect()
    }

    fn rule(verbs: &[&str], groups: &[&str], resources: &[&str], names: &[&str]) -> Rule {
        Rule {
            verbs: texts(verbs),
            groups: texts(groups),
            resources: texts(resources),
            names: texts(names),
            paths: Vec::new(),
        }
    }

    #[test]
    fn a_rule_covers_its_parts_and_no_more() {
        let check = |own: &Rule, other: &Rule, expect: bool| {
            let coverage = Coverage::new(std::slice::from_ref(own));
            assert_eq!(other.parts().iter().all(|part| coverage.covers(part)), expect, "{own} {other}");
        };
        let own = rule(&["get", "list"], &["", "apps"], &["pods", "*/status"], &[]);
        check(&own, &own, true);
        check(&own, &rule(&["get"], &["apps"], &["pods", "deployments/status"], &["a"]), true);
        check(&own, &rule(&["*"], &[""], &["pods"], &[]), false);
        check(&own, &rule(&["get"], &["*"], &["pods"], &[]), false);
        let named = rule(&["get"], &[""], &["pods"], &["a"]);
        check(&named, &rule(&["get"], &[""], &["pods"], &[]), false);
        check(&named, &named, true);
    }

    #[test]
    fn a_star_is_a_wildcard_in_paths_but_not_in_names() {
        let path = |verb: &str, path: &str| Rule { verbs: texts(&[verb]), paths: texts(&[path]), ..Rule::default() };
        let held = [path("get", "/api/*"), rule(&["get"], &[""], &["pods"], &["*"])];
        let coverage = Coverage::new(&held);
        assert!(coverage.covers(&path("get", "/api/v1")));
        assert!(!coverage.covers(&path("post", "/api/v1")));
        assert!(!coverage.covers(&path("get", "*")));
        assert!(!coverage.covers(&rule(&["get"], &[""], &["pods"], &["a"])));
    }

    #[test]
    fn long_lists_are_covered_until_the_budget_is_spent() {
        let names = (0..100_000).map(|i| Str::from(i.to_string())).collect();
        let held = [Rule { names, ..rule(&["get"], &[""], &["pods"], &[]) }];
        let coverage = Coverage::new(&held);
        let fewer = Rule { names: held[0].names[1..].to_vec(), ..held[0].clone() };
        assert!(coverage.covers(&fewer));
        coverage.steps.set(MAX_STEPS - 1000);
        assert!(!coverage.covers(&fewer));
        assert!(coverage.covers(&held[0]));
    }
}
