//! How an object holds its JSON: whole, or as a delta from a base that it shares with similar objects.
//!
//! The representation changes in place, so every snapshot and change that has the object gains from it. The bytes that
//! readers get never change.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use parking_lot::Mutex;

use super::{delta, encodings::FormId};
use crate::usage::BASES;

/// The number of objects that must share a base before it is worth another form.
const MIN_SHARERS: usize = 4;

/// The JSON that deltas refer to. It is freed with the last of them.
pub(super) struct Base {
    pub(super) json: Bytes,
    /// Another form of any one of its objects, for the deltas of that form.
    form: OnceLock<(FormId, Box<[u8]>)>,
}

impl Base {
    fn new(json: Bytes) -> Self {
        BASES.add(json.len());
        Base { json, form: OnceLock::new() }
    }

    /// Returns the other form, which is this one if there was none.
    fn form_or(&self, id: FormId, form: &[u8]) -> &(FormId, Box<[u8]>) {
        self.form.get_or_init(|| {
            BASES.add(form.len());
            (id, form.into())
        })
    }
}

impl Drop for Base {
    fn drop(&mut self) {
        BASES.release(self.json.len() + self.form.get().map_or(0, |(_, form)| form.len()));
    }
}

/// An object's JSON as a delta.
pub(super) struct Compressed {
    base: Arc<Base>,
    /// `None` for the object whose JSON the base is.
    json: Option<Box<[u8]>>,
    /// The delta of the base's other form, or an empty one if that saved too little.
    form: Option<Box<[u8]>>,
}

impl Compressed {
    pub(super) fn new(base: Arc<Base>, delta: Box<[u8]>) -> Self {
        Compressed { base, json: Some(delta), form: None }
    }

    /// Returns the length of the JSON's delta.
    pub(super) fn len(&self) -> usize {
        self.json.as_ref().map_or(0, |delta| delta.len())
    }

    fn accepts_form(&self) -> bool {
        self.form.is_none() && Arc::strong_count(&self.base) >= MIN_SHARERS
    }
}

enum State {
    /// Whole, and not yet compared with other objects.
    New(Bytes),
    /// Whole for good.
    Whole(Bytes),
    Compressed(Compressed),
}

impl State {
    fn json(&self) -> Bytes {
        match self {
            State::New(json) | State::Whole(json) => json.clone(),
            State::Compressed(Compressed { base, json: None, .. }) => base.json.clone(),
            State::Compressed(Compressed { base, json: Some(delta), .. }) => delta::decode(&base.json, delta).into(),
        }
    }
}

/// An object's JSON.
pub(super) struct Text(Mutex<State>);

impl Text {
    pub(super) fn new(json: Bytes) -> Self {
        Text(Mutex::new(State::New(json)))
    }

    pub(super) fn json(&self) -> Bytes {
        self.0.lock().json()
    }

    /// Appends the JSON, without its first `skip` bytes.
    pub(super) fn append(&self, skip: usize, out: &mut Vec<u8>) {
        let state = self.0.lock();
        let whole = match &*state {
            State::New(json) | State::Whole(json) => json,
            State::Compressed(Compressed { base, json: None, .. }) => &base.json,
            State::Compressed(Compressed { base, json: Some(delta), .. }) => {
                return delta::append(&base.json, delta, skip, out);
            }
        };
        out.extend_from_slice(whole.get(skip..).unwrap_or_default());
    }

    /// Returns the JSON, and holds it whole from now on.
    pub(super) fn expand(&self) -> Bytes {
        let mut state = self.0.lock();
        let json = state.json();
        *state = State::Whole(json.clone());
        json
    }

    /// Returns whether the text has yet to be compared with others.
    pub(super) fn is_new(&self) -> bool {
        matches!(*self.0.lock(), State::New(_))
    }

    /// Records the outcome of that comparison, unless the text has been expanded meanwhile.
    pub(super) fn finish_compression(&self, compressed: Option<Compressed>) {
        let mut state = self.0.lock();
        if let State::New(json) = &*state {
            *state = compressed.map_or_else(|| State::Whole(json.clone()), State::Compressed);
        }
    }

    /// Returns the base and the length of the delta, if the text is compressed.
    pub(super) fn base(&self) -> Option<(Arc<Base>, usize)> {
        let State::Compressed(compressed) = &*self.0.lock() else { return None };
        Some((compressed.base.clone(), compressed.len()))
    }

    /// Makes this text, which is `json`, a base for others.
    pub(super) fn make_base(&self, json: Bytes) -> Arc<Base> {
        let base = Arc::new(Base::new(json));
        *self.0.lock() = State::Compressed(Compressed { base: base.clone(), json: None, form: None });
        base
    }

    /// Returns the form that [`Text::offer_form`] kept.
    pub(super) fn form(&self, id: FormId) -> Option<Bytes> {
        let State::Compressed(Compressed { base, form: Some(delta), .. }) = &*self.0.lock() else { return None };
        let (_, form) = base.form.get().filter(|(held, _)| *held == id && !delta.is_empty())?;
        Some(delta::decode(form, delta).into())
    }

    /// Returns whether [`Text::offer_form`] would try to keep a form.
    pub(super) fn accepts_form(&self) -> bool {
        matches!(&*self.0.lock(), State::Compressed(compressed) if compressed.accepts_form())
    }

    /// Keeps another form as a delta, if both deltas fit into two thirds of the JSON's `len`. Objects that share a base
    /// then take no more memory with the form than they would whole without it.
    pub(super) fn offer_form(&self, id: FormId, form: &[u8], len: usize) {
        let (base, room) = match &*self.0.lock() {
            State::Compressed(own) if own.accepts_form() => (own.base.clone(), (len * 2 / 3).saturating_sub(own.len())),
            _ => return,
        };
        let shared = (form.len() <= len).then(|| base.form_or(id, form));
        let delta = shared.filter(|(held, _)| *held == id).and_then(|(_, shared)| delta::encode(shared, form, room));
        if let State::Compressed(own) = &mut *self.0.lock()
            && Arc::ptr_eq(&own.base, &base)
        {
            own.form.get_or_insert(delta.unwrap_or_default());
        }
    }
}
