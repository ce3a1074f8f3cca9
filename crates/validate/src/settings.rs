//! A repository's settings file: flags, units and exceptions.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};

use apimachinery::{Value, codec::yaml, json};
use serde::Deserialize;

use crate::{
    error::CheckError,
    git, kustomization,
    outcome::{Finding, Identity},
};

const NAME: &str = ".kube-apiserver-validate.yaml";

/// The content of a settings file. Its paths are relative to its directory.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, expecting = "a mapping with flags, units and exceptions")]
pub struct Settings {
    /// The file; empty if there is none.
    #[serde(skip)]
    pub file: PathBuf,
    flags: BTreeMap<String, Value>,
    pub(crate) units: Vec<ListedUnit>,
    pub(crate) exceptions: Vec<Exception>,
}

/// A directory to render.
#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a mapping with a path")]
pub(crate) struct ListedUnit {
    pub(crate) path: PathBuf,
    pub(crate) namespace: Option<String>,
    /// A chart's files of values.
    #[serde(default)]
    pub(crate) values: Vec<PathBuf>,
}

/// Findings that are accepted. What it leaves out matches anything.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a mapping with a reason")]
pub(crate) struct Exception {
    group: Option<String>,
    kind: Option<String>,
    namespace: Option<String>,
    name: Option<String>,
    rule: Option<String>,
    field: Option<String>,
    pub(crate) reason: String,
    #[serde(skip)]
    pub(crate) has_matched: AtomicBool,
}

impl Settings {
    /// Returns the file at the root of the repository that a path is in. Outside a repository, it is in that path or
    /// in the working directory.
    pub fn find(path: &Path) -> Option<PathBuf> {
        let roots = git::root(path).map_or_else(|| vec![path.to_owned(), PathBuf::new()], |root| vec![root]);
        roots.into_iter().map(|root| root.join(NAME)).find(|file| file.is_file())
    }

    /// Reads a file.
    ///
    /// # Errors
    /// It cannot be read, or is invalid.
    pub fn read(file: &Path) -> Result<Settings, CheckError> {
        let settings = kustomization::read_text(file).and_then(|text| Self::parse(&text));
        let mut settings = settings.map_err(|why| CheckError(format!("{}: {why}", file.display())))?;
        for path in settings.units.iter_mut().flat_map(|unit| unit.values.iter_mut().chain([&mut unit.path])) {
            let found = file.with_file_name(&*path).canonicalize();
            *path = found.map_err(|why| CheckError(format!("{}: units: {}: {why}", file.display(), path.display())))?;
        }
        Ok(Settings { file: file.to_owned(), ..settings })
    }

    fn parse(text: &str) -> Result<Settings, String> {
        let mut decoded = yaml::decode_fully(text.as_bytes()).map_err(|error| error.to_string())?;
        if let Some(why) =
            decoded.duplicates.filter(|_| !text.contains("<<")).or(decoded.warnings.pop().map(|warning| warning.cause))
        {
            return Err(why);
        }
        if decoded.value.is_null() || decoded.value.as_object().is_some() {
            decoded.value.make_object().retain(|_, section| !section.is_null());
        }
        let value = serde_json::to_value(&decoded.value).map_err(|error| error.to_string())?;
        let settings: Settings = serde_path_to_error::deserialize(value).map_err(|error| error.to_string())?;
        for (index, Exception { group, kind, namespace, name, rule, field, reason, .. }) in
            settings.exceptions.iter().enumerate()
        {
            if reason.trim().is_empty() || [group, kind, namespace, name, rule, field].iter().all(|part| part.is_none())
            {
                return Err(format!(
                    "exceptions[{index}]: give a reason, and a group, kind, namespace, name, rule or field"
                ));
            }
        }
        Ok(settings)
    }

    /// Returns the flags' names and values. A list repeats its flag, and so does a mapping, with `key=value`.
    pub fn flags(&self) -> Vec<(&str, String)> {
        let text = |value: &Value| value.as_str().map_or_else(|| json::encode_text(value), str::to_owned);
        let mut flags = Vec::from_iter((!self.units.is_empty()).then(|| ("render", "true".to_owned())));
        for (name, value) in &self.flags {
            let values = match value {
                Value::Null => Vec::new(),
                Value::Array(items) => items.iter().map(text).collect(),
                Value::Object(members) => members.iter().map(|(key, value)| format!("{key}={}", text(value))).collect(),
                _ => vec![text(value)],
            };
            flags.extend(values.into_iter().map(|value| (name.trim_start_matches('-'), value)));
        }
        flags
    }
}

impl Exception {
    /// Returns whether it accepts a finding, and notes that.
    pub(crate) fn accepts(&self, object: &Identity, finding: &Finding) -> bool {
        let parts = [
            (&self.group, object.api_version.split_once('/').map_or("", |(group, _)| group)),
            (&self.kind, &object.kind),
            (&self.namespace, &object.namespace),
            (&self.name, &object.name),
            (&self.rule, finding.rule.name()),
            (&self.field, &finding.field),
        ];
        let is_match = parts.iter().all(|(wanted, found)| wanted.as_deref().is_none_or(|wanted| wanted == *found));
        self.has_matched.fetch_or(is_match, Relaxed);
        is_match
    }
}
