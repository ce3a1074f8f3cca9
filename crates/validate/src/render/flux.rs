//! The unit and the variables of a Flux Kustomization.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use apimachinery::{Value, json, meta::Meta, object};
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
    // Another branch may hold quite another tree, such as a tenant's.
    let is_this = |source: &Value| {
        tree.is_own(text(source, &["spec", "url"]))
            && ["", "main", "master"].contains(&text(source, &["spec", "ref", "branch"]))
    };
    let is_own = name == "flux-system" || tree.named(kind, name).iter().any(is_this);
    let found =
        if kind == "ExternalArtifact" { generated(tree, name, path, file) } else { tree.locate(path, file, is_own) };
    found.ok_or_else(|| format!("the path {path:?} of the {kind} {name} is not in this repository"))
}

/// Returns the units of the Kustomizations that the Flux Operator creates for its instances.
pub(super) fn instances(tree: &Tree) -> Vec<Unit> {
    let owner = object! {
        "apiVersion" => "kustomize.toolkit.fluxcd.io/v1", "kind" => "Kustomization",
        "metadata" => object! { "name" => "flux-system", "namespace" => "flux-system" },
    };
    let paths = tree.of_kind("FluxInstance").filter_map(|instance| instance.str_at(&["spec", "sync", "path"]));
    paths.filter_map(|path| tree.locate(path, &tree.root, false)).map(|path| unit(tree, &owner, &path)).collect()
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
    Unit { mode: Some(ApplyMode::FLUX), owner: object.clone(), ..Unit::new(directory, method) }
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

/// Returns whether a tree has a webhook, a policy or an operator that changes Kustomizations.
pub(super) fn has_mutator(tree: &Tree) -> bool {
    let mentions = |kind: &str, word: &str| tree.of_kind(kind).any(|object| json::encode_text(object).contains(word));
    mentions("MutatingWebhookConfiguration", "kustomize.toolkit.fluxcd.io")
        || ["MutatingAdmissionPolicy", "MutatingPolicy", "ClusterPolicy", "Policy", "Assign", "FluxInstance"]
            .iter()
            .any(|kind| mentions(kind, "postBuild"))
}

/// Returns whether a Kustomization patches the `postBuild` of those that it applies.
pub(super) fn patches_post_build(tree: &Tree) -> bool {
    let mut patches = tree.of_kind("Kustomization").flat_map(|object| items(object, &["spec", "patches"]));
    patches.any(|patch| text(patch, &["patch"]).contains("postBuild"))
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
