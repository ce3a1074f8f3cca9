//! Encodes the parts of a review once for all the webhooks that see them unchanged.

use apimachinery::{Value, codec::json};

use super::Documents;
use crate::{
    attributes::{Request, WriteAttributes},
    matching::Matched,
};

/// The JSON that the last webhook of a write has got.
#[derive(Default)]
pub(crate) struct Encodings {
    request: Option<(Matched, Vec<u8>)>,
    object: LastEncoding,
    old: LastEncoding,
}

impl Encodings {
    /// Returns the request's members without `uid` and its objects, each with a comma, then the object and the old one.
    pub(crate) fn of(&mut self, subject: &WriteAttributes<'_>, matched: &Matched, objects: &Documents) -> [&[u8]; 3] {
        self.request.take_if(|(last, _)| last.kind != matched.kind || last.resource != matched.resource);
        let (_, request) = self.request.get_or_insert_with(|| (matched.clone(), members(subject, matched)));
        [request, self.object.of(&objects.object), self.old.of(&objects.old)]
    }
}

fn members(subject: &WriteAttributes<'_>, matched: &Matched) -> Vec<u8> {
    let request = Request::new(subject, &matched.kind, &matched.resource);
    let mut out = Vec::with_capacity(1024);
    for (name, value) in request.value().as_object().into_iter().flatten() {
        if !matches!(name.as_str(), "uid" | "object" | "oldObject") {
            json::write_string(&mut out, name);
            out.push(b':');
            json::encode_into(&mut out, value);
            out.push(b',');
        }
    }
    out
}

/// The value that was encoded last, and its JSON.
#[derive(Default)]
struct LastEncoding {
    value: Value,
    text: Vec<u8>,
}

impl LastEncoding {
    fn of(&mut self, value: &Value) -> &[u8] {
        // Equality would not do: equal values can differ in their text.
        if !matches!((&self.value, value), (Value::Object(last), Value::Object(members)) if last.shares(members)) {
            self.text.clear();
            json::encode_into(&mut self.text, value);
            self.value = value.clone();
        }
        &self.text
    }
}
