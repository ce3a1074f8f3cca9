//! The OpenAPI documents of aggregated servers. Each server is trusted with its own group version only.

mod convert;
mod merge;
mod swagger;

use std::sync::Arc;

use apimachinery::{Str, Value, codec::json, meta::GroupVersion, value::Size};
pub(crate) use merge::{Local, Merged};
pub(crate) use swagger::{DEFINITIONS, PARAMETERS};

use self::swagger::Swagger;
use super::{gnostic, members::Encoding, row::hash_with};
use crate::{Piece, PieceWriter};

/// The maximum nesting of a document. Protobuf carries defaults and extensions as YAML, which indents each level.
const MAX_DEPTH: usize = 256;

/// Why an aggregated server's document cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct InvalidDocument(String);

/// The documents of one aggregated group version. Clones share the content.
#[derive(Clone)]
pub struct RemoteSpec {
    version: GroupVersion,
    v2: Option<Arc<Swagger>>,
    v3: Option<Arc<RemoteDocument>>,
    /// Whether the server has no v3 document, so that its v2 document is converted.
    converts: bool,
}

/// An encoded v3 document.
pub(crate) struct RemoteDocument {
    pub(crate) hash: Str,
    json: Vec<Arc<Piece>>,
    protobuf: Vec<Arc<Piece>>,
}

impl RemoteSpec {
    /// Creates the state before anything has been downloaded.
    pub fn new(version: GroupVersion) -> Self {
        RemoteSpec { version, v2: None, v3: None, converts: false }
    }

    /// Returns this state with the server's v2 document in JSON, or without one.
    ///
    /// # Errors
    /// Clients could not parse a merged document that included this one.
    pub fn with_v2(&self, text: Option<&[u8]>) -> Result<Self, InvalidDocument> {
        let read = |text| Swagger::new(&self.version, &decode(text)?).map(Arc::new);
        let spec = RemoteSpec { v2: text.map(read).transpose()?, ..self.clone() };
        if spec.converts { spec.converted() } else { Ok(spec) }
    }

    /// Returns this state with the group version's v3 document in JSON. Without one, the v2 document is converted.
    ///
    /// # Errors
    /// It is not an OpenAPI document, or the converted one is too large.
    pub fn with_v3(&self, text: Option<&[u8]>) -> Result<Self, InvalidDocument> {
        let Some(text) = text else { return if self.converts { Ok(self.clone()) } else { self.converted() } };
        let document = decode(text)?;
        document.str_at(&["openapi"]).ok_or_else(|| InvalidDocument("the OpenAPI version is missing".into()))?;
        Ok(RemoteSpec { v3: Some(RemoteDocument::new(&document, text)), converts: false, ..self.clone() })
    }

    fn converted(&self) -> Result<Self, InvalidDocument> {
        let convert = |v2: &Swagger| {
            // Each schema is repeated for every media type.
            let document = convert::to_v3(v2);
            Size::of(&document).map_err(|why| InvalidDocument(format!("cannot convert to v3: {why}")))?;
            Ok(RemoteDocument::new(&document, &json::encode(&document)))
        };
        let v3 = self.v2.as_deref().filter(|v2| !v2.is_empty()).map(convert).transpose()?;
        Ok(RemoteSpec { v3, converts: true, ..self.clone() })
    }

    pub(crate) fn version(&self) -> &GroupVersion {
        &self.version
    }

    /// Returns the name of the v3 document.
    pub(crate) fn name(&self) -> Str {
        format!("apis/{}/{}", self.version.group, self.version.version).into()
    }

    pub(crate) fn v3(&self) -> Option<&Arc<RemoteDocument>> {
        self.v3.as_ref()
    }
}

fn decode(text: &[u8]) -> Result<Value, InvalidDocument> {
    match json::decode(text) {
        Err(error) => Err(InvalidDocument(error.to_string())),
        Ok(document) if json::depth(&document) > MAX_DEPTH => {
            Err(InvalidDocument(format!("the document is nested more than {MAX_DEPTH} levels deep")))
        }
        Ok(document @ Value::Object(_)) => Ok(document),
        Ok(_) => Err(InvalidDocument("the document is not an object".into())),
    }
}

impl RemoteDocument {
    fn new(document: &Value, text: &[u8]) -> Arc<Self> {
        let pieces = |text: &[u8]| {
            let mut writer = PieceWriter::default();
            writer.put(|out| out.extend_from_slice(text));
            writer.finish()
        };
        Arc::new(RemoteDocument {
            hash: hash_with(|context| context.update(text)),
            json: pieces(text),
            protobuf: pieces(&gnostic::encode(&gnostic::v3::DOCUMENT, document)),
        })
    }

    pub(crate) fn pieces(&self, encoding: Encoding) -> Vec<Arc<Piece>> {
        match encoding {
            Encoding::Json => self.json.clone(),
            Encoding::Protobuf => self.protobuf.clone(),
        }
    }
}

#[cfg(test)]
mod tests;
