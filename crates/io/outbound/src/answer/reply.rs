//! A Kubernetes object from another program. As upstream, its content tells the encoding, and its Content-Type does not.

use apimachinery::{
    Value,
    codec::{json, protobuf},
    config::{DocumentError, declared_type, read_document},
    schema::{self, DecodeError, Schema},
};

/// A parsed response in JSON, YAML or protobuf, whose members have not been checked yet.
#[derive(Debug)]
pub struct Reply<'a> {
    /// The body, if it is JSON.
    text: Option<&'a [u8]>,
    document: Value,
    pub(crate) api_version: String,
    pub(crate) kind: String,
}

impl<'a> Reply<'a> {
    /// Parses a response. Objects under a duplicate key are merged, as in a Go struct.
    ///
    /// # Errors
    /// The body is not an object, or its `apiVersion` or `kind` is not a string.
    pub fn parse(body: &'a [u8]) -> Result<Self, DecodeError> {
        match json::decode_shallow(body) {
            Ok((document @ Value::Object(_), _, false)) => Self::new(body, document),
            _ => Self::parse_unmerged(body),
        }
    }

    /// Parses a response in which the last of duplicate keys counts, as in a Go map.
    pub(super) fn parse_unmerged(body: &'a [u8]) -> Result<Self, DecodeError> {
        if body.starts_with(protobuf::MAGIC) {
            return Self::new(body, protobuf::decode(body).map_err(message)?);
        }
        match read_document(body) {
            Err(DocumentError::NotAnObject(other)) if other.found == "null" => Self::new(body, Value::object()),
            document => Self::new(body, document.map_err(message)?),
        }
    }

    fn new(body: &'a [u8], document: Value) -> Result<Self, DecodeError> {
        let (api_version, kind) = declared_type(&document).map_err(message)?;
        Ok(Reply { text: Some(body.trim_ascii()).filter(|text| text.starts_with(b"{")), document, api_version, kind })
    }

    /// Returns the declared kind; empty if there is none.
    pub fn kind(&self) -> &str {
        &self.kind
    }

    /// Decodes the response as a type. Names are case-sensitive, and unknown members are dropped.
    ///
    /// # Errors
    /// A value has the wrong type.
    pub fn decode(self, shape: &Schema) -> Result<Value, DecodeError> {
        schema::decode_text(shape, self.document, self.text).map(|(document, _)| document)
    }
}

pub(super) fn message(error: impl std::fmt::Display) -> DecodeError {
    DecodeError(error.to_string())
}
