//! The objects whose manifests have left `--manifests-dir`. They are no problems, and change no exit status.

use serde::{Deserialize, Serialize};

/// The number of objects that a report names.
const SHOWN: usize = 100;

/// An object without its manifest.
#[derive(Debug, Serialize, Deserialize)]
pub struct Leftover {
    /// Its kind, namespace and name.
    pub object: String,
    /// Why it still exists.
    pub reason: String,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Leftovers {
    objects: Vec<Leftover>,
    /// The number of further objects.
    omitted: usize,
}

impl Leftovers {
    pub(crate) fn new(mut objects: Vec<Leftover>) -> Self {
        let omitted = objects.len().saturating_sub(SHOWN);
        objects.truncate(SHOWN);
        Leftovers { objects, omitted }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.objects.is_empty()
    }

    pub(crate) fn lines(&self) -> impl Iterator<Item = String> {
        let more = (self.omitted > 0).then(|| format!("and {} more", self.omitted));
        self.objects.iter().map(|Leftover { object, reason }| format!("{object}: {reason}")).chain(more)
    }
}
