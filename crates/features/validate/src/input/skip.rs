//! Decides which files of a directory are not manifests. In doubt a file is one, so that its mistake is reported.

use std::{ffi::OsStr, path::Path};

use apimachinery::Value;

use super::parse::Object;

/// The beginnings of the names of other tools' files, in lower case. One is read only if it has
/// `apiVersion` and `metadata`.
const TOOL_FILES: &[&str] = &[
    "chart.yaml",
    "devcontainer.json",
    "helmfile.",
    "jsconfig.",
    "kustomization.",
    "package-lock.json",
    "package.json",
    "tsconfig.",
    "values-",
    "values.",
    "values_",
];

/// The API groups of configuration files, which no server serves. Subgroups such as `kustomize.config.k8s.io` count.
const TOOL_GROUPS: &[&str] = &[
    "audit.k8s.io",
    "config.k8s.io",
    "cli.kyverno.io",
    "eksctl.io",
    "k3d.io",
    "kpt.dev",
    "kind.x-k8s.io",
    "kubeadm.k8s.io",
    "skaffold",
];

/// The keys that every manifest has, and those of which most have one.
const HEAD: &[&str] = &["apiVersion", "kind", "metadata"];
const BODY: &[&str] = &["spec", "data", "stringData", "items", "rules", "roleRef"];

/// Why a file was not read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SkipReason {
    NotManifest,
    /// It may lead to a directory of manifests.
    UnreadableLink,
    HelmTemplate,
    Ignored,
    Untracked,
    Patch,
    Unused,
}

impl SkipReason {
    pub(crate) fn text(self) -> &'static str {
        match self {
            SkipReason::NotManifest => "not a manifest",
            SkipReason::UnreadableLink => "a link that cannot be followed",
            SkipReason::HelmTemplate => "a Helm template, not checked: validate the output of helm template",
            SkipReason::Untracked => "ignored by git",
            SkipReason::Patch => "a patch or other input of a kustomization: use --render",
            SkipReason::Unused => "not checked: no unit uses it",
            SkipReason::Ignored => "matches --ignore-filename-pattern",
        }
    }
}

/// Returns whether a file is in the `templates` directory of a chart, and needs rendering.
pub(super) fn is_helm_template(path: &Path, text: &str) -> bool {
    let is_templates = |directory: &Path| {
        directory.file_name() == Some(OsStr::new("templates")) && directory.with_file_name("Chart.yaml").is_file()
    };
    text.contains("{{") && path.canonicalize().is_ok_and(|path| path.ancestors().any(is_templates))
}

/// Returns whether any of a file's documents is meant to be a manifest.
pub(super) fn has_manifest(path: &Path, text: &str, objects: &[Object]) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
    let is_of_tool = TOOL_FILES.iter().any(|start| name.starts_with(start));
    objects.iter().any(|object| match &object.value {
        // What was parsed may be a single line of it.
        _ if object.has_rest && has_manifest_keys(&text[object.range.clone()], is_of_tool) => true,
        None if object.has_rest => false,
        None => !is_of_tool || has_manifest_keys(&text[object.range.clone()], is_of_tool),
        Some(value) if configures_tool(value) => false,
        Some(value) if is_of_tool => value.get("metadata").is_some() && value.get("apiVersion").is_some(),
        Some(Value::Array(items)) => items.iter().any(resembles_manifest),
        Some(value) => !object.item.is_empty() || resembles_manifest(value),
    })
}

/// Judges the raw text of a document that cannot be parsed to its end, and whose indentation may be wrong. Another tool's
/// file may hold manifests as values, so there all keys of one must be as far left as the first line.
fn has_manifest_keys(text: &str, is_of_tool: bool) -> bool {
    let indentation = |line: &str| line.len() - line.trim_start().len();
    let lines = || text.lines().filter(|line| !line.trim().is_empty() && !line.trim_start().starts_with('#'));
    let top = lines().next().map_or(0, indentation);
    let outer = lines().filter(|line| !is_of_tool || indentation(line) <= top);
    let mut keys = Value::object();
    for part in outer.flat_map(|line| line.split(['{', ','])) {
        let key = part.split_once(':').map_or("", |(key, _)| key).trim_matches(|c: char| !c.is_ascii_alphabetic());
        if let Some(known) = HEAD.iter().chain(BODY).find(|known| known.eq_ignore_ascii_case(key)) {
            keys.set(&[*known], true);
        }
    }
    let has_head = HEAD.iter().all(|key| keys.get(key).is_some());
    if is_of_tool { has_head } else { resembles_manifest(&keys) }
}

fn configures_tool(value: &Value) -> bool {
    let version = value.str_at(&["apiVersion"]).unwrap_or_default();
    let group = version.split('/').next().unwrap_or_default();
    let is_within = |known: &&str| group.strip_suffix(known).is_some_and(|sub| sub.is_empty() || sub.ends_with('.'));
    let is_kubeconfig = version == "v1" && value.str_at(&["kind"]) == Some("Config");
    // Talos has such files, and SOPS may encrypt a whole one.
    let is_foreign = version == "v1alpha1" && value.get("metadata").is_none() || version.starts_with("ENC[");
    is_kubeconfig
        || is_foreign
        || version == "builtin"
        || TOOL_GROUPS.iter().any(is_within)
        || value.str_at(&["metadata", "annotations", "config.kubernetes.io/local-config"]) == Some("true")
}

/// Two of a manifest's typical keys make one. `Chart.yaml` has `apiVersion` alone, and many values files `kind`.
fn resembles_manifest(value: &Value) -> bool {
    let has = |names: &[&str]| {
        let is_one = |key: &str| names.iter().any(|name| key.eq_ignore_ascii_case(name));
        value.as_object().is_some_and(|members| members.keys().any(|key| is_one(key)))
    };
    let (version, kind) = (has(&["apiVersion"]), has(&["kind"]));
    let body = has(BODY);
    version && kind
        || (version || kind) && (body || has(&["metadata"]))
        || body && value.at(&["metadata", "name"]).is_some()
}
