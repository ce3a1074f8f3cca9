//! The OpenAPI documents for one state of the rows, and their incremental update.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::{Arc, OnceLock},
};

use apimachinery::{
    Str, Value,
    codec::json,
    meta::GroupVersion,
    object,
    schema::{TypeId, openapi::Flavor},
};
use bytes::Bytes;
use imbl::OrdMap;
use parking_lot::Mutex;

use crate::{
    body::Piece,
    openapi::{
        cbor,
        envelope::{Described, Frame},
        members::{Encoding, Members, Part, Parts},
        remote::{DEFINITIONS, Local, Merged, PARAMETERS, RemoteDocument, RemoteSpec},
        row::{Added, Published, hash_with},
        schemas::{Schemas, custom_names},
        v2, v3,
    },
    table::{ResourceTable, TableEntry},
};

/// The documents for one state of the rows.
pub(super) struct Documents {
    tables: Vec<Arc<ResourceTable>>,
    by_name: OrdMap<Str, Arc<Document>>,
    index: OnceLock<Bytes>,
    built_in: Arc<BuiltIn>,
    v2_hash: OnceLock<Str>,
}

/// One v3 document.
pub(super) struct Document {
    /// The cache key for clients, which changes when the rows do.
    pub(super) hash: Str,
    /// Its member in the index.
    line: Vec<u8>,
    source: Source,
    /// The whole document by encoding, for built-in documents only.
    pieces: [OnceLock<Vec<Arc<Piece>>>; 2],
}

enum Source {
    Rows(Vec<Arc<TableEntry>>),
    Group(Str),
    Page(&'static v3::Page),
}

/// The built-in rows' part of the v2 document, by encoding.
struct BuiltIn {
    described: Described,
    entries: Vec<Arc<TableEntry>>,
    parts: [OnceLock<BuiltInParts>; 2],
}

struct BuiltInParts {
    parts: Parts,
    types: BTreeSet<TypeId>,
    /// The other definitions and the shared parameters, by reference.
    others: HashMap<Str, Value>,
}

/// Built-in definitions for custom resource documents. Kinds with the same subresources reference the same set.
pub(super) struct Shared {
    described: Described,
    kept: Mutex<HashMap<SharedKey, Vec<Arc<Piece>>>>,
}

type SharedKey = (Flavor, Encoding, Vec<TypeId>);

impl Documents {
    /// Builds the documents for these tables. Examines only groups whose rows changed, and reuses the rest.
    pub(super) fn after(
        before: Option<&Documents>,
        tables: Vec<Arc<ResourceTable>>,
        published: &Published,
        described: Described,
    ) -> Self {
        let (mut by_name, changed) = match before {
            Some(before) => (before.by_name.clone(), changed_groups(&before.tables, &tables)),
            None => (pages(published, described), tables.iter().flat_map(|t| t.group_names().cloned()).collect()),
        };
        for group in &changed {
            let old = before.map(|before| named_sources(&before.tables, group)).unwrap_or_default();
            let new = named_sources(&tables, group);
            let kept: BTreeSet<Str> = new.iter().map(|(name, _)| name.clone()).collect();
            for (name, source) in new {
                if !by_name.get(&name).is_some_and(|known| known.source.is(&source)) {
                    let document = Arc::new(Document::new(&name, source, published, described));
                    by_name.insert(name, document);
                }
            }
            old.into_iter().filter(|(name, _)| !kept.contains(name)).for_each(|(name, _)| {
                by_name.remove(&name);
            });
        }
        let has_built_in =
            |tables: &[Arc<ResourceTable>], group: &Str| rows_of(tables, group).any(|entry| entry.row.built_in);
        let same = |before: &&Documents| {
            !changed.iter().any(|group| has_built_in(&before.tables, group) || has_built_in(&tables, group))
        };
        let built_in = before.filter(same).map(|before| before.built_in.clone());
        Documents {
            by_name,
            index: OnceLock::new(),
            built_in: built_in.unwrap_or_else(|| Arc::new(BuiltIn::new(&tables, described))),
            tables,
            v2_hash: OnceLock::new(),
        }
    }

