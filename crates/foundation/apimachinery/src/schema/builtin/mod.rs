//! The facts table of the built-in types. It is embedded as text, and each definition is parsed on first use.
//! `tools/builtin-types/generate.py` generates `types.tsv`.
//!
//! Lookups return definitions with the fields of all releases, which read and write stored objects without loss.
//! Requests and OpenAPI use one release's variant of them ([`in_release`]).

pub mod foreign;
mod gated;
mod parse;
mod scheme;

use std::{
    collections::HashMap,
    ops::Range,
    sync::{LazyLock, OnceLock},
};

pub use gated::{Gated, gated, gates};
pub use scheme::Scheme;

use super::{ProtoField, Schema, TypeId};
use crate::{
    Str,
    compatibility::{self, NEWEST, OLDEST_EXACT},
    meta::GvkRef,
};

static TEXT: &str = include_str!("types.tsv");

struct Row {
    /// The name without `io.k8s.` and `api.`.
    name: &'static str,
    json: &'static str,
}

struct Table {
    definitions: Vec<Row>,
    /// Each definition that differs between releases, with each release; sorted. Their IDs follow the definitions'.
    variants: Vec<(TypeId, u32)>,
    messages: Vec<Row>,
    kinds: Vec<BuiltinKind>,
    schemas: Vec<OnceLock<Schema>>,
    /// The releases that have each definition.
    releases: Vec<OnceLock<Range<u32>>>,
    message_cells: Vec<OnceLock<Message>>,
}

static TABLE: LazyLock<Table> = LazyLock::new(Table::read);

/// A built-in kind and its definition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct BuiltinKind {
    /// The API group; empty for the core group.
    pub group: &'static str,
    /// The version.
    pub version: &'static str,
    /// The kind.
    pub kind: &'static str,
    /// Its definition.
    pub id: TypeId,
}

/// A protobuf message without a definition of its own: an embedded one, `Time`, `Unknown`, options …
#[derive(Clone, Debug)]
pub struct Message {
    /// The full name (`k8s.io.api.core.v1.ProbeHandler`).
    pub name: &'static str,
    /// The fields by number. For embedded messages the names are the members' JSON names.
    pub fields: Vec<(Str, ProtoField)>,
}

impl Table {
    fn read() -> Self {
        let (mut definitions, mut messages, mut kinds) = (Vec::new(), Vec::new(), Vec::new());
        let mut variants = Vec::new();
        for line in TEXT.lines() {
            let (name, rest) = line.split_once('\t').expect("a row has three columns");
            let (kinds_of, json) = rest.split_once('\t').expect("a row has three columns");
            if kinds_of == "message" {
                messages.push(Row { name, json });
                continue;
            }
            let id = TypeId(u16::try_from(definitions.len()).expect("a few hundred rows"));
            for text in kinds_of.split(',').filter(|k| !k.is_empty()) {
                let mut parts = text.split('/');
                let mut next = || parts.next().expect("group/version/kind");
                kinds.push(BuiltinKind { group: next(), version: next(), kind: next(), id });
            }
            if json.ends_with(r#""varies":true}"#) {
                variants.extend((OLDEST_EXACT..=NEWEST).map(|release| (id, release)));
            }
            definitions.push(Row { name, json });
        }
        kinds.sort_unstable();
        let schemas = (0..definitions.len() + variants.len()).map(|_| OnceLock::new()).collect();
        let message_cells = messages.iter().map(|_| OnceLock::new()).collect();
        let releases = definitions.iter().map(|_| OnceLock::new()).collect();
        Table { definitions, variants, messages, kinds, schemas, releases, message_cells }
    }
}

/// Returns the whole table as text. It seeds the hashes of documents derived from the table.
pub fn facts() -> &'static str {
    TEXT
}

/// Looks up a definition by its OpenAPI v2 and v3 name: `io.k8s.api.core.v1.PodSpec`.
pub fn by_name(name: &str) -> Option<TypeId> {
    let name = name.strip_prefix("io.k8s.").unwrap_or(name);
    by_short_name(name.strip_prefix("api.").unwrap_or(name))
}

/// Returns the schema of every object's `metadata`.
pub fn object_meta() -> &'static Schema {
    static SCHEMA: LazyLock<&Schema> =
        LazyLock::new(|| schema(by_short_name("apimachinery.pkg.apis.meta.v1.ObjectMeta").expect("the table has it")));
    *SCHEMA
}

fn by_short_name(name: &str) -> Option<TypeId> {
    let row = TABLE.definitions.binary_search_by(|row| row.name.cmp(name)).ok()?;
    Some(TypeId(row as u16))
}

