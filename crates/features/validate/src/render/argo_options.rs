//! The `helm`, `kustomize` and `directory` options of an Application's source.

use std::{
    collections::HashSet,
    path::{Path, PathBuf},
};

use apimachinery::{
    Value,
    config::redact_urls,
    fields::{flag, items, text},
    json,
    meta::Meta,
    object,
};

use super::{
    application_set::MAX_FILLED,
    argo::is_this_tree,
    glob::{Star, glob},
    kustomize::cleaned,
    tree::Tree,
    unit::{Method, Release, Unit, Unrendered, has_no_objects, picked, relative},
    values::is_yaml,
};
use crate::{
    boundary::LEADS_OUTSIDE,
    input::{InputError, Reader},
    kustomization,
    outcome::Severity,
};

/// Stands for the commit that is deployed.
const REVISION: &str = "abcdef0123456789abcdef0123456789abcdef01";

/// The options of Helm that are switches, with their flags.
const SWITCHES: [(&str, &str); 3] = [
    ("skipCrds", "--include-crds=false"),
    ("skipSchemaValidation", "--skip-schema-validation"),
    ("skipTests", "--skip-tests"),
];

pub(super) struct Source<'a> {
    pub(super) application: &'a Value,
    pub(super) source: &'a Value,
    pub(super) directory: &'a Path,
}

