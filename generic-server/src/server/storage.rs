//! Opens a server's store.

use std::{path::PathBuf, sync::Arc};

use registry::Backing;
use storage::{
    Store,
    embedded::{Embedded, EmbeddedOptions},
    encrypt::Encryption,
};

use super::ServerError;
use crate::options::StorageOptions;

/// Where a server stores its objects.
#[non_exhaustive]
pub enum Storage {
    /// The embedded store in a directory, which is created if it is missing. One server can use it at a time.
    Embedded(PathBuf),
    /// An etcd cluster, which replicas can share.
    #[cfg(feature = "etcd")]
    Etcd(storage::etcd::EtcdOptions),
    /// Memory, for tests.
    Memory,
    /// Stores that are already open. The server closes them when it stops.
    Open {
        /// The main store, with the encryption and the feature gates.
        backing: Box<Backing>,
        /// The other stores that its settings place resources in.
        overrides: Vec<Arc<dyn Store>>,
    },
}

/// A server's open stores.
pub(super) struct Stores {
    pub(super) backing: Backing,
    pub(super) overrides: Vec<Arc<dyn Store>>,
}

impl Stores {
    /// Adds the options' encryption, if there is any.
    pub(super) fn encrypted(mut self, encryption: Option<Arc<Encryption>>) -> Self {
        self.backing.encryption = encryption.or(self.backing.encryption);
        self
    }

    /// Returns the main store, then the others.
    pub(super) fn into_all(self) -> impl Iterator<Item = Arc<dyn Store>> {
        [self.backing.store].into_iter().chain(self.overrides)
    }
}

impl Storage {
    /// Returns the store that the options select.
    pub(super) fn of(options: &StorageOptions) -> Self {
        #[cfg(feature = "etcd")]
        if let Some(etcd) = &options.etcd {
            let (prefix, compaction_interval) = (options.prefix.clone(), options.compaction_interval);
            return Storage::Etcd(storage::etcd::EtcdOptions { prefix, compaction_interval, ..etcd.clone() });
        }
        Storage::Embedded(options.data_dir.join("store"))
    }

    pub(super) async fn open(self, options: &StorageOptions) -> Result<Stores, ServerError> {
        let (store, prefix): (Arc<dyn Store>, _) = match self {
            Storage::Open { backing, overrides } => return Ok(Stores { backing: *backing, overrides }),
            Storage::Memory => (storage::Memory::new(), options.prefix.clone()),
            Storage::Embedded(directory) => {
                let store = format!("the store in {}", directory.display());
                let settings = EmbeddedOptions {
                    compaction_interval: options.compaction_interval,
                    memory: Some(platform::memory::measure),
                    ..Default::default()
                };
                let opened = tokio::task::spawn_blocking(move || Embedded::open(&directory, settings)).await?;
                let store = opened.map_err(|source| ServerError::OpenStore { store, source })?;
                store.tolerate_damage();
                (store, options.prefix.clone())
            }
            #[cfg(feature = "etcd")]
            Storage::Etcd(etcd) => {
                let prefix = etcd.prefix.clone();
                let connected = storage::etcd::Etcd::connect(etcd).await;
                (connected.map_err(|source| ServerError::OpenStore { store: "etcd".to_owned(), source })?, prefix)
            }
        };
        // Keys are upstream's: `/prefix/group/resource/…`.
        let root = prefix.split('/').filter(|part| !part.is_empty()).map(|part| format!("/{part}")).collect::<String>();
        let backing = Backing { store, encryption: None, root: root.into(), settings: Default::default() };
        Ok(Stores { backing, overrides: Vec::new() })
    }
}
