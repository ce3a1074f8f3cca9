//! Decides which entries a cluster receives. In doubt it does, so that a mistake is an error.

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    path::{Path, PathBuf},
};

use apimachinery::{Value, fields::text, meta::Meta};

use super::{
    Walk,
    argo::is_application,
    glob::{Star, glob},
    is_deployer, is_kustomization,
    tree::{Tree, below},
    unit::{Unit, Unrendered, relative},
    values::{self, Values},
};
use crate::document::UNKNOWN;

/// A unit that nothing was known to name when it was found, and what it has led to.
pub(super) struct Entry {
    pub(super) unit: Unit,
    /// Whether it is made of files that the kustomization above them leaves out.
    pub(super) is_disabled: bool,
    has_kustomizations: bool,
    has_applications: bool,
    /// The parts of the units that its deployers name.
    pub(super) received: HashSet<PathBuf>,
    /// The patterns of paths that it may deploy in a way that cannot be followed.
    pub(super) possible: BTreeSet<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Standing {
    Deployed,
    /// No cluster receives it, so its errors are warnings.
    Leftover,
    /// A deployer has turned out to name it, and it is judged as that renders it.
    Superseded,
}

impl Entry {
    pub(super) fn new(unit: Unit, is_disabled: bool) -> Entry {
        let (has_kustomizations, has_applications, received, possible) = Default::default();
        Entry { unit, is_disabled, has_kustomizations, has_applications, received, possible }
    }

    /// Notes an object that it has led to, with the units that the object names.
    pub(super) fn note(&mut self, tree: &Tree, object: &Value, named: &[Result<Unit, Unrendered>]) {
        if self.unit.is_fragment {
            return;
        }
        if is_kustomization(object) {
            self.has_kustomizations = true;
            // A bootstrap that the repository does not show takes the subdirectories too.
            if self.unit.is_loose() {
                self.possible.insert(relative(&tree.root, &self.unit.directory));
            }
        } else if is_deployer(object) {
            self.has_applications = true;
        }
        let is_opaque = ["HelmRelease", "ResourceSet"].contains(&text(object, &["kind"]));
        if is_opaque || named.iter().any(|unit| matches!(unit, Err(Unrendered::Unknown(_)))) {
            self.possible.extend(possible_paths(tree, object));
        }
    }

    pub(super) fn is_of_flux(&self) -> bool {
        self.has_kustomizations || is_kustomization(&self.unit.owner)
    }

    fn has_deployers(&self) -> bool {
        self.has_kustomizations || self.has_applications
    }

    pub(super) fn is_bootstrap(&self) -> bool {
        is_kustomization(&self.unit.owner) && Meta::of(&self.unit.owner).name() == "flux-system"
    }
}

impl Walk<'_> {
    /// Marks the files that a kustomization of other deployers leaves out, if that was found only after them.
    pub(super) fn find_disabled(&mut self) {
        let lists = self.entries.iter().filter(|entry| entry.has_deployers() && !entry.unit.is_loose());
        let lists: HashSet<_> = lists.map(|entry| entry.unit.directory.clone()).collect();
        for entry in self.entries.iter_mut().filter(|entry| entry.unit.is_loose() && !entry.unit.is_fragment) {
            let above = self.builder.tree.kustomization_above(&entry.unit.directory);
            entry.is_disabled |= above.is_some_and(|above| lists.contains(above) && !entry.received.contains(above));
        }
    }

    /// Returns the standing of each entry.
    pub(super) fn standings(&self) -> Vec<Standing> {
        let (entries, tree) = (&self.entries, &self.builder.tree);
        if !self.request.units.is_empty() {
            return vec![Standing::Deployed; entries.len()];
        }
        let bootstraps: Vec<_> = entries.iter().filter(|entry| entry.is_bootstrap()).collect();
        let first = |entry| if self.is_start(entry, &bootstraps) { Standing::Deployed } else { Standing::Leftover };
        let mut standings: Vec<_> = entries.iter().map(first).collect();
        let deploys = |(entry, standing): (&Entry, &Standing)| {
            *standing == Standing::Deployed
                && (entry.has_deployers() || entry.is_bootstrap())
                && entry.received.iter().any(|part| part.starts_with(&tree.root))
        };
        // A deployer above the operand may name anything in it.
        let is_whole = self.request.directory == tree.root || !bootstraps.is_empty();
        if self.request.has_strict_leftovers || !is_whole || !entries.iter().zip(&standings).any(deploys) {
            standings.fill(Standing::Deployed);
        }
        self.add_possible(&mut standings);
        self.supersede(&mut standings);
        standings
    }

