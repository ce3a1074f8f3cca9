//! Keeps a repair from changing the cluster's Kubernetes version. A store without its record would pass for one of an
//! earlier release, or for a new one.

use std::{path::Path, time::Duration};

use anyhow::Result;
use assembly::chain::stores::VersionRecord;
use configuration::config::StoreVersion;
use storage::embedded::{Embedded, EmbeddedOptions, Outcome, Repaired};

/// Makes the record in the repaired store unusable if the damage may have taken it. Returns a line for the report then.
pub(super) async fn guard(store: &Path, prefix: &str, repaired: &Repaired) -> Result<Option<String>> {
    let key = VersionRecord::key(prefix);
    let outcome = repaired.damaged.iter().find(|(damaged, _)| **damaged == *key).map(|(_, outcome)| outcome);
    let is_hit = matches!(outcome, Some(Outcome::Lost | Outcome::Older(_)));
    let has_unknown_losses = !repaired.lost.is_empty() || repaired.unknown_after.is_some();
    if !is_hit && !has_unknown_losses {
        return Ok(None);
    }

    let options = EmbeddedOptions { compaction_interval: Duration::ZERO, ..EmbeddedOptions::default() };
    let record = VersionRecord::new(Embedded::open(store, options)?, prefix);
    let invalidated = async {
        let is_lost = is_hit || !matches!(record.read().await?, Ok(StoreVersion::Recorded(_)));
        if is_lost {
            record.invalidate().await?;
        }
        anyhow::Ok(is_lost)
    };
    let is_lost = invalidated.await;
    record.close().await;
    Ok(is_lost?.then(|| {
        "The repaired store does not know the cluster's Kubernetes version. Its first start needs that version in \
         --emulated-version."
            .to_owned()
    }))
}
