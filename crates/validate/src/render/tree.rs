//! The files of a repository, and what they name.

use std::{
    cell::OnceCell,
    collections::{BTreeMap, BTreeSet, HashMap},
    path::{Path, PathBuf},
};

use apimachinery::{Str, Value, meta::Meta};

use super::{
    helm::is_chart,
    unit::{Method, Unit, text},
};
use crate::{
    boundary::Boundary,
    git,
    input::{self, Input, InputError, Reader},
    kustomization::{self, Role},
};

#[derive(Default)]
pub(super) struct Tree {
    /// The repository's root, or else the directory that is rendered.
    pub(super) root: PathBuf,
    pub(super) boundary: Boundary,
    remotes: Vec<String>,
    /// The charts that are not inside another.
    pub(super) charts: BTreeSet<PathBuf>,
    /// The directories that have a kustomization.
    pub(super) kustomizations: BTreeSet<PathBuf>,
    /// The files with manifests, outside charts.
    pub(super) manifests: BTreeSet<PathBuf>,
    /// The files that have been read.
    pub(super) sources: HashMap<PathBuf, Input>,
    /// The objects of the manifests, by kind and name.
    objects: BTreeMap<(Str, Str), Vec<Value>>,
    /// The directories whose files are known.
    listed: Vec<PathBuf>,
    files: OnceCell<Vec<PathBuf>>,
}

impl Tree {
    /// `origin` is the directory in the work tree that `directory` stands for.
    pub(super) fn new(directory: &Path, origin: &Path, boundary: Boundary) -> Tree {
        let remotes = git::root(origin).map(|root| git::remotes(&root)).unwrap_or_default();
        Tree {
            root: git::root(directory).unwrap_or_else(|| directory.to_owned()),
            boundary,
            remotes,
            ..Tree::default()
        }
    }

    /// Reads the files below a directory, unless that has been done.
    pub(super) fn list(&mut self, reader: &mut Reader, directory: &Path) -> Result<(), InputError> {
        if self.listed.iter().any(|listed| directory.starts_with(listed)) {
            return Ok(());
        }
        self.listed.push(directory.to_owned());
        for file in reader.list(&self.boundary, directory)? {
            let parents = file.ancestors().skip(1).take_while(|parent| parent.starts_with(directory));
            let chart = parents.filter(|parent| is_chart(parent)).last();
            if let Some(chart) = chart {
                self.charts.extend(file.ends_with("Chart.yaml").then(|| chart.to_owned()));
            } else if kustomization::is_named(&file) {
                self.kustomizations.extend(file.parent().map(Path::to_owned));
            } else if !self.manifests.contains(&file) {
                self.read(reader, &file)?;
                let input = &self.sources[&file];
                for value in input.documents.iter().map(|document| &document.value) {
                    let key = (text(value, &["kind"]).into(), Meta::of(value).name().into());
                    self.objects.entry(key).or_default().push(value.clone());
                }
                if !input.documents.is_empty() || !input.refused.is_empty() {
                    self.manifests.insert(file);
                }
            }
        }
        Ok(())
    }

    pub(super) fn read(&mut self, reader: &mut Reader, file: &Path) -> Result<&Input, InputError> {
        if !self.sources.contains_key(file) {
            self.sources.insert(file.to_owned(), reader.read_source(&self.boundary, file)?);
        }
        Ok(&self.sources[file])
    }

    /// Returns all files of the repository, relative to its root.
    pub(super) fn files(&self) -> &[PathBuf] {
        self.files.get_or_init(|| input::files(&self.root))
    }

    pub(super) fn named(&self, kind: &str, name: &str) -> &[Value] {
        self.objects.get(&(kind.into(), name.into())).map_or(&[], Vec::as_slice)
    }

    pub(super) fn of_kind<'a>(&'a self, kind: &'a str) -> impl Iterator<Item = &'a Value> {
        let from = self.objects.range((Str::from(kind), Str::default())..);
        from.take_while(move |((other, _), _)| other == kind).flat_map(|(_, objects)| objects)
    }

    /// Returns whether a URL is this repository's.
    pub(super) fn is_own(&self, url: &str) -> bool {
        let name = git::repository_name(url);
        self.remotes.contains(&name) || !name.is_empty() && self.root.ends_with(&name)
    }

    /// Finds the directory that a `file` names. An artifact may hold only a part of the repository, so the path may be
    /// relative to any directory above the file. A source that is not known to be this repository is taken for it if
    /// the path is more than `.`, and is there.
    pub(super) fn locate(&self, path: &str, file: &Path, is_own: bool) -> Option<PathBuf> {
        let mut bases: Vec<_> =
            file.ancestors().skip(1).take_while(|base| is_own && base.starts_with(&self.root)).collect();
        bases.push(&self.root);
        let mut found =
            bases.iter().rev().filter_map(|base| base.join(path.trim_start_matches('/')).canonicalize().ok());
        found.find(|found| {
            found.is_dir()
                && found.starts_with(&self.root)
                && self.boundary.contains(found)
                && (is_own || *found != self.root)
        })
    }
}

/// Returns the paths of a set that are below a directory.
pub(super) fn below<'a>(paths: &'a BTreeSet<PathBuf>, directory: &'a Path) -> impl Iterator<Item = &'a PathBuf> {
    paths.range(directory.to_owned()..).take_while(move |path| path.starts_with(directory))
}

/// Returns the files and directories that a unit is made from.
pub(super) fn parts(boundary: &Boundary, unit: &Unit) -> BTreeMap<PathBuf, Role> {
    let mut due: Vec<_> = match &unit.method {
        Method::Files(files) => files.iter().map(|file| (Role::Resource, file.clone())).collect(),
        Method::Helm(release) => {
            release.files.iter().chain([&unit.directory]).map(|path| (Role::Data, path.clone())).collect()
        }
        Method::Kustomize { resources, edits } => {
            let components = registry::fields::items(edits, &["components"]).iter();
            let components = components.filter_map(|path| unit.directory.join(path.as_str()?).canonicalize().ok());
            resources.iter().cloned().chain(components).map(|path| (Role::Resource, path)).collect()
        }
    };
    due.retain(|(_, path)| path.is_symlink() || boundary.contains(path));
    let mut parts = BTreeMap::new();
    while let Some((role, path)) = due.pop() {
        if let Some(file) = kustomization::file_in(&path).filter(|_| !parts.contains_key(&path)) {
            due.extend(kustomization::local_paths(boundary, &file));
        }
        parts.insert(path, role);
    }
    parts
}
