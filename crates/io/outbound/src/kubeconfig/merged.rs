//! Chooses and merges kubeconfig files, as kubectl does.

use std::{
    env,
    path::{Path, PathBuf},
};

use apimachinery::Value;

use super::{Kubeconfig, KubeconfigError, KubeconfigFault, Part, Settings, load};

/// A context in one or more kubeconfig files. The first file that has an entry of some name, or a current context,
/// decides it. Paths in an entry are relative to its own file.
#[derive(Clone, Debug)]
pub struct KubeconfigFiles {
    /// Never empty.
    paths: Vec<PathBuf>,
    context: String,
    server: Option<String>,
}

impl KubeconfigFiles {
    /// Chooses the current context of one file.
    pub fn one(path: &Path) -> Self {
        KubeconfigFiles { paths: vec![path.to_owned()], context: String::new(), server: None }
    }

    /// Chooses the file of `--kubeconfig`, or if that is empty, those in `$KUBECONFIG` that exist. Returns `None` if
    /// neither names any.
    pub fn of_flag_or_environment(flag: &str) -> Option<Self> {
        if !flag.is_empty() {
            return Some(Self::one(Path::new(flag)));
        }
        let listed = env::var_os("KUBECONFIG")?;
        let listed = env::split_paths(&listed).filter(|path| !path.as_os_str().is_empty());
        let (paths, missing): (Vec<_>, Vec<_>) = listed.partition(|path| path.try_exists().unwrap_or(true));
        if paths.is_empty() {
            // Loading it gives the error.
            return missing.first().map(|path| Self::one(path));
        }
        Some(KubeconfigFiles { paths, context: String::new(), server: None })
    }

    /// Chooses a context by its name. An empty name means the current one.
    #[must_use]
    pub fn with_context(self, context: &str) -> Self {
        KubeconfigFiles { context: context.to_owned(), ..self }
    }

    /// Replaces the server's URL. The cluster's other settings stay.
    #[must_use]
    pub fn with_server(self, server: &str) -> Self {
        KubeconfigFiles { server: Some(server.to_owned()), ..self }
    }

    /// Reads the context's settings, and its namespace, which may be empty.
    ///
    /// # Errors
    /// As for [`Kubeconfig::load`].
    pub fn load(&self) -> Result<(Kubeconfig, String), KubeconfigError> {
        match self.settings()? {
            Settings { proxy: Some(_), cluster, .. } => Err(self.error(KubeconfigFault::Proxy(cluster).invalid())),
            Settings { exec: Some(_), user, .. } => {
                Err(self.error(KubeconfigFault::Plugin { plugin: "exec", user }.invalid()))
            }
            settings => Ok((settings.config, settings.namespace)),
        }
    }

    pub(crate) fn settings(&self) -> Result<Settings, KubeconfigError> {
        let mut files = Vec::new();
        for path in &self.paths {
            files.push(load(path, |document, directory| Ok((self.overridden(document), directory.to_owned())))?);
        }
        let roots: Vec<_> = files.iter().map(|(document, directory)| Part::root(document, directory)).collect();
        Settings::of_context(&roots, &self.context).map_err(|fault| self.error(fault))
    }

    fn overridden(&self, document: &Value) -> Value {
        let mut document = document.clone();
        if let Some(server) = &self.server {
            let mut clusters = document.get("clusters").and_then(Value::as_array).unwrap_or_default().to_vec();
            for entry in &mut clusters {
                entry.set(&["cluster", "server"], server.as_str());
            }
            document.set(&["clusters"], clusters);
        }
        document
    }

    /// Names the files in messages, in the form of `$KUBECONFIG`.
    pub(crate) fn name(&self) -> PathBuf {
        env::join_paths(&self.paths).map_or_else(|_| self.paths[0].clone(), PathBuf::from)
    }

    fn error(&self, fault: KubeconfigFault) -> KubeconfigError {
        KubeconfigError::Load { path: self.name(), fault }
    }
}
