//! Shows a write in the version that a webhook or policy has matched, and carries its mutations back.

use std::sync::Arc;

use apimachinery::{
    Value,
    meta::{GroupVersionKind, status::Status},
};
use generic_server::handlers::scale;
use registry::{
    admission::{Attributes, WholeObjects},
    resource::{Resource, SubresourceKind},
};

use super::{Engine, MatchedWrite};
use crate::{attributes::is_own_document, matching::Matched, patch::has_string_data};

/// The objects of a write, in one version.
#[derive(Clone, Debug, Default)]
pub(crate) struct Documents {
    /// Null if absent.
    pub(crate) object: Value,
    /// Null if absent.
    pub(crate) old: Value,
}

/// The objects in a version other than the request's. They stay in it until another is needed, as upstream, so that no
/// round trip comes between two webhooks of that version.
pub(super) struct Converted {
    kind: GroupVersionKind,
    documents: Documents,
    /// Whether the object is newer than the one in the request's version.
    is_mutated: bool,
}

/// Where an object to be converted comes from.
#[derive(Clone, Copy)]
pub(super) enum Source {
    /// The registry, which may pass it as it is stored. It becomes what a reader would see.
    Registry,
    /// Another step of admission. A custom resource keeps all its fields.
    Admission,
}

impl MatchedWrite<'_> {
    /// Returns the whole objects, if versions may lack fields. A scale is the same in all.
    pub(super) fn whole(&self) -> Option<Arc<WholeObjects>> {
        let a = self.subject.a;
        a.whole_objects().filter(|_| !is_scale(a.row, a.subresource))
    }

    pub(super) fn whole_in(&self, whole: &WholeObjects, api_version: &str) -> Result<Documents, Status> {
        Ok(Documents { object: whole.new_in(api_version, &self.documents.object)?, old: whole.old_in(api_version)? })
    }

    /// Returns the object with all mutations so far, in whichever version.
    pub(super) fn latest(&self) -> &Value {
        match &self.converted {
            Some(converted) if converted.is_mutated => &converted.documents.object,
            _ => &self.documents.object,
        }
    }

    /// Adopts a mutation of the object that [`Engine::documents`] has last returned.
    ///
    /// # Errors
    /// A library server's own conversion refuses the object.
    pub(crate) fn adopt(&mut self, matched: &Matched, object: Value) -> Result<(), Status> {
        self.stored = None;
        if let Some(converted) = &mut self.converted {
            converted.documents.object = object;
            converted.is_mutated = true;
        } else if let (Some(_), Some(whole)) = (&matched.entry, self.whole()) {
            self.documents.object = whole.mutate(&self.documents.object, &object)?;
        } else {
            self.documents.object = object;
        }
        Ok(())
    }
}

impl Engine {
    /// Returns the objects in the matched version.
    ///
    /// # Errors
    /// A conversion webhook fails.
    pub(crate) async fn documents(&self, found: &mut MatchedWrite<'_>, matched: &Matched) -> Result<Documents, Status> {
        if found.converted.as_ref().is_some_and(|converted| converted.kind != matched.kind) {
            self.convert_back(found).await?;
        }
        let a = found.subject.a;
        let row = matched.entry.as_ref().map_or(a.row, |entry| &entry.row);
        let mut documents = if let Some(converted) = &found.converted {
            converted.documents.clone()
        } else if matched.entry.is_none() {
            found.documents.clone()
        } else if let Some(whole) = found.whole() {
            found.whole_in(&whole, &row.api_version())?
        } else {
            let Documents { object, old } = found.stored.as_ref().unwrap_or(&found.documents);
            let old = self.document(a, row, old, Source::Admission).await?;
            let object = self.document(a, row, object, Source::Admission).await?;
            let documents = Documents { object, old };
            let kind = matched.kind.clone();
            found.converted = Some(Converted { kind, documents: documents.clone(), is_mutated: false });
            documents
        };
        if row.built_in && documents.object.str_at(&["kind"]) == Some(&row.kind) {
            registry::decode::as_encoded(row, &mut documents.object);
        }
        Ok(documents)
    }

    /// Copies the plugin's changes into the registry's object. `before` is the object before mutation.
    ///
    /// # Errors
    /// A conversion webhook fails.
    pub(crate) async fn write_back(
        &self,
        mut found: MatchedWrite<'_>,
        before: &Value,
        object: &mut Value,
    ) -> Result<(), Status> {
        self.convert_back(&mut found).await?;
        let (a, mut after) = (found.subject.a, found.documents.object);
        // Later plugins see a Scale without the zero that a webhook has set.
        if is_scale(a.row, a.subresource) && after.at(&["spec", "replicas"]).and_then(Value::as_i64) == Some(0) {
            after.remove_at(&["spec", "replicas"]);
        }
        if after == *before {
            // Even a patch without effect has given a Job labels of its own.
            let path = ["metadata", "labels"];
            if let (Some(Value::Object(new)), Some(Value::Object(old))) = (after.at(&path), before.at(&path))
                && !new.shares(old)
                && !is_scale(a.row, a.subresource)
            {
                object.set(&path, Value::Object(new.clone()));
            }
            return Ok(());
        }
        if is_scale(a.row, a.subresource) {
            scale::rescale(a.row, &after, object);
            a.rounds.note_scale(after);
        } else if has_string_data(a.row, &after) {
            *object = registry::decode::defaulted(a.row, after);
        } else {
            *object = after;
        }
        Ok(())
    }

    /// Returns to the request's version. After a failure, which a policy may ignore, the mutation is still pending.
    async fn convert_back(&self, found: &mut MatchedWrite<'_>) -> Result<(), Status> {
        if let Some(Converted { documents, is_mutated: true, .. }) = &found.converted {
            let a = found.subject.a;
            found.documents.object = self.document(a, a.row, &documents.object, Source::Admission).await?;
        }
        found.converted = None;
        Ok(())
    }

    /// Converts an object to its form in a row's subresource. The registry admits built-in kinds in their storage
    /// version, and for a scale has only the scaled object.
    pub(super) async fn document(
        &self,
        a: &Attributes<'_>,
        row: &Resource,
        document: &Value,
        source: Source,
    ) -> Result<Value, Status> {
        let subresource = a.subresource;
        if document.is_null() || document.str_at(&["kind"]) != Some(&row.kind) {
            let mut document = document.clone();
            // Such a document is the same in every version.
            let posted = row.subresource(subresource).filter(|posted| is_own_document(row, &posted.response_kind));
            if posted.is_some() && !document.is_null() {
                document.set(&["apiVersion"], row.api_version());
            }
            return Ok(document);
        }
        let registry = match document.str_at(&["apiVersion"]) == Some(&row.api_version()) {
            true => None,
            false => [row, a.row].into_iter().find_map(|row| self.tables.resource(row.gvr())?.registry.clone()),
        };
        let document = match (registry, source) {
            (Some(registry), Source::Registry) => registry.value_as(row, document.clone()).await?,
            (Some(registry), Source::Admission) => registry.value_of_request(row, document.clone()).await?,
            (None, _) => document.clone(),
        };
        Ok(if is_scale(row, subresource) { scale::scale_of(row, &document) } else { document })
    }
}

/// Returns whether a subresource serves scales.
pub(super) fn is_scale(row: &Resource, subresource: &str) -> bool {
    row.subresource(subresource).is_some_and(|s| matches!(s.kind, SubresourceKind::Scale { .. }))
}
