//! Opens encryption at rest, and keeps the recorded command line up to date with its keys.

use std::sync::Arc;

use anyhow::{Context as _, Result};
use configuration::{config::Config, files, record::Record};
use generic_server::server::encryption::EncryptionSetup;
use registry::features::FeatureGate;
use storage::encrypt::Encryption;
use tokio_util::sync::CancellationToken;

/// Loads the encryption configuration and, if requested, reloads it until `cancel`. `server` is this server's name in
/// metrics.
pub(crate) async fn load(
    config: &Config,
    (server, registry): (&str, &prometheus::Registry),
    cancel: &CancellationToken,
) -> Result<Option<Arc<Encryption>>> {
    let Some(options) = &config.storage.encryption else { return Ok(None) };
    let (data_dir, is_read_only) = (config.data_dir.clone(), config.is_read_only);
    let note = move |before: &[u8], content: &[u8]| {
        if is_read_only {
            return;
        }
        let record = Record::load(&data_dir).ok().flatten();
        if let Some(record) = record.filter(|record| record.encryption_hash == Some(reload::hash(before))) {
            // Without it, a backup of the stopped server merely takes the keys for another server's.
            let _ = record.with_encryption(content).save(&data_dir);
        }
    };
    let kms_v1 = config.features.enabled(FeatureGate::KMSv1);
    let setup = EncryptionSetup { options, kms_v1, known: files::built_in(), server, registry };
    setup.open(cancel, note).await.map(Some).context("--encryption-provider-config")
}
