//! The CRDs that are loaded only if a document needs them: those of `--with`, of other units, and made from schemas.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use apimachinery::{
    Value,
    meta::{GroupKind, GroupVersionKind, Meta, Status, kind_of},
};
use registry::fields::items;

use super::{
    Session,
    cluster::Sender,
    context::{Context, Source},
    findings::{self, unchecked},
    order::{ADMISSION, Stage, defined_kind},
    unserved,
};
use crate::{
    catalogue::{self, OPTIONAL_KEYWORDS, Schemas},
    outcome::{Finding, Rule},
};

/// Ends the message about a field that a JSON schema lacks.
pub(crate) const BY_SCHEMA: &str = ", by its JSON schema";

/// What defines the kinds for which a cluster has no CRD.
#[derive(Default)]
pub(crate) struct Library {
    definitions: HashMap<GroupVersionKind, Value>,
    pub(crate) schemas: Schemas,
}

impl Library {
    /// Takes the CRDs among some objects.
    pub(crate) fn add<'a>(&mut self, objects: impl Iterator<Item = &'a Value>) {
        for value in objects.filter(|object| is_definition(object)) {
            let GroupKind { group, kind } = defined_kind(value);
            for version in items(value, &["spec", "versions"]).iter().filter_map(|version| version.str_at(&["name"])) {
                let kind = GroupVersionKind::new(group.clone(), version, kind.clone());
                self.definitions.entry(kind).or_insert_with(|| value.clone());
            }
        }
    }

    /// Returns whether only a schema can define a kind.
    pub(crate) fn lacks(&self, kind: &GroupVersionKind) -> bool {
        unserved::is_custom(&kind.group) && !self.definitions.contains_key(kind)
    }
}

fn is_definition(object: &Value) -> bool {
    object.str_at(&["kind"]) == Some("CustomResourceDefinition") && Stage::of(object) == Stage::Definitions
}

/// Removes the CRDs of the context that no document or policy needs.
pub(super) fn retain_needed(context: &mut Vec<Context>, documents: &[&Value]) {
    let all = context.iter().map(|context| &context.value).chain(documents.iter().copied());
    let parameters =
        all.filter_map(|object| object.at(&["spec", "paramKind"]).filter(|_| kind_of(object).group == ADMISSION));
    let kinds: HashSet<_> =
        parameters.chain(documents.iter().copied()).map(|object| kind_of(object).group_kind()).collect();
    // A new CRD may replace another of its group, or clash with its names.
    let groups: HashSet<_> =
        documents.iter().filter(|object| is_definition(object)).map(|crd| defined_kind(crd).group).collect();
    let is_needed = |kind: GroupKind| {
        kinds.contains(&kind) || groups.contains(&kind.group) || kind.kind.is_empty() || kind.group.is_empty()
    };
    context.retain(|context| !is_definition(&context.value) || is_needed(defined_kind(&context.value)));
}

impl Session<'_> {
    /// Serves the kinds of the documents for which neither they nor the context have a CRD.
    pub(super) async fn borrow_definitions(&mut self, context: &[Context], documents: &[&Value]) -> Result<(), Status> {
        let library = self.surroundings.library;
        let all = context.iter().map(|context| &context.value).chain(documents.iter().copied());
        let defined: HashSet<_> = all.filter(|object| is_definition(object)).map(defined_kind).collect();
        let mut wanted: BTreeMap<GroupKind, (BTreeSet<GroupVersionKind>, bool)> = BTreeMap::new();
        for object in documents {
            let kind = kind_of(object);
            let (versions, is_namespaced) = wanted.entry(kind.group_kind()).or_default();
            *is_namespaced |=
                !Meta::of(object).namespace().is_empty() || !kind.kind.starts_with("Cluster") || kind.kind == "Cluster";
            versions.insert(kind);
        }
        for (kind, (versions, is_namespaced)) in wanted.into_iter().filter(|(kind, _)| !defined.contains(kind)) {
            let schemas = versions.iter().filter_map(|kind| Some((kind.version.as_str(), library.schemas.get(kind)?)));
            let schemas: Vec<_> = schemas.collect();
            if let Some(real) = versions.iter().find_map(|kind| library.definitions.get(kind)) {
                // If it is invalid, its own unit says so.
                self.load(Context { value: real.clone(), origin: None, source: Source::Against }).await?;
            } else if !schemas.is_empty() {
                let gap = self.serve_schemas(&kind, &schemas, is_namespaced).await?;
                self.from_schemas.insert(kind, gap.map(|gap| unchecked(Rule::Kind, gap, None)));
            }
        }
        Ok(())
    }

    /// Serves as much of a kind's schemas as a CRD can have, and says what is left out.
    async fn serve_schemas(
        &mut self,
        kind: &GroupKind,
        schemas: &[(&str, &Value)],
        is_namespaced: bool,
    ) -> Result<Option<String>, Status> {
        let mut omitted = BTreeSet::new();
        loop {
            let (definition, lost) = catalogue::definition(kind, schemas, is_namespaced, &omitted);
            let Some(entry) = self.cluster.entry(&kind_of(&definition)) else { return Ok(None) };
            let sender = Sender { user: &self.administrator, is_judged: false, is_dry_run: false };
            let errors = findings::of_result(&self.cluster.create(sender, &entry.row, &definition).await);
            let Some(Finding { field, message, .. }) = errors.first() else {
                self.define(&definition).await?;
                let lost = Vec::from_iter(lost).join(", ");
                return Ok((!lost.is_empty()).then(|| format!("the JSON schema of {kind} was used without its {lost}")));
            };
            let is_blamed = |keyword: &&str| {
                errors.iter().any(|error| {
                    error.field.contains(&format!(".{keyword}"))
                        || error.message.contains(&format!(".{keyword}"))
                        || keyword.starts_with("x-") && error.message.contains(keyword)
                })
            };
            let left = || OPTIONAL_KEYWORDS.into_iter().filter(|keyword| !omitted.contains(keyword));
            let next: Vec<_> = left().find(is_blamed).map_or_else(|| left().collect(), |blamed| vec![blamed]);
            if next.is_empty() {
                return Ok(Some(format!("the JSON schema of {kind} cannot be used: {field}: {message}")));
            }
            omitted.extend(next);
        }
    }
}
