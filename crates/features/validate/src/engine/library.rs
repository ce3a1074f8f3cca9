//! The CRDs that are loaded only if a document needs them: those of `--with`, of other units, and made from schemas.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use apimachinery::{
    Str, Value,
    config::nearest,
    fields::items,
    meta::{GroupKind, GroupVersionKind, Meta, Status, kind_of},
};

use super::{
    Session,
    cause::{Cause, Found, plain, reported},
    cluster::Sender,
    context::{Context, Source},
    findings::{self, unchecked},
    order::{ADMISSION, Stage, defined_kind},
    spellings, unserved,
};
use crate::{
    catalogue::{self, OPTIONAL_KEYWORDS, Schemas},
    document::Document,
    outcome::{Finding, Rule, Severity},
};

/// What defines the kinds for which a cluster has no CRD.
#[derive(Default)]
pub(crate) struct Library {
    definitions: HashMap<GroupVersionKind, Value>,
    pub(crate) schemas: Schemas,
    /// The sections that several source files have, by API group and name.
    shared: HashSet<(Str, Str)>,
    /// The right name of each misspelled kind.
    pub(super) corrections: HashMap<GroupKind, Str>,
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

    /// Notes the sections that several source files agree on. Each object comes with the name of its file.
    pub(crate) fn compare<'a>(&mut self, objects: impl Iterator<Item = (&'a Value, &'a str)>) {
        let mut first = HashMap::new();
        for (object, file) in objects {
            let kind = kind_of(object);
            let mut due = Vec::from_iter(object.get("spec").filter(|_| self.schemas.contains_key(&kind)));
            while let Some(node) = due.pop() {
                due.extend(node.as_array().into_iter().flatten());
                for (name, section) in node.as_object().into_iter().flatten().filter(|(_, member)| is_section(member)) {
                    if *first.entry((kind.group.clone(), name)).or_insert(file) != file {
                        self.shared.insert((kind.group.clone(), name.clone()));
                    }
                    due.push(section);
                }
            }
        }
    }

    /// Finds the misspelled kinds among those of all documents. Each comes with whether its document is deployed.
    pub(crate) fn check_spellings(&mut self, used: impl Iterator<Item = (GroupVersionKind, bool)>) {
        self.corrections = spellings::corrections(self.definitions.keys(), &self.schemas, used);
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

fn is_section(value: &Value) -> bool {
    value.as_object().or_else(|| value.as_array()?.first()?.as_object()).is_some_and(|section| !section.is_empty())
}

/// Returns whether an unknown field is neither a misspelled nor a misplaced one of the schema.
fn is_foreign(name: &str, schema: &Value) -> bool {
    let (mut due, mut known) = (vec![schema], HashSet::from(["annotations", "labels"]));
    while let Some(node) = due.pop() {
        known.extend(
            node.get("properties").and_then(Value::as_object).into_iter().flatten().map(|(name, _)| name.as_str()),
        );
        due.extend(node.as_object().into_iter().flatten().map(|(_, inner)| inner));
    }
    nearest(name, known).is_none()
}

impl Session<'_> {
    /// Marks the findings that rest on a JSON schema, which may be of another release or fork than the cluster's CRD.
    pub(super) fn qualify_by_schema(&self, document: &Document, findings: &mut Vec<Found>) {
        let kind = kind_of(&document.value);
        let Some(gap) = self.from_schemas.get(&kind.group_kind()) else { return };
        let Library { schemas, shared, .. } = self.surroundings.library;
        for finding in findings.iter_mut().filter(|finding| finding.rule == Rule::UnknownField) {
            finding.cause = Cause::NotInSchema;
            finding.message.push_str(", by its JSON schema");
            let name = finding.field.rsplit('.').next().unwrap_or_default();
            if finding.field.starts_with("spec.")
                && shared.contains(&(kind.group.clone(), name.into()))
                && schemas.get(&kind).is_some_and(|schema| is_foreign(name, schema))
            {
                finding.severity = Severity::Unchecked;
                finding.message.push_str("; other files have it too, so give the cluster's own CRD with --with");
            }
        }
        findings.extend(plain(gap.clone()));
    }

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
        wanted.retain(|kind, _| !defined.contains(kind) && !library.corrections.contains_key(kind));
        for (kind, (versions, is_namespaced)) in wanted {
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
            let errors = reported(findings::of_result(&self.cluster.create(sender, &entry.row, &definition).await));
            let Some(first @ Finding { field, message, .. }) = errors.first() else {
                self.define(&definition).await?;
                let lost = Vec::from_iter(lost).join(", ");
                return Ok((!lost.is_empty()).then(|| format!("the JSON schema of {kind} was used without its {lost}")));
            };
            let left: Vec<_> = OPTIONAL_KEYWORDS.into_iter().filter(|keyword| !omitted.contains(keyword)).collect();
            let is_in_path = |keyword: &&str| errors.iter().any(|error| error.field.contains(&format!(".{keyword}")));
            let mut blamed = left.iter().copied().find(is_in_path);
            // Otherwise it is the keyword without which the first error goes away.
            let mut untried = left.iter().copied();
            while blamed.is_none()
                && let Some(keyword) = untried.next()
            {
                let mut without = omitted.clone();
                without.insert(keyword);
                let (trial, _) = catalogue::definition(kind, schemas, is_namespaced, &without);
                let answer = self.cluster.create(Sender { is_dry_run: true, ..sender }, &entry.row, &trial).await;
                if !reported(findings::of_result(&answer)).contains(first) {
                    blamed = Some(keyword);
                }
            }
            let next = blamed.map_or(left, |blamed| vec![blamed]);
            if next.is_empty() {
                return Ok(Some(format!("the JSON schema of {kind} cannot be used: {field}: {message}")));
            }
            omitted.extend(next);
        }
    }
}
