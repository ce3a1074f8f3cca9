//! The units of an Argo CD Application.

use std::{
    collections::HashMap,
    path::{Path, PathBuf},
};

use apimachinery::{
    Value,
    config::redact_urls,
    fields::{items, text},
    meta::Meta,
    object,
    patch::merge,
};

use super::{
    Request,
    argo_options::Source,
    build::finding,
    helm::is_chart,
    links,
    remote_charts::RemoteChart,
    tree::Tree,
    unit::{Method, Unit, Unrendered, is_zero, picked},
};
use crate::{
    document::{ApplyMode, Document, identity},
    input::{InputError, Reader},
    kustomization,
    outcome::{Finding, Rule, Severity},
};

/// The sections of a source, each of which selects a tool.
const TOOLS: [&str; 4] = ["directory", "helm", "kustomize", "plugin"];

pub(super) fn is_application(object: &Value) -> bool {
    text(object, &["kind"]) == "Application" && text(object, &["apiVersion"]).starts_with("argoproj.io/")
}

/// Returns the sources of an object that give manifests, if it is an Application.
pub(super) fn sources(object: &Value) -> Vec<&Value> {
    if !is_application(object) {
        return Vec::new();
    }
    let has_manifests = |source: &&Value| ["path", "chart"].iter().any(|field| !text(source, &[field]).is_empty());
    match (object.at(&["spec", "sourceHydrator", "drySource"]), items(object, &["spec", "sources"])) {
        (Some(dry), _) => vec![dry],
        (None, []) => {
            Vec::from_iter(object.at(&["spec", "source"]).filter(|one| has_manifests(one) || one.get("path").is_some()))
        }
        (None, several) => several.iter().filter(has_manifests).collect(),
    }
}

/// Returns whether a source is certain to be this tree.
pub(super) fn is_this_tree(tree: &Tree, source: &Value) -> bool {
    tree.is_remote(text(source, &["repoURL"])) && tree.is_current(text(source, &["targetRevision"]))
}

/// Returns the directory of a source.
pub(super) fn directory(
    request: &Request<'_>,
    tree: &Tree,
    object: &Value,
    source: &Value,
) -> Result<PathBuf, Unrendered> {
    if let Some(chart) = RemoteChart::of_source(source) {
        // The values that this repository lacks are a mistake whether or not the chart is at hand.
        let values = Source { application: object, source, directory: &tree.root }
            .value_files(tree, &|file| file.starts_with('$'));
        return match (values, request.charts.get(request.renderer, &chart).map_err(Unrendered::from)) {
            (Err(why), Err(other)) => Err(why.or_mistake(other)),
            (values, directory) => values.and(directory),
        };
    }
    local_directory(tree, source)
}

/// Returns the directory of a source that is no remote chart.
pub(super) fn local_directory(tree: &Tree, source: &Value) -> Result<PathBuf, Unrendered> {
    let (url, path) = (text(source, &["repoURL"]), text(source, &["path"]));
    if path.starts_with('/') {
        return Err(Unrendered::Mistake(format!("the path {path:?} is absolute, which Argo CD refuses")));
    }
    tree.locate(path, &tree.root, tree.is_own(url)).ok_or_else(|| {
        let is_certain = is_this_tree(tree, source) && tree.would_have(&tree.root.join(path));
        let source = if url.is_empty() { "a source without a repoURL".to_owned() } else { redact_urls(url) };
        Unrendered::new(is_certain, format!("the path {path:?} of {source} is not in this repository"))
    })
}

