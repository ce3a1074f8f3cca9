//! Loads the encryption configuration at startup and reloads it when it changes.

use std::{
    collections::HashSet,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use apimachinery::{Value, config::Untyped, fields::items};
use auth::reload::{Followed, ReloadError, ReloadMetrics};
use storage::encrypt::{Encryption, EncryptionError, EncryptionFault, EncryptionMetrics, EncryptionRules};
use tokio_util::sync::CancellationToken;

use super::{ServerError, Storage, builder::Front};
use crate::{
    config_files::{self, KnownResources, NearMiss},
    health::{Check, KmsProvider},
    options,
    transport::Lifecycle,
};

impl Front {
    /// Loads the options' encryption for the `stored` resources, and adds its health checks.
    pub(super) async fn open_encryption(
        &mut self,
        stored: KnownResources,
        registry: &prometheus::Registry,
    ) -> Result<Option<Arc<Encryption>>, ServerError> {
        let Some(options) = &self.options.storage.encryption else { return Ok(None) };
        let unused = |reason| Err(ServerError::UnusedFlag { flag: "encryption-provider-config", reason });
        if matches!(self.storage, Some(Storage::Open { .. })) {
            return unused("this server opens its store itself");
        }
        if stored.is_empty() {
            return unused("this server has no stored resource");
        }
        let lifecycle = self.lifecycle.get_or_insert_with(|| Lifecycle::new(self.options.serving.shutdown.clone()));
        let server = platform::host_name();
        let setup = EncryptionSetup { options, kms_v1: false, known: stored, server: &server, registry };
        let encryption = setup.open(lifecycle.stopped_listening(), |_, _| {}).await?;
        self.checks.extend(kms_checks(&encryption, options.reload));
        Ok(Some(encryption))
    }
}

/// What encryption at rest needs from its server.
pub struct EncryptionSetup<'a> {
    /// The flags.
    pub options: &'a options::Encryption,
    /// The `KMSv1` feature gate.
    pub kms_v1: bool,
    /// The resources against which the file's names are checked for typos.
    pub known: KnownResources,
    /// The server's name in metrics.
    pub server: &'a str,
    /// The server's metrics.
    pub registry: &'a prometheus::Registry,
}

impl EncryptionSetup<'_> {
    /// Loads the configuration and, if requested, reloads it until `cancel`. KMS plugins that are not promptly
    /// available are awaited by readyz. After a reload, `replaced` gets the old and the new content, and may block.
    ///
    /// # Errors
    /// The file is unreadable or invalid.
    pub async fn open(
        self,
        cancel: &CancellationToken,
        replaced: impl Fn(&[u8], &[u8]) + Send + Sync + 'static,
    ) -> Result<Arc<Encryption>, EncryptionError> {
        let EncryptionSetup { options, kms_v1, known, server, registry } = self;
        let allowed = EncryptionRules { kms_v1, reload: options.reload };
        let encryption =
            Encryption::load_with_metrics(&options.file, allowed, EncryptionMetrics::new(registry, server))?;
        let content = encryption.content();
        refuse_misspelled(&options.file, &content, &known)?;
        if let Err(error) = encryption.wait_until_well(Duration::from_secs(3)).await {
            tracing::warn!(
                %error,
                "KMS provider is unavailable, the server is not ready until it responds; check the plugin and its socket"
            );
        }
        warn_of_plaintext(&options.file, &content, &known);
        let metrics = ReloadMetrics::new(registry, "encryption_config_controller", server, &content);
        if options.reload {
            let reloader = Arc::new(Reloader {
                encryption: encryption.clone(),
                file: options.file.clone(),
                known,
                replaced: Box::new(replaced),
            });
            let reload = move |content: Vec<u8>| reloader.clone().replace(content);
            let followed = Followed::new("encryption configuration", options.file.clone(), content);
            tokio::spawn(followed.follow(Some(metrics), cancel.clone(), reload));
        }
        Ok(encryption)
    }
}

type Replaced = Box<dyn Fn(&[u8], &[u8]) + Send + Sync>;

struct Reloader {
    encryption: Arc<Encryption>,
    file: PathBuf,
    known: KnownResources,
    replaced: Replaced,
}

