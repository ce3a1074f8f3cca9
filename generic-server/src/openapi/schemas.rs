//! The definitions that one document refers to.

use std::collections::{BTreeMap, BTreeSet};

use apimachinery::{
    Str, Value, compatibility,
    meta::{GroupVersion, GvkRef},
    object,
    schema::{
        TypeId, builtin, openapi,
        openapi::{CustomKind, Flavor, Telling},
    },
};
use registry::{
    docs,
    resource::{Resource, registered_in},
};

use super::{envelope::Described, members::Members};

/// Group versions registered by servers other than the main one, or used only in outgoing requests.
const ELSEWHERE: &[(&str, &[&str])] = &[
    ("admission.k8s.io", &["v1", "v1beta1"]),
    ("apiextensions.k8s.io", &["v1", "v1beta1"]),
    ("apiregistration.k8s.io", &["v1", "v1beta1"]),
    ("imagepolicy.k8s.io", &["v1alpha1"]),
];

/// Definitions by name. Built-in definitions pull in everything they reference.
#[derive(Debug)]
pub(crate) struct Schemas {
    flavor: Flavor,
    built_in: BTreeSet<TypeId>,
    others: BTreeMap<Str, Value>,
    /// The group version that the document covers, or `None` if it covers all.
    about: Option<GroupVersion>,
}

impl Schemas {
    /// Creates an empty set.
    pub(crate) fn new(flavor: Flavor) -> Self {
        Schemas { flavor, built_in: BTreeSet::new(), others: BTreeMap::new(), about: None }
    }

    /// Returns the OpenAPI version.
    pub(crate) fn flavor(&self) -> Flavor {
        self.flavor
    }

    /// Scopes the document to one group version, which is then listed for kinds that exist in all of them.
    pub(crate) fn only_of(&mut self, group: &Str, version: &Str) {
        self.about = Some(GroupVersion::new(group.clone(), version.clone()));
    }

    /// Creates a set of exactly these built-in definitions.
    pub(crate) fn of(flavor: Flavor, built_in: impl IntoIterator<Item = TypeId>) -> Self {
        Schemas { built_in: built_in.into_iter().collect(), ..Schemas::new(flavor) }
    }

    /// Returns a reference to a built-in definition.
    pub(crate) fn built_in(&mut self, id: TypeId) -> Value {
        self.need(id);
        self.reference(&builtin::name(id))
    }

    /// Returns a reference to a type shared by all groups, named relative to `io.k8s.apimachinery.pkg.`.
    pub(crate) fn shared(&mut self, name: &str) -> Value {
        let id = builtin::by_name(&format!("io.k8s.apimachinery.pkg.{name}"));
        self.built_in(id.expect("shared types are in the facts table"))
    }

    /// Returns a reference to a built-in kind, or to a custom kind that is added to the document separately.
    pub(crate) fn kind(&mut self, kind: GvkRef<'_>) -> Value {
        match builtin::by_gvk(kind).and_then(builtin::current) {
            Some(id) => self.built_in(id),
            None => self.reference(&custom(kind, "", "").definition_name(kind.kind)),
        }
    }

    /// Adds a custom kind and its list kind. `props` is the version's `openAPIV3Schema`.
    pub(crate) fn custom_kind(&mut self, row: &Resource, props: Option<&Value>) {
        let own = row.selectable_fields.iter().filter(|field| !field.hidden);
        let fields: Vec<Value> = own.map(|f| object! { "jsonPath" => &f.name }).collect();
        let kind = CustomKind { selectable_fields: &fields, ..custom(row.gvk(), &row.list_kind, &row.plural) };
        self.others.insert(kind.definition_name(&row.kind).into(), kind.schema(props, self.flavor, &prose));
        self.others.insert(kind.definition_name(&row.list_kind).into(), kind.list_schema(self.flavor, &prose));
        for metadata in ["ObjectMeta", "ListMeta"] {
            self.shared(&format!("apis.meta.v1.{metadata}"));
        }
    }

    /// Adds the kind of a subresource's documents, which has no list.
    pub(crate) fn document_kind(&mut self, kind: GvkRef<'_>, props: &Value) {
        let described = custom(kind, "", "");
        self.others
            .insert(described.definition_name(kind.kind).into(), described.schema(Some(props), self.flavor, &prose));
    }

    /// Adds a definition that is not built in.
    pub(crate) fn add(&mut self, name: &str, schema: Value) -> Value {
        self.others.insert(name.into(), schema);
        self.reference(name)
    }