    /// Returns whether an entry is taken to be applied by hand, or by a tool outside the repository.
    fn is_start(&self, entry: &Entry, bootstraps: &[&Entry]) -> bool {
        let directory = &entry.unit.directory;
        match Values::of(&entry.unit) {
            Some(Values::Test) => true,
            Some(Values::Defaults) if !values::environments(&self.builder.tree, directory).is_empty() => false,
            _ if !entry.unit.owner.is_null() => true,
            _ if entry.is_disabled => false,
            _ if entry.has_kustomizations && !bootstraps.is_empty() => {
                bootstraps.iter().any(|other| are_peers(&other.unit.directory, directory))
            }
            _ => entry.has_deployers() && !self.is_passed_over(entry),
        }
    }

    /// Returns whether the kustomization above an entry deploys directories of Applications beside it, and so would
    /// deploy this one too if it were wanted.
    fn is_passed_over(&self, entry: &Entry) -> bool {
        let (tree, parent) = (&self.builder.tree, entry.unit.directory.parent());
        let Some(above) = parent.and_then(|parent| tree.kustomization_above(parent)) else { return false };
        let has_applications = |directory: &Path| {
            let mut documents = below(&tree.manifests, directory).flat_map(|file| &tree.sources[file].documents);
            documents.any(|document| is_application(&document.value))
        };
        let roots = self.entries.iter().filter(|root| root.unit.directory == above && !root.unit.is_loose());
        let mut named = roots.flat_map(|root| {
            root.received.iter().cloned().chain(root.possible.iter().map(|path| tree.root.join(path)))
        });
        entry.has_applications
            && !entry.has_kustomizations
            && named.any(|path| path.parent() == parent && path.is_dir() && has_applications(&path))
    }

    fn add_possible(&self, standings: &mut [Standing]) {
        let deployed = self.entries.iter().zip(&*standings).filter(|(_, standing)| **standing == Standing::Deployed);
        let (mut due, mut seen) = (Vec::from_iter(deployed.flat_map(|(entry, _)| &entry.possible)), HashSet::new());
        let root = &self.builder.tree.root;
        let paths: Vec<_> = self.entries.iter().map(|entry| relative(root, &entry.unit.directory)).collect();
        while let Some(pattern) = due.pop() {
            if !seen.insert(pattern) {
                continue;
            }
            let Some((exact, within)) = glob(pattern, Star::InPath).zip(glob(&format!("{pattern}/*"), Star::InPath))
            else {
                continue;
            };
            for ((entry, path), standing) in self.entries.iter().zip(&paths).zip(&mut *standings) {
                if *standing == Standing::Leftover
                    && !entry.is_disabled
                    && (exact.is_match(path) || within.is_match(path) && !self.is_passed_over(entry))
                {
                    *standing = Standing::Deployed;
                    due.extend(&entry.possible);
                }
            }
        }
    }

    fn supersede(&self, standings: &mut [Standing]) {
        let mut receivers: HashMap<_, Vec<_>> = HashMap::new();
        for (index, entry) in self.entries.iter().enumerate() {
            for part in &entry.received {
                receivers.entry(part).or_default().push(index);
            }
        }
        for (index, Entry { unit, .. }) in self.entries.iter().enumerate() {
            let covers =
                |other: &usize| *other != index && [Standing::Deployed, standings[index]].contains(&standings[*other]);
            let is_covered = |path: &PathBuf| receivers.get(path).is_some_and(|others| others.iter().any(covers));
            if unit.owner.is_null()
                && !unit.is_fragment
                && unit.flaws.is_empty()
                && unit.sources().iter().all(is_covered)
            {
                standings[index] = Standing::Superseded;
            }
        }
    }
}

/// Returns whether two paths differ in at most one name, as those of a repository's clusters do.
fn are_peers(one: &Path, other: &Path) -> bool {
    one.iter().count() == other.iter().count() && one.iter().zip(other).filter(|(one, other)| one != other).count() <= 1
}

/// Returns patterns for the paths of all sources within an object, such as those in a template or a chart's values.
pub(super) fn possible_paths(tree: &Tree, object: &Value) -> Vec<String> {
    let lines = text(object, &["spec", "resourcesTemplate"]).lines();
    let written = lines.filter_map(|line| line.trim().strip_prefix("path:"));
    let mut patterns: Vec<_> = written.map(|path| pattern(path.trim_matches([' ', '"', '\'']))).collect();
    let mut due = vec![object];
    while let Some(node) = due.pop() {
        due.extend(node.as_array().into_iter().flatten());
        due.extend(node.as_object().into_iter().flatten().map(|(_, member)| member));
        let may_be_own = node.str_at(&["repoURL"]).is_some_and(|url| url.contains('{') || !tree.is_foreign(url));
        if may_be_own || node.get("sourceRef").is_some() {
            patterns.extend(node.str_at(&["path"]).map(pattern));
        }
    }
    patterns
}

/// Puts `*` for all of a path from its first variable on.
fn pattern(path: &str) -> String {
    let path = path.trim_start_matches("./").trim_matches('/');
    let variable = ["{{", "<<", "${", UNKNOWN].iter().filter_map(|mark| path.find(mark)).min();
    variable.map_or_else(|| path.to_owned(), |at| format!("{}*", &path[..at]))
}
