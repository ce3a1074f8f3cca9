//! Caches alternate encodings of an object (protobuf, its metadata alone) alongside it, within a memory
//! budget.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::{Arc, OnceLock, Weak},
};

use bytes::Bytes;

use super::{converted::Conversions, object::Object, reader::Cache, sync::Mutex};
use crate::usage::ENCODINGS;

/// An encoding identifier. The server assigns one to each combination of version, media type, and transformation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct FormId(pub u32);

impl FormId {
    /// The JSON that the cache always holds.
    pub(crate) const JSON: FormId = FormId(0);
    /// The whole object as protobuf, in the version of that JSON.
    pub const PROTOBUF: FormId = FormId(3);
}

/// An object's alternate forms. Takes two words until the first is built.
#[derive(Default)]
pub(super) struct Forms(OnceLock<Box<Made>>);

#[derive(Default)]
struct Made {
    forms: Mutex<Vec<Form>>,
    /// The JSON that [`Object::bytes`] has lent. Few objects have it.
    lent: OnceLock<Box<Bytes>>,
    conversions: OnceLock<Box<Conversions>>,
}

/// A form that is kept whole.
struct Form {
    id: FormId,
    bytes: Bytes,
}

impl Form {
    fn new(id: FormId, bytes: Bytes) -> Self {
        ENCODINGS.add(bytes.len());
        Form { id, bytes }
    }
}

impl Drop for Form {
    fn drop(&mut self) {
        ENCODINGS.release(self.bytes.len());
    }
}

impl Forms {
    pub(super) fn get(&self, id: FormId) -> Option<Bytes> {
        self.0.get()?.forms.lock().iter().find(|form| form.id == id).map(|form| form.bytes.clone())
    }

    /// Returns the JSON, and keeps it for the object's lifetime.
    pub(super) fn lent(&self, json: impl FnOnce() -> Bytes) -> &Bytes {
        self.0.get_or_init(Default::default).lent.get_or_init(|| Box::new(json()))
    }

    pub(super) fn conversions(&self) -> Option<&Conversions> {
        Some(self.0.get()?.conversions.get()?)
    }

    pub(super) fn conversions_or_new(&self) -> &Conversions {
        self.0.get_or_init(Default::default).conversions.get_or_init(Default::default)
    }

    /// Caches `bytes`. If another caller won the race, returns its bytes so that all share one copy.
    fn keep(&self, id: FormId, bytes: Bytes) -> Result<Bytes, Bytes> {
        let mut forms = self.0.get_or_init(Default::default).forms.lock();
        if let Some(theirs) = forms.iter().find(|form| form.id == id) {
            return Err(theirs.bytes.clone());
        }
        forms.push(Form::new(id, bytes.clone()));
        Ok(bytes)
    }

    fn forget(&self, id: FormId) {
        if let Some(made) = self.0.get() {
            let mut forms = made.forms.lock();
            forms.retain(|form| form.id != id);
            forms.shrink_to_fit();
        }
    }
}

impl Object {
    /// Returns a form that is cached, whole or as a delta.
    fn form(&self, id: FormId) -> Option<Bytes> {
        self.forms.get(id).or_else(|| self.text.form(id))
    }
}

/// The memory budget for the forms of all objects in a cache. The oldest are evicted first.
pub(super) struct FormBudget {
    limit: usize,
    kept: Mutex<Kept>,
    /// The forms that are needed only for a moment. They would otherwise fill the budget, and evict the others.
    recent: Mutex<Recent>,
}

/// The size of the recent forms, as a fraction of the budget.
const RECENT_SHARE: usize = 32;

impl Cache {
    /// Like [`Cache::form`], but the form is kept only briefly: for a write's response and its watch events.
    pub fn recent_form<E>(
        &self,
        object: &Arc<Object>,
        id: FormId,
        make: impl FnOnce(&Object) -> Result<Bytes, E>,
    ) -> Result<Bytes, E> {
        self.shared.forms.recent_form(object, id, make)
    }
}

#[derive(Default)]
struct Kept {
    bytes: usize,
    oldest_first: VecDeque<(Weak<Object>, FormId, usize)>,
}

/// Forms by their object's serial. In [`Forms`], they would leave an allocation with every object that was written.
#[derive(Default)]
struct Recent {
    bytes: usize,
    oldest_first: BTreeMap<(u64, FormId), Form>,
}

impl FormBudget {
    pub(super) fn new(limit: usize) -> Self {
        FormBudget { limit, kept: Mutex::default(), recent: Mutex::default() }
    }

    /// Returns a form that is cached in any way.
    pub(super) fn find(&self, object: &Object, id: FormId) -> Option<Bytes> {
        object.form(id).or_else(|| Some(self.recent.lock().oldest_first.get(&(object.serial(), id))?.bytes.clone()))
    }

    /// Returns form `id` of `object`, calling `make` on a cache miss. Errors are not cached.
    pub(super) fn form<E>(
        &self,
        object: &Arc<Object>,
        id: FormId,
        make: impl FnOnce(&Object) -> Result<Bytes, E>,
    ) -> Result<Bytes, E> {
        if let Some(bytes) = self.find(object, id) {
            return Ok(bytes);
        }
        let bytes = make(object)?;
        // A single form must not evict all the others.
        if bytes.len() > self.limit / 4 {
            return Ok(bytes);
        }
        match object.forms.keep(id, bytes) {
            Ok(bytes) => {
                self.count(object, id, bytes.len());
                Ok(bytes)
            }
            Err(theirs) => Ok(theirs),
        }
    }

