//! Codecs between bytes and values: JSON, YAML, Kubernetes protobuf, CBOR.

pub mod cbor;
pub mod csv;
mod media;
pub mod pem;
pub mod protobuf;
pub mod text;
pub mod yaml;

pub use media::Media;

pub use crate::{
    base64,
    json::{self, scan},
};