    /// Returns whether the documents were built from these tables.
    pub(super) fn are_of(&self, tables: &[Arc<ResourceTable>]) -> bool {
        self.tables.iter().zip(tables).all(|(a, b)| Arc::ptr_eq(a, b))
    }

    /// Returns a v3 document by name.
    pub(super) fn document(&self, name: &str) -> Option<Arc<Document>> {
        self.by_name.get(name).cloned()
    }

    /// Returns the documents of the aggregated group versions. One that also has rows is described by those.
    pub(super) fn remote_specs(&self) -> Vec<RemoteSpec> {
        let is_local = |of: &GroupVersion| self.tables.iter().any(|table| table.has_version(&of.group, &of.version));
        self.tables.iter().flat_map(|table| table.remote_specs()).filter(|spec| !is_local(spec.version())).collect()
    }

    /// Returns an aggregated server's v3 document by name.
    pub(super) fn remote_document(&self, name: &str) -> Option<Arc<RemoteDocument>> {
        self.remote_specs().iter().find(|spec| spec.name() == name)?.v3().cloned()
    }

    /// Returns the v3 index.
    pub(super) fn index(&self) -> Bytes {
        let (own, specs) = (self.own_index(), self.remote_specs());
        if specs.is_empty() {
            return own;
        }
        let mut text = own[..own.len() - b"}}".len()].to_vec();
        for (spec, document) in specs.iter().filter_map(|spec| Some((spec, spec.v3()?))) {
            text.push(b',');
            text.extend(index_line(&spec.name(), &document.hash));
        }
        text.extend_from_slice(b"}}");
        text.into()
    }

    fn own_index(&self) -> Bytes {
        let write = || {
            let length: usize = self.by_name.values().map(|document| document.line.len() + 1).sum();
            let mut text = Vec::with_capacity(length + 16);
            text.extend_from_slice(br#"{"paths":{"#);
            for (n, document) in self.by_name.values().enumerate() {
                if n > 0 {
                    text.push(b',');
                }
                text.extend_from_slice(&document.line);
            }
            text.extend_from_slice(b"}}");
            Bytes::from(text)
        };
        self.index.get_or_init(write).clone()
    }

    /// Returns the custom resource rows.
    fn customs(&self) -> impl Iterator<Item = &Arc<TableEntry>> {
        self.tables.iter().flat_map(|t| t.groups()).flat_map(|rows| rows.listed()).filter(|entry| !entry.row.built_in)
    }

    /// Returns the hash of the v2 document, which is the same for all encodings.
    pub(super) fn v2_hash(&self, published: &Published, described: Described) -> &str {
        self.v2_hash.get_or_init(|| {
            hash_with(|context| {
                context.update(&described.seed());
                for entry in self.built_in.entries.iter().chain(self.customs()) {
                    context.update(entry.openapi.hash(&entry.row, published).as_ref());
                }
            })
        })
    }

    /// Returns the v2 document, with the aggregated servers' members last.
    pub(super) fn v2(
        &self,
        encoding: Encoding,
        shared: &Shared,
        published: &Published,
        remote: Option<&Merged>,
    ) -> Vec<Arc<Piece>> {
        let BuiltInParts { parts: base, types: known, others } = self.built_in.parts(encoding);
        let local = || {
            let names = self.customs().flat_map(|entry| custom_names(&entry.row));
            let customs = names.map(|name| format!("{DEFINITIONS}{name}").into()).collect();
            Local { described: shared.described, others, customs }
        };
        let mut parts = base.clone();
        let (mut missing, mut last) = (BTreeSet::new(), &[][..]);
        let customs = self.customs().map(|entry| entry.openapi.added(&entry.row, published, Flavor::V2, encoding));
        for added in customs.chain(remote.map(|remote| remote.added(encoding, local))) {
            parts.add(added);
            if added.needs != last {
                missing.extend(added.needs.iter().filter(|id| !known.contains(id)).copied());
                last = &added.needs;
            }
        }
        if !missing.is_empty() {
            parts.definitions.extend(shared.following(Flavor::V2, encoding, missing));
        }
        Frame::Swagger(shared.described.version).around(parts, encoding)
    }
}

impl Parts {
    fn add(&mut self, added: &Added) {
        self.paths.extend_from_slice(&added.parts.paths);
        self.definitions.extend_from_slice(&added.parts.definitions);
        self.parameters.extend_from_slice(&added.parts.parameters);
    }
}

fn rows_of<'a>(tables: &'a [Arc<ResourceTable>], group: &str) -> impl Iterator<Item = &'a Arc<TableEntry>> {
    tables.iter().filter_map(move |table| table.group(group)).flat_map(|rows| rows.listed())
}

