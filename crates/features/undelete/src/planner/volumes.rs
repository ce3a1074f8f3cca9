//! Finds the claims that would come back without their data.

use apimachinery::{
    fields::text,
    meta::{GrRef, Status},
};

use super::VOLUMES;
use crate::{
    object::{Content, Object},
    present::Present,
};

const CLAIMS: GrRef<'static> = GrRef::new("", "persistentvolumeclaims");

/// Names each of those claims, with the reason.
pub(super) async fn lost(present: &mut Present, returning: &[&Object]) -> Result<Vec<String>, Status> {
    let mut lost = Vec::new();
    for claim in returning.iter().filter(|object| object.place.is(CLAIMS)) {
        let name = claim.content.text(&["spec", "volumeName"]);
        if name.is_empty() {
            continue;
        }
        let volume = present.get_in(present.registry(VOLUMES).cloned(), "", &name).await?;
        if let Some(why) = volume.map_or(Some("is gone".to_owned()), |volume| obstacle(claim, &volume)) {
            lost.push(format!("{}: its volume {name} {why}", claim.place));
        }
    }
    Ok(lost)
}

fn obstacle(claim: &Object, volume: &Content) -> Option<String> {
    if volume.is_being_deleted() {
        return Some("is being deleted".to_owned());
    }
    let spec = volume.part(&["spec"]);
    let [namespace, name, uid] = ["namespace", "name", "uid"].map(|member| text(&spec, &["claimRef", member]));
    // A volume that names no claim is free, and nothing reclaims it.
    if name.is_empty() {
        return None;
    }
    if claim.place.namespace != namespace || claim.place.name != name || !uid.is_empty() && claim.uid != uid {
        return Some(format!("names another claim, {namespace}/{name} with the UID {uid:?}"));
    }
    // Its provisioner may act at any moment, since the claim has been missing.
    let policy = text(&spec, &["persistentVolumeReclaimPolicy"]);
    (policy != "Retain")
        .then(|| format!("will be erased, unless you change its reclaim policy from {policy} to Retain"))
}
