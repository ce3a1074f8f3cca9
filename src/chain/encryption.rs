//! Loads the encryption configuration at startup and reloads it when it changes.

use std::{
    collections::HashSet,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use anyhow::{Context as _, Result};
use apimachinery::{Value, config::Untyped};
use auth::reload::{Followed, ReloadError, ReloadMetrics};
use storage::encrypt::{Encryption, EncryptionError, EncryptionMetrics, EncryptionRules};
use tokio_util::sync::CancellationToken;

use crate::{
    config::Config,
    files::{self, BuiltIn},
    record::Record,
};

/// Loads the encryption configuration and, if requested, reloads it until `cancel`. KMS plugins that are not promptly
/// available are awaited by readyz. `server` is this server's name in metrics.
pub(crate) async fn open(
    config: &Config,
    (server, registry): (&str, &prometheus::Registry),
    cancel: &CancellationToken,
) -> Result<Option<Arc<Encryption>>> {
    let Some(options) = &config.storage.encryption else { return Ok(None) };
    let allowed = EncryptionRules { kms_v1: config.features.is_on("KMSv1"), reload: options.reload };
    let encryption = Encryption::load_with_metrics(&options.file, allowed, EncryptionMetrics::new(registry, server))
        .context("--encryption-provider-config")?;
    if let Err(error) = encryption.wait_until_well(Duration::from_secs(3)).await {
        tracing::warn!(
            %error,
            "KMS provider is unavailable, the server is not ready until it responds; check the plugin and its socket"
        );
    }
    let content = encryption.content();
    warn_of_plaintext(&options.file, &content);
    let metrics = ReloadMetrics::new(registry, "encryption_config_controller", server, &content);
    if options.reload {
        let (current, paths) = (encryption.clone(), (options.file.clone(), config.data_dir.clone()));
        let reload = move |content: Vec<u8>| replace(current.clone(), paths.clone(), content);
        let followed = Followed::new("encryption configuration", options.file.clone(), content);
        tokio::spawn(followed.follow(Some(metrics), cancel.clone(), reload));
    }
    Ok(Some(encryption))
}

async fn replace(
    encryption: Arc<Encryption>,
    (file, data_dir): (PathBuf, PathBuf),
    content: Vec<u8>,
) -> Result<(), ReloadError> {
    let before = Some(reload::hash(&encryption.content()));
    encryption.replace_content(content.clone()).await.map_err(|error| match error {
        EncryptionError::File { .. } => ReloadError::Invalid(error.to_string()),
        EncryptionError::Plugin(_) => ReloadError::NotYet(error.to_string()),
    })?;
    warn_of_plaintext(&file, &content);
    let note = move || {
        let record = Record::load(&data_dir).ok()?.filter(|record| record.encryption_hash == before)?;
        record.with_encryption(&content).save(&data_dir).ok()
    };
    // Without it, a backup of the stopped server merely takes the keys for another server's.
    let _ = tokio::task::spawn_blocking(note).await;
    Ok(())
}

/// Warns of entries in a valid file that do not encrypt as they appear to.
fn warn_of_plaintext(path: &Path, content: &[u8]) {
    fn items<'a>(value: &'a Value, key: &str) -> &'a [Value] {
        value.get(key).and_then(Value::as_array).unwrap_or_default()
    }
    let Ok(file) = Untyped::parse(content) else { return };
    let (built_in, mut warnings, mut seen) = (BuiltIn::new(), file.warnings(), HashSet::new());
    for (i, entry) in items(&file.document, "resources").iter().enumerate() {
        for (j, name) in items(entry, "resources").iter().filter_map(Value::as_str).enumerate() {
            let (resource, group) = name.split_once('.').unwrap_or((name, ""));
            let wildcard =
                [format!("*.{group}"), "*.*".to_owned()].into_iter().find(|w| w != name && seen.contains(w.as_str()));
            let cause = match seen.insert(name) {
                true if wildcard.is_some() => wildcard.map(|wildcard| {
                    format!("{name:?} overrides the earlier {wildcard:?}; the Go server refuses this order")
                }),
                true => built_in.near_miss(group, resource).map(|cause| format!("nothing is encrypted here: {cause}")),
                false => Some(format!("an earlier entry decides how {name:?} is written; this one only reads it")),
            };
            warnings.extend(cause.map(|cause| file.warning(&format!("resources[{i}].resources[{j}]"), cause)));
        }
        if let [first, _, ..] = items(entry, "providers")
            && first.get("identity").is_some_and(|identity| !identity.is_null())
        {
            let cause = "identity is the first provider, so these resources are written unencrypted";
            warnings.push(file.warning(&format!("resources[{i}].providers[0]"), cause));
        }
    }
    files::warn(path, warnings);
}