fn changed_groups(before: &[Arc<ResourceTable>], after: &[Arc<ResourceTable>]) -> BTreeSet<Str> {
    before.iter().zip(after).flat_map(|(before, after)| after.changed_groups(before)).collect()
}

fn pages(published: &Published, described: Described) -> OrdMap<Str, Arc<Document>> {
    let page = |page: &'static v3::Page| {
        let name = Str::new_static(page.name);
        let document = Document::new(&name, Source::Page(page), published, described);
        (name, Arc::new(document))
    };
    v3::PAGES.iter().map(page).collect()
}

/// Returns the sources of a group's documents, by document name.
fn named_sources(tables: &[Arc<ResourceTable>], group: &Str) -> Vec<(Str, Source)> {
    let mut versions: BTreeMap<&Str, Vec<Arc<TableEntry>>> = BTreeMap::new();
    for entry in rows_of(tables, group) {
        versions.entry(&entry.row.version).or_default().push(entry.clone());
    }
    let built_in = versions.values().any(|rows| rows[0].row.built_in);
    let mut out = Vec::new();
    if built_in && !group.is_empty() {
        out.push((Str::from(format!("apis/{group}")), Source::Group(group.clone())));
    }
    for rows in versions.into_values() {
        let root = if group.is_empty() { "api" } else { "apis" };
        out.push((Str::from(format!("{root}/{}", rows[0].row.api_version())), Source::Rows(rows)));
    }
    out
}

impl Source {
    /// Returns whether two documents have the same source and are therefore identical.
    fn is(&self, other: &Source) -> bool {
        match (self, other) {
            (Source::Rows(a), Source::Rows(b)) => a.len() == b.len() && a.iter().zip(b).all(|(a, b)| Arc::ptr_eq(a, b)),
            (Source::Group(a), Source::Group(b)) => a == b,
            (Source::Page(_), Source::Page(_)) => true,
            _ => false,
        }
    }

    /// Returns the rows if they are custom resources.
    fn customs(&self) -> Option<&[Arc<TableEntry>]> {
        match self {
            Source::Rows(rows) if !rows[0].row.built_in => Some(rows),
            _ => None,
        }
    }
}

impl Document {
    fn new(name: &Str, source: Source, published: &Published, described: Described) -> Self {
        let hash = hash_with(|context| {
            context.update(&described.seed());
            context.update(name.as_bytes());
            if let Source::Rows(rows) = &source {
                for entry in rows {
                    context.update(entry.openapi.hash(&entry.row, published).as_ref());
                }
            }
        });
        Document { line: index_line(name, &hash), hash, source, pieces: Default::default() }
    }

    /// Returns the encoded document.
    pub(super) fn pieces(&self, encoding: Encoding, shared: &Shared, published: &Published) -> Vec<Arc<Piece>> {
        if let Some(rows) = self.source.customs() {
            return custom(rows, encoding, shared, published);
        }
        let make = || {
            let (mut paths, schemas) = match &self.source {
                Source::Group(name) => v3::group(name),
                Source::Page(page) => page.content(),
                Source::Rows(rows) => v3::group_version(&rows.iter().map(|entry| &entry.row).collect::<Vec<_>>()),
            };
            if shared.described.cbor && matches!(self.source, Source::Rows(_)) {
                cbor::add_all(&mut paths);
            }
            let mut members = Members::first(Flavor::V3, encoding, Part::Paths);
            members.put_all(&paths);
            let definitions = definitions(Flavor::V3, encoding, &schemas, shared.described);
            let parts = Parts { paths: members.finish(), definitions, ..Parts::default() };
            Frame::BuiltIn(shared.described.version).around(parts, encoding)
        };
        self.pieces[usize::from(encoding == Encoding::Protobuf)].get_or_init(make).clone()
    }
}

