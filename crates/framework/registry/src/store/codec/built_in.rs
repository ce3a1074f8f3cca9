//! Built-in objects, which are normalized before they are stored.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use apimachinery::{Value, codec::json};
use bytes::Bytes;

use super::{
    layout::{Layout, json_after},
    normalize::Normalizer,
    seal::Seal,
};
use crate::resource::Resource;

/// The size in bytes above which a kind's compacted form is stored.
const LARGE: usize = 1 << 20;

/// The state needed to store and read built-in objects.
pub struct BuiltIn {
    pub(super) layout: Layout,
    pub(super) normalizer: Normalizer,
    pub(super) seal: Seal,
    /// Whether any value has been read that was not sealed.
    pub(super) has_read_unsealed: AtomicBool,
}

impl BuiltIn {
    pub(super) fn new(row: &Resource, versions: &[Resource]) -> Self {
        let layout = Layout::new(row);
        let normalizer = Normalizer::new(row, layout.api_version.clone(), versions);
        BuiltIn { layout, normalizer, seal: Seal::of_built_in(row), has_read_unsealed: AtomicBool::new(false) }
    }

    /// Defaults and encodes an object, and seals it if `may_seal` agrees.
    pub(super) fn encode(&self, object: &mut Value, may_seal: impl FnOnce(&Value) -> bool) -> Bytes {
        self.normalizer.default(object);
        let (json, metadata_end) = json_after(&self.layout.head, object, false);
        if json.len() > LARGE
            && let Some(mut compacted) = self.normalizer.strategy.compacted(object)
        {
            compacted.remove_at(&["metadata", "resourceVersion"]);
            return json::encode(&compacted).into();
        }
        if may_seal(object) { self.layout.sealed(&self.seal, json, object, metadata_end) } else { json.into() }
    }

    /// Notes that the store holds something else than readers see.
    pub(super) fn note_unsealed(&self) {
        self.has_read_unsealed.store(true, Relaxed);
    }
}
