//! CustomResourceDefinitions: conversion webhooks, and the objects that a changed one no longer accepts.

use apiextensions::impact::{CrdChange, Effect, EffectKind, lost_fields};
use apimachinery::{
    Value,
    fields::items,
    go_text::quote,
    meta::{FieldError, GroupKind, Meta, Status, kind_of, refusal::CauseRecorder},
    object,
};
use registry::{
    findings_of_new,
    resource::{Converter, Resource, WriteContext},
};

use super::{
    Session,
    cause::Found,
    cluster::{key, list},
    findings::{error, of_refusal, unchecked, warning},
    order::{Stage, defined_kind},
};
use crate::outcome::{Finding, Origin, Rule};

/// A custom resource as it was before its CRD changed.
pub(super) struct Existing {
    /// The object, in the version that it was written in.
    object: Value,
    origin: Option<Origin>,
}

/// Returns a CRD without its conversion webhook, if it is one that has a webhook.
pub(super) fn without_webhook(object: &Value) -> Option<Value> {
    let has_webhook = object.str_at(&["spec", "conversion", "strategy"]) == Some("Webhook");
    let mut definition = (has_webhook && Stage::of(object) == Stage::Definitions).then(|| object.clone())?;
    definition.set(&["spec", "conversion"], object! { "strategy" => "None" });
    Some(definition)
}

/// Returns whether a field is in the status, which a controller writes anew.
fn is_status(field: &str) -> bool {
    field.split(['.', '[']).next() == Some("status")
}

/// Returns the finding for an effect on an object that is written in the version `own`. What only the clients of
/// another version meet is a warning.
fn of_effect(definition: &Value, (name, own): (&str, &str), effect: Effect) -> Option<Finding> {
    let Effect { kind, version, field, error: invalid, .. } = effect;
    let index = items(definition, &["spec", "versions"]).iter().position(|v| v.str_at(&["name"]) == Some(&version));
    let at = format!("spec.versions[{}].schema", index.unwrap_or_default());
    let problem = invalid.map_or_else(|| format!("unknown field {}", quote(&field)), |invalid| invalid.to_string());
    let problem = problem.trim_start_matches("<nil>: ");
    Some(match kind {
        EffectKind::Lost | EffectKind::LostThrough if is_status(&field) => return None,
        EffectKind::Lost | EffectKind::Invalid if version == own => {
            error(Rule::Validation, at, format!("{name} is no longer accepted: {problem}"))
        }
        EffectKind::Lost => {
            error(Rule::Validation, at, format!("{name} loses {field}: the storage version {version} does not have it"))
        }
        EffectKind::LostThrough => {
            warning(Rule::Validation, at, format!("{name} loses {field} when written through {version}"))
        }
        EffectKind::Invalid => warning(Rule::Validation, at, format!("{name} is not accepted in {version}: {problem}")),
        EffectKind::NeedsWebhook => {
            unchecked(Rule::Webhook, format!("the conversion webhook for {version} was not called for {name}"), None)
        }
        EffectKind::TooManyVersions => {
            unchecked(Rule::Validation, format!("{name} was not checked in {version} and later versions"), None)
        }
        _ => return None,
    })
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
            existing.push(Existing { object, origin: earlier.and_then(|earlier| earlier.origin) });
        }
        Ok(existing)
    }

    /// Compares a CRD with the one that is still served, which was stored without its webhook.
    pub(super) fn change(&self, old: &Value, new: &Value) -> Option<CrdChange> {
        let mut old = old.clone();
        if self.converted.contains(&defined_kind(&old)) {
            old.set(&["spec", "conversion", "strategy"], "Webhook");
        }
        CrdChange::between(&old, new, &self.cluster.listers.of("", "pods").settings().features)
    }

    /// Returns what a CRD, which is now served, would erase or refuse in objects that the one before it accepted. A
    /// server keeps them, and tolerates their invalid values until those change.
    pub(super) fn no_longer_accepted(
        &self,
        definition: &Value,
        change: Option<&CrdChange>,
        existing: Vec<Existing>,
    ) -> Vec<Finding> {
        let mut findings = Vec::new();
        for Existing { object, origin } in existing {
            let (kind, meta) = (kind_of(&object), Meta::of(&object));
            let separator = if meta.namespace().is_empty() { "" } else { "/" };
            let name = format!("the existing {} {}{separator}{}", kind.kind, meta.namespace(), meta.name());
            if self.cluster.entry(&kind).is_none() {
                let message = format!("{name} is written in {}, which is no longer served", kind.api_version());
                findings.push(Finding { related: origin, ..error(Rule::Validation, "spec.versions", message) });
                continue;
            }
            for effect in change.iter().flat_map(|change| change.effects(&object)) {
                let finding = of_effect(definition, (&name, &kind.version), effect);
                findings.extend(finding.map(|finding| Finding { related: origin, ..finding }));
            }
        }
        findings
    }

    /// Returns what an updated object gets away with only because the value is older than its CRD, and what the
    /// changed CRD does not store of it.
    pub(super) fn ratcheted(&self, row: &Resource, object: &Value) -> Vec<Found> {
        let Some(definition) = self.changed.get(&kind_of(object).group_kind()) else { return Vec::new() };
        let recorder = CauseRecorder::default();
        let errors = recorder.during(|| self.errors_as_new(row, object));
        let mut findings = Vec::new();
        if !errors.is_empty() {
            let status = recorder.during(|| Status::invalid(&GroupKind::default(), "", errors));
            findings = of_refusal(Rule::Validation, "", &status, &recorder);
        }
        for found in &mut findings {
            found.message.push_str("; the changed CustomResourceDefinition no longer accepts this");
            found.related = Some(*definition);
        }
        if let Some(Converter::Rule(rule)) = &row.conversion
            && !self.converted.contains(&kind_of(object).group_kind())
        {
            let storage = &row.storage_version.version;
            for field in lost_fields(object, &rule.to_storage(object.clone())).iter().filter(|field| !is_status(field))
            {
                let message = format!("{field} is lost: the storage version {storage} does not have it");
                let at = field.split("[*]").next().unwrap_or_default();
                findings.push(Finding { related: Some(*definition), ..error(Rule::Validation, at, message) }.into());
            }
        }
        findings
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

    pub(super) fn errors_as_new(&self, row: &Resource, object: &Value) -> Vec<FieldError> {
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
