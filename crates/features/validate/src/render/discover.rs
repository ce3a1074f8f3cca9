//! Finds the entries of a tree: the units that nothing names. Those that hold deployers come first, so that what they
//! deploy is rendered with their patches and values, and not by itself.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap, HashSet},
    path::{Path, PathBuf},
};

use apimachinery::{Value, codec::yaml, fields::text};

use super::{
    Walk,
    build::Builder,
    flux, is_deployer, is_kustomization,
    tree::{Tree, below, parts},
    unit::{Method, Unit},
    values::{self, Values},
};
use crate::{
    input::{InputError, SkipReason},
    kustomization::{self, Role},
    outcome::{Outcome, Severity},
};

/// By file, the units that its deployers name as they are written, each with its parts.
type References = BTreeMap<PathBuf, Vec<(Unit, BTreeSet<PathBuf>)>>;

impl Walk<'_> {
    pub(super) fn discover(&mut self) -> Result<(), InputError> {
        let boundary = self.request.renderer.boundary;
        let files = self.builder.tree.kustomizations.iter().filter_map(|directory| kustomization::file_in(directory));
        let named: HashMap<_, _> = files
            .flat_map(|file| kustomization::local_paths(boundary, &file))
            .map(|(role, path)| (path, role))
            .collect();
        let references = self.references()?;
        let claimed: HashSet<_> = references.values().flatten().flat_map(|(_, parts)| parts).collect();
        let is_unnamed = |path: &PathBuf| !named.contains_key(path);
        let is_free = |path: &PathBuf| !claimed.contains(path) && is_unnamed(path);
        self.follow_deployers(&references, &is_free)?;
        self.follow(self.overlays(&is_free))?;
        self.follow(self.loose(&is_free))?;
        self.follow(self.overlays(&is_unnamed))?;
        self.follow(self.loose(&is_unnamed))?;
        self.follow(self.charts(&|_| true))?;
        // What is left of the resources is in unused components, or in units that need a remote source.
        let fragments = self.loose(&|path| named.get(path) == Some(&Role::Resource));
        self.follow(fragments.into_iter().map(|unit| Unit { is_fragment: true, ..unit }).collect())?;
        self.find_disabled();
        for file in
            below(&self.builder.tree.manifests, self.request.directory).filter(|file| !self.used.contains(*file))
        {
            self.builder.reader.skip(file, SkipReason::Unused);
        }
        Ok(())
    }

    fn references(&mut self) -> Result<References, InputError> {
        let mut references = References::new();
        for file in self.builder.tree.manifests.clone() {
            let objects = self.builder.tree.sources[&file].documents.iter().map(|document| &document.value);
            for object in objects.filter(|object| is_deployer(object)).cloned().collect::<Vec<_>>() {
                let of_file = references.entry(file.clone()).or_default();
                // It may get its path from a patch.
                if is_kustomization(&object) && object.at(&["spec", "path"]).is_none() {
                    continue;
                }
                for unit in self.units_of(&object, &file, None)?.into_iter().flatten() {
                    let parts = parts(&self.builder.tree.boundary, &unit).into_keys().collect();
                    of_file.push((unit, parts));
                }
            }
        }
        Ok(references)
    }

    fn follow_deployers(
        &mut self,
        references: &References,
        is_free: &dyn Fn(&PathBuf) -> bool,
    ) -> Result<(), InputError> {
        let all =
            || references.iter().flat_map(|(file, units)| units.iter().map(move |(unit, parts)| (file, unit, parts)));
        let mut roots = flux::instances(&mut self.builder.tree, self.builder.reader)?;
        roots.retain(|unit| unit.directory.starts_with(self.request.directory));
        // The first Kustomization of a cluster applies itself.
        let first = all().filter(|(file, unit, parts)| is_kustomization(&unit.owner) && parts.contains(*file));
        roots.extend(first.map(|(_, unit, _)| unit.clone()));
        self.follow(roots)?;
        self.follow(self.charts(&|chart| is_free(chart) && has_deployers(&self.builder.tree, chart)))?;

        let boundary = self.request.renderer.boundary;
        let holds = |unit: &Unit| parts(boundary, unit).keys().any(|part| references.contains_key(part));
        self.follow(self.overlays(is_free).into_iter().filter(holds).collect())?;
        let apart = self.loose(&|file| is_free(file) && self.builder.tree.kustomization_above(file).is_none());
        self.follow(apart.into_iter().filter(holds).collect())?;
        // Deployers that apply each other have no free unit to begin with. The one with the most others is the root.
        let mut cyclic: Vec<_> =
            all().filter(|(file, _, parts)| !self.used.contains(*file) && leads_to(references, parts, file)).collect();
        cyclic.sort_by_cached_key(|(_, _, parts)| parts.iter().filter(|part| references.contains_key(*part)).count());
        for (file, unit, _) in cyclic.into_iter().rev() {
            if !self.used.contains(file) {
                self.follow(vec![unit.clone()])?;
            }
        }
        self.follow(self.loose(is_free).into_iter().filter(holds).collect())
    }

    /// Returns the charts with those values that they have not been rendered with.
    fn charts(&self, is_wanted: &dyn Fn(&PathBuf) -> bool) -> Vec<Unit> {
        let Builder { tree, reader, .. } = &self.builder;
        let charts = below(&tree.charts, self.request.directory).filter(|chart| is_wanted(chart));
        let mut units = Vec::new();
        for mut unit in charts.flat_map(|chart| values::units(tree, chart)) {
            if unit.sources().iter().all(|path| self.used.contains(path) || reader.is_ignored(path)) {
                continue;
            }
            if Values::of(&unit) == Some(Values::Environment) && needs_other_tool(tree, &unit.file()) {
                let why = "not rendered, because these values are encrypted or a template".to_owned();
                unit.flaws.push((unit.file(), Severity::Unchecked, why));
                unit.method = Method::Files(Vec::new());
            }
            units.push(unit);
        }
        units
    }

    /// Returns the kustomizations that can be built by themselves, and have not been.
    fn overlays(&self, is_free: &dyn Fn(&PathBuf) -> bool) -> Vec<Unit> {
        let all = below(&self.builder.tree.kustomizations, self.request.directory);
        let units =
            all.filter(|path| is_free(path) && !self.used.contains(*path)).map(|path| Unit::overlay(path, Value::Null));
        units
            .filter(|unit| {
                !kustomization::read(&self.builder.tree.boundary, &unit.file())
                    .is_ok_and(|content| text(&content, &["kind"]) == "Component")
            })
            .collect()
    }

    /// Returns the manifests that are left, by directory.
    fn loose(&self, is_free: &dyn Fn(&PathBuf) -> bool) -> Vec<Unit> {
        let Builder { tree, reader, .. } = &self.builder;
        // A repository also has templates, and the files of other tools in their own dialects.
        let is_meant = |refused: &Outcome| {
            let text = reader.text(refused.origin);
            text.is_empty() || !is_template(text) && (text.contains("apiVersion") || text.contains("kind:"))
        };
        let mut directories: BTreeMap<&Path, Vec<PathBuf>> = BTreeMap::new();
        for file in
            below(&tree.manifests, self.request.directory).filter(|file| is_free(file) && !self.used.contains(*file))
        {
            if tree.sources[file].refused.iter().all(is_meant) {
                directories.entry(file.parent().unwrap_or(file)).or_default().push(file.clone());
            }
        }
        directories.into_iter().map(|(directory, files)| Unit::new(directory, Method::Files(files))).collect()
    }
}

