//! Merges an object whose version lacks some fields into the whole one.

use apimachinery::{
    Value,
    meta::{GroupKind, Meta, status::Status},
    patch::apply::{Versions, rebase},
};
use registry::admission::PartialVersions;

use super::{
    codec::{Codec, Codecs},
    difference::first_difference,
};

impl<T> Codecs<T> {
    /// Returns `whole` with the changes of a write through `codec`'s version, which converts to `after`. `shown` is what
    /// the writer saw of `whole`.
    pub(super) fn rebased(&self, codec: &Codec<T>, after: &Value, (shown, whole): (&Value, &Value)) -> Option<Value> {
        Some(rebase(&codec.in_storage_version(shown).ok()?, after, whole, &self.0[0].info.schema))
    }

    /// Returns whether the writer of `new`, which converts to `after`, would read it back from `merged`. Otherwise what
    /// its version lacks cannot be kept.
    pub(super) fn reads_back(&self, codec: &Codec<T>, merged: &Value, new: &Value, after: &Value) -> bool {
        let view = |object: &Value| Versions::convert(self, object, &self.0[0].kind.version, &codec.kind.version).ok();
        let is_same = |a: &Value, b: &Value| first_difference(a, b, &codec.info.schema).is_none();
        view(merged).is_some_and(|read| is_same(&read, new) || view(after).is_some_and(|plain| is_same(&read, &plain)))
    }
}

impl<T> PartialVersions for Codecs<T> {
    fn view(&self, object: &Value, api_version: &str) -> Result<Value, Status> {
        self.shown(object, self.of(api_version)?)
    }

    fn merge(&self, object: &Value, base: Option<&Value>) -> Result<Value, Status> {
        let codec = self.of_object(object)?;
        let after = codec.in_storage_version(object).map_err(|why| {
            let kind = GroupKind::new(codec.kind.group.clone(), codec.kind.kind.clone());
            Status::invalid(&kind, Meta::of(object).name(), vec![why])
        })?;
        let merged = base.zip(codec.storage.as_ref()).and_then(|(base, storage)| {
            self.rebased(codec, &after, (&self.shown(base, codec).ok()?, &self.shown(base, storage).ok()?))
        });
        Ok(merged.filter(|merged| self.reads_back(codec, merged, object, &after)).unwrap_or(after))
    }
}
