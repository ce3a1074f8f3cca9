//! What the aggregated servers add to the v2 document. As upstream, equal definitions and parameters are shared, and
//! conflicting ones are renamed `NAME_v2`, `NAME_v3` and so on.
//!
//! Differs: two definitions are equal only if all that they refer to is, so no server's kind gets another's fields.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    sync::{Arc, OnceLock},
};

use apimachinery::{Str, Value, schema::openapi::Flavor};

use super::{
    RemoteSpec,
    swagger::{Component, KINDS, Swagger, built_in, place, with_objects},
};
use crate::openapi::{
    Described,
    members::{Encoding, Members, Part, Parts},
    row::{Added, hash_with},
    schemas::Schemas,
};

/// The prefix of the types that every server has, such as DeleteOptions, and lists among its own kinds.
const COMMON: &str = "io.k8s.apimachinery.";

/// The v2 documents of all aggregated servers, merged on first use.
pub(crate) struct Merged {
    /// The hash of the whole v2 document.
    pub(crate) hash: Str,
    documents: Vec<Arc<Swagger>>,
    added: [OnceLock<Added>; 2],
}

/// This server's own components, apart from the built-in types, by reference.
pub(crate) struct Local<'a> {
    pub(crate) described: Described,
    /// The shared parameters, and the definitions of non-resource paths.
    pub(crate) others: &'a HashMap<Str, Value>,
    /// The definitions of custom resources.
    pub(crate) customs: HashSet<Str>,
}

impl Merged {
    /// Prepares to merge these servers' documents, in order, into the document with this hash. Returns `None` if there
    /// are none.
    pub(crate) fn new(specs: &[RemoteSpec], own: &str) -> Option<Self> {
        let documents: Vec<Arc<Swagger>> = specs.iter().filter_map(|spec| spec.v2.clone()).collect();
        documents.first()?;
        let hash = hash_with(|context| {
            context.update(own.as_bytes());
            documents.iter().for_each(|v2| context.update(v2.hash.as_bytes()));
        });
        Some(Merged { hash, documents, added: Default::default() })
    }

    /// Returns the members to append to the document's sections.
    pub(crate) fn added<'a>(&self, encoding: Encoding, local: impl FnOnce() -> Local<'a>) -> &Added {
        self.added[usize::from(encoding == Encoding::Protobuf)].get_or_init(|| self.encode(encoding, local()))
    }

    fn encode(&self, encoding: Encoding, local: Local<'_>) -> Added {
        let [mut paths, mut definitions, mut parameters] = [Part::Paths, Part::Definitions, Part::Parameters]
            .map(|part| Members::following(Flavor::V2, encoding, part));
        let needs = Schemas::new(Flavor::V2);
        let mut components = Components { local, needs, added: BTreeMap::new(), variants: HashMap::new() };
        for v2 in &self.documents {
            let names = components.add(v2);
            v2.paths.iter().for_each(|(path, item)| paths.put(path, &renamed(item, &names)));
        }
        for (reference, component) in &components.added {
            match place(reference) {
                (Part::Parameters, name) => parameters.put(name, &component.whole()),
                (_, name) => definitions.put(name, &component.whole()),
            }
        }
        let parts = Parts { paths: paths.finish(), definitions: definitions.finish(), parameters: parameters.finish() };
        Added { parts, needs: components.needs.built_ins().collect() }
    }
}

/// References in the merged document, by those in a server's document.
type Names = HashMap<Str, Str>;

/// The components of the documents merged so far.
struct Components<'a> {
    local: Local<'a>,
    /// The built-in definitions that they share.
    needs: Schemas,
    added: BTreeMap<Str, Component>,
    /// The added components, by their original reference.
    variants: HashMap<Str, Vec<Variant>>,
}

/// One of the components that had the same name.
struct Variant {
    name: Str,
    original: Value,
    /// What its references have become, in order.
    targets: Vec<Str>,
}

