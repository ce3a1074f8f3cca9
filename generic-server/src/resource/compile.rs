//! Checks a definition, and turns it into rows and endpoints.

use std::{collections::HashSet, sync::Arc};

use apimachinery::{
    Str, Value,
    codec::json,
    meta::{GroupVersion, GroupVersionKind, names},
    request::{Verb, Verbs},
    schema::{Shape, structural},
};
use bytes::Bytes;
use registry::{
    Backing, Complete, Lister, Registry,
    admission::Admission,
    resource::{self, Converter, SelectableField, SubresourceKind, UnknownField},
};

use super::{
    backend::Functions,
    codec::{Codec, Codecs, Object, TypeInfo},
    columns::Table,
    context::RequestContext,
    declared::Declared,
    definition::Resource,
    error::DefinitionFault,
    routes::{Routes, TypedRoutes, check_verbs, missing_for_deletion},
    rules::Completion,
    session::{BackendEndpoint, Keeper, Objects},
};
use crate::{
    custom::{CustomStrategy, CustomVersion, storage_hash},
    openapi::RowParts,
    table::TableEntry,
};

type Row = resource::Resource;

/// A definition without mistakes.
pub(crate) struct Compiled {
    /// One row per version, the storage version first.
    rows: Vec<Row>,
    /// The schemas for OpenAPI of the rows, in the same order.
    schemas: Vec<Bytes>,
    /// The kinds and schemas of the subresources' documents that this resource publishes.
    pub(super) documents: Vec<(GroupVersionKind, Bytes)>,
    /// The backend, unless the objects are stored.
    keeper: Option<Arc<Keeper>>,
    routes: Box<dyn Routes>,
    completion: Arc<dyn Complete>,
    declared: Declared,
}

impl Compiled {
    pub(super) fn new<T: Object>(group: &str, mut resource: Resource<T>) -> Result<Self, DefinitionFault> {
        let declared = Declared::adopt(group, &mut resource)?;
        check_names(group, &resource)?;
        check_verbs(&resource)?;
        let codecs = Arc::new(codecs(group, &mut resource)?);
        check_fields(&resource, &codecs)?;
        let mut subresources = Vec::new();
        for subresource in std::mem::take(&mut resource.subresources) {
            let info = (subresource.describe)()?;
            check_kind(&info.name)?;
            subresources.push((Str::from(subresource.name), Arc::new(info), Arc::new(subresource.handler)));
        }
        let connectors = std::mem::take(&mut resource.connectors).into_iter();
        let connectors: Vec<_> = connectors.map(|(name, connector)| (Str::from(name), Arc::new(connector))).collect();
        let (backend, wildcard, handle) = (resource.backend.take(), resource.wildcard.take(), resource.handle());
        let verbs = backend.as_ref().map(Functions::verbs);
        let strategy = Arc::new(strategy(&resource, verbs, &codecs));
        let (has_status, validation) = (resource.has_status, resource.async_validation.take());
        let mut rows = rows(resource, verbs, &codecs, &strategy);
        declared.describe(&mut rows, &codecs)?;
        let completion = Arc::new(Completion { codecs: codecs.clone(), strategy, has_status, validation });
        let mut documents = Vec::new();
        for (row, codec) in rows.iter_mut().zip(&codecs.0) {
            for (name, info, handler) in &subresources {
                let response_kind = GroupVersionKind { kind: Str::from(&*info.name), ..codec.kind.clone() };
                documents.push((response_kind.clone(), json::encode(&info.props).into()));
                row.subresources.push(resource::Subresource {
                    name: name.clone(),
                    kind: SubresourceKind::Other,
                    response_kind,
                    verbs: handler.verbs(),
                    gate: None,
                });
            }
            for (name, connector) in &connectors {
                row.subresources.push(connector.describe(name, row));
            }
        }
        let schemas = codecs.0.iter().map(|codec| json::encode(&codec.info.props).into()).collect();
        let keeper = backend.map(|backend| Arc::new(Keeper { row: rows[0].clone(), calls: backend.bind(&codecs) }));
        let wildcard = wildcard.map(|handler| TypeInfo::of::<T>().map(|info| (Arc::new(info), Arc::new(handler))));
        let routes =
            Box::new(TypedRoutes { codecs, subresources, connectors, wildcard: wildcard.transpose()?, handle });
        Ok(Compiled { rows, schemas, documents, keeper, routes, completion, declared })
    }

    /// Returns the row of the storage version.
    pub(crate) fn row(&self) -> &Row {
        &self.rows[0]
    }

