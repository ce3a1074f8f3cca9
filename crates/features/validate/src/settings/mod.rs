//! A repository's settings file: flags, units and exceptions.

mod found;

use std::{
    collections::{BTreeMap, HashSet},
    path::{Path, PathBuf},
};

use apimachinery::{
    Value,
    codec::{text, yaml},
    json,
};
use parking_lot::Mutex;
use serde::Deserialize;

use crate::{
    boundary::{Boundary, check_links},
    error::CheckError,
    git, kustomization,
    outcome::{Finding, Identity, Origin},
};

const NAME: &str = ".kube-apiserver-validate.yaml";

/// The content of a settings file. Its paths are relative to its directory.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, expecting = "a mapping with flags, units and exceptions")]
pub struct Settings {
    /// The file; empty if there is none.
    #[serde(skip)]
    pub file: PathBuf,
    /// The directory of a file that was found and not named, which is the root of its tree.
    #[serde(skip)]
    pub(crate) tree: Option<PathBuf>,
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
    removed: Mutex<HashSet<Removed>>,
}

/// A finding's document, field and message. Each cluster repeats the findings about the context.
type Removed = (Origin, String, String);

/// Where the settings come from.
#[derive(Default)]
pub struct SettingsSource {
    /// The file that the user names, which is trusted. Otherwise the repository's is taken, which is not.
    pub named: Option<PathBuf>,
    /// The git revision that the file is read from, instead of the work tree.
    pub revision: Option<String>,
    /// What may be read outside the repository.
    pub allowed: Vec<PathBuf>,
}

impl SettingsSource {
    /// Reads the settings for an operand. They are empty if there is no file.
    ///
    /// # Errors
    /// The file or the revision cannot be read, or the file is invalid or leads outside its repository.
    pub fn load(&self, operand: &Path) -> Result<Settings, CheckError> {
        let file = match (&self.named, &self.revision) {
            (Some(named), _) => Some(named.clone()),
            (None, Some(_)) => Some(git::root(operand).unwrap_or_else(|| operand.to_owned()).join(NAME)),
            (None, None) => Settings::find(operand),
        };
        let Some(file) = file else { return Ok(Settings::default()) };
        let at = |why: String| CheckError(format!("{}: {why}", file.display()));
        let boundary = boundary_of(&file, &self.allowed);
        let check = |path: &Path| match self.named {
            Some(_) => check_links(path, &self.allowed),
            None => boundary.check(path).map_err(CheckError::new),
        };
        let content = if let Some(revision) = &self.revision {
            // A link on the way would choose another file of that revision.
            if file.is_relative() && directory_of(&file).ancestors().any(Path::is_symlink) {
                return Err(at("its directory is a link".to_owned()));
            }
            match git::show(directory_of(&file), file.file_name().unwrap_or_default(), revision) {
                Ok(Some(content)) => text::decode(&content).0,
                Ok(None) if self.named.is_none() => return Ok(Settings::default()),
                Ok(None) => return Err(at(format!("the revision {revision} does not have it"))),
                Err(why) => return Err(at(format!("cannot read it from the revision {revision}: {why}"))),
            }
        } else {
            check(&file)?;
            kustomization::read_text(&file).map_err(at)?
        };
        let mut settings = Settings::parse(&content).map_err(at)?;
        for path in settings.units.iter_mut().flat_map(|unit| unit.values.iter_mut().chain([&mut unit.path])) {
            let joined = file.with_file_name(&*path);
            check(&joined).map_err(|why| at(format!("units: {why}")))?;
            *path = joined.canonicalize().map_err(|why| at(format!("units: {}: {why}", path.display())))?;
        }
        Ok(Settings { tree: self.named.is_none().then(|| directory_of(&file).to_owned()), file, ..settings })
    }
}

fn directory_of(file: &Path) -> &Path {
    file.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

fn boundary_of(file: &Path, allowed: &[PathBuf]) -> Boundary {
    Boundary::default().with(allowed).with([directory_of(file)])
}

impl Settings {
    /// Returns the file at the root of the repository that a path is in. Outside a repository, it is in that path or
    /// in the working directory.
    pub(crate) fn find(path: &Path) -> Option<PathBuf> {
        let roots = git::root(path).map_or_else(|| vec![path.to_owned(), PathBuf::new()], |root| vec![root]);
        roots.into_iter().map(|root| root.join(NAME)).find(|file| file.is_file())
    }

    fn parse(text: &str) -> Result<Settings, String> {
        let mut decoded = yaml::decode_first(text.as_bytes()).map_err(|error| error.to_string())?;
        decoded.warnings.extend(decoded.ignored_rest());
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
    pub(crate) fn accepts(&self, origin: Origin, object: &Identity, finding: &Finding) -> bool {
        let parts = [
            (&self.group, object.api_version.split_once('/').map_or("", |(group, _)| group)),
            (&self.kind, &object.kind),
            (&self.namespace, &object.namespace),
            (&self.name, &object.name),
            (&self.rule, finding.rule.name()),
            (&self.field, &finding.field),
        ];
        let is_match = parts.iter().all(|(wanted, found)| wanted.as_deref().is_none_or(|wanted| wanted == *found));
        if is_match {
            let mut removed = self.removed.lock();
            removed.insert((origin, finding.field.clone(), finding.message.clone()));
        }
        is_match
    }

    /// Returns the findings that it has accepted, and forgets them.
    pub(crate) fn take_removed(&self) -> HashSet<Removed> {
        std::mem::take(&mut self.removed.lock())
    }
}
