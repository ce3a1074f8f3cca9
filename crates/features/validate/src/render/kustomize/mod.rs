//! Prepares a build by kustomize. It starts from a kustomization in a scratch directory, which asks for the origin of
//! each object. One that names a remote source or a plugin is replaced by a copy without those.
//!
//! kustomize can only confine a kustomization to its own directory, which is too strict. So every path is checked here.

mod charts;
mod plugins;
mod targets;

use std::{
    collections::{HashMap, HashSet},
    fs, io,
    path::{Component, Path, PathBuf},
    process::Command,
};

use apimachinery::{
    Value, array,
    config::redact_urls,
    fields::{items, text},
    json, object,
};

pub(super) use self::targets::Step;
use super::{
    Request,
    chart_copy::Copier,
    excuse::Probe,
    unit::{Job, Needs, picked, relative, utf8},
};
use crate::{
    boundary::{Boundary, LEADS_OUTSIDE},
    kustomization::{self, FIELDS, Fields, Role, is_remote},
    program,
};

/// Returns the program that builds kustomizations, and its subcommand.
pub(super) fn program() -> Option<(&'static str, &'static str)> {
    [("kustomize", "build"), ("kubectl", "kustomize")].into_iter().find(|(name, _)| program::find(name).is_some())
}

/// Prepares the build of `resources` in an empty directory. The paths of `edits` are relative to `directory`.
pub(super) fn job(
    request: &Request<'_>,
    directory: &Path,
    resources: &[PathBuf],
    edits: &Value,
    probe: Option<Probe<'_>>,
    scratch: &Path,
) -> io::Result<Job> {
    let (program, subcommand) = program().ok_or_else(|| io::Error::other("kustomize is missing"))?;
    let boundary = request.renderer.boundary;
    let copier = Copier::new(boundary);
    let mut stage = Stage {
        request,
        boundary,
        scratch,
        copier,
        copies: 0,
        charts: 0,
        usable: HashMap::new(),
        omitted: Vec::new(),
        probe,
        steps: Vec::new(),
        gaps: 0,
        partial: HashSet::new(),
    };
    let own = kustomization::file_in(directory);
    // Flux and Argo CD edit the file itself. An overlay would patch what its replacements and its prefix have made.
    let is_edited = resources == [directory] && edits.as_object().is_some_and(|edits| !edits.is_empty());
    let mut top = match own.as_ref().filter(|_| is_edited) {
        Some(own) => kustomization::read(boundary, own).map_err(io::Error::other)?,
        None => object! { "resources" => resources.iter().map(|path| path.display().to_string()).collect::<Vec<_>>() },
    };
    for (field, value) in edits.as_object().into_iter().flatten() {
        edit(&mut top, field, value);
    }
    stage.localize(&own.unwrap_or_else(|| directory.join("kustomization.yaml")), &mut top)?;
    let base = stage.write(top)?;
    let mut command = Command::new(program);
    command.arg(subcommand).arg(&base).arg("--load-restrictor=LoadRestrictionsNone");
    command.args((stage.charts > 0).then_some("--enable-helm"));
    Ok(Job {
        command,
        base,
        omitted: stage.omitted,
        unchecked: stage.copier.unchecked,
        needs: Needs { steps: stage.steps, ..Needs::default() },
    })
}

/// Adds to a list or a map of a kustomization, and replaces any other field.
fn edit(content: &mut Value, field: &str, value: &Value) {
    match value {
        Value::Array(more) => {
            let mut all = items(content, &[field]).to_vec();
            for item in more.iter() {
                // The file's own entry may rename an image, which a second one would then not match.
                match all.iter_mut().find(|own| field == "images" && own.get("name") == item.get("name")) {
                    Some(own) => own
                        .make_object()
                        .extend(picked(item, &["newName", "newTag", "digest"]).make_object().iter().cloned()),
                    None => all.push(item.clone()),
                }
            }
            content.set(&[field], all);
        }
        Value::Object(more) => content.at_mut(&[field]).make_object().extend(more.iter().cloned()),
        _ => content.set(&[field], value.clone()),
    }
}

