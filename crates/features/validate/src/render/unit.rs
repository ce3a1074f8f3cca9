//! A unit: a directory, and how it is turned into manifests.

use std::{
    collections::BTreeSet,
    io,
    path::{Component, Path, PathBuf},
    process::Command,
};

use apimachinery::{Value, fields::text};

use super::{argo, build::finding, capabilities::Apis, flux, kustomize::Step, post_render::PostRenderers};
use crate::{
    document::ApplyMode,
    kustomization,
    outcome::{Finding, Severity},
};

#[derive(Clone, Debug)]
pub(super) struct Unit {
    /// Canonical.
    pub(super) directory: PathBuf,
    pub(super) method: Method,
    /// The namespace of the objects that name none.
    pub(super) namespace: Option<String>,
    pub(super) mode: Option<ApplyMode>,
    /// The Flux Kustomization or Argo CD Application that names it, or null.
    pub(super) owner: Value,
    /// Whether no Kustomization is known to apply that owner.
    pub(super) is_orphan: bool,
    /// Whether its files are resources of kustomizations that were not built.
    pub(super) is_fragment: bool,
    /// The files that its deployer stops at, or that cannot be checked, each with a message.
    pub(super) flaws: Vec<(PathBuf, Severity, String)>,
}

/// Why a source of a deployer gives no unit.
pub(super) enum Unrendered {
    /// The deployer fails too.
    Mistake(String),
    /// The deployer has something that this tree does not.
    Unknown(String),
}

impl Unrendered {
    /// `is_certain` tells whether the deployer reads this very tree.
    pub(super) fn new(is_certain: bool, why: String) -> Unrendered {
        if is_certain { Unrendered::Mistake(why) } else { Unrendered::Unknown(why) }
    }

    /// Returns the first of two reasons, unless only the second is a mistake.
    pub(super) fn or_mistake(self, other: Unrendered) -> Unrendered {
        match (&self, &other) {
            (Unrendered::Unknown(_), Unrendered::Mistake(_)) => other,
            _ => self,
        }
    }

    /// Returns what holds of a source if its deployer was rendered without some of its values.
    pub(super) fn without_values(named: Result<Unit, Unrendered>) -> Result<Unit, Unrendered> {
        match named {
            Ok(mut unit) => {
                if let Method::Helm(release) = &mut unit.method {
                    release.lacks_values = true;
                }
                Ok(unit)
            }
            Err(Unrendered::Mistake(why)) => {
                Err(Unrendered::Unknown(format!("{why}, but the chart's defaults leave values unset")))
            }
            unknown => unknown,
        }
    }

    pub(super) fn finding(self) -> Finding {
        match self {
            Unrendered::Mistake(why) => finding(Severity::Error, "spec", format!("cannot be rendered: {why}")),
            Unrendered::Unknown(why) => finding(Severity::Unchecked, "spec", format!("not rendered: {why}")),
        }
    }
}

#[derive(Clone, Debug)]
pub(super) enum Method {
    /// Manifests as they are.
    Files(Vec<PathBuf>),
    /// A build of these files and directories, with further fields of a kustomization.
    Kustomize {
        resources: Vec<PathBuf>,
        edits: Value,
    },
    Helm(Release),
}

/// The arguments of `helm template`.
#[derive(Clone, Debug, Default)]
pub(super) struct Release {
    pub(super) name: Option<String>,
    pub(super) files: Vec<PathBuf>,
    /// Values as YAML, which come after the files.
    pub(super) inline: Option<String>,
    pub(super) flags: Vec<String>,
    /// Files that together replace the chart's own values.
    pub(super) defaults: Vec<PathBuf>,
    pub(super) post_renderers: PostRenderers,
    /// The file of the HelmRelease, or of the Application with a remote chart.
    pub(super) declared_in: Option<PathBuf>,
    /// What the values have stand-ins for.
    pub(super) unknown: BTreeSet<String>,
    /// Whether the cluster has further values, whose keys are not known.
    pub(super) lacks_values: bool,
    /// The APIs that the chart asks for, and that only other clusters have.
    pub(super) absent_apis: Apis,
}

/// A renderer's command.
pub(super) struct Job {
    pub(super) command: Command,
    /// The directory that the origins in its output are relative to.
    pub(super) base: PathBuf,
    /// What it leaves out, each with the file that names it.
    pub(super) omitted: Vec<(PathBuf, String)>,
    /// Messages about files that it does not check. Unlike what is omitted, they excuse no failure.
    pub(super) unchecked: Vec<(PathBuf, String)>,
    pub(super) needs: Needs,
}

