//! Loads the encryption configuration at startup and reloads it when it changes.

use std::{sync::Arc, time::Duration};

use anyhow::{Context as _, Result};
use auth::reload::{Followed, ReloadError, ReloadMetrics};
use storage::encrypt::{Encryption, EncryptionError, EncryptionRules};
use tokio_util::sync::CancellationToken;

use crate::config::Config;

/// Loads the encryption configuration and, if requested, reloads it until `cancel`. KMS plugins that are not promptly
/// available are awaited by readyz. `server` is this server's name in metrics.
pub(crate) async fn open(
    config: &Config,
    (server, registry): (&str, &prometheus::Registry),
    cancel: &CancellationToken,
) -> Result<Option<Arc<Encryption>>> {
    let Some(options) = &config.storage.encryption else { return Ok(None) };
    let allowed = EncryptionRules { kms_v1: config.features.is_on("KMSv1"), reload: options.reload };
    let encryption = Encryption::load(&options.file, allowed).context("--encryption-provider-config")?;
    if let Err(error) = encryption.wait_until_well(Duration::from_secs(3)).await {
        tracing::warn!(%error, "starting without a KMS provider");
    }
    let content = encryption.text().into_bytes();
    let metrics = ReloadMetrics::new(registry, "encryption_config_controller", server, &content);
    if options.reload {
        let current = encryption.clone();
        let reload = move |content: Vec<u8>| replace(current.clone(), content);
        let followed = Followed::new("encryption configuration", options.file.clone(), content);
        tokio::spawn(followed.follow(Some(metrics), cancel.clone(), reload));
    }
    Ok(Some(encryption))
}

async fn replace(encryption: Arc<Encryption>, content: Vec<u8>) -> Result<(), ReloadError> {
    let text = String::from_utf8(content).map_err(|error| ReloadError::Invalid(error.to_string()))?;
    encryption.replace(text).await.map_err(|error| match error {
        EncryptionError::File { .. } => ReloadError::Invalid(error.to_string()),
        EncryptionError::Plugin(_) => ReloadError::NotYet(error.to_string()),
    })
}
