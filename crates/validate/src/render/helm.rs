//! Prepares `helm template`. A chart whose dependencies have not been downloaded is rendered without them.

use std::{
    fs, io,
    path::{Path, PathBuf},
    process::Command,
};

use apimachinery::{Value, json};
use registry::{features::Versions, fields::items};

use super::{
    chart_copy::Copier,
    renderer::Renderer,
    unit::{Job, Release, Unit, text, utf8},
};
use crate::{boundary::Boundary, document::ApplyMode, kustomization, program};

/// How deeply local dependencies are followed.
const MAX_DEPTH: usize = 8;

/// Returns the stable APIs of a version such as `1.36.0`, for a chart's `Capabilities`. Without a cluster, Helm knows
/// no kinds, and not the aggregator.
fn api_versions(version: &str) -> String {
    let minor = version.split('.').nth(1).and_then(|minor| minor.parse().ok());
    let rows = kube_core::resources_of(minor.map(Versions::emulating).unwrap_or_default().binary());
    let stable = rows.iter().filter(|row| !row.version.contains("alpha") && !row.version.contains("beta"));
    let others = [
        "apiregistration.k8s.io/v1",
        "apiregistration.k8s.io/v1/APIService",
        "apiextensions.k8s.io/v1/CustomResourceDefinition",
    ];
    stable
        .map(|row| format!("{}/{}", row.api_version(), row.kind))
        .chain(others.map(str::to_owned))
        .collect::<Vec<_>>()
        .join(",")
}

/// Returns how the `helm` on `PATH` sends objects, or `None` if there is none.
pub(super) fn mode(renderer: Renderer<'_>) -> Option<ApplyMode> {
    program::find("helm")?;
    let mut command = Command::new("helm");
    command.args(["version", "--short"]);
    // If it fails, so will each chart, with the reason.
    let version = tempfile::tempdir().ok().and_then(|scratch| renderer.output(command, scratch.path()).ok());
    Some(if version.unwrap_or_default().starts_with(b"v3") { ApplyMode::Helm } else { ApplyMode::ServerSide("helm") })
}

pub(super) fn is_chart(directory: &Path) -> bool {
    directory.join("Chart.yaml").is_file()
}

fn entries(boundary: &Boundary, directory: &Path) -> Vec<PathBuf> {
    if !boundary.contains(directory) {
        return Vec::new();
    }
    let mut paths: Vec<_> = fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path()).collect();
    paths.sort();
    paths
}

/// Prepares the rendering of a release for a Kubernetes version, in an empty directory.
pub(super) fn job(
    boundary: &Boundary,
    unit: &Unit,
    release: &Release,
    namespace: &str,
    version: &str,
    scratch: &Path,
) -> io::Result<Job> {
    let mut job =
        Job { command: Command::new("helm"), base: unit.directory.clone(), omitted: Vec::new(), unchecked: Vec::new() };
    job.command.args(["template", "--include-crds", &format!("--namespace={namespace}"), "--kube-version", version]);
    job.command.args(["--api-versions", &api_versions(version)]);
    let (chart, mut copier) = (scratch.join("chart"), Copier::new(boundary));
    assemble(&mut copier, &unit.directory, &chart, &mut job, &mut Vec::new())?;
    job.unchecked = copier.unchecked;
    release.files.iter().try_for_each(|file| boundary.check(file))?;
    let mut files = release.files.clone();
    if let Some(values) = &release.inline {
        fs::write(scratch.join("values.yaml"), values)?;
        files.push(scratch.join("values.yaml"));
    }
    for file in &files {
        // The flag takes CSV, which has no way to write a carriage return before a line feed.
        if utf8(file)?.contains('\r') {
            return Err(io::Error::other(format!("the path {file:?} has a line break")));
        }
        job.command.arg(format!("--values=\"{}\"", utf8(file)?.replace('"', "\"\"")));
    }
    job.command.args(&release.flags).args(["--", release.name.as_deref().unwrap_or("release-name")]);
    job.command.arg(chart);
    Ok(job)
}

/// Makes `to` a copy of a chart, with all the dependencies that it declares.
fn assemble(
    copier: &mut Copier<'_>,
    chart: &Path,
    to: &Path,
    job: &mut Job,
    parents: &mut Vec<PathBuf>,
) -> io::Result<()> {
    let boundary = copier.boundary;
    boundary.check(&chart.join("Chart.yaml"))?;
    copier.copy(chart, to)?;
    let present = entries(boundary, &chart.join("charts"));
    let file =
        Some(chart.join("requirements.yaml")).filter(|old| old.is_file()).unwrap_or_else(|| chart.join("Chart.yaml"));
    let mut about = kustomization::read(boundary, &file).unwrap_or_default();
    let is_present =
        |dependency: &&Value| present.iter().any(|path| provides(boundary, path, text(dependency, &["name"])));
    let (mut kept, missing): (Vec<_>, Vec<_>) = items(&about, &["dependencies"]).iter().partition(is_present);
    if missing.is_empty() {
        return Ok(());
    }
    fs::create_dir_all(to.join("charts"))?;
    parents.push(chart.to_owned());
    for (index, dependency) in missing.into_iter().enumerate() {
        let local = text(dependency, &["repository"])
            .strip_prefix("file://")
            .and_then(|path| chart.join(path).canonicalize().ok())
            .filter(|local| boundary.contains(local));
        match local
            .or_else(|| sibling(boundary, chart, dependency))
            .filter(|local| parents.len() < MAX_DEPTH && !parents.contains(local))
        {
            Some(local) => {
                assemble(copier, &local, &to.join(format!("charts/local-{index}")), job, parents)?;
                kept.push(dependency);
            }
            None => job.omitted.push((
                file.clone(),
                format!("the dependency {}, which needs helm dependency build,", text(dependency, &["name"])),
            )),
        }
    }
    parents.pop();
    let kept: Value = kept.into_iter().cloned().collect();
    about.set(&["dependencies"], kept);
    let copy = to.join(file.file_name().unwrap_or_default());
    // It may be a link to the original.
    fs::remove_file(&copy)?;
    fs::write(copy, json::encode_text(&about))
}

/// Returns the chart beside another that has the name and version of a dependency.
fn sibling(boundary: &Boundary, chart: &Path, dependency: &Value) -> Option<PathBuf> {
    let path = chart.with_file_name(text(dependency, &["name"]));
    let about = kustomization::read(boundary, &path.join("Chart.yaml")).ok()?;
    let mut numbers = text(dependency, &["version"]).split('.').zip(text(&about, &["version"]).split('.'));
    numbers.all(|(wanted, own)| [own, "*", "x"].contains(&wanted)).then_some(path)
}

/// Returns whether an entry of `charts` is the chart with this name.
fn provides(boundary: &Boundary, path: &Path, name: &str) -> bool {
    let file = path.file_name().unwrap_or_default().to_string_lossy();
    let version = file.strip_suffix(".tgz").and_then(|stem| stem.strip_prefix(name));
    version.is_some_and(|version| !version.trim_start_matches(['-', 'v']).starts_with(char::is_alphabetic))
        || kustomization::read(boundary, &path.join("Chart.yaml")).is_ok_and(|about| text(&about, &["name"]) == name)
}
