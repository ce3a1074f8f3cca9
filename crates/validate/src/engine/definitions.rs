//! CustomResourceDefinitions: conversion webhooks, and the objects that a changed one no longer accepts.

use std::collections::HashSet;

use apimachinery::{
    Value,
    meta::{FieldError, GroupKind, Meta, Status, kind_of},
    object,
};
use registry::{
    decode::conform,
    fields::items,
    findings_of_new,
    resource::{Resource, WriteContext},
};

use super::{
    Session,
    cluster::{key, list},
    findings::{error, unchecked, warning},
    order::{Stage, defined_kind},
};
use crate::outcome::{Finding, Origin, Rule};

/// A custom resource as it was before its CRD changed.
pub(super) struct Existing {
    /// The object, in the version that it was written in.
    object: Value,
    origin: Option<Origin>,
    /// What was wrong with it already.
    errors: HashSet<String>,
}

/// Returns a CRD without its conversion webhook, if it is one that has a webhook.
pub(super) fn without_webhook(object: &Value) -> Option<Value> {
    let has_webhook = object.str_at(&["spec", "conversion", "strategy"]) == Some("Webhook");
    let mut definition = (has_webhook && Stage::of(object) == Stage::Definitions).then(|| object.clone())?;
    definition.set(&["spec", "conversion"], object! { "strategy" => "None" });
    Some(definition)
}

impl Session<'_> {
    /// Returns the stored objects of a CRD that no document of the input replaces.
    pub(super) async fn existing(&self, definition: &Value) -> Result<Vec<Existing>, Status> {
        let kind = defined_kind(definition);
        let entries = self.cluster.versions_of(&kind);
        let Some(registry) = entries.first().and_then(|entry| entry.registry.as_ref()) else { return Ok(Vec::new()) };
        let mut existing = Vec::new();
        for object in list(registry, "").await? {
            let meta = Meta::of(&object);
            if self.described.contains(&(kind.clone(), meta.namespace().into(), meta.name().into())) {
                continue;
            }
            let earlier = self.earlier.get(&key(registry, &object));
            let version = earlier.map_or_else(|| kind_of(&object).version, |earlier| earlier.version.clone());
            let row = &entries.iter().find(|entry| entry.row.version == version).unwrap_or(&entries[0]).row;
            let object = registry.value_as(row, object).await?;
            let errors = self.errors_as_new(row, &object).iter().map(ToString::to_string).collect();
            existing.push(Existing { object, origin: earlier.and_then(|earlier| earlier.origin), errors });
        }
        Ok(existing)
    }

    /// Returns what a CRD, which is now served, would refuse in objects that the one before it accepted. A server keeps
    /// them, and tolerates their values until those change.
    pub(super) fn no_longer_accepted(&self, definition: &Value, existing: Vec<Existing>) -> Vec<Finding> {
        let mut findings = Vec::new();
        for Existing { object, origin, errors } in existing {
            let (kind, meta) = (kind_of(&object), Meta::of(&object));
            let separator = if meta.namespace().is_empty() { "" } else { "/" };
            let name = format!("the existing {} {}{separator}{}", kind.kind, meta.namespace(), meta.name());
            let Some(entry) = self.cluster.entry(&kind) else {
                let message = format!("{name} is written in {}, which is no longer served", kind.api_version());
                findings.push(Finding { related: origin, ..error(Rule::Validation, "spec.versions", message) });
                continue;
            };
            let mut versions = items(definition, &["spec", "versions"]).iter();
            let index = versions.position(|version| version.str_at(&["name"]) == Some(&kind.version));
            let field = format!("spec.versions[{}].schema", index.unwrap_or_default());
            let mut problems = Vec::new();
            let decoded = conform(&entry.row, entry.row.gvk(), object.clone(), &mut problems);
            // A controller writes the status anew.
            problems.retain(|problem| !problem.starts_with("unknown field \"status"));
            match decoded {
                Ok(decoded) => {
                    problems.extend(self.errors_as_new(&entry.row, &decoded).iter().map(ToString::to_string))
                }
                Err(refusal) => problems.push(refusal.0),
            }
            for problem in problems.iter().filter(|problem| !errors.contains(*problem)) {
                let message = format!("{name} is no longer accepted: {}", problem.trim_start_matches("<nil>: "));
                findings.push(Finding { related: origin, ..error(Rule::Validation, &field, message) });
            }
        }
        findings
    }

    /// Returns what an updated object gets away with only because the value is older than its CRD.
    pub(super) fn ratcheted(&self, row: &Resource, object: &Value) -> Vec<Finding> {
        let Some(definition) = self.changed.get(&kind_of(object).group_kind()) else { return Vec::new() };
        let finding = |found: FieldError| {
            let message = format!("{}; the changed CustomResourceDefinition no longer accepts this", found.body());
            Finding { related: Some(*definition), ..error(Rule::Validation, found.field.replace("<nil>", ""), message) }
        };
        self.errors_as_new(row, object).into_iter().map(finding).collect()
    }

    /// Returns the note for an object that a cluster would send to a conversion webhook.
    pub(super) fn conversion(&self, row: &Resource) -> Option<Finding> {
        let is_converted = self.converted.contains(&GroupKind::new(row.group.clone(), row.kind.clone()));
        let to = &row.storage_version.version;
        (is_converted && !row.is_storage_version())
            .then(|| unchecked(Rule::Webhook, format!("the conversion webhook for {to} was not called"), None))
    }

    /// Serves a CRD that has been stored, and loads the objects that have waited for it. Returns a warning if it is
    /// not served.
    pub(super) async fn define(&mut self, definition: &Value) -> Result<Option<Finding>, Status> {
        let kind = defined_kind(definition);
        match without_webhook(definition) {
            Some(_) => self.converted.insert(kind.clone()),
            None => self.converted.remove(&kind),
        };
        if self.cluster.serve(definition).await.as_ref() != Some(&kind) {
            let message = "it would not be served: no version is, or another definition has one of its names";
            return Ok(Some(warning(Rule::Kind, "spec.names", message)));
        }
        for context in self.waiting.remove(&kind).unwrap_or_default() {
            Box::pin(self.load(context)).await?;
        }
        Ok(None)
    }

    fn errors_as_new(&self, row: &Resource, object: &Value) -> Vec<FieldError> {
        let context = WriteContext {
            group: &row.group,
            version: &row.version,
            namespace: Meta::of(object).namespace(),
            subresource: "",
            user: &self.administrator,
            features: &self.cluster.listers.of("", "pods").settings().features,
        };
        findings_of_new(row, &context, object)
    }
}