struct Stage<'a> {
    request: &'a Request<'a>,
    boundary: &'a Boundary,
    scratch: &'a Path,
    copier: Copier<'a>,
    /// The numbers of kustomizations and of charts that have been copied.
    copies: usize,
    charts: usize,
    /// The directory to build for each kustomization's: itself or a copy. `None` while it is being read.
    usable: HashMap<PathBuf, Option<PathBuf>>,
    omitted: Vec<(PathBuf, String)>,
    probe: Option<Probe<'a>>,
    /// The steps that a probe has met, in the order of their numbers.
    steps: Vec<Step>,
    /// How often something was left out, or a kustomization that lacks something was used again.
    gaps: usize,
    /// The directories of the kustomizations that lack something.
    partial: HashSet<PathBuf>,
}

/// What a copy of a kustomization has for a path or an inline text.
enum Entry {
    /// It means what the original does.
    Same(String),
    Changed(String),
    Removed,
}

impl Stage<'_> {
    /// Returns a directory's kustomization file and its content.
    fn kustomization(&self, directory: &Path) -> io::Result<Option<(PathBuf, Value)>> {
        kustomization::NAMES.iter().try_for_each(|name| self.boundary.check(&directory.join(name)))?;
        let Some(file) = kustomization::file_in(directory) else { return Ok(None) };
        let content = kustomization::read(self.boundary, &file);
        let content = content.map_err(|why| io::Error::other(format!("{}: {why}", file.display())))?;
        Ok(Some((file, content)))
    }

    fn usable(&mut self, directory: &Path) -> io::Result<PathBuf> {
        if let Some(known) = self.usable.get(directory) {
            self.gaps += usize::from(self.partial.contains(directory));
            return known.clone().ok_or_else(|| io::Error::other(format!("{} includes itself", directory.display())));
        }
        let Some((file, mut content)) = self.kustomization(directory)? else { return Ok(directory.to_owned()) };
        self.usable.insert(directory.to_owned(), None);
        // kustomize refuses a file that asks for nothing.
        let mut fields = content.as_object().into_iter().flatten();
        let is_empty = fields.all(|(name, value)| value.is_null() || ["apiVersion", "kind"].contains(&name.as_str()));
        let is_empty = is_empty && (content.is_null() || content.as_object().is_some());
        let usable =
            if self.localize(&file, &mut content)? || is_empty { self.write(content)? } else { directory.to_owned() };
        self.usable.insert(directory.to_owned(), Some(usable.clone()));
        Ok(usable)
    }

    /// Rewrites a kustomization for a directory in the scratch one. Returns whether the original is of no use.
    fn localize(&mut self, file: &Path, content: &mut Value) -> io::Result<bool> {
        let (gaps, changes) = (self.gaps, targets::count_changes(content));
        let has_charts = self.localize_charts(file, content)?;
        let is_changed = self.localize_paths(file, content, FIELDS)? || has_charts;
        if self.gaps > gaps {
            self.partial.extend(file.parent().map(Path::to_owned));
        }
        if targets::count_changes(content) < changes {
            self.steps.push(Step::Omitted);
        }
        // A component changes the objects of whatever uses it.
        if let Some(probe) = self.probe
            && (self.gaps > gaps || text(content, &["kind"]) == "Component")
        {
            match probe {
                Probe::StepsExcept(kept) => self.select_steps(content, kept),
                _ => targets::remove_steps(content),
            }
            return Ok(true);
        }
        let had_vars = self.probe == Some(Probe::Targets) && targets::remove_vars(content);
        Ok(is_changed || had_vars)
    }

    fn localize_paths(&mut self, file: &Path, content: &mut Value, fields: Fields) -> io::Result<bool> {
        let (mut is_changed, mut failure) = (false, None);
        kustomization::edit_paths(content, fields, &mut |role, written| {
            let entry = self.entry(file, role, written).unwrap_or_else(|error| {
                failure.get_or_insert(error);
                Entry::Removed
            });
            is_changed |= !matches!(entry, Entry::Same(_));
            match entry {
                Entry::Same(text) | Entry::Changed(text) => Some(text),
                Entry::Removed => None,
            }
        });
        failure.map_or(Ok(is_changed), Err)
    }

    fn entry(&mut self, file: &Path, role: Role, written: &str) -> io::Result<Entry> {
        if is_remote(written) && (written.contains("://") || !file.with_file_name(written).exists()) {
            self.omit(file, format!("the remote source {}", redact_urls(written)));
            return Ok(Entry::Removed);
        }
        if role == Role::Plugin {
            return self.plugin(file, written);
        }
        if role == Role::Patch && self.is_inline(file, written)? {
            return Ok(Entry::Same(written.to_owned()));
        }
        let path = self.checked(file, written)?;
        // In a probe, kustomize may not get to read the file.
        if self.probe.is_some() && (role == Role::Patch || !path.exists()) {
            kustomization::read(self.boundary, &path)
                .map_err(|why| io::Error::other(format!("{}: {why}", path.display())))?;
        }
        if !path.is_dir() {
            return Ok(Entry::Same(self.way_to(&path)?));
        }
        let directory = path.canonicalize()?;
        let usable = self.usable(&directory)?;
        let way = self.way_to(&usable)?;
        Ok(if usable == directory && !is_remote(written) { Entry::Same(way) } else { Entry::Changed(way) })
    }

    /// Returns the path that kustomize opens for a text in a kustomization, unless that is outside the boundary.
    fn checked(&self, file: &Path, written: &str) -> io::Result<PathBuf> {
        let joined = file.with_file_name(written);
        let path = cleaned(&joined);
        // It cleans only relative paths.
        if self.boundary.contains(&path) && (path == joined || self.boundary.contains(&joined)) {
            return Ok(path);
        }
        Err(io::Error::other(format!("{}: {written:?} {LEADS_OUTSIDE}", file.display())))
    }

    /// Returns whether a text is a document. If kustomize cannot parse one, it tries it as a path, so it must not be both.
    fn is_inline(&self, file: &Path, written: &str) -> io::Result<bool> {
        if !written.contains('\n') {
            return Ok(false);
        }
        let paths = [file.with_file_name(written), self.scratch.join("copy").join(written)].map(|path| cleaned(&path));
        // Through a link or /proc, kustomize may find a file that this process does not. No system opens a longer path.
        let may_exist = |path: &PathBuf| {
            path.as_os_str().len() < 4096
                && (path.exists() || path.starts_with("/proc") || path.ancestors().any(Path::is_symlink))
        };
        if written.starts_with('/') || paths.iter().any(may_exist) {
            return Err(io::Error::other(format!("{}: a path has a line break", file.display())));
        }
        Ok(true)
    }

    /// Returns the way from any copy of a kustomization to a path.
    fn way_to(&self, path: &Path) -> io::Result<String> {
        utf8(path).map(|_| relative(&self.scratch.join("copy"), path))
    }

    fn omit(&mut self, file: &Path, what: String) {
        self.gaps += 1;
        self.omitted.push((file.to_owned(), what));
    }

    fn write(&mut self, mut content: Value) -> io::Result<PathBuf> {
        self.copies += 1;
        let directory = self.scratch.join(self.copies.to_string());
        content.set(&["buildMetadata"], array!["originAnnotations"]);
        let written = fs::create_dir(&directory)
            .and_then(|()| fs::write(directory.join("kustomization.yaml"), json::encode_text(&content)));
        written
            .map(|()| directory)
            .map_err(|error| io::Error::other(format!("cannot write to {}: {error}", self.scratch.display())))
    }
}

/// Removes each `..` with the name before it, as Go does, even if that is a link.
pub(super) fn cleaned(path: &Path) -> PathBuf {
    let mut clean = PathBuf::new();
    for part in path.components() {
        if part == Component::ParentDir {
            clean.pop();
        } else {
            clean.push(part);
        }
    }
    clean
}