    /// Returns the table entries. They share a registry, whose cache is started if the objects are stored in `backing`.
    pub(crate) fn install(self, backing: Option<&Backing>, admission: &Arc<dyn Admission>) -> Vec<Arc<TableEntry>> {
        let missing = missing_for_deletion(self.row().verbs).join(", ");
        if !missing.is_empty() {
            tracing::warn!(
                resource = %self.row().qualified(),
                missing,
                "deletions that orphan or wait for dependents will hang; add the verbs that the garbage collector needs"
            );
        }
        let lister = match &self.keeper {
            Some(keeper) => {
                let settings = backing.map(|backing| backing.settings.clone()).unwrap_or_default();
                let as_server = keeper.session(RequestContext::of_server(self.row()));
                Lister::of_external(self.row().clone(), &self.rows, settings, as_server)
            }
            None => {
                let backing = backing.expect("a server with a stored resource has a store");
                // Any object may have been written by a program with another schema.
                Lister::custom(self.row().clone(), &self.rows, backing)
            }
        };
        lister.cache();
        let registry = Arc::new(Registry::new(lister, admission.clone()).completing(self.completion.clone()));
        let objects = Objects { registry: registry.clone(), keeper: self.keeper.clone() };
        let entry = |(index, row): (usize, &Row)| {
            let mut schemas = self.documents.clone();
            schemas.push((row.gvk().to_owned(), self.schemas[index].clone()));
            let published = move |row: &Row| {
                schemas.iter().find(|(kind, _)| kind.as_ref() == row.gvk()).map(|(_, schema)| schema.clone())
            };
            let mut endpoints = self.routes.endpoints(row, &objects, admission);
            // A scale has no version of its own, and its paths are those of the storage version.
            if index > 0 && row.subresource("scale").is_some() {
                let entry = TableEntry { registry: Some(registry.clone()), ..TableEntry::unstored(self.row().clone()) };
                let stored = BackendEndpoint { entry: Arc::new(entry), objects: objects.clone() };
                endpoints.insert(Str::new_static("scale"), Arc::new(stored));
            }
            Arc::new(TableEntry {
                endpoints,
                registry: Some(registry.clone()),
                openapi: RowParts::of(Arc::new(published)),
                ..TableEntry::unstored(row.clone())
            })
        };
        self.rows.iter().enumerate().filter(|(_, row)| self.declared.serves(&row.version)).map(entry).collect()
    }
}

fn check_name(what: &'static str, name: &str, problems: Vec<String>) -> Result<(), DefinitionFault> {
    let invalid = |reason| Err(DefinitionFault::InvalidName { what, name: name.to_owned(), reason });
    problems.into_iter().next().map_or(Ok(()), invalid)
}

fn check_kind(kind: &str) -> Result<(), DefinitionFault> {
    let is_valid =
        kind.starts_with(|c: char| c.is_ascii_uppercase()) && kind.chars().all(|c| c.is_ascii_alphanumeric());
    check_name(
        "kind",
        kind,
        Vec::from_iter((!is_valid).then(|| "must be letters and digits, starting with a capital".into())),
    )
}

fn check_names<T>(group: &str, resource: &Resource<T>) -> Result<(), DefinitionFault> {
    let mut problems = names::dns1123_subdomain(group);
    problems.extend((!group.contains('.')).then(|| "must be a domain with at least one dot".to_owned()));
    check_name("group", group, problems)?;
    check_kind(&resource.kind)?;
    let mut labels = vec![("plural", &resource.plural)];
    labels.extend(resource.versions.iter().map(|(name, _)| ("version", name)));
    labels.extend(resource.short_names.iter().map(|name| ("short name", name)));
    labels.extend(resource.categories.iter().map(|name| ("category", name)));
    labels.extend(resource.subresources.iter().map(|subresource| ("subresource", &subresource.name)));
    labels.extend(resource.connectors.iter().map(|(name, _)| ("subresource", name)));
    let mut taken = HashSet::from([("subresource", "status"), ("subresource", "scale")]);
    for (what, name) in labels {
        check_name(what, name, names::dns1035_label(name))?;
        if !taken.insert((what, name)) {
            return Err(DefinitionFault::Duplicate { what, name: name.clone() });
        }
    }
    Ok(())
}

pub(super) fn codecs<T>(group: &str, resource: &mut Resource<T>) -> Result<Codecs<T>, DefinitionFault> {
    let mut codecs = Vec::new();
    for (version, conversions) in std::mem::take(&mut resource.versions) {
        codecs.push(Arc::new(Codec {
            kind: GroupVersionKind::new(group, version, &*resource.kind),
            info: (conversions.describe)()?,
            conversions,
            defaulting: resource.defaulting.clone(),
            validation: resource.validation.clone(),
            storage: codecs.first().cloned(),
        }));
    }
    Ok(Codecs(codecs))
}