pub(super) fn unit(
    (tree, reader): (&mut Tree, &mut Reader),
    object: &Value,
    source: &Value,
    directory: &Path,
) -> Result<Result<Unit, Unrendered>, InputError> {
    let source = &match with_overrides(tree, object, source, directory) {
        Ok(source) => source,
        Err(why) => return Ok(Err(why)),
    };
    let (options, path) = (Source { application: object, source, directory }, text(source, &["path"]));
    let tools: Vec<_> = TOOLS.into_iter().filter(|tool| source.get(tool).is_some_and(|set| !set.is_null())).collect();
    let mut unit = match tools[..] {
        ["plugin"] => Err(Unrendered::Unknown(format!("the path {path:?} is rendered by a plugin"))),
        [] | ["kustomize"] if kustomization::file_in(directory).is_some() => {
            Ok(Unit::overlay(directory, options.edits(tree)))
        }
        [] | ["helm"] if is_chart(directory) => {
            options.release(tree).map(|release| Unit::new(directory, Method::Helm(release)))
        }
        [] | ["directory"] => Ok(options.files(tree, reader)?),
        [tool] => {
            let file = if tool == "helm" { "Chart.yaml" } else { "kustomization" };
            let is_certain = is_this_tree(tree, source) && tree.would_have(directory);
            Err(Unrendered::new(is_certain, format!("the source has {tool} options, but {path:?} has no {file}")))
        }
        _ => Err(Unrendered::Mistake(format!(
            "the source has options of {}, but may have one kind",
            tools.join(" and ")
        ))),
    };
    if let Ok(unit) = &mut unit
        && is_this_tree(tree, source)
    {
        let why = "Argo CD refuses a repository with a link that is absolute or leads outside";
        unit.flaws
            .extend(links::out_of_bounds(tree).iter().map(|link| (link.clone(), Severity::Error, why.to_owned())));
    }
    Ok(unit.map(|unit| Unit {
        namespace: namespace(object).map(str::to_owned),
        mode: has_option(object, "ServerSideApply=true").then_some(ApplyMode::ServerSide("argocd-controller")),
        owner: object.clone(),
        ..unit
    }))
}

fn namespace(object: &Value) -> Option<&str> {
    object.str_at(&["spec", "destination", "namespace"]).filter(|name| !name.is_empty())
}

fn has_option(object: &Value, option: &str) -> bool {
    items(object, &["spec", "syncPolicy", "syncOptions"]).contains(&option.into())
}

/// Returns a source without the sections that set nothing, and with the overrides that its directory has.
fn with_overrides(tree: &Tree, object: &Value, source: &Value, directory: &Path) -> Result<Value, Unrendered> {
    let mut source = source.clone();
    source.make_object().retain(|field, value| field == "plugin" || !is_zero(value));
    for name in [".argocd-source.yaml".to_owned(), format!(".argocd-source-{}.yaml", Meta::of(object).name())] {
        let file = directory.join(&name);
        if name.contains('/') || !file.is_file() {
            continue;
        }
        let mistake = |why: String| Unrendered::Mistake(format!("{name}: {why}"));
        let mut patch = kustomization::read(&tree.boundary, &file).map_err(mistake)?;
        patch.make_object().retain(|field, _| TOOLS.contains(&field));
        source = merge::apply(&source, &patch).map_err(|why| mistake(why.to_string()))?;
    }
    Ok(source)
}

/// Returns the Namespace that an Application has Argo CD create with labels or annotations.
pub(super) fn managed_namespace(object: &Value) -> Option<Value> {
    let mut metadata =
        picked(object.at(&["spec", "syncPolicy", "managedNamespaceMetadata"])?, &["annotations", "labels"]);
    metadata.set(&["name"], namespace(object)?);
    let is_known = !apimachinery::json::encode_text(&metadata).contains("{{");
    (is_known && has_option(object, "CreateNamespace=true"))
        .then(|| object! { "apiVersion" => "v1", "kind" => "Namespace", "metadata" => metadata })
}

/// Returns whether Argo CD renders an object but never applies it.
pub(super) fn skips(object: &Value) -> bool {
    let is_unsupported = |hook: &str| hook.trim().starts_with("test") || hook.trim().ends_with("-rollback");
    match ["argocd.argoproj.io/hook", "helm.sh/hook"].map(|name| Meta::of(object).annotation(name)) {
        [Some(hook), _] => hook == "Skip",
        [None, hooks] => hooks.is_some_and(|hooks| hooks.split(',').all(is_unsupported)),
    }
}

/// Of the documents that the sources of one Application have for an object, keeps the last.
pub(super) fn drop_repeated(units: &mut [(Unit, Vec<Document>)]) {
    let mut all: HashMap<_, Vec<_>> = HashMap::new();
    for document in units.iter().flat_map(|(_, documents)| documents) {
        all.entry(identity(document)).or_default().push(document.origin);
    }
    all.retain(|(_, _, name), origins| !name.is_empty() && origins.len() > 1);
    for (_, documents) in units {
        documents.retain_mut(|document| {
            let Some(origins) = all.get(&identity(document)) else { return true };
            let message = "duplicate object: Argo CD applies only this last document for it".to_owned();
            let warning = finding(Severity::Warning, "metadata.name", message);
            document.findings.push(Finding { rule: Rule::DuplicateObject, ..warning });
            origins.last() == Some(&document.origin)
        });
    }
}
