//! The values with which a chart is rendered if no deployer names any.

use std::{
    collections::HashSet,
    path::{Path, PathBuf},
};

use apimachinery::{Value, fields::text};

use super::{
    tree::Tree,
    unit::{Method, Release, Unit},
};
use crate::kustomization;

/// The directories of a chart that have values for environments.
const ENVIRONMENTS: [&str; 4] = ["env", "environments", "envs", "values"];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Values {
    Defaults,
    /// A file in `ci`, with which the chart's authors test it.
    Test,
    Environment,
}

impl Values {
    /// Returns those of a unit, if it is a chart that no deployer names.
    pub(super) fn of(unit: &Unit) -> Option<Values> {
        match &unit.method {
            Method::Helm(release) if unit.owner.is_null() => Some(match release.files.first() {
                None => Values::Defaults,
                Some(file) if file.starts_with(unit.directory.join("ci")) => Values::Test,
                Some(_) => Values::Environment,
            }),
            _ => None,
        }
    }
}

/// Returns the units of a chart: one with its defaults, and one for each file of other values.
pub(super) fn units(tree: &Tree, chart: &Path) -> Vec<Unit> {
    let about = kustomization::read(&tree.boundary, &chart.join("Chart.yaml")).unwrap_or_default();
    if text(&about, &["type"]) == "library" {
        return Vec::new();
    }
    let tests = tree.scan(&chart.join("ci"), &|_| false).into_iter().filter(|file| is_yaml(file));
    // A test's file is often a link to an environment's.
    let mut seen = HashSet::new();
    let files = tests.chain(environments(tree, chart)).filter(|file| seen.insert(tree.real(file.clone())));
    let all = [Vec::new()].into_iter().chain(files.map(|file| vec![file]));
    all.map(|files| Unit::new(chart, Method::Helm(Release { files, ..Release::default() }))).collect()
}

/// Returns files such as `values-live.yaml`, `live.values.yaml` and `values/live.yaml`.
pub(super) fn environments(tree: &Tree, chart: &Path) -> Vec<PathBuf> {
    let is_listed = |path: &Path| ENVIRONMENTS.iter().any(|name| path.starts_with(chart.join(name)));
    let mut files = tree.scan(chart, &is_listed);
    files.retain(|file| {
        let stem = file.file_stem().unwrap_or_default().to_string_lossy();
        let words: Vec<_> = stem.split(['-', '.', '_']).collect();
        is_yaml(file) && (is_listed(file) || words.len() > 1 && words.contains(&"values") && !words.contains(&"schema"))
    });
    files
}

pub(super) fn is_yaml(file: &Path) -> bool {
    file.extension().is_some_and(|end| end == "yaml" || end == "yml")
}

/// Returns whether a chart has only its defaults, and one of its templates prints a value that they leave unset.
/// Whoever installs it must then give that value. The sections of a deployer that do not affect its source do not count.
pub(super) fn prints_unset(tree: &Tree, unit: &Unit, template: &Path) -> bool {
    if Values::of(unit) != Some(Values::Defaults) || !template.starts_with(unit.directory.join("templates")) {
        return false;
    }
    let defaults = kustomization::read(&tree.boundary, &unit.directory.join("values.yaml")).unwrap_or_default();
    let (text, mut conditions) = (without_unrelated(&tree.text(template)), HashSet::new());
    for (action, _) in text.split("{{").filter_map(|rest| rest.split_once("}}")) {
        let words: Vec<_> =
            action.trim_matches('-').split_whitespace().map(|word| word.trim_matches(['$', '(', ')'])).collect();
        match words[..] {
            ["if" | "else" | "with", ..] => conditions.extend(words),
            [value] | [value, "|", "quote"] if !conditions.contains(value) => {
                if let Some(path) = value.strip_prefix(".Values.")
                    && defaults.at(&path.split('.').collect::<Vec<_>>()).is_none_or(Value::is_null)
                {
                    return true;
                }
            }
            _ => {}
        }
    }
    false
}

/// Returns a deployer's template without the sections that say nothing about what it renders.
fn without_unrelated(template: &str) -> String {
    const SECTIONS: [&str; 6] = ["annotations:", "destination:", "interval:", "labels:", "project:", "syncPolicy:"];
    let (mut kept, mut is_unrelated) = (String::new(), false);
    for line in template.lines() {
        let content = line.trim_start();
        if line.len() - content.len() <= 2 && content.starts_with(char::is_alphabetic) {
            is_unrelated = SECTIONS.iter().any(|section| content.starts_with(section));
        }
        if !is_unrelated || content.starts_with("{{") {
            kept.extend([line, "\n"]);
        }
    }
    kept
}