/// Checks that the fields which the definition names exist.
fn check_fields<T>(resource: &Resource<T>, codecs: &Codecs<T>) -> Result<(), DefinitionFault> {
    for TypeInfo { name, props, .. } in codecs.0.iter().map(|codec| &codec.info).filter(|_| resource.has_status) {
        let required = props.get("required").and_then(Value::as_array).unwrap_or_default();
        if props.at(&["properties", "status"]).is_none() || required.contains(&Value::from("status")) {
            return Err(DefinitionFault::NoOptionalStatus(name.clone()));
        }
    }
    let check = |path: &str, expected, fits: fn(&Shape) -> bool| match structural::resolve_path(
        &codecs.0[0].info.schema,
        path,
        false,
    ) {
        Ok((_, field)) if fits(&field.shape) => Ok(()),
        _ => Err(DefinitionFault::InvalidPath { path: path.trim_start_matches('.').to_owned(), expected }),
    };
    for path in &resource.selectable_fields {
        let is_scalar = |shape: &Shape| matches!(shape, Shape::String(_) | Shape::Integer(_) | Shape::Boolean);
        check(&format!(".{path}"), "a string, integer or boolean", is_scalar)?;
    }
    let Some(scale) = &resource.scale else { return Ok(()) };
    for path in [&scale.replicas, &scale.status_replicas] {
        check(path, "an integer", |shape| matches!(shape, Shape::Integer(_)))?;
    }
    scale.selector.iter().try_for_each(|path| check(path, "a string", |shape| matches!(shape, Shape::String(_))))
}

fn strategy<T: Object>(resource: &Resource<T>, verbs: Option<Verbs>, codecs: &Arc<Codecs<T>>) -> CustomStrategy {
    let rules = |(index, codec): (usize, &Arc<Codec<T>>)| {
        let props = codec.info.props.clone();
        let mut rules =
            CustomVersion::new(codec.kind.version.clone(), codec.info.schema.clone(), move || Some(props.clone()));
        rules.has_status = resource.has_status;
        rules.scale = resource.scale.clone().filter(|_| index == 0);
        rules.hooks = Some(codec.clone());
        rules.strategic_schema = Some(codec.info.strategic.clone());
        rules
    };
    let verbs = verbs.unwrap_or(Verbs::STANDARD);
    // An apply would otherwise create.
    let refuse_create = move || (!verbs.contains(Verb::Create)).then_some("the resource has no create");
    CustomStrategy::new(codecs.0.iter().enumerate().map(rules).collect(), refuse_create).converting(codecs.clone())
}

/// Builds the rows. `verbs` are those of the backend, unless the objects are stored.
fn rows<T: Object>(
    resource: Resource<T>,
    verbs: Option<Verbs>,
    codecs: &Arc<Codecs<T>>,
    strategy: &Arc<CustomStrategy>,
) -> Vec<Row> {
    let (stored, is_stored, verbs) = (&codecs.0[0].kind, verbs.is_none(), verbs.unwrap_or(Verbs::STANDARD));
    let scale = strategy.subresources(stored.clone()).into_iter().find(|sub| sub.name == "scale");
    let columns: Arc<[_]> = resource.columns.into();
    let texts = |names: &[String]| names.iter().map(|name| Str::from(&**name)).collect();
    let row = |(index, codec): (usize, &Arc<Codec<T>>)| {
        let GroupVersionKind { group, version, kind } = codec.kind.clone();
        let field = |path: &String| SelectableField { hidden: index > 0, ..SelectableField::new(path) };
        Row {
            storage_path: format!("{group}/{}", resource.plural).into(),
            storage_version: GroupVersion::new(group.clone(), stored.version.clone()),
            storage_version_hash: is_stored.then(|| storage_hash(stored.as_ref())),
            plural: Str::from(&*resource.plural),
            singular: kind.to_ascii_lowercase().into(),
            list_kind: format!("{kind}List").into(),
            group,
            version,
            kind,
            short_names: texts(&resource.short_names),
            categories: texts(&resource.categories),
            namespaced: resource.namespaced,
            verbs,
            subresources: strategy
                .subresources(codec.kind.clone())
                .into_iter()
                .chain(scale.clone().filter(|_| index > 0))
                .collect(),
            schema: codec.info.schema.clone(),
            built_in: false,
            conversion: (codecs.0.len() > 1).then(|| Converter::Remote(codecs.clone())),
            strategy: strategy.clone(),
            printer: Arc::new(Table::new(columns.clone(), codec.clone())),
            selectable_fields: resource.selectable_fields.iter().map(field).collect(),
            unknown_field: UnknownField::Unsupported,
            deprecation: None,
            availability: Default::default(),
        }
    };
    codecs.0.iter().enumerate().map(row).collect()
}
