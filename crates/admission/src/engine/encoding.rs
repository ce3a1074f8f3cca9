//! Encodes an object once for all the webhooks that see it unchanged.

use std::sync::{Mutex, PoisonError};

use apimachinery::{Map, Value, codec::json};

/// The object that was encoded last, and its JSON.
#[derive(Default)]
pub(crate) struct LastEncoding(Mutex<Option<(Map, Vec<u8>)>>);

impl LastEncoding {
    /// Appends a value's JSON.
    pub(crate) fn encode_into(&self, out: &mut Vec<u8>, value: &Value) {
        let Some(members) = value.as_object() else { return json::encode_into(out, value) };
        match &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner) {
            // Equality would not do: equal values can differ in their text.
            Some((known, text)) if known.shares(members) => out.extend_from_slice(text),
            last => {
                let start = out.len();
                json::encode_into(out, value);
                *last = Some((members.clone(), out[start..].to_vec()));
            }
        }
    }
}
