//! The unit and the variables of a Flux Kustomization.

use std::path::{Path, PathBuf};

use apimachinery::{
    Value,
    fields::{flag, items, text},
    json,
    meta::Meta,
    object,
};

use super::{
    build::finding,
    links,
    tree::{Tree, parts},
    unit::{Method, Unit, Unrendered, has_no_objects, is_zero, picked},
    values::is_yaml,
};
use crate::{
    document::{ApplyMode, UNKNOWN},
    input::{InputError, Reader},
    kustomization,
    outcome::{Finding, Severity},
    variables::Variables,
};

pub(crate) fn is_kustomization(object: &Value) -> bool {
    text(object, &["apiVersion"]).starts_with("kustomize.toolkit.fluxcd.io/")
}

/// Returns the cluster of a Kustomization, unless that is the one that it is in.
pub(super) fn destination(object: &Value) -> Option<String> {
    let name = |field| object.str_at(&["spec", "kubeConfig", field, "name"]);
    Some(format!("{}/{}", Meta::of(object).namespace(), name("secretRef").or(name("configMapRef"))?))
}

/// Returns whether Flux builds an object but never applies it.
pub(super) fn skips(object: &Value) -> bool {
    let marks = [
        ("kustomize.toolkit.fluxcd.io/reconcile", "disabled"),
        ("kustomize.toolkit.fluxcd.io/ssa", "ignore"),
        ("config.kubernetes.io/local-config", "true"),
    ];
    let is_marked =
        |map| marks.iter().any(|(key, value)| text(object, &["metadata", map, key]).eq_ignore_ascii_case(value));
    is_marked("annotations") || is_marked("labels")
}

/// Flux builds even plain manifests with kustomize, which needs their names.
pub(super) fn check_name(object: &Value) -> Option<Finding> {
    let meta = Meta::of(object);
    (meta.name().is_empty() && !meta.generate_name().is_empty())
        .then(|| finding(Severity::Error, "metadata.generateName", "Flux cannot use a generated name".to_owned()))
}

fn source_of(object: &Value) -> [&str; 2] {
    ["kind", "name"].map(|field| text(object, &["spec", "sourceRef", field]))
}

/// Returns what may be the source of a Kustomization or a HelmChart. `applied` has the sources of its cluster. If it is
/// not among those, it may be any of its name in the tree.
fn sources<'a>(tree: &'a Tree, object: &Value, applied: &'a [Value]) -> Vec<&'a Value> {
    let [kind, name] = source_of(object);
    let namespace = object.str_at(&["spec", "sourceRef", "namespace"]).unwrap_or(Meta::of(object).namespace());
    let is_meant = |source: &&Value| {
        let meta = Meta::of(source);
        text(source, &["kind"]) == kind
            && meta.name() == name
            && (namespace.is_empty() || ["", namespace].contains(&meta.namespace()))
    };
    let written = tree.named(kind, name);
    let mut found = [applied, written].into_iter().map(|all| all.iter().filter(is_meant).collect::<Vec<_>>());
    found.find(|sources| !sources.is_empty()).unwrap_or_else(|| written.iter().collect())
}

/// Returns whether the source of a Kustomization or a HelmChart is certain to have at a path what this tree has.
pub(super) fn is_this_tree(tree: &Tree, object: &Value, applied: &[Value], path: &str) -> bool {
    let [kind, name] = source_of(object);
    let adds_to_path = |include: &Value| {
        let to = include.str_at(&["toPath"]).unwrap_or(text(include, &["repository", "name"]));
        let [to, path] = [to, path].map(|path| tree.root.join(path.trim_start_matches('/')));
        to.starts_with(&path) || path.starts_with(&to) || !tree.would_have(&to)
    };
    let is_this = |source: &Value| {
        let url = text(source, &["spec", "url"]);
        let mut revisions = source.at(&["spec", "ref"]).and_then(Value::as_object).into_iter().flatten();
        (tree.is_remote(url) || name == "flux-system" && !tree.is_foreign(url))
            && revisions.all(|(_, revision)| tree.is_current(text(revision, &[])))
            && !items(source, &["spec", "include"]).iter().any(adds_to_path)
    };
    let is_found = |other: &Value| {
        source_of(other) == [kind, name] && tree.locate(text(other, &["spec", "path"]), &tree.root, false).is_some()
    };
    match &sources(tree, object, applied)[..] {
        _ if kind != "GitRepository" => false,
        // A bootstrap may create this source without a manifest.
        [] => name == "flux-system" && tree.of_kind("Kustomization").any(is_found),
        sources => sources.iter().copied().all(is_this),
    }
}

