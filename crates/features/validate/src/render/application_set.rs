//! The Applications of an Argo CD ApplicationSet, as far as the repository tells them.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use apimachinery::{
    Map, Value,
    fields::{flag, items, text},
    json,
    meta::selector::LabelSelector,
};

use super::{
    argo,
    glob::{Star, glob},
    tree::Tree,
    unit::Unrendered,
};
use crate::kustomization;

/// The most Applications of one set.
const MAX_APPLICATIONS: usize = 10_000;
/// The most bytes that one text of a template grows to.
pub(super) const MAX_FILLED: usize = 1 << 20;

/// The parameter that describes what a `clusters` generator selects. No template can name it.
const SELECTED: &str = " clusters";

/// The values for one Application, by their dotted names.
type Parameters = BTreeMap<String, String>;

pub(super) fn is_set(object: &Value) -> bool {
    text(object, &["kind"]) == "ApplicationSet" && text(object, &["apiVersion"]).starts_with("argoproj.io/")
}

/// Returns the Applications of an object if it is a set, and why others are not known.
pub(super) fn applications(tree: &Tree, set: &Value) -> Vec<Result<Value, Unrendered>> {
    if !is_set(set) {
        return Vec::new();
    }
    if text(set, &["spec", "templatePatch"])
        .split(|c: char| !c.is_alphanumeric())
        .any(|word| word.starts_with("source"))
    {
        return vec![Err(Unrendered::Unknown("its templatePatch needs Argo CD".to_owned()))];
    }
    let template = set.at(&["spec", "template"]).unwrap_or(&Value::Null);
    let mut all = Vec::new();
    for generator in items(set, &["spec", "generators"]) {
        match generate(tree, generator) {
            Ok(each) if all.len() + each.len() > MAX_APPLICATIONS => return vec![Err(Unrendered::Unknown(too_many()))],
            Ok(each) => all.extend(each.iter().map(|parameters| application(tree, template, parameters))),
            // A generator's own template may replace the sources.
            Err(why) if json::encode_text(generator).contains("\"template\":") => {
                all.push(Err(Unrendered::Unknown(why)))
            }
            Err(why) => all.push(Err(unexpanded(tree, template, why))),
        }
    }
    all
}

fn too_many() -> String {
    format!("it has more than {MAX_APPLICATIONS} Applications")
}

/// Returns why a template gives no Application. A path that is missing whatever its parameters are is a mistake.
fn unexpanded(tree: &Tree, template: &Value, why: String) -> Unrendered {
    let sources = match items(template, &["spec", "sources"]) {
        [] => Vec::from_iter(template.at(&["spec", "source"])),
        several => several.iter().collect(),
    };
    let failures = sources.into_iter().filter_map(|source| argo::local_directory(tree, source).err());
    failures.fold(Unrendered::Unknown(why), Unrendered::or_mistake)
}

fn application(tree: &Tree, template: &Value, parameters: &Parameters) -> Result<Value, Unrendered> {
    let mut application = filled(template, parameters);
    for field in [&["spec", "source"][..], &["spec", "sources"], &["spec", "destination", "namespace"]] {
        if let Some((_, rest)) = application.at(field).map(json::encode_text).unwrap_or_default().split_once("{{") {
            let why = format!("only Argo CD knows {{{{{:.80}}}}}", rest.split("}}").next().unwrap_or_default());
            return Err(unexpanded(tree, &application, why));
        }
    }
    // The name often has the cluster's, and matters only as that of a Helm release.
    let parts = text(&application, &["metadata", "name"]).split("{{");
    let name =
        parts.map(|part| part.split_once("}}").map_or(part, |(_, rest)| rest)).collect::<Vec<_>>().join("unknown");
    application.set(&["metadata", "name"], name);
    let is_open = |field| text(&application, &["spec", "destination", field]).contains("{{");
    if let Some(selected) = parameters.get(SELECTED)
        && (is_open("name") || is_open("server"))
    {
        application.set(&["spec", "destination", "name"], selected.as_str());
    }
    application.set(&["apiVersion"], "argoproj.io/v1alpha1");
    application.set(&["kind"], "Application");
    Ok(application)
}

fn generate(tree: &Tree, generator: &Value) -> Result<Vec<Parameters>, String> {
    let mut members = generator.as_object().into_iter().flatten();
    let (kind, options) = members.find(|(name, _)| name != "selector").ok_or("a generator is empty")?;
    let mut all = match (kind.as_str(), items(options, &["generators"])) {
        _ if options.at(&["template", "spec"]).is_some() || options.get("elementsYaml").is_some() => {
            return Err(format!("the template of its {kind} generator needs Argo CD"));
        }
        ("list", _) => items(options, &["elements"]).iter().map(|element| flattened("", element)).collect(),
        ("git", _) => of_git(tree, options)?,
        ("clusters", _) => {
            let selector = options.get("selector").map_or_else(|| "{}".to_owned(), json::encode_text);
            vec![[(SELECTED.to_owned(), format!("the clusters that match {selector}"))].into()]
        }
        ("matrix", [first, second]) => {
            let mut pairs = Vec::new();
            for outer in generate(tree, first)? {
                let inner = generate(tree, &filled(second, &outer))?;
                pairs.extend(
                    inner.into_iter().map(|inner| inner.into_iter().chain(outer.clone()).collect::<Parameters>()),
                );
                if pairs.len() > MAX_APPLICATIONS {
                    return Err(too_many());
                }
            }
            pairs
        }
        _ => return Err(format!("its {kind} generator needs Argo CD")),
    };
    if let Some(values) = options.get("values") {
        for parameters in &mut all {
            let values = flattened("values", &filled(values, parameters));
            parameters.extend(values);
        }
    }
    if let Some(selector) = generator.get("selector") {
        let selector = LabelSelector::from_value(selector).map_err(|why| why.to_string())?;
        all.retain(|parameters| selector.matches_with(|name| parameters.get(name).map(String::as_str)));
    }
    Ok(all)
}

