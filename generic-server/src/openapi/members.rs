//! Entries of `paths` and of the definitions, in each document encoding.

use std::sync::Arc;

use apimachinery::{Str, Value, codec::json, schema::openapi::Flavor};

use super::gnostic;
use crate::{Piece, PieceWriter};

/// An encoding of documents.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Encoding {
    Json,
    Protobuf,
}

/// The sections of a document that grow with the served APIs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Part {
    Paths,
    Definitions,
    /// Parameters, which only v2 has.
    Parameters,
}

/// All sections, or one row's contribution to them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Parts {
    pub(crate) paths: Vec<Arc<Piece>>,
    pub(crate) definitions: Vec<Arc<Piece>>,
    pub(crate) parameters: Vec<Arc<Piece>>,
}

/// A writer for the members of one section.
pub(crate) struct Members {
    flavor: Flavor,
    encoding: Encoding,
    part: Part,
    /// Whether other members precede, so the JSON starts with a comma.
    follows: bool,
    writer: PieceWriter,
}

impl Members {
    /// Creates a writer for the first members.
    pub(crate) fn first(flavor: Flavor, encoding: Encoding, part: Part) -> Self {
        Members { flavor, encoding, part, follows: false, writer: PieceWriter::default() }
    }

    /// Creates a writer for members that follow others.
    pub(crate) fn following(flavor: Flavor, encoding: Encoding, part: Part) -> Self {
        Members { follows: true, ..Members::first(flavor, encoding, part) }
    }

    /// Appends a member.
    pub(crate) fn put(&mut self, name: &str, value: &Value) {
        let (flavor, part, follows) = (self.flavor, self.part, std::mem::replace(&mut self.follows, true));
        let encoding = self.encoding;
        self.writer.put(|out| put_member(out, (flavor, encoding, part), follows, name, value));
    }

    /// Appends all members of an object.
    pub(crate) fn put_all(&mut self, object: &Value) {
        for (name, value) in object.as_object().into_iter().flat_map(|map| map.iter()) {
            self.put(name, value);
        }
    }

    /// Returns all written members as pieces.
    pub(crate) fn finish(self) -> Vec<Arc<Piece>> {
        self.writer.finish()
    }
}

/// Returns the text of members, which may follow others.
pub(crate) fn members_text<'a>(
    form: (Flavor, Encoding, Part),
    follows: bool,
    members: impl Iterator<Item = (&'a Str, &'a Value)>,
) -> Vec<u8> {
    let mut text = Vec::new();
    members.enumerate().for_each(|(i, (name, value))| put_member(&mut text, form, follows || i > 0, name, value));
    text
}

fn put_member(out: &mut Vec<u8>, form: (Flavor, Encoding, Part), follows: bool, name: &str, value: &Value) {
    let (flavor, encoding, part) = form;
    match encoding {
        Encoding::Json => {
            if follows {
                out.push(b',');
            }
            json::write_string(out, name);
            out.push(b':');
            json::encode_into(out, value);
        }
        Encoding::Protobuf => gnostic::put_member(out, flavor, part, name, value),
    }
}