/// Looks up the definition of a kind. Kinds common to all groups (`DeleteOptions`, `WatchEvent`) are found in each.
pub fn by_gvk(kind: GvkRef<'_>) -> Option<TypeId> {
    let of_meta = || scheme::is_of_meta(kind).then(|| find(GvkRef::new("", "v1", kind.kind))).flatten();
    find(kind).or_else(of_meta)
}

/// Returns whether any kind of this group version is served.
fn is_served(group: &str, version: &str) -> bool {
    let first = TABLE.kinds.partition_point(|k| (k.group, k.version) < (group, version));
    TABLE.kinds.get(first).is_some_and(|k| (k.group, k.version) == (group, version))
}

fn find(GvkRef { group, version, kind }: GvkRef<'_>) -> Option<TypeId> {
    let kinds = &TABLE.kinds;
    let i = kinds.binary_search_by(|k| (k.group, k.version, k.kind).cmp(&(group, version, kind))).ok()?;
    Some(kinds[i].id)
}

/// Looks up a definition by its protobuf message name (`k8s.io.api.core.v1.PodSpec`).
pub(crate) fn by_message(message: &str) -> Option<TypeId> {
    let name = message.strip_prefix("k8s.io.")?;
    match name.strip_prefix("api.") {
        Some(short) => by_short_name(short),
        None => by_short_name(&name.replace('_', "-")),
    }
}

/// Returns all kinds in the table, sorted by group, version and kind.
pub fn kinds() -> &'static [BuiltinKind] {
    &TABLE.kinds
}

/// Returns all definitions.
pub fn definitions() -> impl Iterator<Item = TypeId> {
    (0..TABLE.definitions.len()).map(|i| TypeId(i as u16))
}

/// Returns the definition's full name: `io.k8s.api.core.v1.PodSpec`.
pub fn name(id: TypeId) -> String {
    let short = short_name(id);
    const STAGED: [&str; 3] = ["apimachinery.", "apiextensions-apiserver.", "kube-aggregator."];
    let staged = STAGED.iter().any(|repository| short.starts_with(repository));
    if staged { format!("io.k8s.{short}") } else { format!("io.k8s.api.{short}") }
}

/// Returns the name of the Go type: `PodSpec`.
pub fn type_name(id: TypeId) -> &'static str {
    short_name(id).rsplit('.').next().expect("a split has a first part")
}

/// Returns the last segment of the type's Go package: `v1`, `resource`, `intstr`, `runtime`.
pub(crate) fn package(id: TypeId) -> &'static str {
    short_name(id).rsplit('.').nth(1).expect("names have packages")
}

/// Returns a member's named Go type, if any, as reflection prints it (`v1.PullPolicy`). Used only for error messages.
pub(crate) fn named_go_type(id: TypeId, field: &str) -> Option<&'static str> {
    // One request can have many errors.
    static NAMES: LazyLock<HashMap<&str, Vec<(&str, &str)>>> = LazyLock::new(|| {
        let mut names = HashMap::<_, Vec<_>>::new();
        for (owner, rest) in include_str!("go-types.txt").lines().filter_map(|line| line.split_once(' ')) {
            names.entry(owner).or_default().extend(rest.split_once(' '));
        }
        names
    });
    NAMES.get(short_name(id))?.iter().find(|(member, _)| *member == field).map(|(_, name)| *name)
}

fn short_name(id: TypeId) -> &'static str {
    row(id).name
}

/// Returns a definition's schema, parsing it on first use.
pub fn schema(id: TypeId) -> &'static Schema {
    TABLE.schemas[id.0 as usize]
        .get_or_init(|| parse::schema(id, short_name(id), row(id).json, variant(id).map(|(_, release)| release)))
}

fn row(id: TypeId) -> &'static Row {
    &TABLE.definitions[usize::from(in_all_releases(id).0)]
}

/// Returns a variant's definition and release.
fn variant(id: TypeId) -> Option<(TypeId, u32)> {
    Some(TABLE.variants[usize::from(id.0).checked_sub(TABLE.definitions.len())?])
}

/// Returns the number of IDs, including those of variants.
pub(crate) fn id_count() -> usize {
    TABLE.schemas.len()
}

/// Returns a definition as one release has it. Most are the same in all.
pub fn in_release(id: TypeId, release: u32) -> TypeId {
    let found = TABLE.variants.binary_search(&(in_all_releases(id), release.clamp(OLDEST_EXACT, NEWEST)));
    found.map_or(id, |index| TypeId((TABLE.definitions.len() + index) as u16))
}

