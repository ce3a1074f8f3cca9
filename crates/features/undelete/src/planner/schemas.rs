//! Finds the objects that the server would not serve as they were.

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
};

use apiextensions::impact::lost_fields;
use apimachinery::{
    Str,
    codec::json,
    fields::strings,
    meta::{GroupResource, Status},
};
use registry::Lister;
use storage::KeyValue;

use super::Job;
use crate::{
    object::{Content, Object},
    present::Present,
};

/// What reads each resource, now and in the source.
pub(super) struct Schemas<'a> {
    job: &'a Job,
    /// Whether the target stays as it is now.
    is_recreated: bool,
    now: HashMap<GroupResource, Option<Reader>>,
    then: HashMap<GroupResource, Option<Arc<Lister>>>,
}

#[derive(Clone)]
struct Reader {
    lister: Arc<Lister>,
    /// The versions in which a CRD's objects may be stored, or `None` for a built-in resource.
    stored_versions: Option<Arc<[Str]>>,
}

impl<'a> Schemas<'a> {
    pub(super) fn new(job: &'a Job, is_recreated: bool) -> Self {
        Schemas { job, is_recreated, now: HashMap::new(), then: HashMap::new() }
    }

    /// Returns why an object would not be served as it was.
    pub(super) async fn misfit(&mut self, present: &mut Present, object: &Object) -> Result<Option<String>, Status> {
        let place = &object.place;
        if !self.now.contains_key(&place.resource) {
            let reader = self.reader(present, &place.resource).await?;
            self.now.insert(place.resource.clone(), reader);
        }
        let Some(Reader { lister, stored_versions }) = self.now[&place.resource].clone() else {
            let revision = self.job.chosen.revision;
            return Ok(Some(format!(
                "it is not served; if its CRD was deleted, undelete that with --revision={revision}"
            )));
        };
        let Some(stored_versions) = stored_versions else { return Ok(served(&lister, object).err()) };
        let api_version = object.content.text(&["apiVersion"]);
        if !stored_versions.iter().any(|stored| api_version.rsplit('/').next() == Some(stored.as_str())) {
            return Ok(Some(format!("its version {api_version} is no longer stored")));
        }
        if lister.row.namespaced == place.namespace.is_empty() {
            return Ok(Some("its CRD now has another scope".to_owned()));
        }
        let mut lost = match pruned(&lister, object) {
            Ok(lost) => lost,
            Err(why) => return Ok(Some(why)),
        };
        // A value keeps the fields that its CRD has dropped until its next write. Nobody saw those.
        if !lost.is_empty()
            && let Some(hidden) = self.lister_then(present, &place.resource).and_then(|it| pruned(&it, object).ok())
        {
            lost.retain(|field| !hidden.contains(field));
        }
        Ok((!lost.is_empty()).then(|| format!("today's schema would prune {}", Vec::from_iter(lost).join(", "))))
    }

    async fn reader(&mut self, present: &mut Present, resource: &GroupResource) -> Result<Option<Reader>, Status> {
        let (name, serving) = (resource.to_string(), present.registry(resource.as_ref()).map(|it| it.lister().clone()));
        if let Some(lister) = serving.clone().filter(|lister| !lister.row.is_of_crd()) {
            return Ok(Some(Reader { lister, stored_versions: None }));
        }
        let place = present.layout.definition(&name);
        let (lister, definition) = if place.key == self.job.target.key && !self.is_recreated {
            (self.lister_then(present, resource), self.job.selection.definitions.get(name.as_str()).cloned())
        } else {
            let definition = present.get(&place).await?.filter(|found| !found.is_being_deleted());
            (serving.or_else(|| lister_of(present, definition.as_ref()?)), definition)
        };
        Ok(lister.zip(definition).map(|(lister, definition)| {
            let stored_versions = strings(&definition.part(&["status"]), &["storedVersions"]);
            Reader { lister, stored_versions: Some(stored_versions.into()) }
        }))
    }

    fn lister_then(&mut self, present: &Present, resource: &GroupResource) -> Option<Arc<Lister>> {
        let build = || lister_of(present, self.job.selection.definitions.get(resource.to_string().as_str())?);
        self.then.entry(resource.clone()).or_insert_with(build).clone()
    }
}

fn lister_of(present: &Present, definition: &Content) -> Option<Arc<Lister>> {
    apiextensions::inspect(&definition.value(), &present.layout.backing).lister
}

fn served(lister: &Lister, Object { place, content, .. }: &Object) -> Result<bytes::Bytes, String> {
    let stored =
        KeyValue { key: place.key.clone(), value: content.stored.clone(), create_revision: 1, mod_revision: 1 };
    lister.served_json(&stored).map_err(|error| format!("it cannot be read: {}", error.0))
}

/// Returns the stored fields that readers would not see.
fn pruned(lister: &Lister, object: &Object) -> Result<BTreeSet<String>, String> {
    let served = json::decode(&served(lister, object)?).map_err(|error| format!("it cannot be read: {error}"))?;
    Ok(lost_fields(&object.content.value(), &served))
}
