//! Lets the limits refuse an input before its memory is spent.
//!
//! Values take up to fifty times the room of their text. Beyond a budget, they are therefore dropped while the input
//! is counted, and built again once all of it is known to fit.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use apimachinery::{Value, value::Size};

use super::{
    Entry, Input, InputError, MAX_BYTES, Reader, outline, parallel,
    parse::{self, Object},
    walk::{Candidate, Kind},
};
use crate::{document::Document, threads};

/// The memory of the values that are kept from the start, which holds about 8 MiB of usual manifests.
pub(super) const KEPT_BYTES: usize = 32 << 20;
/// The memory of one value in a tree, beside its text.
const VALUE_BYTES: usize = 64;
/// The length from which a document's items are counted before they are built.
pub(super) const LONG_BYTES: usize = 4 << 20;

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
        let entry = |document: &Document| &self.entries[document.origin.0];
        let place = |document: &Document| (entry(document).file, entry(document).range.start);
        let by_place = input.documents.chunk_by_mut(|a, b| place(a) == place(b));
        let shed = by_place.filter(|items| items.iter().any(|item| entry(item).is_shed)).collect();
        threads::map(shed, |items: &mut [Document]| {
            let Entry { file, range, .. } = entry(&items[0]);
            let _turn = parallel::turn(range.len());
            let mut values = parse::values(&self.files[*file], range);
            for item in items {
                item.value = values.remove(&entry(item).item).expect("the same text has the same items");
            }
        });
        input
    }
}

/// Returns whether a large document is a `List` of more than `max` items.
pub(super) fn is_long_list(text: &str, max: usize) -> bool {
    text.len() > LONG_BYTES && outline::count_items(text) > max
}

/// Adds objects to the `memory` of the input, and cuts them down to their kinds and names if that is over the budget. A
/// Secret stays whole, because its values are kept out of reports from the start.
pub(super) fn shed(objects: &mut [Object], memory: &AtomicUsize) {
    const KEPT: [&[&str]; 4] = [&["apiVersion"], &["kind"], &["metadata", "name"], &["metadata", "namespace"]];
    if memory.load(Relaxed) <= KEPT_BYTES {
        let mut size = Size::default();
        let measured = objects.iter().flat_map(|object| &object.value).try_for_each(|value| size.add(value));
        let added = if measured.is_ok() { size.values * VALUE_BYTES + size.bytes } else { KEPT_BYTES + 1 };
        if memory.fetch_add(added, Relaxed) + added <= KEPT_BYTES {
            return;
        }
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
