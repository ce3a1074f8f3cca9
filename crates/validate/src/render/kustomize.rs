//! Prepares a build by kustomize. It starts from a kustomization in a scratch directory, which asks for the origin of
//! each object. One that names a remote source or a plugin is replaced by a copy without those.

use std::{
    collections::HashMap,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use apimachinery::{Value, array, config::redact_urls, json, object};
use registry::fields::items;

use super::unit::{Job, relative, text};
use crate::{
    kustomization::{self, Role, is_remote},
    program,
};

/// Returns the program that builds kustomizations, and its subcommand.
pub(super) fn program() -> Option<(&'static str, &'static str)> {
    [("kustomize", "build"), ("kubectl", "kustomize")].into_iter().find(|(name, _)| program::exists(name))
}

/// Prepares the build of `resources` in an empty directory. The paths of `edits` are relative to `directory`.
pub(super) fn job(directory: &Path, resources: &[PathBuf], edits: &Value, scratch: &Path) -> Result<Job, String> {
    let (program, subcommand) = program().ok_or("kustomize is missing")?;
    let mut stage = Stage { scratch, copies: 0, usable: HashMap::new(), omitted: Vec::new(), has_charts: false };
    let own = kustomization::file_in(directory);
    // Flux and Argo CD edit the file itself. For these fields, an overlay would give another result.
    let is_edited = ["components", "namePrefix", "nameSuffix"].iter().any(|field| edits.get(field).is_some());
    let mut top = match own.as_ref().filter(|_| is_edited) {
        Some(own) => kustomization::read(own)?,
        None => object! { "resources" => resources.iter().map(|path| path.display().to_string()).collect::<Vec<_>>() },
    };
    for (field, value) in edits.as_object().into_iter().flatten() {
        let joined = value.as_array().map(|more| [items(&top, &[field]), more].concat().into());
        top.set(&[field], joined.unwrap_or_else(|| value.clone()));
    }
    stage.localize(&own.unwrap_or_else(|| directory.join("kustomization.yaml")), &mut top)?;
    let base = stage.write(top)?;
    let mut command = Command::new(program);
    command.arg(subcommand).arg(&base).arg("--load-restrictor=LoadRestrictionsNone");
    // Some builds of kubectl ask the current cluster for its version.
    command.args(stage.has_charts.then_some("--enable-helm")).env("KUBECONFIG", "/dev/null");
    Ok(Job { command, base, omitted: stage.omitted })
}

struct Stage<'a> {
    scratch: &'a Path,
    copies: usize,
    /// The directory to build for each kustomization's: itself or a copy. `None` while it is being read.
    usable: HashMap<PathBuf, Option<PathBuf>>,
    omitted: Vec<(PathBuf, String)>,
    has_charts: bool,
}

impl Stage<'_> {
    fn usable(&mut self, directory: &Path) -> Result<PathBuf, String> {
        let Some(file) = kustomization::file_in(directory) else { return Ok(directory.to_owned()) };
        if let Some(known) = self.usable.get(directory) {
            return known.clone().ok_or_else(|| format!("{} includes itself", file.display()));
        }
        self.usable.insert(directory.to_owned(), None);
        let mut content = kustomization::read(&file).map_err(|why| format!("{}: {why}", file.display()))?;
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
    fn localize(&mut self, file: &Path, content: &mut Value) -> Result<bool, String> {
        let (before, place, mut is_changed) = (self.omitted.len(), self.scratch.join("copy"), Ok::<_, String>(false));
        self.localize_charts(file, content);
        kustomization::edit_paths(content, &mut |role, written| {
            let path = file.with_file_name(written);
            if is_remote(written) && (written.contains("://") || !path.exists()) {
                self.omitted.push((file.to_owned(), format!("the remote source {}", redact_urls(written))));
                return None;
            }
            if role == Role::Plugin && !is_self_contained(&path, written) {
                self.omitted
                    .push((file.to_owned(), format!("the plugin {}", written.lines().next().unwrap_or_default())));
                return None;
            }
            let found = path.canonicalize().ok().filter(|found| found.is_dir());
            let Some(found) = found else {
                return Some(if written.contains('\n') { written.to_owned() } else { relative(&place, &path) });
            };
            let usable = self.usable(&found);
            is_changed = is_changed.clone().and_then(|was| Ok(usable.clone()? != found || was));
            Some(relative(&place, &usable.ok()?))
        });
        Ok(is_changed? || self.omitted.len() > before)
    }

    fn localize_charts(&mut self, file: &Path, content: &mut Value) {
        let home = file.with_file_name(content.str_at(&["helmGlobals", "chartHome"]).unwrap_or("charts"));
        let lists = content.as_object_mut().into_iter().flat_map(|fields| fields.iter_mut());
        let lists = lists.filter(|(name, _)| name.to_lowercase().starts_with("helmchart"));
        for charts in lists.filter_map(|(_, charts)| charts.as_array_mut()) {
            charts.retain(|chart| {
                let name = chart.str_at(&["chartName"]).unwrap_or(text(chart, &["name"]));
                let is_remote = chart
                    .as_object()
                    .is_some_and(|fields| fields.keys().any(|field| field.to_lowercase().contains("repo")));
                let why = if is_remote {
                    Some("remote chart")
                } else {
                    (!program::exists("helm")).then_some("chart, for lack of helm,")
                };
                self.omitted.extend(why.map(|why| (file.to_owned(), format!("the {why} {name}"))));
                why.is_none()
            });
        }
        if !items(content, &["helmCharts"]).is_empty() {
            self.has_charts = true;
            content.set(&["helmGlobals", "chartHome"], home.display().to_string());
        }
    }

    fn write(&mut self, mut content: Value) -> Result<PathBuf, String> {
        self.copies += 1;
        let directory = self.scratch.join(self.copies.to_string());
        content.set(&["buildMetadata"], array!["originAnnotations"]);
        let written = fs::create_dir(&directory)
            .and_then(|()| fs::write(directory.join("kustomization.yaml"), json::encode_text(&content)));
        written.map(|()| directory).map_err(|error| format!("cannot write to {}: {error}", self.scratch.display()))
    }
}

/// Returns whether a plugin's configuration is for a built-in one that fetches nothing.
fn is_self_contained(path: &Path, inline: &str) -> bool {
    if let Some(file) = kustomization::file_in(path) {
        return kustomization::local_paths(&file).iter().all(|(_, part)| part.is_file() && is_self_contained(part, ""));
    }
    let text = kustomization::read_text(path).unwrap_or_else(|_| inline.to_owned());
    let mut lines = text.lines().map(str::trim).filter(|line| !line.starts_with('#'));
    let is_fetched = |line: &str| {
        line.contains("://")
            && (line.starts_with('-') || ["path", "file", "env"].iter().any(|key| line.to_lowercase().contains(key)))
    };
    (text.contains("builtin") || !text.contains("apiVersion"))
        && !text.contains("HelmChartInflationGenerator")
        && !lines.any(is_fetched)
}