/// What a job's output depends on, besides its files and values.
#[derive(Default)]
pub(super) struct Needs {
    /// The APIs that its templates ask for.
    pub(super) apis: Apis,
    /// Whether its templates read the values of a dependency that was left out, and so lack their defaults.
    pub(super) lacks_defaults: bool,
    /// Whether it may use a dependency that was left out in any way.
    pub(super) uses_omitted: bool,
    /// In a probe of kustomizations, the steps that may need what was left out.
    pub(super) steps: Vec<Step>,
}

impl Unit {
    pub(super) fn new(directory: &Path, method: Method) -> Unit {
        Unit {
            directory: directory.to_owned(),
            method,
            namespace: None,
            mode: None,
            owner: Value::Null,
            is_orphan: false,
            is_fragment: false,
            flaws: Vec::new(),
        }
    }

    pub(super) fn overlay(directory: &Path, edits: Value) -> Unit {
        Unit::new(directory, Method::Kustomize { resources: vec![directory.to_owned()], edits })
    }

    pub(super) fn release(&self) -> Option<&Release> {
        if let Method::Helm(release) = &self.method { Some(release) } else { None }
    }

    /// Returns whether it is plain files that nothing names.
    pub(super) fn is_loose(&self) -> bool {
        matches!(self.method, Method::Files(_)) && self.owner.is_null()
    }

    /// Returns whether its deployer leaves out one of its objects.
    pub(super) fn skips(&self, object: &Value) -> bool {
        flux::is_kustomization(&self.owner) && flux::skips(object)
            || argo::is_application(&self.owner) && argo::skips(object)
    }

    /// Gives its namespace to an object that names none. The engine removes that again if the kind has none.
    pub(super) fn place(&self, object: &mut Value) {
        if let Some(namespace) = &self.namespace
            && let Some(metadata) = object.get_mut("metadata").and_then(Value::as_object_mut)
            && metadata.get("namespace").is_none_or(|own| own.is_null() || own.as_str() == Some(""))
        {
            metadata.insert("namespace", namespace.as_str());
        }
    }

    /// Returns a text that is the same for units with the same output.
    pub(super) fn recipe(&self) -> String {
        format!("{:?}", (&self.directory, &self.method, &self.namespace, &self.flaws))
    }

    /// Returns the paths that set it apart from other units.
    pub(super) fn sources(&self) -> &[PathBuf] {
        match &self.method {
            Method::Helm(release) if release.files.is_empty() => std::slice::from_ref(&self.directory),
            Method::Helm(release) => &release.files,
            Method::Files(paths) | Method::Kustomize { resources: paths, .. } => paths,
        }
    }

    /// Returns the file that a finding about all of it is reported at.
    pub(super) fn file(&self) -> PathBuf {
        match &self.method {
            Method::Helm(Release { declared_in: Some(file), .. }) => file.clone(),
            Method::Helm(release) => release.files.last().cloned().unwrap_or_else(|| self.directory.join("Chart.yaml")),
            _ => kustomization::file_in(&self.directory).unwrap_or_else(|| self.directory.clone()),
        }
    }
}

/// Returns the way from a directory to a path. Both are absolute.
pub(super) fn relative(from: &Path, to: &Path) -> String {
    let shared = from.components().zip(to.components()).take_while(|(one, other)| one == other).count();
    let up = from.components().skip(shared).map(|_| Component::ParentDir);
    up.chain(to.components().skip(shared)).collect::<PathBuf>().display().to_string()
}

/// Returns a path as text for a renderer. With replaced characters, it would not be the path that was checked.
pub(super) fn utf8(path: &Path) -> io::Result<&str> {
    path.to_str().ok_or_else(|| io::Error::other(format!("the path {} is not UTF-8", path.display())))
}

/// Returns an object with those fields of another that are set.
pub(super) fn picked(from: &Value, fields: &[&str]) -> Value {
    let mut to = from.clone();
    to.make_object().retain(|field, value| fields.contains(&field) && !value.is_null() && value.as_str() != Some(""));
    to
}

/// Returns whether a value sets nothing in a Go struct.
pub(super) fn is_zero(value: &Value) -> bool {
    match value {
        // Any member of these is data.
        Value::Object(members) => members.iter().all(|(name, member)| match name.as_str() {
            "commonAnnotations" | "commonLabels" | "substitute" | "valuesObject" => {
                member.as_object().is_none_or(|map| map.is_empty())
            }
            _ => is_zero(member),
        }),
        Value::Array(items) => items.is_empty(),
        _ => value.is_null() || value.as_bool() == Some(false) || value.as_str() == Some(""),
    }
}

/// Returns whether a file without manifests has only comments or an empty list, given its first document.
pub(super) fn has_no_objects(first: &Value) -> bool {
    first.is_null() || *first == Value::object() || text(first, &["kind"]).ends_with("List")
}
