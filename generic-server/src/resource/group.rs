//! An API group: the resources that share a name such as `example.com`.

use std::collections::{HashMap, HashSet};

use apimachinery::Str;

use super::{
    codec::Object,
    compile::Compiled,
    definition::Resource,
    error::{DefinitionError, DefinitionFault},
};

/// The resources of one API group, in all their versions.
#[must_use]
pub struct ApiGroup {
    name: String,
    resources: Vec<Result<Compiled, DefinitionError>>,
}

impl ApiGroup {
    /// Creates an empty group. Its name is a domain with at least one dot.
    pub fn new(name: &str) -> Self {
        ApiGroup { name: name.to_owned(), resources: Vec::new() }
    }

    /// Adds a resource.
    pub fn resource<T: Object>(mut self, resource: Resource<T>) -> Self {
        let name = format!("{}.{}", resource.plural, self.name);
        let compiled = Compiled::new(&self.name, resource);
        self.resources.push(compiled.map_err(|fault| DefinitionError { resource: name, fault }));
        self
    }

    /// Checks the definitions as starting a server does, for a unit test.
    ///
    /// # Errors
    /// The first mistake.
    pub fn check(self) -> Result<(), DefinitionError> {
        claim_names(&mut self.into_resources()?)
    }

    pub(crate) fn into_resources(self) -> Result<Vec<Compiled>, DefinitionError> {
        self.resources.into_iter().collect()
    }
}

/// Checks that no two resources of a group share a kind, or a name that kubectl accepts. A subresource's type may be
/// shared. Only its first user then publishes it, because a definition must not be in an OpenAPI document twice.
pub(crate) fn claim_names<'a>(resources: impl IntoIterator<Item = &'a mut Compiled>) -> Result<(), DefinitionError> {
    let (mut taken, mut published) = (HashSet::new(), HashMap::new());
    let duplicate = |resource: &Compiled, what, name: &Str| DefinitionError {
        resource: resource.row().qualified().to_string(),
        fault: DefinitionFault::Duplicate { what, name: name.to_string() },
    };
    let resources: Vec<_> = resources.into_iter().collect();
    for resource in &resources {
        let row = resource.row();
        let singular = Some(&row.singular).filter(|singular| **singular != row.plural);
        let names = [&row.plural].into_iter().chain(singular).chain(&row.short_names).map(|name| ("name", name));
        for (what, name) in [("kind", &row.kind), ("kind", &row.list_kind)].into_iter().chain(names) {
            if !taken.insert((row.group.clone(), what, name.clone())) {
                return Err(duplicate(resource, what, name));
            }
        }
    }
    for resource in resources {
        for (kind, schema) in std::mem::take(&mut resource.documents) {
            let earlier = published.insert(kind.clone(), schema.clone());
            let is_a_resources = taken.contains(&(kind.group.clone(), "kind", kind.kind.clone()));
            if is_a_resources || earlier.as_ref().is_some_and(|earlier| *earlier != schema) {
                return Err(duplicate(resource, "kind", &kind.kind));
            }
            resource.documents.extend(earlier.is_none().then_some((kind, schema)));
        }
    }
    Ok(())
}