impl Components<'_> {
    fn add(&mut self, v2: &Swagger) -> Names {
        let mut names = self.shared(v2);
        for id in names.values().filter_map(|name| built_in(name)).chain(v2.borrowed.iter().copied()) {
            self.needs.built_in(id);
        }
        let mut new = Vec::new();
        for (reference, component) in &v2.components {
            if let Some(name) = names.get(reference) {
                self.added.get_mut(name).into_iter().for_each(|shared| shared.kinds.extend(component.kinds.clone()));
            } else {
                names.insert(reference.clone(), self.free_name(reference, v2));
                new.push((reference, component));
            }
        }
        for (reference, component) in new {
            let name = &names[reference];
            let targets = component.references.iter().map(|to| names.get(to).unwrap_or(to).clone()).collect();
            let variant = Variant { name: name.clone(), original: component.value.clone(), targets };
            self.variants.entry(reference.clone()).or_default().push(variant);
            self.added
                .insert(name.clone(), Component { value: renamed(&component.value, &names), ..component.clone() });
        }
        names
    }

    /// Returns the components of a document that the merged one already has.
    fn shared(&self, v2: &Swagger) -> Names {
        let twins = v2.components.iter().filter_map(|(name, component)| Some((name, self.twin(name, component)?)));
        let mut twins: HashMap<&Str, (Str, Vec<Str>)> = twins.collect();
        let mut users: HashMap<&Str, Vec<&Str>> = HashMap::new();
        let mut different = Vec::new();
        for (name, (_, targets)) in &twins {
            for (to, target) in v2.components[*name].references.iter().zip(targets) {
                users.entry(to).or_default().push(*name);
                let own = if v2.components.contains_key(to) { twins.get(to).map(|twin| &twin.0) } else { Some(to) };
                if own != Some(target) {
                    different.push(*name);
                }
            }
        }
        while let Some(name) = different.pop() {
            twins.remove(name);
            different.extend(users.remove(name).unwrap_or_default());
        }
        twins.into_iter().map(|(name, (twin, _))| (name.clone(), twin)).collect()
    }

    /// Finds a component with the same name and content. Returns its name and the targets of its references.
    fn twin(&self, reference: &Str, component: &Component) -> Option<(Str, Vec<Str>)> {
        let mut variants = self.variants.get(reference).into_iter().flatten();
        if let Some(variant) = variants.rfind(|variant| variant.original == component.value) {
            return Some((variant.name.clone(), variant.targets.clone()));
        }
        let mut own = match built_in(reference) {
            Some(_) if !component.kinds.is_empty() && !place(reference).1.starts_with(COMMON) => return None,
            Some(id) => self.needs.definition(id, self.local.described),
            None => self.local.others.get(reference)?.clone(),
        };
        own.remove_at(&[KINDS]);
        // The wording of this server's descriptions is not always upstream's.
        let bare =
            |value| with_objects(value, &|object| object.retain(|n, v| n != "description" || v.as_str().is_none()));
        let is_same = bare(&own) == bare(&component.value);
        is_same.then(|| (reference.clone(), component.references.iter().cloned().collect()))
    }

    fn free_name(&self, reference: &Str, v2: &Swagger) -> Str {
        let numbered = (2_u64..).map(|n| Str::from(format!("{reference}_v{n}")));
        let mut names = std::iter::once(reference.clone()).chain(numbered.filter(|n| !v2.components.contains_key(n)));
        let Local { others, customs, .. } = &self.local;
        let is_taken = |name: &Str| {
            self.added.contains_key(name)
                || others.contains_key(name)
                || customs.contains(name)
                || built_in(name).is_some()
        };
        names.find(|name| !is_taken(name)).expect("the names are endless")
    }
}

fn renamed(value: &Value, names: &Names) -> Value {
    with_objects(value, &|object| {
        if let Some(name) = object.get("$ref").and_then(|reference| names.get(reference.as_str()?)) {
            object.insert("$ref", name);
        }
    })
}
