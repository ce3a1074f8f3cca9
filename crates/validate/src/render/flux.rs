//! The unit and the variables of a Flux Kustomization.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use apimachinery::{Value, meta::Meta};
use registry::fields::{flag, items};

use super::{
    tree::{Tree, below},
    unit::{Method, Unit, picked, text},
};
use crate::{
    document::{ApplyMode, UNKNOWN},
    kustomization,
    variables::Variables,
};

pub(crate) fn is_kustomization(object: &Value) -> bool {
    text(object, &["apiVersion"]).starts_with("kustomize.toolkit.fluxcd.io/")
}

/// Returns the directory of a Kustomization that is written in `file`, or why there is none.
pub(super) fn directory(tree: &Tree, object: &Value, file: &Path) -> Result<PathBuf, String> {
    let path = text(object, &["spec", "path"]);
    let [kind, name] = ["kind", "name"].map(|field| text(object, &["spec", "sourceRef", field]));
    let is_own = name == "flux-system"
        || tree.named(kind, name).iter().any(|source| tree.is_own(text(source, &["spec", "url"])));
    let found =
        if kind == "ExternalArtifact" { generated(tree, name, path, file) } else { tree.locate(path, file, is_own) };
    found.ok_or_else(|| format!("the path {path:?} of the {kind} {name} is not in this repository"))
}

/// Finds a path of an artifact that an ArtifactGenerator copies together.
fn generated(tree: &Tree, name: &str, path: &str, file: &Path) -> Option<PathBuf> {
    let artifacts = tree.of_kind("ArtifactGenerator").flat_map(|generator| items(generator, &["spec", "artifacts"]));
    let mut copies =
        artifacts.filter(|artifact| text(artifact, &["name"]) == name).flat_map(|artifact| items(artifact, &["copy"]));
    copies.find_map(|copy| {
        let [from, to] = ["from", "to"].map(|end| text(copy, &[end]).split_once('/').map_or("", |(_, path)| path));
        let inside = Path::new(path.trim_start_matches("./")).strip_prefix(to).ok()?;
        tree.locate(Path::new(from.trim_end_matches('*')).join(inside).to_str()?, file, true)
            .filter(|found| *found != tree.root)
    })
}

pub(super) fn unit(tree: &Tree, object: &Value, directory: &Path) -> Unit {
    let spec = object.get("spec").unwrap_or(&Value::Null);
    let mut edits = picked(spec, &["components", "images", "namePrefix", "nameSuffix", "patches"]);
    if let Some(namespace) = spec.str_at(&["targetNamespace"]) {
        edits.set(&["namespace"], namespace);
    }
    if let Some(components) = edits.get_mut("components").and_then(Value::as_array_mut) {
        components.retain(|path| !flag(spec, &["ignoreMissingComponents"]) || directory.join(text(path, &[])).exists());
    }
    let resources = resources(tree, directory);
    let is_plain = edits == Value::object() && resources.iter().all(|path| path.is_file());
    let method = if is_plain { Method::Files(resources) } else { Method::Kustomize { resources, edits } };
    Unit {
        mode: Some(ApplyMode::ServerSide("kustomize-controller")),
        owner: object.clone(),
        ..Unit::new(directory, method)
    }
}

/// Without a kustomization, Flux takes the YAML files and the outermost kustomizations below the directory.
fn resources(tree: &Tree, directory: &Path) -> Vec<PathBuf> {
    if kustomization::file_in(directory).is_some() {
        return vec![directory.to_owned()];
    }
    let files = below(&tree.manifests, directory).filter(|file| file.extension().is_some_and(|end| end != "json"));
    let outermost = |path: &PathBuf| {
        let inside = path.ancestors().take_while(|parent| *parent != directory);
        inside.filter(|parent| tree.kustomizations.contains(*parent)).last().unwrap_or(path).to_owned()
    };
    files.chain(below(&tree.kustomizations, directory)).map(outermost).collect::<BTreeSet<_>>().into_iter().collect()
}

/// Returns the variables of a Kustomization, if it substitutes. `applied` has its cluster's ConfigMaps and Secrets.
pub(super) fn variables(tree: &Tree, object: &Value, applied: &[Value]) -> Option<Variables> {
    let post_build = object.at(&["spec", "postBuild"]).filter(|value| !value.is_null())?;
    let mut variables = Variables::new();
    let mut take = |values: Option<&Value>, is_public: bool| {
        for (name, value) in values.and_then(Value::as_object).into_iter().flatten() {
            let value = value
                .as_str()
                .filter(|value| is_public && !["${", "ENC[", UNKNOWN].iter().any(|mark| value.contains(mark)));
            variables.insert(name.to_string(), value.map(|value| value.replace('\n', "")));
        }
    };
    for reference in items(post_build, &["substituteFrom"]) {
        let (kind, name) = (text(reference, &["kind"]), text(reference, &["name"]));
        let named = applied.iter().filter(|source| text(source, &["kind"]) == kind && Meta::of(source).name() == name);
        let nearest = named.max_by_key(|source| Meta::of(source).namespace() == Meta::of(object).namespace());
        let sources = nearest.map_or_else(|| tree.named(kind, name), std::slice::from_ref);
        for source in sources {
            // The values of a Secret would show in the messages about other objects.
            take(source.get("data"), kind == "ConfigMap" && sources.len() == 1);
            take(source.get("stringData"), false);
        }
    }
    take(post_build.get("substitute"), true);
    Some(variables)
}

/// Adds the labels and annotations that a Kustomization gives all its objects.
pub(super) fn add_common_metadata(kustomization: &Value, object: &mut Value) {
    for map in ["labels", "annotations"] {
        for (key, value) in
            kustomization.at(&["spec", "commonMetadata", map]).and_then(Value::as_object).into_iter().flatten()
        {
            object.set(&["metadata", map, key], value.clone());
        }
    }
}