/// Returns the directory of a Kustomization that is written in `file`.
pub(super) fn directory(tree: &Tree, object: &Value, applied: &[Value], file: &Path) -> Result<PathBuf, Unrendered> {
    check(object).map_err(Unrendered::Mistake)?;
    let (path, [kind, name]) = (text(object, &["spec", "path"]), source_of(object));
    // Another branch may hold quite another tree, such as a tenant's.
    let is_this = |source: &Value| {
        tree.is_own(text(source, &["spec", "url"])) && tree.is_current(text(source, &["spec", "ref", "branch"]))
    };
    let is_own = name == "flux-system" || sources(tree, object, applied).into_iter().any(is_this);
    let is_certain =
        is_this_tree(tree, object, applied, path) && tree.would_have(&tree.root.join(path.trim_start_matches('/')));
    if is_certain && links::on_way_to(tree, &tree.root.join(path.trim_start_matches('/'))).is_some() {
        return Err(Unrendered::Mistake(format!("the path {path:?} has a link, which Flux leaves out of the source")));
    }
    let found = if kind == "ExternalArtifact" {
        generated(tree, name, path, file)
    } else {
        tree.locate(path, if is_certain { &tree.root } else { file }, is_own)
    };
    found.ok_or_else(|| {
        let source = match [kind, name] {
            [_, ""] => "a source without a name".to_owned(),
            ["", _] => format!("the source {name}"),
            _ => format!("the {kind} {name}"),
        };
        let is_certain = is_certain || kind == "ExternalArtifact" && is_never_generated(tree, applied, name, path);
        Unrendered::new(is_certain, format!("the path {path:?} of {source} is not in this repository"))
    })
}

/// Finds what Flux refuses in a Kustomization although its CRD accepts it.
fn check(object: &Value) -> Result<(), String> {
    let mut components = items(object, &["spec", "components"]).iter().filter_map(Value::as_str);
    if components.any(|path| path.starts_with('/') || !path.contains("${") && kustomization::is_remote(path)) {
        return Err("Flux needs a relative path for each component".to_owned());
    }
    let is_name = |name: &str| {
        name.starts_with(|c: char| !c.is_ascii_digit()) && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
    };
    let mut variables =
        object.at(&["spec", "postBuild", "substitute"]).and_then(Value::as_object).into_iter().flatten();
    match variables.find(|(name, _)| !is_name(name)) {
        Some((name, _)) => Err(format!("Flux refuses {name:?} as the name of a variable")),
        None => Ok(()),
    }
}

