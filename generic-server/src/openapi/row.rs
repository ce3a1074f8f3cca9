//! A row's contribution to the OpenAPI documents, built on first use and cached compactly with the row.

use std::{
    fmt::Write as _,
    sync::{Arc, OnceLock},
};

use apimachinery::{
    Str, Value,
    codec::json,
    meta::GroupVersionKind,
    schema::{TypeId, builtin, openapi::Flavor},
};
use aws_lc_rs::digest::{self, Digest};
use bytes::Bytes;
use data_encoding::HEXUPPER;
use registry::{
    docs,
    resource::{Resource, SubresourceKind},
};

use super::{
    budget::{self, Charge},
    members::{Encoding, Members, Part, Parts, members_text},
    paths::Paths,
    schemas::Schemas,
    v2,
};
use crate::Piece;

/// A function that looks up the serialized `openAPIV3Schema` of a custom resource version.
pub type Published = Arc<dyn Fn(&Resource) -> Option<Bytes> + Send + Sync>;

/// A custom resource row's contribution to the OpenAPI documents.
#[derive(Default)]
pub struct RowParts {
    /// The row's own schema lookup, which takes precedence over the endpoint's.
    published: Option<Published>,
    source: OnceLock<Arc<Source>>,
    /// The cached parts, indexed by flavor and encoding.
    added: [OnceLock<Added>; 4],
    charge: Charge,
}

/// The input to the parts, kept for as long as the row is served.
struct Source {
    schema: Option<Bytes>,
    /// The schemas of the subresources that have kinds of their own.
    documents: Vec<(GroupVersionKind, Bytes)>,
    hash: Digest,
}

/// A row's own paths and definitions, and the definitions it references. Except for v3's paths, they are encoded to
/// follow other members.
pub(crate) struct Added {
    pub(crate) parts: Parts,
    pub(crate) needs: Vec<TypeId>,
}

impl RowParts {
    /// Creates the parts of a row whose schema `published` provides.
    pub fn of(published: Published) -> Self {
        RowParts { published: Some(published), ..RowParts::default() }
    }

    /// Returns a hash of all inputs to the parts.
    pub(crate) fn hash(&self, row: &Resource, published: &Published) -> &Digest {
        &self.source(row, published).hash
    }

    fn source(&self, row: &Resource, published: &Published) -> &Arc<Source> {
        self.source.get_or_init(|| {
            let published = self.published.as_ref().unwrap_or(published);
            let schema = published(row);
            let own = row.subresources.iter().filter(|sub| sub.kind == SubresourceKind::Other && !row.built_in);
            let document = |kind: &GroupVersionKind| {
                Some((kind.clone(), published(&Resource { kind: kind.kind.clone(), ..row.clone() })?))
            };
            let kinds = own.map(|sub| &sub.response_kind).filter(|kind| kind.kind != row.kind);
            let documents: Vec<_> = kinds.filter_map(document).collect();
            let hash = hash_of(row, schema.iter().chain(documents.iter().map(|(_, schema)| schema)));
            Arc::new(Source { schema, documents, hash })
        })
    }

    fn place(flavor: Flavor, encoding: Encoding) -> usize {
        usize::from(flavor == Flavor::V3) * 2 + usize::from(encoding == Encoding::Protobuf)
    }

    /// Returns the parts, building them on first use.
    pub(crate) fn added(&self, row: &Resource, published: &Published, flavor: Flavor, encoding: Encoding) -> &Added {
        self.added[Self::place(flavor, encoding)].get_or_init(|| {
            let source = self.source(row, published);
            let mut schemas = source.schemas(row, flavor);
            let item = paths_of(row, &mut schemas);
            let parts = if budget::has_room() {
                let writer = if paths_follow(flavor) { Members::following } else { Members::first };
                let mut members = writer(flavor, encoding, Part::Paths);
                members.put_all(&item);
                let paths = members.finish();
                let mut members = Members::following(flavor, encoding, Part::Definitions);
                schemas.others().for_each(|(name, schema)| members.put(name, schema));
                let definitions = members.finish();
                self.charge.add(paths.iter().chain(&definitions).map(|piece| piece.kept_len()).sum());
                Parts { paths, definitions, ..Parts::default() }
            } else {
                OnDemand { row: row.clone(), source: source.clone(), flavor, encoding }.parts(&item, &schemas)
            };
            Added { parts, needs: schemas.built_ins().collect() }
        })
    }
}