    /// Builds a built-in definition. Two kinds belong to every group version that Kubernetes ever registered.
    pub(super) fn definition(&self, id: TypeId, described: Described) -> Value {
        let telling = Telling { flavor: self.flavor, enums: described.enums };
        let mut schema = openapi::definition(id, telling, &prose);
        let kind = builtin::type_name(id);
        if let "DeleteOptions" | "WatchEvent" = kind {
            // The single v2 document covers all servers.
            let elsewhere = if self.flavor == Flavor::V2 { ELSEWHERE } else { &[] };
            let all = elsewhere.iter().flat_map(|(group, versions)| versions.iter().map(move |v| (*group, *v)));
            let mut all: Vec<(&str, &str)> = match &self.about {
                None => all.chain(registered_in(compatibility::release())).collect(),
                Some(about) => vec![("", "v1"), (&about.group, &about.version)],
            };
            all.sort_unstable();
            all.dedup();
            let kinds = all.into_iter();
            let kinds =
                kinds.map(|(group, version)| object! { "group" => group, "version" => version, "kind" => kind });
            schema.set(&["x-kubernetes-group-version-kind"], kinds.collect::<Value>());
        }
        schema
    }

    /// Returns the referenced built-in definitions.
    pub(crate) fn built_ins(&self) -> impl Iterator<Item = TypeId> {
        self.built_in.iter().copied()
    }

    /// Returns the definitions that are not built in.
    pub(crate) fn others(&self) -> impl Iterator<Item = (&Str, &Value)> {
        self.others.iter()
    }

    /// Writes all definitions.
    pub(crate) fn write(&self, described: Described, members: &mut Members) {
        for id in &self.built_in {
            members.put(&builtin::name(*id), &self.definition(*id, described));
        }
        self.others.iter().for_each(|(name, schema)| members.put(name, schema));
    }

    fn need(&mut self, id: TypeId) {
        let id = builtin::in_release(id, compatibility::release());
        if self.built_in.insert(id) {
            for id in openapi::references(id) {
                self.need(id);
            }
        }
    }

    fn reference(&self, name: &str) -> Value {
        let root = match self.flavor {
            Flavor::V2 => "#/definitions/",
            Flavor::V3 => "#/components/schemas/",
        };
        object! { "$ref" => format!("{root}{name}") }
    }
}

/// Returns the names of the definitions of a custom kind and its list kind.
pub(crate) fn custom_names(row: &Resource) -> [String; 2] {
    [&row.kind, &row.list_kind].map(|kind| custom(row.gvk(), "", "").definition_name(kind))
}

fn custom<'a>(GvkRef { group, version, kind }: GvkRef<'a>, list_kind: &'a str, plural: &'a str) -> CustomKind<'a> {
    CustomKind { group, version, kind, list_kind, plural, selectable_fields: &[] }
}

fn prose(id: TypeId, member: Option<&str>) -> Option<Str> {
    let name = builtin::name(id);
    let text = match member {
        None => docs::of_type(&name),
        Some(member) => docs::of_member(&name, member),
    };
    text.map(Str::new_static).or_else(|| {
        let list = builtin::type_name(id);
        let kind = list.strip_suffix("List").filter(|kind| !kind.is_empty())?;
        match member {
            Some("items") => Some(format!("List of {}", plural(&kind.to_lowercase())).into()),
            None => Some(format!("{list} is a list of {kind} objects.").into()),
            Some(_) => None,
        }
    })
}

/// Pluralizes a word by the rules for resource names.
fn plural(word: &str) -> String {
    match word {
        word if word.ends_with("endpoints") => word.to_owned(),
        word if word.ends_with('s') || word.ends_with("ch") => format!("{word}es"),
        word => match word.strip_suffix('y').filter(|stem| !stem.ends_with(['a', 'e', 'i', 'o', 'u'])) {
            Some(stem) => format!("{stem}ies"),
            None => format!("{word}s"),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_says_what_it_holds() {
        let check = |list: &str, expect: &str| {
            let id = builtin::by_name(list).expect("the table has it");
            assert_eq!(prose(id, Some("items")).as_deref(), Some(expect));
        };
        check("io.k8s.api.core.v1.ServiceList", "List of services");
        check("io.k8s.api.core.v1.EndpointsList", "List of endpoints");
        check("io.k8s.api.networking.v1.NetworkPolicyList", "List of networkpolicies");
        check("io.k8s.api.networking.v1.IngressClassList", "List of ingressclasses");
        check("io.k8s.api.networking.v1.IngressList", "List of ingresses");
        let list = builtin::by_name("io.k8s.api.core.v1.ServiceAccountList").expect("the table has it");
        assert_eq!(prose(list, None).as_deref(), Some("ServiceAccountList is a list of ServiceAccount objects."));
    }
}