/// Returns the units of the Kustomizations that the Flux Operator creates for its instances, and for those of its chart.
pub(super) fn instances(tree: &mut Tree, reader: &mut Reader) -> Result<Vec<Unit>, InputError> {
    let of_charts =
        tree.of_kind("HelmRelease").filter_map(|release| release.at(&["spec", "values", "instance", "sync"]));
    let syncs = tree.of_kind("FluxInstance").filter_map(|instance| instance.at(&["spec", "sync"])).chain(of_charts);
    let mut units = Vec::new();
    for sync in syncs.cloned().collect::<Vec<_>>() {
        let Some(directory) = tree.locate(text(&sync, &["path"]), &tree.root, false) else { continue };
        let source = object! { "kind" => sync.str_at(&["kind"]).unwrap_or("GitRepository"), "name" => "flux-system" };
        let owner = object! {
            "apiVersion" => "kustomize.toolkit.fluxcd.io/v1", "kind" => "Kustomization",
            "metadata" => object! { "name" => "flux-system", "namespace" => "flux-system" },
            "spec" => object! { "sourceRef" => source },
        };
        units.push(unit((tree, reader), &owner, &[], &directory)?);
    }
    Ok(units)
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

/// Returns whether an artifact is made only of whole directories of this tree, none of which gives it a path.
fn is_never_generated(tree: &Tree, applied: &[Value], name: &str, path: &str) -> bool {
    let rooted = |path: &str| tree.root.join(path.trim_start_matches('/'));
    let is_own = |source: &Value| {
        let user = object! { "spec" => object! { "sourceRef" => source.clone() } };
        is_this_tree(tree, &user, applied, "")
            || source_of(&user) == ["GitRepository", "flux-system"] && sources(tree, &user, applied).is_empty()
    };
    let lacks_path = |copy: &Value| {
        let [from, to] = ["from", "to"].map(|end| text(copy, &[end]).split_once('/').map_or("", |(_, path)| path));
        let Some(from) =
            from.strip_suffix("**").map(rooted).filter(|from| tree.boundary.contains(from) && from.is_dir())
        else {
            return false;
        };
        match rooted(path).strip_prefix(rooted(to)).map(|inside| from.join(inside)) {
            Ok(copied) => tree.would_have(&copied) && !copied.exists() && copy.get("strategy").is_none(),
            Err(_) => !rooted(to).starts_with(rooted(path)) && !to.contains('{'),
        }
    };
    let mut verdicts = Vec::new();
    for generator in tree.of_kind("ArtifactGenerator") {
        for artifact in
            items(generator, &["spec", "artifacts"]).iter().filter(|artifact| text(artifact, &["name"]) == name)
        {
            verdicts.push(
                items(generator, &["spec", "sources"]).iter().all(is_own)
                    && items(artifact, &["copy"]).iter().all(lacks_path),
            );
        }
    }
    !verdicts.is_empty() && !verdicts.contains(&false) && !path.contains(UNKNOWN) && !path.contains("${")
}

pub(super) fn unit(
    (tree, reader): (&mut Tree, &mut Reader),
    object: &Value,
    applied: &[Value],
    directory: &Path,
) -> Result<Unit, InputError> {
    let spec = object.get("spec").unwrap_or(&Value::Null);
    let mut edits = picked(spec, &["components", "images", "namePrefix", "nameSuffix", "patches"]);
    if let Some(namespace) = spec.str_at(&["targetNamespace"]) {
        edits.set(&["namespace"], namespace);
    }
    if flag(spec, &["ignoreMissingComponents"]) {
        tree.drop_missing_components(directory, &mut edits);
    }
    // If several sources may be meant, a file counts as left out only if all agree.
    let mut sources: Vec<_> = sources(tree, object, applied).into_iter().cloned().collect();
    if sources.is_empty() {
        sources.push(Value::Null);
    }
    let ignores: Vec<_> = sources.iter().map(|source| tree.source_ignore(text(source, &["spec", "ignore"]))).collect();
    let is_left_out = |file: &Path| {
        sources
            .iter()
            .zip(&ignores)
            .all(|(source, ignore)| ignore.excludes(file) || !is_checked_out(tree, source, file))
    };
    let found = resources(tree, directory, &is_left_out);
    let all = Unit::new(directory, Method::Kustomize { resources: found.clone(), edits: edits.clone() });
    let (is_certain, mut flaws) = (is_this_tree(tree, object, applied, text(spec, &["path"])), Vec::new());
    if is_certain {
        let parts = parts(&tree.boundary, &all);
        let components = items(&edits, &["components"]).iter().map(|path| directory.join(text(path, &[])));
        let mut needed: Vec<_> = components.filter_map(|path| links::on_way_to(tree, &path)).collect();
        needed.extend(parts.keys().flat_map(|part| links::needed_by(tree, part)));
        let why = "a kustomization needs this link, but Flux leaves links out of the source";
        flaws.extend(needed.into_iter().map(|link| (link, Severity::Error, why.to_owned())));
        let files = parts.into_keys().map(|part| kustomization::file_in(&part).unwrap_or(part));
        let why = "a kustomization needs this file, but Flux leaves it out of the source";
        flaws.extend(files.filter(|file| is_left_out(file)).map(|file| (file, Severity::Error, why.to_owned())));
    }
    let mut resources = Vec::new();
    for path in found.into_iter().filter(|path| path.is_dir() || !reader.is_ignored(path)).collect::<Vec<_>>() {
        if path.is_dir() || tree.read(reader, &path).map(|input| input.documents.len() + input.refused.len())? > 0 {
            resources.push(path);
        } else if let Some((severity, why)) = stray(tree, &path) {
            let is_sure = is_certain && !ignores.iter().any(|ignore| ignore.excludes(&path));
            flaws.push((path, if is_sure { severity } else { Severity::Unchecked }, why.to_owned()));
        }
    }
    let is_plain = edits == Value::object() && resources.iter().all(|path| path.is_file());
    let method = if is_plain { Method::Files(resources) } else { Method::Kustomize { resources, edits } };
    Ok(Unit { mode: Some(ApplyMode::FLUX), owner: object.clone(), flaws, ..Unit::new(directory, method) })
}

fn is_checked_out(tree: &Tree, source: &Value, file: &Path) -> bool {
    let sparse = items(source, &["spec", "sparseCheckout"]);
    sparse.is_empty() || sparse.iter().any(|path| file.starts_with(tree.root.join(text(path, &[]))))
}

/// Without a kustomization, Flux takes the YAML files and the outermost kustomizations below the directory. An artifact
/// has no links.
fn resources(tree: &Tree, directory: &Path, is_left_out: &dyn Fn(&Path) -> bool) -> Vec<PathBuf> {
    if kustomization::file_in(directory).is_some() {
        return vec![directory.to_owned()];
    }
    let mut found = tree.scan(directory, &|inner| kustomization::file_in(inner).is_none_or(|file| is_left_out(&file)));
    found.retain(|path| !path.is_symlink() && (path.is_dir() || path.is_file() && is_yaml(path) && !is_left_out(path)));
    found
}

/// Returns what to say of a YAML file without manifests that Flux takes.
fn stray(tree: &Tree, file: &Path) -> Option<(Severity, &'static str)> {
    match kustomization::read(&tree.boundary, file) {
        Ok(value) if has_no_objects(&value) || skips(&value) => None,
        Ok(value) if text(&value, &["kind"]).starts_with("ENC[") => {
            Some((Severity::Unchecked, "it is encrypted as a whole"))
        }
        _ => Some((Severity::Error, "this is no manifest, and Flux stops at it; move it, or list it in .sourceignore")),
    }
}

/// The kinds that may change Kustomizations, each with the word by which one shows that it does.
const MUTATORS: [(&str, &str); 7] = [
    ("Assign", "postBuild"),
    ("ClusterPolicy", "postBuild"),
    ("FluxInstance", "postBuild"),
    ("MutatingAdmissionPolicy", "postBuild"),
    ("MutatingPolicy", "postBuild"),
    ("MutatingWebhookConfiguration", "kustomize.toolkit.fluxcd.io"),
    ("Policy", "postBuild"),
];

/// Returns the webhooks, policies and operators of a tree that change Kustomizations.
pub(super) fn mutators(tree: &Tree) -> impl Iterator<Item = &Value> {
    MUTATORS.iter().flat_map(|(kind, _)| tree.of_kind(kind)).filter(|object| is_mutator(object))
}

pub(super) fn is_mutator(object: &Value) -> bool {
    MUTATORS.iter().any(|(kind, word)| text(object, &["kind"]) == *kind && json::encode_text(object).contains(word))
}

/// Returns whether a Kustomization patches a field of those that it applies.
pub(super) fn patches_field(tree: &Tree, field: &str) -> bool {
    let mut patches = tree.of_kind("Kustomization").flat_map(|object| items(object, &["spec", "patches"]));
    patches.any(|patch| text(patch, &["patch"]).contains(field))
}

/// Returns the variables of a Kustomization, if it substitutes. `applied` has its cluster's ConfigMaps and Secrets.
pub(super) fn variables(tree: &Tree, object: &Value, applied: &[Value]) -> Option<Variables> {
    let post_build = object.at(&["spec", "postBuild"]).filter(|value| !is_zero(value))?;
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
