//! Lets the limits refuse an input before its memory is spent.
//!
//! Values take up to fifty times the room of their text. Those of a large input are therefore dropped while it is
//! counted, and built again once all of it is known to fit.

use std::collections::HashMap;

use apimachinery::Value;

use super::{
    Input, InputError, MAX_BYTES, Reader, outline,
    parse::{self, Object},
    walk::{Candidate, Kind},
};

/// The length of text, with what aliases repeat, whose values are kept from the start.
pub(super) const KEPT_BYTES: usize = 4 << 20;

/// Documents that count against the limits, and that [`Reader::load`] makes usable.
pub(crate) struct Counted(pub(super) Input);

impl Reader {
    /// Refuses named files by their sizes. One that is found in a directory counts only if it has a manifest.
    pub(super) fn check_sizes(&self, candidates: &[Candidate]) -> Result<(), InputError> {
        let mut total = self.bytes as u64;
        for candidate in candidates.iter().filter(|candidate| candidate.kind == Kind::Named) {
            total += candidate.path.metadata().map_or(0, |metadata| metadata.len());
            if total > MAX_BYTES as u64 {
                return Err(InputError::TooLarge(candidate.name()));
            }
        }
        Ok(())
    }

    /// Gives the documents their whole values.
    pub(crate) fn load(&self, Counted(mut input): Counted) -> Input {
        let (mut current, mut values) = (None, HashMap::new());
        for document in &mut input.documents {
            let entry = &self.entries[document.origin.0];
            if entry.is_shed {
                let place = (entry.file, entry.range.start);
                if current.replace(place) != Some(place) {
                    values = parse::values(&self.files[entry.file], &entry.range);
                }
                document.value = values.remove(&entry.item).expect("the same text has the same items");
            }
        }
        input
    }
}

/// Returns whether a large document is a `List` of more than `max` items.
pub(super) fn is_long_list(text: &str, max: usize) -> bool {
    text.len() > KEPT_BYTES && outline::count_items(text) > max
}

/// Cuts objects down to their kinds and names, if the input has grown to a large `total`. A Secret stays whole, because
/// its values are kept out of reports from the start.
pub(super) fn shed(objects: &mut [Object], total: usize) {
    const KEPT: [&[&str]; 4] = [&["apiVersion"], &["kind"], &["metadata", "name"], &["metadata", "namespace"]];
    if total <= KEPT_BYTES {
        return;
    }
    for object in objects {
        let Some(value) = object.value.take_if(|value| value.str_at(&["kind"]) != Some("Secret")) else { continue };
        let head = object.value.insert(Value::object());
        for path in KEPT {
            if let Some(text) = value.str_at(path) {
                head.set(path, text);
            }
        }
        object.is_shed = true;
    }
}
