//! The copies of the revocation list that a command can reach: the file, and etcd. The embedded store gets the file's
//! content from its server.

use std::path::PathBuf;

use anyhow::{Result, ensure};
use configuration::{
    config::{self, Config},
    record,
};
use flags::Parsed;
use pki::{REVOKED, Revocations};

/// The size of the revocations in bytes. It stays well below what etcd accepts, since exemptions and fingerprints are added.
const MAX_LIST_BYTES: usize = 1 << 20;
/// The server's flags that say where the copies are.
const USED: [&str; 4] = ["cert-dir", "data-dir", "egress-selector-config-file", "etcd-*"];

/// The merged copies.
pub(in crate::commands) struct Copies {
    pub(in crate::commands) list: Revocations,
    pub(in crate::commands) data_dir: PathBuf,
    /// The configuration that reaches etcd, if the cluster is there, or the reason that its copy could not be read.
    etcd: Result<Option<Config>>,
}

impl Copies {
    /// Reads the copies, given the flags with the recorded ones. A failure of etcd is returned later, so that the file
    /// can be changed without it.
    pub(in crate::commands) fn load(flags: &Parsed) -> Result<Self> {
        let data_dir = config::data_dir(flags);
        let mut list = Revocations::load(&data_dir)?;
        if flags.list("etcd-servers").is_empty() {
            ensure!(
                record::is_embedded(&data_dir) && data_dir.join("pki").is_dir(),
                "found no cluster in {}; pass the server's --data-dir or --etcd-servers, as its user or as root",
                data_dir.display()
            );
            return Ok(Copies { list, data_dir, etcd: Ok(None) });
        }
        let mut read = || {
            let config = Config::from_flags(&record::only(flags, &USED))?;
            list.merge(&merge_into_etcd(&config, &Revocations::default())?);
            Ok(Some(config))
        };
        let etcd = read();
        Ok(Copies { list, data_dir, etcd })
    }

    /// Returns the list, if every copy was read.
    pub(in crate::commands) fn complete(self) -> Result<Revocations> {
        self.etcd.map(|_| self.list)
    }

    /// Merges the list into every copy. The failure of one does not keep it from the other.
    pub(in crate::commands) fn save(self) -> Result<()> {
        let Copies { list, data_dir, etcd } = self;
        ensure!(list.revoked_len() <= MAX_LIST_BYTES, "the list of revoked certificates is full; replace the CA");
        let file = data_dir.join("pki").is_dir().then(|| list.save(&data_dir));
        let etcd = etcd.transpose().map(|config| merge_into_etcd(&config?, &list));
        match (file, etcd) {
            (Some(Ok(())), Some(Err(error))) => Err(error.context(format!(
                "saved only in {}, so other replicas learn of it when this directory's server reaches etcd",
                data_dir.join(REVOKED).display()
            ))),
            (_, Some(Err(error))) => Err(error),
            (Some(Err(error)), Some(Ok(_))) => Err(anyhow::Error::from(error).context("saved only in etcd")),
            (Some(Err(error)), None) => Err(error.into()),
            _ => Ok(()),
        }
    }
}

/// Merges a list into etcd's, and returns the result.
#[cfg(feature = "etcd")]
fn merge_into_etcd(config: &Config, list: &Revocations) -> Result<Revocations> {
    use std::time::Duration;

    use anyhow::Context as _;
    use assembly::chain::{remotes, stores};
    use storage::{
        Store as _,
        etcd::{Etcd, EtcdOptions},
    };

    const TIMEOUT: Duration = Duration::from_secs(10);
    let (remote, prefix) = (config.storage.etcd.as_ref().context("--etcd-servers is empty")?, &config.storage.prefix);
    let merge = async {
        let egress = remotes::open_egress(config, &prometheus::Registry::new())?;
        let options = stores::etcd::client_options(config, &egress, remote, remote.servers.clone())?;
        let etcd = Etcd::connect(EtcdOptions { compaction_interval: Duration::ZERO, ..options }).await?;
        let keys = etcd.count(&format!("{prefix}/namespaces/")).await?;
        ensure!(keys > 0, "it has no cluster under {prefix}; check --etcd-servers and --etcd-prefix");
        let stored = revocation::StoredList::new(etcd, prefix);
        stored.save(list).await?;
        Ok(stored.load().await?)
    };
    let runtime = crate::run::runtime()?;
    let merged = runtime.block_on(async { tokio::time::timeout(TIMEOUT, merge).await.context("it does not answer")? });
    assembly::instance::end_runtime(runtime);
    merged.context("cannot use etcd")
}

#[cfg(not(feature = "etcd"))]
fn merge_into_etcd(_: &Config, _: &Revocations) -> Result<Revocations> {
    anyhow::bail!("--etcd-servers needs a build with the feature etcd")
}