/// Returns whether the deployers among some parts lead to a file.
fn leads_to(references: &References, parts: &BTreeSet<PathBuf>, file: &PathBuf) -> bool {
    let (mut due, mut seen) = (Vec::from_iter(parts), HashSet::new());
    while let Some(part) = due.pop() {
        if seen.insert(part) {
            due.extend(references.get(part).into_iter().flatten().flat_map(|(_, parts)| parts));
        }
    }
    seen.contains(file)
}

/// Returns whether a chart's templates may give Applications or Kustomizations.
fn has_deployers(tree: &Tree, chart: &Path) -> bool {
    let mut texts = tree.scan(&chart.join("templates"), &|_| true).into_iter().map(|file| tree.text(&file));
    texts.any(|text| {
        text.contains("argoproj.io/v") && text.contains("Application") || text.contains("kustomize.toolkit.fluxcd.io/v")
    })
}

fn needs_other_tool(tree: &Tree, values: &Path) -> bool {
    let text = tree.text(values);
    text.contains("ENC[AES256_GCM,") || is_template(&text)
}

/// Returns whether a text fails to be YAML because of a template's actions. Braces in its strings are no such cause.
pub(super) fn is_template(text: &str) -> bool {
    let is_yaml = |text: &str| yaml::decode_first(text.as_bytes()).is_ok();
    if !text.contains("{{") || is_yaml(text) {
        return false;
    }
    let is_action = |line: &str| line.starts_with("{{") || line.starts_with("{%");
    let mut plain = String::new();
    for line in text.lines().filter(|line| !is_action(line.trim_start())) {
        match line.split_once("{{").zip(line.rsplit_once("}}")) {
            Some(((before, _), (_, after))) => plain.extend([before, "a", after, "\n"]),
            None => plain.extend([line, "\n"]),
        }
    }
    text.lines().any(is_action) || is_yaml(&plain)
}