impl Reloader {
    async fn replace(self: Arc<Self>, content: Vec<u8>) -> Result<(), ReloadError> {
        let failed = |error: EncryptionError| match error {
            EncryptionError::File { .. } => ReloadError::Invalid(error.to_string()),
            EncryptionError::Plugin(_) => ReloadError::NotYet(error.to_string()),
        };
        let before = self.encryption.content();
        refuse_misspelled(&self.file, &content, &self.known).map_err(failed)?;
        self.encryption.replace_content(content.clone()).await.map_err(failed)?;
        warn_of_plaintext(&self.file, &content, &self.known);
        // The new keys are in use, whatever becomes of this.
        let _ = tokio::task::spawn_blocking(move || (self.replaced)(&before, &content)).await;
        Ok(())
    }
}

/// Returns a single check if the KMS providers are reloadable or all use v2, otherwise one per provider.
pub fn kms_checks(encryption: &Arc<Encryption>, reloads: bool) -> Vec<(String, Arc<dyn Check>)> {
    let check = |at| Arc::new(KmsProvider(encryption.clone(), at)) as Arc<dyn Check>;
    let plugins = encryption.kms_health().len();
    if reloads || (plugins > 0 && !encryption.has_first_kms()) {
        return vec![("kms-providers".to_owned(), check(None))];
    }
    (0..plugins).map(|at| (format!("kms-provider-{at}"), check(Some(at)))).collect()
}

fn writes_plaintext(entry: &Value) -> bool {
    let identity = items(entry, &["providers"]).first().and_then(|first| first.get("identity"));
    identity.is_some_and(|identity| !identity.is_null())
}

/// Fails if a resource stays unencrypted only because its name is misspelled. Differs: upstream accepts any name.
fn refuse_misspelled(path: &Path, content: &[u8], known: &KnownResources) -> Result<(), EncryptionError> {
    let Ok(file) = Untyped::parse(content) else { return Ok(()) };
    let entries = items(&file.document, &["resources"]);
    let names = |entry| items(entry, &["resources"]).iter().filter_map(Value::as_str);
    let is_encrypted = |meant: &str| {
        let of_group = format!("*.{}", meant.split_once('.').map_or("", |(_, group)| group));
        let entry_for = |wanted: &str| entries.iter().find(|entry| names(entry).any(|name| name == wanted));
        [meant, &of_group, "*.*"].into_iter().find_map(entry_for).is_some_and(|entry| !writes_plaintext(entry))
    };
    for (i, entry) in entries.iter().enumerate().filter(|(_, entry)| !writes_plaintext(entry)) {
        for (j, name) in names(entry).enumerate() {
            let (resource, group) = name.split_once('.').unwrap_or((name, ""));
            if let Some(NearMiss { cause, meant: Some(meant) }) = known.near_miss(group, resource)
                && !is_encrypted(&meant)
            {
                let cause = format!(
                    "{cause} Correct the name. Any such objects were stored unencrypted, so keep or add `identity` as the \
                     last provider until you have rewritten them"
                );
                let located = file.warning(&format!("resources[{i}].resources[{j}]"), cause).to_string();
                return Err(EncryptionError::File {
                    file: path.to_owned(),
                    fault: EncryptionFault::Invalid(vec![located]),
                });
            }
        }
    }
    Ok(())
}

/// Warns of entries in a valid file that do not encrypt as they appear to.
fn warn_of_plaintext(path: &Path, content: &[u8], known: &KnownResources) {
    let Ok(file) = Untyped::parse(content) else { return };
    let (mut warnings, mut seen) = (file.warnings(), HashSet::new());
    for (i, entry) in items(&file.document, &["resources"]).iter().enumerate() {
        for (j, name) in items(entry, &["resources"]).iter().filter_map(Value::as_str).enumerate() {
            let (resource, group) = name.split_once('.').unwrap_or((name, ""));
            let wildcard =
                [format!("*.{group}"), "*.*".to_owned()].into_iter().find(|w| w != name && seen.contains(w.as_str()));
            let cause = match seen.insert(name) {
                true if wildcard.is_some() => wildcard.map(|wildcard| {
                    format!("{name:?} overrides the earlier {wildcard:?}; the Go server refuses this order")
                }),
                true => {
                    known.near_miss(group, resource).map(|miss| format!("nothing is encrypted here: {}", miss.cause))
                }
                false => Some(format!("an earlier entry decides how {name:?} is written; this one only reads it")),
            };
            warnings.extend(cause.map(|cause| file.warning(&format!("resources[{i}].resources[{j}]"), cause)));
        }
        if items(entry, &["providers"]).len() > 1 && writes_plaintext(entry) {
            let cause = "identity is the first provider, so these resources are written unencrypted";
            warnings.push(file.warning(&format!("resources[{i}].providers[0]"), cause));
        }
    }
    config_files::warn(path, warnings);
}
