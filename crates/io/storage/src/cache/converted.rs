//! Keeps an object's JSON in other API versions, as deltas from its own.
//!
//! Versions of an object have most of their text in common. These are therefore outside the budget for forms, which a
//! large resource would outgrow, and they are freed with their object.

use std::sync::Arc;

use bytes::Bytes;
use tokio::time::Instant;

use super::{Fields, FormId, Labels, Object, delta, sync::Mutex};

/// The number of bytes by which a delta may exceed the size of its object.
const MAX_EXCESS: usize = 4 << 10;

/// The conversions of one object, at most one for each version.
pub(super) type Conversions = Mutex<Vec<Arc<Converted>>>;

/// An object in another version.
pub struct Converted {
    version: FormId,
    at: Instant,
    /// `None` if it is too large to keep.
    delta: Option<Box<[u8]>>,
    /// `None` if they are the object's own.
    selectable: Option<Box<(Labels, Fields)>>,
}

impl Converted {
    /// Returns when the conversion began.
    pub fn at(&self) -> Instant {
        self.at
    }

    /// Returns the labels and selectable fields, if the conversion has changed any.
    pub fn selectable(&self) -> Option<&(Labels, Fields)> {
        self.selectable.as_deref()
    }
}

impl Object {
    /// Returns what is known of the object in a version.
    pub fn converted(&self, version: FormId) -> Option<Arc<Converted>> {
        self.forms.conversions()?.lock().iter().find(|kept| kept.version == version).cloned()
    }

    /// Returns the object's JSON in a version, if that is kept.
    pub fn converted_json(&self, version: FormId) -> Option<Bytes> {
        let converted = self.converted(version)?;
        Some(delta::decode(&self.json(), converted.delta.as_ref()?).into())
    }

    /// Keeps the result of a conversion that began `at`, unless one that began later is kept already.
    pub fn keep_converted(&self, version: FormId, at: Instant, json: &[u8], selectable: Option<(Labels, Fields)>) {
        let delta = delta::encode(&self.json(), json, self.json_len() + MAX_EXCESS);
        let changed = selectable.filter(|(labels, fields)| labels != self.labels() || fields != self.fields());
        let converted = Arc::new(Converted { version, at, delta, selectable: changed.map(Box::new) });
        let mut all = self.forms.conversions_or_new().lock();
        match all.iter_mut().find(|kept| kept.version == version) {
            Some(kept) if kept.at > at => {}
            Some(kept) => *kept = converted,
            None => all.push(converted),
        }
    }
}