/// Builds the document for a group version of custom resources.
fn custom(rows: &[Arc<TableEntry>], encoding: Encoding, shared: &Shared, published: &Published) -> Vec<Arc<Piece>> {
    let (mut parts, mut needs) = (Parts::default(), BTreeSet::new());
    for entry in rows {
        let added = entry.openapi.added(&entry.row, published, Flavor::V3, encoding);
        if encoding == Encoding::Json && !parts.paths.is_empty() && !added.parts.paths.is_empty() {
            parts.paths.push(Piece::plain(b",".as_slice()));
        }
        parts.add(added);
        needs.extend(added.needs.iter().copied());
    }
    let own = std::mem::take(&mut parts.definitions);
    parts.definitions = shared.first(Flavor::V3, encoding, needs);
    parts.definitions.extend(own);
    Frame::Custom.around(parts, encoding)
}

fn definitions(flavor: Flavor, encoding: Encoding, schemas: &Schemas, described: Described) -> Vec<Arc<Piece>> {
    let mut members = Members::first(flavor, encoding, Part::Definitions);
    schemas.write(described, &mut members);
    members.finish()
}

impl BuiltIn {
    fn new(tables: &[Arc<ResourceTable>], described: Described) -> Self {
        let entries = tables.iter().flat_map(|t| t.entries()).filter(|entry| entry.row.built_in).cloned();
        BuiltIn { described, entries: entries.collect(), parts: Default::default() }
    }

    fn parts(&self, encoding: Encoding) -> &BuiltInParts {
        self.parts[usize::from(encoding == Encoding::Protobuf)].get_or_init(|| {
            let rows: Vec<_> = self.entries.iter().map(|entry| &entry.row).collect();
            let mut members = Members::first(Flavor::V2, encoding, Part::Paths);
            let (schemas, shared) = v2::built_in(&rows, self.described, &mut members);
            let mut parameters = Members::first(Flavor::V2, encoding, Part::Parameters);
            shared.iter().for_each(|(name, parameter)| parameters.put(name, parameter));
            let parts = Parts {
                paths: members.finish(),
                definitions: definitions(Flavor::V2, encoding, &schemas, self.described),
                parameters: parameters.finish(),
            };
            let definitions = schemas.others().map(|(name, schema)| (format!("{DEFINITIONS}{name}"), schema));
            let others = definitions.chain(shared.iter().map(|(name, value)| (format!("{PARAMETERS}{name}"), value)));
            let others = others.map(|(reference, value)| (reference.into(), value.clone())).collect();
            BuiltInParts { parts, types: schemas.built_ins().collect(), others }
        })
    }
}

impl Shared {
    /// Creates an empty cache. `described` specifies what the documents of built-in groups describe.
    pub(super) fn new(described: Described) -> Self {
        Shared { described, kept: Mutex::default() }
    }

    /// Returns these definitions, encoded to precede all others.
    fn first(&self, flavor: Flavor, encoding: Encoding, ids: BTreeSet<TypeId>) -> Vec<Arc<Piece>> {
        let mut kept = self.kept.lock();
        let key = (flavor, encoding, ids.into_iter().collect::<Vec<_>>());
        if let Some(pieces) = kept.get(&key) {
            return pieces.clone();
        }
        let pieces = definitions(flavor, encoding, &Schemas::of(flavor, key.2.iter().copied()), self.described);
        kept.insert(key, pieces.clone());
        pieces
    }

    /// Returns these definitions, encoded to follow others.
    fn following(&self, flavor: Flavor, encoding: Encoding, ids: BTreeSet<TypeId>) -> Vec<Arc<Piece>> {
        let mut pieces = self.first(flavor, encoding, ids);
        if encoding == Encoding::Json {
            pieces.insert(0, Piece::plain(b",".as_slice()));
        }
        pieces
    }
}

/// Encodes a document's member of the index.
fn index_line(name: &Str, hash: &str) -> Vec<u8> {
    let mut line = json::encode(&Value::from(name));
    line.push(b':');
    let url = format!("/openapi/v3/{name}?hash={hash}");
    line.extend_from_slice(&json::encode(&object! { "serverRelativeURL" => url }));
    line
}
