//! The objects that a control plane starts with: read from files or given as values, and then installed.

use std::path::{Path, PathBuf};

use apimachinery::{Value, codec::json, meta::Status};
use auth::reload::{Content as _, Directory};
use manifests::Client;
use validate::input::deploy;

use super::ControlPlaneError;

pub(super) const CRD: &str = "CustomResourceDefinition";
pub(super) const WEBHOOK_CONFIGURATIONS: [&str; 2] = ["MutatingWebhookConfiguration", "ValidatingWebhookConfiguration"];

/// Where objects come from.
#[derive(Clone, Debug)]
pub(super) enum Source {
    /// A file or a directory.
    Path(PathBuf),
    /// A value as JSON, or why it has none.
    Value(Result<String, String>),
}

impl Source {
    pub(super) fn value(value: impl serde::Serialize) -> Self {
        Source::Value(serde_json::to_string(&value).map_err(|error| error.to_string()))
    }
}

/// Which of a source's objects are taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wanted {
    Crds,
    Webhooks,
    All,
}

impl Wanted {
    fn includes(self, object: &Value) -> bool {
        let kind = kind(object);
        let is_for_kustomize = object.str_at(&["apiVersion"]).is_some_and(|it| it.starts_with("kustomize.config."));
        match self {
            Wanted::Crds => kind == CRD,
            Wanted::Webhooks => WEBHOOK_CONFIGURATIONS.contains(&kind),
            Wanted::All => !kind.is_empty() && kind != "Kustomization" && !is_for_kustomize,
        }
    }

    fn name(self) -> &'static str {
        match self {
            Wanted::Crds => CRD,
            Wanted::Webhooks => "webhook configuration",
            Wanted::All => "object with a kind",
        }
    }

    fn error(self, file: Option<&Path>, reason: impl ToString) -> ControlPlaneError {
        let (path, reason) = (file.map(Path::to_owned), reason.to_string());
        match path {
            Some(path) if self == Wanted::Crds => ControlPlaneError::Crd { path, reason },
            path => ControlPlaneError::Object { path, reason },
        }
    }
}

pub(super) fn kind(object: &Value) -> &str {
    object.str_at(&["kind"]).unwrap_or_default()
}

pub(super) fn name(object: &Value) -> &str {
    object.str_at(&["metadata", "name"]).unwrap_or_default()
}

/// An object, with its origin for error messages.
struct Manifest {
    object: Value,
    file: Option<PathBuf>,
    wanted: Wanted,
}

/// Objects, in the order in which they are installed.
pub(super) struct Manifests(Vec<Manifest>);

impl Manifests {
    /// Reads the sources. Each must hold an object that is wanted, so that a wrong path does not go unnoticed.
    pub(super) fn read(sources: &[(Wanted, Source)]) -> Result<Self, ControlPlaneError> {
        let mut found = Manifests(Vec::new());
        for (wanted, source) in sources {
            let before = found.0.len();
            let path = match source {
                Source::Path(path) => found.add_path(*wanted, path).map(|()| Some(path.as_path()))?,
                Source::Value(value) => found.add_value(*wanted, value).map(|()| None)?,
            };
            if found.0.len() == before {
                return Err(wanted.error(path, format!("no {} found", wanted.name())));
            }
        }
        // Other objects may be of the CRDs' kinds, and no webhook answers yet.
        found.0.sort_by_key(|Manifest { object, .. }| (kind(object) != CRD, Wanted::Webhooks.includes(object)));
        Ok(found)
    }

    fn add_path(&mut self, wanted: Wanted, path: &Path) -> Result<(), ControlPlaneError> {
        if path.is_dir() {
            let directory = Directory::read(path).map_err(|error| wanted.error(Some(path), error))?;
            return directory.files().try_for_each(|(file, content)| self.add_file(wanted, file, content));
        }
        let content = std::fs::read(path)
            .map_err(|error| wanted.error(Some(path), generic_server::config_files::plain_io_error(&error)))?;
        self.add_file(wanted, path, &content)
    }

    fn add_file(&mut self, wanted: Wanted, file: &Path, content: &[u8]) -> Result<(), ControlPlaneError> {
        let (documents, warnings) = deploy::values(file, content).map_err(|error| {
            wanted.error(Some(file), format!("the document at line {}: {}", error.line.unwrap_or(1), error.message))
        })?;
        warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
        documents.iter().for_each(|document| self.add(wanted, Some(file), document));
        Ok(())
    }

    fn add_value(&mut self, wanted: Wanted, value: &Result<String, String>) -> Result<(), ControlPlaneError> {
        let text = value.as_ref().map_err(|why| wanted.error(None, why))?;
        let document = json::decode(text.as_bytes()).map_err(|error| wanted.error(None, error))?;
        let documents = document.as_array().unwrap_or(std::slice::from_ref(&document));
        documents.iter().for_each(|document| self.add(wanted, None, document));
        Ok(())
    }

    fn add(&mut self, wanted: Wanted, file: Option<&Path>, document: &Value) {
        let items = document.get("items").and_then(Value::as_array).filter(|_| kind(document).ends_with("List"));
        let objects = items.unwrap_or(std::slice::from_ref(document)).iter().filter(|object| wanted.includes(object));
        self.0.extend(objects.map(|object| Manifest {
            object: object.clone(),
            file: file.map(Path::to_owned),
            wanted,
        }));
    }

    pub(super) fn objects_mut(&mut self) -> impl Iterator<Item = &mut Value> {
        self.0.iter_mut().map(|manifest| &mut manifest.object)
    }

    /// Applies the objects, since a snapshot may have them already, and waits until the CRDs are served.
    pub(super) async fn install(&self, client: &Client) -> Result<(), ControlPlaneError> {
        for Manifest { object, file, wanted } in &self.0 {
            let what = if kind(object) == CRD { "CRD" } else { kind(object) };
            let refused = |Status { message, .. }| {
                wanted.error(file.as_deref(), format!("cannot install the {what} {:?}: {message}", name(object)))
            };
            client.ensure_namespace(object).await.map_err(refused)?;
            client.apply(object).await.map_err(refused)?;
        }
        Ok(())
    }
}