impl Source {
    /// Returns the row's own definitions.
    fn schemas(&self, row: &Resource, flavor: Flavor) -> Schemas {
        let schema = self.schema.as_ref().and_then(|text| json::decode(text).ok());
        let mut schemas = Schemas::new(flavor);
        schemas.custom_kind(row, schema.as_ref());
        for (kind, schema) in &self.documents {
            schemas.document_kind(kind.as_ref(), &json::decode(schema).unwrap_or_default());
        }
        schemas
    }
}

/// Returns whether other paths always precede a row's. A v3 document has only those of custom resources.
fn paths_follow(flavor: Flavor) -> bool {
    flavor == Flavor::V2
}

/// Returns a row's paths, and adds the built-in definitions that they reference to `schemas`.
fn paths_of(row: &Resource, schemas: &mut Schemas) -> Value {
    let mut paths = Paths::new(schemas);
    paths.row(row);
    let mut item = paths.into_value();
    if schemas.flavor() == Flavor::V2 {
        v2::lower_all(&mut item);
        v2::customize_all(&mut item);
    }
    item
}

/// What builds a row's parts for each response.
struct OnDemand {
    row: Resource,
    source: Arc<Source>,
    flavor: Flavor,
    encoding: Encoding,
}

impl OnDemand {
    /// Measures the row's paths and definitions, and returns pieces that build them again.
    fn parts(self, paths: &Value, schemas: &Schemas) -> Parts {
        let own = Arc::new(self);
        let piece = |length: usize, build: fn(&OnDemand) -> Vec<u8>| {
            let own = own.clone();
            if length == 0 { Vec::new() } else { vec![Piece::on_demand(length, move || build(&own))] }
        };
        Parts {
            paths: piece(own.paths_text(paths).len(), |own| {
                own.paths_text(&paths_of(&own.row, &mut Schemas::new(own.flavor)))
            }),
            definitions: piece(own.definitions_text(schemas).len(), |own| {
                own.definitions_text(&own.source.schemas(&own.row, own.flavor))
            }),
            ..Parts::default()
        }
    }

    fn paths_text(&self, paths: &Value) -> Vec<u8> {
        let members = paths.as_object().into_iter().flatten().map(|(name, item)| (name, item));
        members_text((self.flavor, self.encoding, Part::Paths), paths_follow(self.flavor), members)
    }

    fn definitions_text(&self, schemas: &Schemas) -> Vec<u8> {
        members_text((self.flavor, self.encoding, Part::Definitions), true, schemas.others())
    }
}

/// Hashes the properties of a row that appear in documents.
fn hash_of<'a>(row: &Resource, schemas: impl Iterator<Item = &'a Bytes>) -> Digest {
    let mut text = format!("{} {} {} {}", row.api_version(), row.plural, row.kind, row.list_kind);
    let shape = (row.namespaced, row.verbs, row.built_in, &row.subresources, &row.selectable_fields);
    write!(text, "\n{shape:?}\n").expect("a String takes all writes");
    let mut context = digest::Context::new(&digest::SHA512);
    context.update(text.as_bytes());
    schemas.for_each(|schema| context.update(schema));
    context.finish()
}

/// Computes a hash seeded with the inputs common to all documents.
pub(crate) fn hash_with(parts: impl FnOnce(&mut digest::Context)) -> Str {
    static FACTS: OnceLock<Digest> = OnceLock::new();
    let facts = FACTS.get_or_init(|| {
        let mut context = digest::Context::new(&digest::SHA512);
        context.update(env!("CARGO_PKG_VERSION").as_bytes());
        context.update(builtin::facts().as_bytes());
        context.update(docs::all().as_bytes());
        context.finish()
    });
    let mut context = digest::Context::new(&digest::SHA512);
    context.update(facts.as_ref());
    context.update(&apimachinery::compatibility::release().to_be_bytes());
    parts(&mut context);
    HEXUPPER.encode(context.finish().as_ref()).into()
}
