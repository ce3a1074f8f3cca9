//! A discovery document and its serialized form.

use std::sync::OnceLock;

use apimachinery::{Value, codec::json};
use aws_lc_rs::digest;
use bytes::Bytes;
use data_encoding::HEXUPPER;

/// A discovery document. Its JSON is encoded on first use.
#[derive(Debug)]
pub struct Document {
    value: Value,
    json: OnceLock<Bytes>,
}

impl Document {
    pub(super) fn new(value: Value) -> Self {
        Document { value, json: OnceLock::new() }
    }

    /// Returns the document.
    pub fn value(&self) -> &Value {
        &self.value
    }

    /// Returns the document as JSON, with the newline that ends every JSON response.
    pub(crate) fn json(&self) -> Bytes {
        let write = || {
            let mut text = json::encode_document(&self.value);
            text.push(b'\n');
            Bytes::from(text)
        };
        self.json.get_or_init(write).clone()
    }
}

/// Formats a hash as an ETag.
pub(super) fn etag(hash: &digest::Digest) -> String {
    format!("\"{}\"", HEXUPPER.encode(hash.as_ref()))
}
