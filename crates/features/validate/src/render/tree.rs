//! The files of a repository, and what they name.

use std::{
    cell::OnceCell,
    collections::{BTreeMap, BTreeSet, HashMap, HashSet},
    fs,
    path::{Path, PathBuf},
    sync::Arc,
};

use apimachinery::{Str, Value, fields::text, meta::Meta};

use super::{
    helm::is_chart,
    source_ignore::SourceIgnore,
    unit::{Method, Unit},
};
use crate::{
    boundary::Boundary,
    document::UNKNOWN,
    git,
    input::{self, Input, InputError, Reader},
    kustomization::{self, Role},
};

#[derive(Default)]
pub(super) struct Tree {
    /// The repository's root, or else the directory that is rendered.
    pub(super) root: PathBuf,
    pub(super) boundary: Boundary,
    /// The name and the owner of each.
    remotes: Vec<[String; 2]>,
    branches: Vec<String>,
    /// What git ignores, and so no deployer gets.
    ignored: HashSet<PathBuf>,
    /// Those that are not checked out.
    submodules: Vec<PathBuf>,
    /// By a source's `ignore`.
    source_ignores: HashMap<String, Arc<SourceIgnore>>,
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
    pub(super) outward_links: OnceCell<Vec<PathBuf>>,
}

impl Tree {
    /// `origin` is the directory in the work tree that `directory` stands for.
    pub(super) fn new(directory: &Path, origin: &Path, boundary: Boundary) -> Tree {
        let root = git::root(directory).unwrap_or_else(|| directory.to_owned());
        let mut tree = Tree { root, boundary, ..Tree::default() };
        if let Some(repository) = git::root(origin) {
            tree.remotes = git::remotes(&repository).iter().map(|url| git::name_and_owner(url)).collect();
            tree.branches = git::branches(&repository);
        }
        tree.ignored = git::ignored(&tree.root).iter().map(|path| tree.root.join(path)).collect();
        tree.submodules = git::submodules(&tree.root);
        let mut index = 0;
        while let Some(submodule) = tree.submodules.get(index) {
            if submodule.join(".git").exists() && submodule.canonicalize().is_ok_and(|real| real == *submodule) {
                let nested = git::submodules(&tree.submodules.swap_remove(index));
                tree.submodules.extend(nested);
            } else {
                index += 1;
            }
        }
        tree
    }

    /// Returns the entries of a directory by name, with those of the directories that `enters` in their place. Like a
    /// deployer, it sees hidden ones, and enters no link.
    pub(super) fn scan(&self, directory: &Path, enters: &dyn Fn(&Path) -> bool) -> Vec<PathBuf> {
        if !self.boundary.contains(directory) {
            return Vec::new();
        }
        let entries: BTreeSet<_> =
            fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path()).collect();
        let mut found = Vec::new();
        for path in entries.into_iter().filter(|path| !git::is_metadata(path) && !self.ignored.contains(path)) {
            if path.is_dir() && !path.is_symlink() && enters(&path) {
                found.extend(self.scan(&path, enters));
            } else {
                found.push(path);
            }
        }
        found
    }

    /// Returns a file's text, or nothing if it cannot or may not be read.
    pub(super) fn text(&self, file: &Path) -> String {
        if self.boundary.contains(file) && file.is_file() {
            kustomization::read_text(file).unwrap_or_default()
        } else {
            String::new()
        }
    }

    /// Follows the links in a path, unless they lead outside.
    pub(super) fn real(&self, path: PathBuf) -> PathBuf {
        path.canonicalize().ok().filter(|real| self.boundary.contains(real)).unwrap_or(path)
    }

    pub(super) fn source_ignore(&mut self, ignore: &str) -> Arc<SourceIgnore> {
        if !self.source_ignores.contains_key(ignore) {
            self.source_ignores.insert(ignore.to_owned(), Arc::new(SourceIgnore::new(self, ignore)));
        }
        self.source_ignores[ignore].clone()
    }

    /// Returns the nearest directory at or above a path that has a kustomization.
    pub(super) fn kustomization_above<'a>(&self, path: &'a Path) -> Option<&'a Path> {
        path.ancestors().find(|parent| self.kustomizations.contains(*parent))
    }

    /// Those that lead outside stay, for the build to refuse them.
    pub(super) fn drop_missing_components(&self, directory: &Path, edits: &mut Value) {
        if let Some(components) = edits.get_mut("components").and_then(Value::as_array_mut) {
            components.retain(|written| {
                let path = directory.join(text(written, &[]));
                !self.boundary.contains(&path) || path.exists()
            });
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

    /// Returns whether a URL has this repository's name.
    pub(super) fn is_own(&self, url: &str) -> bool {
        let [name, _] = git::name_and_owner(url);
        self.remotes.iter().any(|[own, _]| *own == name) || !name.is_empty() && self.root.ends_with(&name)
    }

    /// Returns whether it also has the owner of a remote. Many repositories are called `charts` or `manifests`.
    pub(super) fn is_remote(&self, url: &str) -> bool {
        self.remotes.contains(&git::name_and_owner(url))
    }

    /// Returns whether it is known to be another repository's.
    pub(super) fn is_foreign(&self, url: &str) -> bool {
        !self.remotes.is_empty() && !self.is_own(url)
    }

    /// Returns whether a revision is this tree, or will be after a merge.
    pub(super) fn is_current(&self, revision: &str) -> bool {
        let branch = revision.trim_start_matches("refs/heads/");
        ["", "HEAD", "main", "master"].contains(&branch) || self.branches.iter().any(|own| own == branch)
    }

    /// Returns whether a path would be here if the repository had it. No variable can lead to a path whose beginning
    /// is missing.
    pub(super) fn would_have(&self, path: &Path) -> bool {
        let is_known = |part: &&Path| !["${", "{{", UNKNOWN].iter().any(|mark| part.to_string_lossy().contains(mark));
        self.root.join(".git").exists()
            && path.ancestors().find(is_known).is_some_and(|known| known == path || !known.exists())
            && !self.submodules.iter().any(|submodule| path.starts_with(submodule))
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
            let components = apimachinery::fields::items(edits, &["components"]).iter();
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
