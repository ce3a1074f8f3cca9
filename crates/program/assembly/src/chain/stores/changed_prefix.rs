//! Keeps a server from starting an empty cluster in etcd because `--etcd-prefix` was dropped or mistyped.

use anyhow::{Result, anyhow};
use configuration::{
    config::{Config, storage_prefix},
    record::{RECORD, Record, shell_word},
};
use registry::{Backing, Listers};

/// A start on etcd whose prefix is not that of the last one.
pub struct ChangedPrefix<'a> {
    config: &'a Config,
    recorded: String,
}

impl<'a> ChangedPrefix<'a> {
    /// Returns `None` unless the server writes to etcd, and its data directory records a start on etcd with another prefix.
    pub fn find(config: &'a Config) -> Option<Self> {
        if config.storage.etcd.is_none() || config.is_read_only {
            return None;
        }
        let last = Record::read(&config.data_dir).ok()??.parsed();
        let recorded = storage_prefix(&last);
        let is_changed = !last.list("etcd-servers").is_empty() && recorded != config.storage.prefix;
        is_changed.then_some(ChangedPrefix { config, recorded })
    }

    /// Fails unless etcd has a cluster under the new prefix. The outer error means that etcd has not answered.
    pub async fn check(&self, etcd: &Backing) -> Result<Result<()>, storage::Error> {
        let listers = Listers::idle(&kube_core::resources_of(etcd.settings.versions.binary()), etcd);
        if listers.of("", "namespaces").count().await? > 0 {
            return Ok(Ok(()));
        }
        Ok(Err(anyhow!(
            "etcd has no cluster under {}, and the last start had another prefix; set --etcd-prefix={}. To start an \
             empty cluster, remove {}",
            self.config.storage.prefix,
            shell_word(&self.recorded),
            self.config.data_dir.join(RECORD).display()
        )))
    }
}
