//! Runs `helm template`. A chart is rendered without the dependencies that are not at hand.

use std::{
    collections::HashSet,
    fs, io,
    path::{Path, PathBuf},
    process::Command,
};

use apimachinery::{
    Value,
    fields::{items, text},
    json,
};

use super::{
    Request,
    capabilities::{self, Apis},
    chart_copy::Copier,
    chart_probe,
    excuse::Probe,
    helm_release::is_release,
    kustomize::cleaned,
    release_values,
    remote_charts::RemoteChart,
    renderer::Renderer,
    unit::{Job, Needs, Release, Unit, utf8},
};
use crate::{boundary::Boundary, document::ApplyMode, git, kustomization, program};

/// How deeply local dependencies are followed.
const MAX_DEPTH: usize = 8;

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

/// Prepares the rendering of a release in an empty directory.
pub(super) fn job(
    request: &Request<'_>,
    unit: &Unit,
    release: &Release,
    apis: &Apis,
    probe: Option<Probe<'_>>,
    scratch: &Path,
) -> io::Result<Job> {
    let (boundary, namespace) = (request.renderer.boundary, unit.namespace.as_deref().unwrap_or(request.namespace));
    let mut job = Job {
        command: Command::new("helm"),
        base: unit.directory.clone(),
        omitted: Vec::new(),
        unchecked: Vec::new(),
        needs: Needs::default(),
    };
    job.command.args([
        "template",
        "--include-crds",
        &format!("--namespace={namespace}"),
        "--kube-version",
        request.version,
    ]);
    job.command.args(apis.iter().map(|api| format!("--api-versions={api}")));
    let (chart, mut copier) = (scratch.join("chart"), Copier::new(boundary));
    copier.probe = probe;
    copier.drops_links = is_release(&unit.owner);
    assemble(request, &mut copier, &unit.directory, &chart, &mut job, &mut Vec::new())?;
    job.unchecked = copier.unchecked;
    job.needs.apis = copier.asked;
    if probe == Some(Probe::Execution) {
        chart_probe::disable_templates(&chart)?;
    }
    if !release.defaults.is_empty() {
        replace_defaults(boundary, &release.defaults, &chart.join("values.yaml"))?;
    }
    release.files.iter().try_for_each(|file| boundary.check(file))?;
    let mut files = release.files.clone();
    if let Some(values) = &release.inline {
        fs::write(scratch.join("values.yaml"), values)?;
        files.push(scratch.join("values.yaml"));
    }
    if !job.omitted.is_empty() {
        job.needs.uses_omitted |= may_lack_template(files.iter().chain([&chart]).flat_map(|path| texts(path)));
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

fn replace_defaults(boundary: &Boundary, files: &[PathBuf], copy: &Path) -> io::Result<()> {
    let mut merged = Value::object();
    for file in files {
        let read = kustomization::read(boundary, file);
        release_values::merge(
            &mut merged,
            &read.map_err(|why| io::Error::other(format!("{}: {why}", file.display())))?,
        );
    }
    if copy.is_symlink() {
        fs::remove_file(copy)?;
    }
    fs::write(copy, json::encode_text(&merged))
}

/// Returns further attempts at a release that has failed, perhaps for what is not known here. Each has its flags, and
/// what the report says if it succeeds.
pub(super) fn fallbacks(release: &Release, known: &Apis, asked: &Apis) -> Vec<(Vec<String>, String)> {
    let assumed = Vec::from_iter(assumed_apis(known, asked)).join(",");
    let (mut flags, mut attempts) = (Vec::new(), Vec::new());
    if !assumed.is_empty() {
        flags.push(format!("--api-versions={assumed}"));
        attempts
            .push((flags.clone(), format!("rendered as if the cluster had {assumed:?}; give its CRDs with --with")));
    }
    if !release.unknown.is_empty() {
        flags.push("--skip-schema-validation".to_owned());
        attempts.push((flags, "the chart's schema was not applied to the values that are not known".to_owned()));
    }
    attempts
}

/// Returns the APIs that a chart has asked for, and of whose groups nothing is known.
pub(super) fn assumed_apis(known: &Apis, asked: &Apis) -> Apis {
    let is_new = |api: &&String| known.iter().all(|known| capabilities::group(known) != capabilities::group(api));
    asked.iter().filter(is_new).cloned().collect()
}

/// Makes `to` a copy of a chart, with all the dependencies that it declares.
fn assemble(
    request: &Request<'_>,
    copier: &mut Copier<'_>,
    chart: &Path,
    to: &Path,
    job: &mut Job,
    parents: &mut Vec<PathBuf>,
) -> io::Result<()> {
    let boundary = copier.boundary;
    boundary.check(&chart.join("Chart.yaml"))?;
    copier.copy(chart, to)?;
    let mut present = entries(boundary, &chart.join("charts"));
    present.retain(|path| !copier.drops_links || !path.is_symlink());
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
        let written = text(dependency, &["repository"]).strip_prefix("file://").map(|path| chart.join(path));
        let written = written.filter(|path| boundary.contains(path));
        let local = written.as_ref().and_then(|path| path.canonicalize().ok());
        let found = local.or_else(|| sibling(boundary, chart, dependency));
        match found.map_or_else(|| request.charts.get(request.renderer, &locked(boundary, &file, dependency)), Ok) {
            Ok(found) if parents.len() < MAX_DEPTH && !parents.contains(&found) => {
                assemble(request, copier, &found, &to.join(format!("charts/local-{index}")), job, parents)?;
                kept.push(dependency);
            }
            Err(why) if why.is_failure => return Err(io::Error::other(why)),
            Err(_) if written.is_some_and(|path| is_missing(chart, &path)) => {
                let path = text(dependency, &["repository"]);
                return Err(io::Error::other(format!("the dependency {path:?} is not in this repository")));
            }
            other => {
                let key = dependency.str_at(&["alias"]).unwrap_or(text(dependency, &["name"]));
                job.needs.lacks_defaults |= reads_values(&to.join("templates"), key);
                let marks = [
                    format!(".{key}"),
                    format!("{key:?}"),
                    format!("`{key}`"),
                    ".Subcharts".into(),
                    ".Dependencies".into(),
                ];
                // The charts above this one may use it too.
                job.needs.uses_omitted |= parents.len() > 1
                    || dependency.get("import-values").is_some()
                    || texts(to).iter().flatten().any(|text| marks.iter().any(|mark| text.contains(mark)));
                let why = other.map_or_else(|why| why.to_string(), |_| "it is nested too deeply".to_owned());
                job.omitted.push((file.clone(), format!("the dependency {} ({why})", text(dependency, &["name"]))));
            }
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

/// Returns whether the copied templates at a path read the values below a key.
fn reads_values(path: &Path, key: &str) -> bool {
    let spellings = [format!(".Values.{key}."), format!(".Values {key:?}")];
    texts(path).iter().flatten().any(|text| spellings.iter().any(|one| text.contains(one)))
}

/// Returns the texts at or below a path, except the lists of dependencies. An archive or a linked file gives `None`.
fn texts(path: &Path) -> Vec<Option<String>> {
    if let Ok(entries) = fs::read_dir(path) {
        return entries.flatten().flat_map(|entry| texts(&entry.path())).collect();
    }
    if !path.is_file() || path.file_stem().is_some_and(|stem| stem == "Chart" || stem == "requirements") {
        return Vec::new();
    }
    let is_opaque = path.is_symlink() || path.extension().is_some_and(|end| end == "tgz");
    vec![if is_opaque { None } else { kustomization::read_text(path).ok() }]
}

/// Returns whether some texts may call a named template that none of them defines.
fn may_lack_template(texts: impl Iterator<Item = Option<String>>) -> bool {
    let (mut called, mut defined) = (HashSet::new(), HashSet::new());
    for text in texts {
        let Some(text) = text else { return true };
        for (action, _) in text.split("{{").skip(1).filter_map(|rest| rest.split_once("}}")) {
            let mut words =
                action.split(|c: char| c.is_whitespace() || "()|".contains(c)).filter(|word| !word.is_empty());
            while let Some(word) = words.next() {
                match word {
                    "include" | "template" => called.extend(words.next().map(str::to_owned)),
                    "define" => defined.extend(words.next().map(str::to_owned)),
                    _ => {}
                }
            }
        }
    }
    !called.is_subset(&defined)
}

/// Returns whether the repository of a chart is certain to lack a path that does not exist.
fn is_missing(chart: &Path, path: &Path) -> bool {
    let path = cleaned(path);
    git::root(chart).is_some_and(|root| {
        path.starts_with(&root) && !git::submodules(&root).iter().any(|submodule| path.starts_with(submodule))
    })
}

/// Returns a dependency that `file` declares, in the version of the lock file unless it names one itself.
fn locked(boundary: &Boundary, file: &Path, dependency: &Value) -> RemoteChart {
    let chart = |entry: &Value| {
        RemoteChart::new(text(entry, &["repository"]), text(entry, &["name"]), text(entry, &["version"]))
    };
    if chart(dependency).is_pinned() {
        return chart(dependency);
    }
    let lock = kustomization::read(boundary, &file.with_extension("lock")).unwrap_or_default();
    let is_same = |entry: &&Value| ["name", "repository"].iter().all(|field| entry.get(field) == dependency.get(field));
    chart(items(&lock, &["dependencies"]).iter().find(is_same).unwrap_or(dependency))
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
