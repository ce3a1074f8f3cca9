//! Prepares `helm template`. A chart whose dependencies have not been downloaded is rendered without them.

use std::{
    fs, io,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    process::Command,
};

use apimachinery::{Value, json};
use registry::{features::Versions, fields::items};

use super::unit::{Job, Method, Release, Unit, text};
use crate::{document::ApplyMode, kustomization, program};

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
pub(super) fn mode() -> Option<ApplyMode> {
    let mut command = Command::new("helm");
    command.args(["version", "--short"]);
    Some(if program::output(command).ok()?.starts_with(b"v3") {
        ApplyMode::Helm
    } else {
        ApplyMode::ServerSide("helm")
    })
}

pub(super) fn is_chart(directory: &Path) -> bool {
    directory.join("Chart.yaml").is_file()
}

fn entries(directory: &Path) -> Vec<PathBuf> {
    let mut paths: Vec<_> = fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path()).collect();
    paths.sort();
    paths
}

/// Returns the units of a chart: one with its defaults, and one for each file of values in `ci`.
pub(super) fn units(chart: &Path) -> Vec<Unit> {
    if kustomization::read(&chart.join("Chart.yaml")).is_ok_and(|about| text(&about, &["type"]) == "library") {
        return Vec::new();
    }
    let tested = entries(&chart.join("ci"))
        .into_iter()
        .filter(|file| file.extension().is_some_and(|end| end == "yaml" || end == "yml"));
    let all = [Vec::new()].into_iter().chain(tested.map(|file| vec![file]));
    all.map(|files| Unit::new(chart, Method::Helm(Release { files, ..Release::default() }))).collect()
}

/// Prepares the rendering of a release for a Kubernetes version, in an empty directory.
pub(super) fn job(unit: &Unit, release: &Release, namespace: &str, version: &str, scratch: &Path) -> io::Result<Job> {
    let mut job = Job { command: Command::new("helm"), base: unit.directory.clone(), omitted: Vec::new() };
    job.command.args(["template", "--include-crds", "--namespace", namespace, "--kube-version", version]);
    job.command.args(["--api-versions", &api_versions(version)]);
    let chart = scratch.join("chart");
    assemble(&unit.directory, &chart, &mut job, &mut Vec::new())?;
    let mut files = release.files.clone();
    if let Some(values) = &release.inline {
        fs::write(scratch.join("values.yaml"), values)?;
        files.push(scratch.join("values.yaml"));
    }
    // The flag takes CSV.
    job.command
        .args(files.iter().map(|file| format!("--values=\"{}\"", file.display().to_string().replace('"', "\"\""))));
    job.command.args(&release.flags).args(["--", release.name.as_deref().unwrap_or("release-name")]);
    job.command.arg(chart.canonicalize()?).env("KUBECONFIG", "/dev/null");
    Ok(job)
}

/// Makes `to` a chart that has all the dependencies that it declares.
fn assemble(chart: &Path, to: &Path, job: &mut Job, parents: &mut Vec<PathBuf>) -> io::Result<()> {
    let present = entries(&chart.join("charts"));
    if present.iter().map(PathBuf::as_path).chain([chart]).any(has_remote_schema) {
        job.command.arg("--skip-schema-validation");
    }
    let file =
        Some(chart.join("requirements.yaml")).filter(|old| old.is_file()).unwrap_or_else(|| chart.join("Chart.yaml"));
    let mut about = kustomization::read(&file).unwrap_or_default();
    let is_present = |dependency: &&Value| present.iter().any(|path| provides(path, text(dependency, &["name"])));
    let (mut kept, missing): (Vec<_>, Vec<_>) = items(&about, &["dependencies"]).iter().partition(is_present);
    if missing.is_empty() {
        return symlink(chart, to);
    }
    fs::create_dir_all(to.join("charts"))?;
    for path in entries(chart).iter().filter(|path| **path != file && !path.ends_with("charts")).chain(&present) {
        symlink(path, to.join(path.strip_prefix(chart).map_err(io::Error::other)?))?;
    }
    parents.push(chart.to_owned());
    for (index, dependency) in missing.into_iter().enumerate() {
        let local = text(dependency, &["repository"])
            .strip_prefix("file://")
            .and_then(|path| chart.join(path).canonicalize().ok());
        match local
            .or_else(|| sibling(chart, dependency))
            .filter(|local| parents.len() < MAX_DEPTH && !parents.contains(local))
        {
            Some(local) => {
                assemble(&local, &to.join(format!("charts/local-{index}")), job, parents)?;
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
    fs::write(to.join(file.file_name().unwrap_or_default()), json::encode_text(&about))
}

/// Returns the chart beside another that has the name and version of a dependency.
fn sibling(chart: &Path, dependency: &Value) -> Option<PathBuf> {
    let path = chart.with_file_name(text(dependency, &["name"]));
    let about = kustomization::read(&path.join("Chart.yaml")).ok()?;
    let mut numbers = text(dependency, &["version"]).split('.').zip(text(&about, &["version"]).split('.'));
    numbers.all(|(wanted, own)| [own, "*", "x"].contains(&wanted)).then_some(path)
}

/// Returns whether an entry of `charts` is the chart with this name.
fn provides(path: &Path, name: &str) -> bool {
    let file = path.file_name().unwrap_or_default().to_string_lossy();
    let version = file.strip_suffix(".tgz").and_then(|stem| stem.strip_prefix(name));
    version.is_some_and(|version| !version.trim_start_matches(['-', 'v']).starts_with(char::is_alphabetic))
        || kustomization::read(&path.join("Chart.yaml")).is_ok_and(|about| text(&about, &["name"]) == name)
}

/// Returns whether Helm would download a part of the schema of a chart's values.
fn has_remote_schema(chart: &Path) -> bool {
    let schema = kustomization::read_text(&chart.join("values.schema.json")).unwrap_or_default();
    schema.split("\"$ref\"").skip(1).any(|rest| rest.split('"').nth(1).is_some_and(|target| !target.starts_with('#')))
}