fn of_git(tree: &Tree, options: &Value) -> Result<Vec<Parameters>, String> {
    let (prefix, is_own) = (text(options, &["pathParamPrefix"]), tree.is_own(text(options, &["repoURL"])));
    // In a pattern for files, `*` also matches slashes.
    let select = |field: &str, star: Star, paths: BTreeSet<&Path>| {
        let rules = items(options, &[field]).iter().filter_map(|rule| {
            let (pattern, excludes) = (text(rule, &["path"]), flag(rule, &["exclude"]));
            Some((glob(pattern, star).filter(|_| is_own || excludes || !pattern.starts_with('*'))?, excludes))
        });
        let rules: Vec<_> = rules.collect();
        let excludes =
            |path: &str| rules.iter().filter(|(glob, _)| glob.is_match(path)).map(|(_, excludes)| *excludes).max();
        let names = paths.into_iter().filter_map(Path::to_str);
        names.filter(|path| !path.is_empty() && excludes(path) == Some(false)).map(str::to_owned).collect::<Vec<_>>()
    };
    let directories = tree.files().iter().flat_map(|file| file.ancestors().skip(1)).collect();
    let mut all: Vec<_> =
        select("directories", Star::InName, directories).iter().map(|path| of_path(prefix, path, "")).collect();
    for file in select("files", Star::InPath, tree.files().iter().map(|file| file.as_path()).collect()) {
        let content = kustomization::read(&tree.boundary, &tree.root.join(&file))
            .map_err(|_| format!("{file} is not YAML or JSON"))?;
        let (directory, name) = file.rsplit_once('/').unwrap_or((".", &file));
        for element in content.as_array().unwrap_or(std::slice::from_ref(&content)) {
            all.push(flattened("", element).into_iter().chain(of_path(prefix, directory, name)).collect());
        }
    }
    if all.is_empty() { Err("its git generator matches nothing in this repository".to_owned()) } else { Ok(all) }
}

/// Returns the parameters of a path, as both of Argo CD's template languages spell them.
fn of_path(prefix: &str, directory: &str, file: &str) -> Parameters {
    let path = if prefix.is_empty() { "path".to_owned() } else { format!("{prefix}.path") };
    let mut all = Parameters::from([path.clone(), format!("{path}.path")].map(|name| (name, directory.to_owned())));
    for (name, value) in [("basename", directory.rsplit('/').next().unwrap_or_default()), ("filename", file)] {
        let normalized = value.to_lowercase().replace(|c: char| !c.is_ascii_alphanumeric() && c != '.', "-");
        all.insert(format!("{path}.{name}"), value.to_owned());
        all.insert(format!("{path}.{name}Normalized"), normalized.trim_matches(['-', '.']).to_owned());
    }
    for (index, segment) in directory.split('/').enumerate() {
        all.extend(
            [format!("{path}[{index}]"), format!("index .{path}.segments {index}")]
                .map(|name| (name, segment.to_owned())),
        );
    }
    all
}

fn flattened(name: &str, value: &Value) -> Parameters {
    let dot = if name.is_empty() { "" } else { "." };
    match value {
        Value::Object(members) => {
            members.iter().flat_map(|(key, member)| flattened(&format!("{name}{dot}{key}"), member)).collect()
        }
        Value::Array(_) | Value::Null => Parameters::new(),
        _ => [(name.to_owned(), value.as_str().map_or_else(|| json::encode_text(value), str::to_owned))].into(),
    }
}

/// Replaces each `{{name}}` and `{{.name}}` that is known. Any other expression stays.
fn filled(template: &Value, parameters: &Parameters) -> Value {
    match template {
        Value::Object(members) => {
            members.iter().map(|(key, member)| (key.clone(), filled(member, parameters))).collect::<Map>().into()
        }
        Value::Array(items) => items.iter().map(|item| filled(item, parameters)).collect(),
        Value::String(text) => {
            let mut parts = text.split("{{");
            let mut out = parts.next().unwrap_or_default().to_owned();
            for part in parts {
                let closed = part.split_once("}}").filter(|_| out.len() < MAX_FILLED);
                let known = closed.and_then(|(name, rest)| {
                    Some([parameters.get(name.trim().trim_start_matches('.'))?.as_str(), rest])
                });
                out.extend(known.unwrap_or(["{{", part]));
            }
            out.into()
        }
        _ => template.clone(),
    }
}
