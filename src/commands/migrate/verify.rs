//! Compares an embedded store with etcd.

use std::time::Duration;

use anyhow::{Result, bail};
use storage::{Exported, embedded::Embedded};

use super::clusters::Clusters;
use crate::commands::progress::Progress;

/// How much sooner a key may expire in one store than in the other.
const EXPIRY_SKEW: Duration = Duration::from_secs(30);

/// Checks that both have the same keys and values, except for keys that are expiring. Returns the number of keys.
pub(super) async fn compare(store: &Embedded, clusters: &Clusters) -> Result<usize> {
    let is_expiring = |item: &Exported| item.ttl.is_some_and(|ttl| ttl < EXPIRY_SKEW);
    let keys = store.keys(&clusters.prefix);
    let (mut seen, mut progress) = (vec![false; keys.len()], Progress::start("verifying", "keys"));
    let compare_page = |page: Vec<Exported>| {
        for remote in &page {
            match store.export(&remote.key)? {
                Some(local) if local.value == remote.value && local.ttl.is_some() == remote.ttl.is_some() => {}
                Some(_) => bail!("{} differs between etcd and the embedded store", remote.key),
                None if is_expiring(remote) => {}
                None => bail!("{} is only in etcd", remote.key),
            }
            if let Ok(at) = keys.binary_search(&remote.key) {
                seen[at] = true;
            }
        }
        progress.advance(page.len() as u64);
        Ok(())
    };
    clusters.scan(&clusters.prefix, compare_page).await?;
    for (key, _) in keys.iter().zip(&seen).filter(|(key, seen)| !**seen && clusters.is_copied(key)) {
        if store.export(key)?.is_some_and(|local| !is_expiring(&local)) {
            bail!("{key} is only in the embedded store");
        }
    }
    Ok(seen.into_iter().filter(|seen| *seen).count())
}
