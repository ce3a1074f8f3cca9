//! Damaged values in an open store: their placeholders, and the search for them.

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use bytes::Bytes;
use parking_lot::Mutex;

use super::{Embedded, blocking, read::Values, times::Records};
use crate::{Error, Revision, encrypt};

/// The reason in a placeholder.
const REASON: &str = "the stored value is damaged";
/// The number of damaged values that one run logs.
const MAX_LOGGED: usize = 1000;

/// How a store treats damaged values.
#[derive(Default)]
pub(crate) struct Damage {
    is_tolerated: AtomicBool,
    /// The revisions of the values that have been logged.
    logged: Mutex<BTreeSet<Revision>>,
}

impl Damage {
    pub(crate) fn is_tolerated(&self) -> bool {
        self.is_tolerated.load(Ordering::Relaxed)
    }

    /// Returns the placeholder for a damaged value, and logs it the first time.
    pub(crate) fn substitute(&self, key: &str, revision: Revision) -> Bytes {
        let mut logged = self.logged.lock();
        if logged.len() < MAX_LOGGED && logged.insert(revision) {
            tracing::error!(
                key,
                revision,
                "a stored value is damaged; check the disk, and delete or repair the object"
            );
        }
        [encrypt::BROKEN, REASON.as_bytes()].concat().into()
    }
}

/// Returns whether a value is the placeholder for a damaged one; see [`Embedded::tolerate_damage`].
pub fn is_damaged(value: &[u8]) -> bool {
    encrypt::broken(value) == Some(REASON)
}

/// Adds the way out to an error that reports a damaged store.
pub(crate) fn with_advice(error: Error) -> Error {
    let advice = "salvage an API server's data directory with `kube-apiserver repair`, or restore a backup";
    match error {
        Error::Corrupt(what) => Error::Corrupt(format!("{what}; {advice}")),
        error => error,
    }
}

/// A value that is missing or fails its checksum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DamagedValue {
    /// The key.
    pub key: Arc<str>,
    /// The revision that wrote the value.
    pub revision: Revision,
    /// Whether it is the key's current value, and not part of its history.
    pub is_current: bool,
}

impl Embedded {
    /// Makes gets, ranges, watches and conflicts return a placeholder for a damaged value, instead of failing with
    /// [`Error::Corrupt`]. A watch cache then holds the key as unreadable, like one that cannot be decrypted, and
    /// serves all others. [`is_damaged`] recognizes the placeholder.
    pub fn tolerate_damage(&self) {
        self.shared.damage.is_tolerated.store(true, Ordering::Relaxed);
    }

    /// Reads every value, history included, and returns the damaged ones in revision order.
    #[boxed::future]
    pub async fn damaged_values(&self) -> Result<Vec<DamagedValue>, Error> {
        let shared = self.shared.clone();
        let search = move || {
            shared.reading(|| {
                let view = shared.view()?;
                let (values, mut damaged, mut searched) = (Values::open(&view)?, Vec::new(), Ok(()));
                Records::open(&view)?.each(0, |revision, record| {
                    match (!record.delete).then(|| values.value(revision)) {
                        None | Some(Ok(Some(_))) => {}
                        Some(Ok(None) | Err(Error::Corrupt(_))) => {
                            let current = shared.index().latest(record.key).map(|found| found.revision);
                            let is_current = current == Some(revision);
                            damaged.push(DamagedValue { key: record.key.into(), revision, is_current });
                        }
                        Some(Err(error)) => searched = Err(error),
                    }
                    searched.is_ok()
                })?;
                searched.map(|()| damaged)
            })
        };
        blocking(search).await
    }
}
