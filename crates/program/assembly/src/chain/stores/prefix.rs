//! Notices an `--etcd-prefix` that hides the cluster in an embedded store.

use anyhow::{Result, bail};
use configuration::record::shell_word;
use storage::{Range, Store};

/// Refuses a prefix under which a store would start an empty cluster beside its real one, and returns a warning if
/// it has both.
pub async fn check_prefix(prefix: &str, store: &dyn Store) -> Result<Option<String>> {
    let Some(other) = other_cluster(prefix, store).await else { return Ok(None) };
    if !has_cluster(prefix, store).await {
        bail!(
            "--etcd-prefix: the store holds a cluster under {other:?} and none under {prefix:?}; set \
             --etcd-prefix={}, or use another --data-dir for a new cluster",
            shell_word(&other)
        );
    }
    Ok(Some(format!(
        "the store also holds a cluster under {other:?}, which is not served because --etcd-prefix is {prefix:?}"
    )))
}

/// Returns another prefix that has a cluster. The first key and the first key after `prefix` show any second one.
async fn other_cluster(prefix: &str, store: &dyn Store) -> Option<String> {
    // `0` follows `/`.
    for start in [None, Some(format!("{prefix}0"))] {
        // Unreadable keys are reported when the caches load.
        let Ok(page) = store.range(Range { start, limit: 1, ..Range::default() }).await else { continue };
        let Some(key) = page.items.first().map(|first| &first.key) else { continue };
        for other in key.match_indices('/').map(|(at, _)| &key[..at]).filter(|other| *other != prefix) {
            if has_cluster(other, store).await {
                return Some(other.to_owned());
            }
        }
    }
    None
}

/// Returns whether a server has run with this prefix, by a namespace that cannot be deleted.
async fn has_cluster(prefix: &str, store: &dyn Store) -> bool {
    !matches!(store.get(&format!("{prefix}/namespaces/kube-system")).await, Ok((None, _)))
}

#[cfg(test)]
mod tests {
    use storage::{Expect, Memory};

    use super::*;

    #[tokio::test]
    async fn only_the_clusters_own_prefix_is_accepted() {
        let prefixes = ["/", "/a", "/registry", "/registry/nested", "/registry0", "/z"];
        for used in prefixes {
            let store = Memory::new();
            assert!(check_prefix(used, &*store).await.is_ok());
            for key in ["clusterroles/admin", "namespaces/kube-system"] {
                store.put(&format!("{used}/{key}"), "{}".into(), Expect::Absent, None).await.expect("written");
            }
            for given in prefixes {
                let advice = check_prefix(given, &*store).await.err().map(|error| error.to_string());
                assert_eq!(advice.is_none(), given == used, "{given} on {used}");
                assert!(advice.is_none_or(|advice| advice.contains(&format!("--etcd-prefix={used},"))));
            }
        }
    }
}
