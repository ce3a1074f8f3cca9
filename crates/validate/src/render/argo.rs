//! The units of an Argo CD Application.

use std::path::{Path, PathBuf};

use apimachinery::{Value, config::redact_urls, json, meta::Meta, object};
use regex_automata::meta::Regex;
use registry::fields::{flag, items};

use super::{
    helm::is_chart,
    tree::{Tree, below},
    unit::{Method, Release, Unit, picked, relative, text},
};
use crate::{document::ApplyMode, kustomization};

/// Returns the sources of an object that give manifests, if it is an Application.
pub(super) fn sources(object: &Value) -> Vec<&Value> {
    let is_application =
        text(object, &["kind"]) == "Application" && text(object, &["apiVersion"]).starts_with("argoproj.io/");
    let several = items(object, &["spec", "sources"]);
    let all = several.iter().chain(object.at(&["spec", "source"]).filter(|_| several.is_empty()));
    all.filter(|source| is_application && (source.get("path").is_some() || source.get("chart").is_some())).collect()
}

/// Returns the directory of a source, or why it cannot be rendered.
pub(super) fn directory(tree: &Tree, source: &Value) -> Result<PathBuf, String> {
    let (url, path) = (text(source, &["repoURL"]), text(source, &["path"]));
    if source.get("plugin").is_some_and(|plugin| !plugin.is_null()) {
        return Err(format!("the path {path:?} is rendered by a plugin"));
    }
    let found = tree.locate(path, &tree.root, tree.is_own(url));
    found.ok_or_else(|| format!("the path {path:?} of {} is not in this repository", redact_urls(url)))
}

pub(super) fn unit(tree: &Tree, object: &Value, source: &Value, directory: &Path) -> Result<Unit, String> {
    let section = |name| source.get(name).unwrap_or(&Value::Null);
    let unit = if is_chart(directory) && section("kustomize").is_null() {
        Unit::new(directory, Method::Helm(release(tree, object, section("helm"), directory)?))
    } else if kustomization::file_in(directory).is_some() {
        Unit::overlay(directory, edits(section("kustomize")))
    } else {
        Unit::new(directory, Method::Files(files(tree, section("directory"), directory)?))
    };
    let is_applied = items(object, &["spec", "syncPolicy", "syncOptions"]).contains(&"ServerSideApply=true".into());
    Ok(Unit {
        namespace: object
            .str_at(&["spec", "destination", "namespace"])
            .filter(|name| !name.is_empty())
            .map(str::to_owned),
        mode: is_applied.then_some(ApplyMode::ServerSide("argocd-controller")),
        owner: object.clone(),
        ..unit
    })
}

fn edits(options: &Value) -> Value {
    let mut edits = picked(
        options,
        &["commonAnnotations", "components", "namePrefix", "nameSuffix", "namespace", "patches", "replicas"],
    );
    if let Some(labels) = options.get("commonLabels") {
        let labels =
            object! { "pairs" => labels.clone(), "includeSelectors" => !flag(options, &["labelWithoutSelector"]) };
        edits.set(&["labels"], vec![labels]);
    }
    for replicas in edits.get_mut("replicas").and_then(Value::as_array_mut).into_iter().flatten() {
        if let Ok(count) = text(replicas, &["count"]).parse::<i64>() {
            replicas.set(&["count"], count);
        }
    }
    edits.set(&["images"], items(options, &["images"]).iter().filter_map(Value::as_str).map(image).collect::<Value>());
    edits
}

/// Reads `[old=]name[:tag][@digest]`.
fn image(written: &str) -> Value {
    let (old, new) = written.split_once('=').map_or((None, written), |(old, new)| (Some(old), new));
    let (new, digest) = new.split_once('@').unwrap_or((new, ""));
    let (name, tag) = new.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')).unwrap_or((new, ""));
    object! { "name" => old.unwrap_or(name), "newName" => name, "newTag" => tag, "digest" => digest }
}

fn release(tree: &Tree, object: &Value, options: &Value, chart: &Path) -> Result<Release, String> {
    let mut files = Vec::new();
    for written in items(options, &["valueFiles"]).iter().filter_map(Value::as_str) {
        // `$name/` is the root of another source.
        let rooted = written.split_once('/').filter(|_| written.starts_with(['$', '/']));
        let path = rooted.map_or_else(|| chart.join(written), |(_, path)| tree.root.join(path));
        match path.canonicalize().ok().filter(|path| path.starts_with(&tree.root) || path.starts_with(chart)) {
            Some(path) => files.push(path),
            None if flag(options, &["ignoreMissingValueFiles"]) => {}
            None => return Err(format!("the values {} are not in this repository", redact_urls(written))),
        }
    }
    let set = |parameter: &Value| {
        let (name, value) = (text(parameter, &["name"]), text(parameter, &["value"]));
        let value =
            if value.starts_with('{') { value.to_owned() } else { value.replace("\\,", ",").replace(',', "\\,") };
        format!("--set{}={name}={value}", if flag(parameter, &["forceString"]) { "-string" } else { "" })
    };
    Ok(Release {
        name: Some(options.str_at(&["releaseName"]).unwrap_or(Meta::of(object).name()).to_owned()),
        files,
        inline: options
            .get("valuesObject")
            .map(json::encode_text)
            .or_else(|| options.str_at(&["values"]).map(str::to_owned)),
        flags: items(options, &["parameters"]).iter().map(set).collect(),
        ..Release::default()
    })
}

fn files(tree: &Tree, options: &Value, directory: &Path) -> Result<Vec<PathBuf>, String> {
    let [included, excluded] = ["include", "exclude"].map(|field| glob(text(options, &[field]), ".*"));
    let is_taken = |file: &&PathBuf| {
        let name = relative(directory, file);
        (flag(options, &["recurse"]) || !name.contains('/'))
            && included.as_ref().is_none_or(|glob| glob.is_match(&name))
            && excluded.as_ref().is_none_or(|glob| !glob.is_match(&name))
    };
    let files: Vec<_> = below(&tree.manifests, directory).filter(is_taken).cloned().collect();
    if files.is_empty() { Err("its directory has no manifests in YAML or JSON".to_owned()) } else { Ok(files) }
}

/// Compiles a pattern in which `*` stands for the regular expression `star`.
pub(super) fn glob(pattern: &str, star: &str) -> Option<Regex> {
    let translate = |character| match character {
        '*' => star.to_owned(),
        '?' => ".".to_owned(),
        '{' => "(?:".to_owned(),
        ',' => "|".to_owned(),
        '}' => ")".to_owned(),
        '[' | '-' | ']' => character.to_string(),
        _ => format!("\\x{{{:x}}}", u32::from(character)),
    };
    Regex::new(&format!("^(?:{})$", pattern.chars().map(translate).collect::<String>()))
        .ok()
        .filter(|_| !pattern.is_empty())
}