    fn recent_form<E>(
        &self,
        object: &Arc<Object>,
        id: FormId,
        make: impl FnOnce(&Object) -> Result<Bytes, E>,
    ) -> Result<Bytes, E> {
        if let Some(bytes) = self.find(object, id) {
            return Ok(bytes);
        }
        let bytes = make(object)?;
        self.keep_recent(object, id, &bytes);
        Ok(bytes)
    }

    /// Keeps a form until newer ones displace it.
    pub(super) fn keep_recent(&self, object: &Object, id: FormId, bytes: &Bytes) {
        let (key, limit) = ((object.serial(), id), self.limit / RECENT_SHARE);
        if bytes.len() <= limit / 4 {
            let mut recent = self.recent.lock();
            let replaced = recent.oldest_first.insert(key, Form::new(id, bytes.clone()));
            recent.bytes = recent.bytes + bytes.len() - replaced.map_or(0, |form| form.bytes.len());
            while recent.bytes > limit
                && let Some((_, oldest)) = recent.oldest_first.pop_first()
            {
                recent.bytes -= oldest.bytes.len();
            }
        }
    }

    fn count(&self, object: &Arc<Object>, id: FormId, size: usize) {
        let mut dropped = Vec::new();
        {
            let mut kept = self.kept.lock();
            kept.bytes += size;
            kept.oldest_first.push_back((Arc::downgrade(object), id, size));
            while kept.bytes > self.limit {
                let Some((object, id, size)) = kept.oldest_first.pop_front() else { break };
                kept.bytes -= size;
                dropped.push((object, id));
            }
        }
        for (object, id) in dropped {
            if let Some(object) = object.upgrade() {
                object.forms.forget(id);
            }
        }
    }

    /// Returns the size of the cached forms in bytes. Forms of dropped objects count until they are evicted.
    pub(super) fn bytes(&self) -> usize {
        let kept = self.kept.lock().bytes;
        kept + self.recent.lock().bytes
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::cache::Decoded;

    fn object(n: usize) -> Arc<Object> {
        Arc::new(Object::new(format!("/r/{n}").into(), 1, 1, false, Decoded::default()))
    }

    fn form(budget: &FormBudget, object: &Arc<Object>, id: u32, size: usize, made: &mut usize) -> usize {
        let make = |_: &Object| {
            *made += 1;
            Ok::<_, !>(Bytes::from(vec![0; size]))
        };
        budget.form(object, FormId(id), make).unwrap().len()
    }

    #[test]
    fn a_form_is_made_once_while_there_is_room_and_the_oldest_makes_room() {
        let budget = FormBudget::new(1000);
        let objects: Vec<_> = (0..6).map(object).collect();
        let mut made = 0;
        for o in &objects[..4] {
            assert_eq!(form(&budget, o, 1, 200, &mut made), 200);
        }
        assert_eq!(form(&budget, &objects[0], 1, 200, &mut made), 200);
        assert_eq!((made, budget.bytes()), (4, 800));
        form(&budget, &objects[4], 1, 200, &mut made);
        form(&budget, &objects[5], 1, 200, &mut made);
        assert_eq!((made, budget.bytes()), (6, 1000));
        form(&budget, &objects[5], 1, 200, &mut made);
        assert_eq!(made, 6, "still kept");
        form(&budget, &objects[0], 1, 200, &mut made);
        assert_eq!(made, 7, "had made room");
    }

    #[test]
    fn recent_forms_are_shared_and_evict_only_each_other() {
        let budget = FormBudget::new(1000 * RECENT_SHARE);
        let (read, mut made) = (object(0), 0);
        form(&budget, &read, 1, 200, &mut made);
        let written: Vec<_> = (1..1000).map(object).collect();
        for o in &written {
            budget.recent_form(o, FormId(1), |_| Ok::<_, !>(Bytes::from(vec![0; 200]))).unwrap();
            form(&budget, o, 1, 200, &mut made);
        }
        form(&budget, &read, 1, 200, &mut made);
        assert_eq!((made, budget.bytes()), (1, 1200));
        assert_eq!(budget.find(&written[0], FormId(1)), None);
        assert!(written.iter().all(|object| object.forms.0.get().is_none()), "they leave nothing with their objects");
    }

    #[test]
    fn a_form_too_large_for_the_budget_is_not_kept() {
        let budget = FormBudget::new(1000);
        let (o, mut made) = (object(1), 0);
        form(&budget, &o, 1, 300, &mut made);
        form(&budget, &o, 1, 300, &mut made);
        assert_eq!((made, budget.bytes()), (2, 0));
    }

    #[test]
    fn a_failure_is_reported_and_not_kept() {
        let budget = FormBudget::new(1000);
        let o = object(1);
        assert_eq!(budget.form(&o, FormId(1), |_| Err("no")), Err("no"));
        assert_eq!(
            budget.form(&o, FormId(1), |_| Ok::<_, &str>(Bytes::from_static(b"x"))),
            Ok(Bytes::from_static(b"x"))
        );
    }
}