impl Source<'_> {
    fn options(&self, tool: &str) -> &Value {
        self.source.get(tool).unwrap_or(&Value::Null)
    }

    fn variable(&self, name: &str) -> &str {
        match name.strip_prefix("ARGOCD_APP_").unwrap_or_default() {
            "NAME" => Meta::of(self.application).name(),
            "NAMESPACE" => text(self.application, &["spec", "destination", "namespace"]),
            "PROJECT_NAME" => text(self.application, &["spec", "project"]),
            "REVISION" => REVISION,
            "REVISION_SHORT" => &REVISION[..7],
            "REVISION_SHORT_8" => &REVISION[..8],
            "SOURCE_PATH" => text(self.source, &["path"]),
            "SOURCE_REPO_URL" => text(self.source, &["repoURL"]),
            "SOURCE_TARGET_REVISION" => text(self.source, &["targetRevision"]),
            _ => "",
        }
    }

    /// Replaces `$NAME` and `${NAME}` from the build environment, and `$$` by `$`.
    fn expanded(&self, mut rest: &str) -> String {
        let mut out = String::new();
        while let Some((before, after)) = rest.split_once('$').filter(|_| out.len() < MAX_FILLED) {
            let inside = after.strip_prefix('{').unwrap_or(after);
            let end = inside.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(inside.len());
            let (name, tail) = inside.split_at(end);
            if name.is_empty() {
                out.extend([before, "$"]);
                rest = after.strip_prefix('$').unwrap_or(after);
            } else {
                out.extend([before, self.variable(name)]);
                rest = if after.starts_with('{') { tail.strip_prefix('}').unwrap_or(tail) } else { tail };
            }
        }
        out + rest
    }

    /// Returns the fields that Argo CD writes into the kustomization.
    pub(super) fn edits(&self, tree: &Tree) -> Value {
        let options = self.options("kustomize");
        let mut edits = picked(
            options,
            &["commonAnnotations", "components", "namePrefix", "nameSuffix", "namespace", "patches", "replicas"],
        );
        let expand = |pairs: &mut Value| {
            for (_, value) in pairs.make_object().iter_mut() {
                *value = self.expanded(text(value, &[])).into();
            }
        };
        if let Some(mut pairs) = options.get("commonLabels").cloned() {
            expand(&mut pairs);
            let labels = object! {
                "pairs" => pairs,
                "includeSelectors" => !flag(options, &["labelWithoutSelector"]),
                "includeTemplates" => flag(options, &["labelIncludeTemplates"]),
            };
            edits.set(&["labels"], vec![labels]);
        }
        if flag(options, &["commonAnnotationsEnvsubst"]) {
            expand(edits.at_mut(&["commonAnnotations"]));
        }
        if flag(options, &["ignoreMissingComponents"]) {
            tree.drop_missing_components(self.directory, &mut edits);
        }
        for replicas in edits.get_mut("replicas").and_then(Value::as_array_mut).into_iter().flatten() {
            if let Ok(count) = text(replicas, &["count"]).parse::<i64>() {
                replicas.set(&["count"], count);
            }
        }
        if let Some(images) = options.get("images").and_then(Value::as_array) {
            edits.set(&["images"], images.iter().map(|one| image(&self.expanded(text(one, &[])))).collect::<Value>());
        }
        edits
    }

    pub(super) fn release(&self, tree: &Tree) -> Result<Release, Unrendered> {
        let options = self.options("helm");
        let given = |field| options.str_at(&[field]).filter(|value| !value.is_empty());
        let (files, mut flags) = (self.value_files(tree, &|_| true)?, Vec::new());
        for parameter in items(options, &["parameters"]) {
            let (name, value) = (text(parameter, &["name"]), self.expanded(text(parameter, &["value"])));
            let value = if value.starts_with('{') { value } else { value.replace("\\,", ",").replace(',', "\\,") };
            flags.push(format!(
                "--set{}={name}={value}",
                if flag(parameter, &["forceString"]) { "-string" } else { "" }
            ));
        }
        for parameter in items(options, &["fileParameters"]) {
            let (name, written) = (text(parameter, &["name"]), text(parameter, &["path"]));
            let (path, is_certain) = self.resolve(tree, written)?;
            if !path.is_file() {
                return Err(missing(written, is_certain));
            }
            // Helm would find further paths in such a text.
            let pair = format!("{name}={}", path.display());
            if path.to_str().is_none()
                || name.contains('=')
                || pair.replace("\\.", "").contains([',', '\\'])
                || path.to_string_lossy().contains('\\')
            {
                return Err(Unrendered::Unknown(format!("the file parameter {name:?} has a special character")));
            }
            flags.push(format!("--set-file={pair}"));
        }
        flags.extend(SWITCHES.iter().filter(|(field, _)| flag(options, &[field])).map(|(_, on)| (*on).to_owned()));
        flags.extend(given("namespace").map(|namespace| format!("--namespace={namespace}")));
        flags.extend(given("kubeVersion").map(|version| format!("--kube-version={version}")));
        flags.extend(items(options, &["apiVersions"]).iter().map(|api| format!("--api-versions={}", text(api, &[]))));
        let object = options.get("valuesObject").filter(|values| !values.is_null());
        Ok(Release {
            name: Some(given("releaseName").unwrap_or(Meta::of(self.application).name()).to_owned()),
            files,
            inline: object.map(json::encode_text).or_else(|| given("values").map(str::to_owned)),
            flags,
            ..Release::default()
        })
    }

    /// Returns the files of some entries of `valueFiles`, each once. One that is named keeps its place among those
    /// that patterns match.
    pub(super) fn value_files(
        &self,
        tree: &Tree,
        is_wanted: &dyn Fn(&str) -> bool,
    ) -> Result<Vec<PathBuf>, Unrendered> {
        let options = self.options("helm");
        let (mut entries, mut failures) = (Vec::new(), Vec::new());
        for written in items(options, &["valueFiles"]).iter().filter_map(Value::as_str).filter(|one| is_wanted(one)) {
            match self.resolve(tree, written) {
                Ok(place) => entries.push((written, place)),
                Err(why) => failures.push(why),
            }
        }
        let named: HashSet<_> = entries.iter().map(|(_, (path, _))| path).collect();
        let (mut files, mut seen) = (Vec::new(), HashSet::new());
        for (written, (path, is_certain)) in &entries {
            let mut found = if written.contains(['*', '?', '[']) { matches(tree, path) } else { vec![path.clone()] };
            found.retain(|file| file.is_file());
            // Another repository may well have the file.
            let is_optional = flag(options, &["ignoreMissingValueFiles"])
                && self.referenced(written).is_none_or(|(other, _)| !tree.is_foreign(text(other, &["repoURL"])));
            if found.is_empty() && !is_optional {
                failures.push(missing(written, *is_certain));
            }
            found.retain(|file| (file == path || !named.contains(file)) && seen.insert(file.clone()));
            files.extend(found.into_iter().map(|file| tree.real(file)));
        }
        failures.into_iter().reduce(Unrendered::or_mistake).map_or(Ok(files), Err)
    }

    /// Splits `$name/path` into the source with that `ref`, and the path.
    fn referenced<'w>(&self, written: &'w str) -> Option<(&Value, &'w str)> {
        let (name, path) = written.strip_prefix('$')?.split_once('/')?;
        Some((items(self.application, &["spec", "sources"]).iter().find(|other| text(other, &["ref"]) == name)?, path))
    }

    /// Returns where a file is, and whether Argo CD is certain to look for it in this tree.
    fn resolve(&self, tree: &Tree, written: &str) -> Result<(PathBuf, bool), Unrendered> {
        if written.contains("://") {
            return Err(missing(written, false));
        }
        let (source, path) = match self.referenced(written) {
            Some((other, path)) => (other, format!("/{}", self.expanded(path))),
            None => (self.source, self.expanded(written)),
        };
        let base = if path.starts_with('/') { &tree.root } else { self.directory };
        let path = cleaned(&base.join(path.trim_start_matches('/')));
        let is_certain = is_this_tree(tree, source) && tree.would_have(&path);
        if !tree.boundary.contains(&path) {
            return Err(Unrendered::new(is_certain, format!("the file {written} {LEADS_OUTSIDE}")));
        }
        Ok((path, is_certain))
    }

    /// Returns the unit of a plain directory.
    pub(super) fn files(&self, tree: &mut Tree, reader: &mut Reader) -> Result<Unit, InputError> {
        let options = self.options("directory");
        let [included, excluded] = ["include", "exclude"].map(|field| glob(text(options, &[field]), Star::InPath));
        let (mut files, mut flaws) = (Vec::new(), Vec::new());
        for file in tree.scan(self.directory, &|_| flag(options, &["recurse"])) {
            let name = relative(self.directory, &file);
            let [is_json, is_jsonnet] = [".json", ".jsonnet"].map(|end| name.ends_with(end));
            let is_taken = (is_yaml(&file) || is_json || is_jsonnet || flag(options, &["disableExtensionFilter"]))
                && included.as_ref().is_none_or(|glob| glob.is_match(&name))
                && excluded.as_ref().is_none_or(|glob| !glob.is_match(&name));
            if !is_taken || !file.is_file() || reader.is_ignored(&file) {
                continue;
            }
            let (content, file) = (tree.text(&file), tree.real(file));
            if content.contains("+argocd:skip-file-rendering") {
                continue;
            }
            if is_jsonnet {
                flaws.push((file, Severity::Unchecked, "not rendered, because it is Jsonnet".to_owned()));
                continue;
            }
            // Argo CD passes over YAML that it cannot read, unless that looks like a manifest.
            let has_keys = ["apiVersion:", "kind:", "metadata:"].iter().all(|key| content.contains(key));
            let input = tree.read(reader, &file)?;
            if is_json && !input.documents.is_empty() && json::decode(content.as_bytes()).is_err() {
                flaws.push((file.clone(), Severity::Error, "Argo CD needs exactly one JSON object here".to_owned()));
            }
            if !input.documents.is_empty() || !input.refused.is_empty() && (has_keys || is_json || content.is_empty()) {
                files.push(file);
            } else if (has_keys || kustomization::is_named(&file) && content.contains("kind: Kustomization"))
                && !kustomization::read(&tree.boundary, &file).is_ok_and(|value| has_no_objects(&value))
            {
                let severity = if is_this_tree(tree, self.source) { Severity::Error } else { Severity::Unchecked };
                let why = "Argo CD takes this file for a manifest, but it is a template or a tool's configuration";
                flaws.push((file, severity, why.to_owned()));
            }
        }
        if files.is_empty() && flaws.is_empty() {
            let why = "not rendered: Argo CD finds no manifest here without a plugin";
            flaws.push((self.directory.to_owned(), Severity::Unchecked, why.to_owned()));
        }
        Ok(Unit { flaws, ..Unit::new(self.directory, Method::Files(files)) })
    }
}

fn missing(written: &str, is_certain: bool) -> Unrendered {
    Unrendered::new(is_certain, format!("the values {} are not in this repository", redact_urls(written)))
}

/// Returns the files that match a path with wildcards.
fn matches(tree: &Tree, pattern: &Path) -> Vec<PathBuf> {
    let Some(start) = pattern.ancestors().find(|parent| parent.is_dir()) else { return Vec::new() };
    let Some(glob) = glob(&relative(start, pattern), Star::InName) else { return Vec::new() };
    tree.scan(start, &|_| true).into_iter().filter(|file| glob.is_match(&relative(start, file))).collect()
}

/// Reads `[old=]name[:tag][@digest]`.
fn image(written: &str) -> Value {
    let (old, new) = written.split_once('=').map_or((None, written), |(old, new)| (Some(old), new));
    let (new, digest) = new.split_once('@').unwrap_or((new, ""));
    let (name, tag) = new.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')).unwrap_or((new, ""));
    object! { "name" => old.unwrap_or(name), "newName" => name, "newTag" => tag, "digest" => digest }
}