/// Returns a definition with the fields of all releases.
pub fn in_all_releases(id: TypeId) -> TypeId {
    variant(id).map_or(id, |(definition, _)| definition)
}

/// Returns a definition as the server's release has it, or `None` if that release lacks it.
pub fn current(id: TypeId) -> Option<TypeId> {
    let release = compatibility::release();
    let releases = TABLE.releases[usize::from(in_all_releases(id).0)].get_or_init(|| parse::releases(row(id).json));
    releases.contains(&release).then(|| in_release(id, release))
}

/// Returns the schema of a kind in the server's release.
pub fn current_schema(kind: GvkRef<'_>) -> Option<&'static Schema> {
    by_gvk(kind).and_then(current).map(schema)
}

/// Returns the schema of a kind.
pub fn schema_of(kind: GvkRef<'_>) -> Option<&'static Schema> {
    by_gvk(kind).map(schema)
}

/// Looks up a protobuf message that has no definition, by its full name.
pub fn message(name: &str) -> Option<&'static Message> {
    let i = TABLE.messages.binary_search_by(|row| row.name.cmp(name)).ok()?;
    Some(TABLE.message_cells[i].get_or_init(|| parse::message(TABLE.messages[i].name, TABLE.messages[i].json)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema::{ListType, Shape, StringFormat};

    fn field(definition: &str, field: &str) -> crate::schema::Field {
        let Shape::Object(object) = &schema(by_name(definition).expect("definition")).shape else {
            panic!("an object")
        };
        object.field(field).expect("field").clone()
    }

    #[test]
    fn every_row_is_read_and_refers_to_rows() {
        assert!(definitions().count() > 500);
        for id in definitions() {
            assert_eq!(by_name(&name(id)), Some(id));
            if let Shape::Object(object) = &schema(id).shape {
                assert!(object.fields.is_sorted_by(|a, b| a.name < b.name), "{}", name(id));
                for embedded in &object.embedded {
                    assert!(
                        message(&embedded.message).is_some() || by_message(&embedded.message).is_some(),
                        "{embedded:?}"
                    );
                }
            }
        }
        for row in &TABLE.messages {
            assert!(message(row.name).is_some());
        }
    }

    #[test]
    fn kinds_are_found() {
        let by_gvk = |group, version, kind| by_gvk(GvkRef::new(group, version, kind));
        let pod = by_gvk("", "v1", "Pod").expect("Pod");
        assert_eq!(name(pod), "io.k8s.api.core.v1.Pod");
        let version = "io.k8s.api.apiserverinternal.v1alpha1.StorageVersion";
        assert_eq!(by_name(version).map(name).as_deref(), Some(version));
        let options = by_gvk("", "v1", "DeleteOptions").expect("DeleteOptions");
        for (group, version) in [("apps", "v1"), ("apiextensions.k8s.io", "v1"), ("meta.k8s.io", "v1")] {
            assert_eq!(by_gvk(group, version, "DeleteOptions"), Some(options), "{group}/{version}");
        }
        assert_eq!(by_gvk("apps", "v1", "Pod"), None);
        assert_eq!(by_gvk("example.com", "v1", "DeleteOptions"), None);
        assert_eq!(by_gvk("", "v1", "pod"), None);
        assert_eq!(
            by_message("k8s.io.kube_aggregator.pkg.apis.apiregistration.v1.APIService"),
            by_gvk("apiregistration.k8s.io", "v1", "APIService")
        );
    }

    #[test]
    fn facts_of_a_member_are_on_it() {
        let containers = field("io.k8s.api.core.v1.PodSpec", "containers");
        assert_eq!(containers.schema.list_type, ListType::Map(vec!["name".into()]));
        let patch = containers.schema.patch.as_ref().expect("patch strategy");
        assert!(patch.merge && !patch.retain_keys && patch.merge_key.as_deref() == Some("name"));
        assert!(containers.required && containers.keep);
        let replicas = field("io.k8s.api.apps.v1.DeploymentSpec", "replicas");
        assert!(replicas.pointer && !replicas.keep);
        for line in include_str!("go-types.txt").lines() {
            let words: Vec<_> = line.split(' ').collect();
            let id = by_short_name(words[0]).unwrap_or_else(|| panic!("{line}"));
            assert!(schema(id).as_object().is_some_and(|o| o.field(words[1]).is_some()), "{line}");
            assert_eq!(named_go_type(id, words[1]), Some(words[2]));
        }
        let time = field("io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta", "creationTimestamp");
        assert!(matches!(time.schema.shape, Shape::String(StringFormat::Time)) && !time.keep);
    }
}
