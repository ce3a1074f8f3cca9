//! The files that Flux leaves out of a source's artifact.
//!
//! The patterns are written as for git. Unlike git, Flux lets one include a file whose directory is excluded.

use std::path::{Path, PathBuf};

use regex_automata::meta::Regex;

use super::{
    glob::{Star, glob},
    tree::Tree,
};
use crate::kustomization::read_text;

/// These hold only for a source that has no pattern of its own.
const DEFAULTS: &str = "*.{jpg,jpeg,gif,png,wmv,flv,tar.gz,zip}
.{github,circleci}/
{.travis,.gitlab-ci,appveyor,.drone,codeship-services,codeship-steps,.goreleaser}.yml
{cloudbuild,.sops,.flux}.yaml";

pub(super) struct SourceIgnore(Vec<Pattern>);

struct Pattern {
    directory: PathBuf,
    /// Matches the way from there to a file.
    glob: Regex,
    excludes: bool,
}

impl SourceIgnore {
    /// Reads the `.sourceignore` files of a tree, and then a source's `ignore`.
    pub(super) fn new(tree: &Tree, ignore: &str) -> SourceIgnore {
        let files = tree.files().iter().filter(|file| file.ends_with(".sourceignore"));
        let mut files: Vec<_> =
            files.map(|file| tree.root.join(file)).filter(|file| tree.boundary.contains(file)).collect();
        files.sort_by_key(|file| file.components().count());
        let mut all = Vec::new();
        for file in files {
            all.extend(patterns(&file.with_file_name(""), &literal_braces(&read_text(&file).unwrap_or_default())));
        }
        all.extend(patterns(&tree.root, &literal_braces(ignore)));
        SourceIgnore(if all.is_empty() { patterns(&tree.root, DEFAULTS) } else { all })
    }

    pub(super) fn excludes(&self, file: &Path) -> bool {
        let matches = |pattern: &&Pattern| {
            file.strip_prefix(&pattern.directory).is_ok_and(|way| pattern.glob.is_match(&*way.to_string_lossy()))
        };
        self.0.iter().rfind(matches).is_some_and(|pattern| pattern.excludes)
    }
}

/// Git's patterns have no alternatives.
fn literal_braces(text: &str) -> String {
    text.replace('{', "\\{")
}

fn patterns(directory: &Path, text: &str) -> Vec<Pattern> {
    let parse = |line: &str| {
        let path = line.strip_prefix('!').unwrap_or(line);
        let above = if path.trim_end_matches('/').contains('/') { "" } else { "**/" };
        let below = if path.ends_with('/') { "/**/*" } else { "{,/**/*}" };
        let glob = glob(&format!("{above}{}{below}", path.trim_matches('/')), Star::InName)?;
        Some(Pattern { directory: directory.to_owned(), glob, excludes: path == line })
    };
    text.lines()
        .map(str::trim_end)
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
        .filter_map(parse)
        .collect()
}
