//! The objects that a control plane starts with: read from files or given as values, and then installed.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use apimachinery::{
    Value,
    codec::{json, text, yaml},
    config::Untyped,
};
use auth::reload::{Content as _, Directory};
use registry::printer::{condition, holds};

use super::{ControlPlaneError, client::Client};

pub(super) const CRD: &str = "CustomResourceDefinition";
pub(super) const WEBHOOK_CONFIGURATIONS: [&str; 2] = ["MutatingWebhookConfiguration", "ValidatingWebhookConfiguration"];
/// How long an object may take to be installed. On the embedded store, a CRD is established when its write returns.
const INSTALLED_WITHIN: Duration = Duration::from_secs(60);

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
        let (text, malformed) = text::decode(content);
        malformed.iter().for_each(|warning| tracing::warn!("{}: {warning}", file.display()));
        for (offset, document) in yaml::documents(&text).map_err(|error| wanted.error(Some(file), error))? {
            let parsed = Untyped::parse(document.as_bytes())
                .map_err(|error| wanted.error(Some(file), format!("the document at line {}: {error}", offset + 1)))?;
            let parsed = parsed.after_lines(offset);
            configuration::files::warn(file, parsed.warnings());
            self.add(wanted, Some(file), &parsed.document);
        }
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
            let (what, late) = match kind(object) {
                CRD => ("CRD", "it was not established in time"),
                kind => (kind, "it timed out"),
            };
            let installed = tokio::time::timeout(INSTALLED_WITHIN, install(client, object.clone())).await;
            installed.unwrap_or_else(|_| Err(late.to_owned())).map_err(|reason| {
                wanted.error(file.as_deref(), format!("cannot install the {what} {:?}: {reason}", name(object)))
            })?;
        }
        Ok(())
    }
}

async fn install(client: &Client, mut object: Value) -> Result<(), String> {
    // What `kubectl get -o yaml` adds belongs to another server.
    for field in ["uid", "resourceVersion", "managedFields"] {
        object.remove_at(&["metadata", field]);
    }
    let (path, mut stored) = client.apply(&object).await?;
    while kind(&object) == CRD && !holds(&stored, "Established") {
        if let Some(names) =
            condition(&stored, "NamesAccepted").filter(|names| names.str_at(&["status"]) == Some("False"))
        {
            return Err(names.str_at(&["message"]).unwrap_or_default().to_owned());
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
        stored = client.get(&path).await?;
    }
    Ok(())
}
