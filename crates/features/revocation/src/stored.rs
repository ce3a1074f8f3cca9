//! The list's copy in the store.

use std::sync::Arc;

use pki::{REVOKED_KEY, Revocations};
use storage::growth::Purpose;
use storage::{Expect, Revision, Store};

/// The list's key in one store.
#[derive(Clone)]
pub struct StoredList {
    pub(crate) store: Arc<dyn Store>,
    pub(crate) key: String,
}

/// The reason the store's copy cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum StoredListError {
    /// The store failed.
    #[error(transparent)]
    Store(#[from] storage::Error),
    /// The value cannot be decoded.
    #[error(
        "the list of revoked certificates at {key} is damaged; delete that key if it is in etcd, and repeat any \
         revocation that `kube-apiserver revoke --list` lacks"
    )]
    Damaged {
        /// The key.
        key: String,
        /// The revision that wrote the value.
        revision: Revision,
    },
}

impl StoredList {
    /// Refers to the list under an `--etcd-prefix`.
    pub fn new(store: Arc<dyn Store>, prefix: &str) -> Self {
        StoredList { store, key: format!("{prefix}/{REVOKED_KEY}") }
    }

    /// Reads the list. Only a missing key is an empty list.
    pub async fn load(&self) -> Result<Revocations, StoredListError> {
        Ok(self.read().await?.0)
    }

    /// Merges a list into the stored one. It writes nothing if that has it all.
    pub async fn save(&self, list: &Revocations) -> Result<(), StoredListError> {
        loop {
            let (mut stored, expect) = self.read().await?;
            if !stored.merge(list) {
                return Ok(());
            }
            match self.write(&stored, expect).await {
                Err(storage::Error::Conflict { .. }) => {}
                written => return Ok(written?),
            }
        }
    }

    async fn read(&self) -> Result<(Revocations, Expect), StoredListError> {
        let Some(found) = self.store.get(&self.key).await?.0 else {
            return Ok((Revocations::default(), Expect::Absent));
        };
        let damaged = |_| StoredListError::Damaged { key: self.key.clone(), revision: found.mod_revision };
        Ok((Revocations::decode(&found.value).map_err(damaged)?, Expect::Revision(found.mod_revision)))
    }

    pub(crate) async fn write(&self, list: &Revocations, expect: Expect) -> Result<(), storage::Error> {
        Purpose::Server.of(self.store.put(&self.key, list.encode().into(), expect, None)).await.map(drop)
    }
}
