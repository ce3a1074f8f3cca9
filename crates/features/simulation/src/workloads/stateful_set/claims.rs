//! Makes the claims of a StatefulSet's pods, and gives them the owners that the retention policy asks for.

use std::ops::Range;

use apimachinery::{
    Value,
    meta::{GrRef, Meta, status::Status},
};
use kube_core::workload_pods::{self, claim_name, controller_reference};
use registry::Lister;
use storage::cache::{Object, Snapshot};

use crate::workloads::{
    fields::{Fields, scanned},
    owner::Owner,
    pod::{Phase, Pod},
};

const CLAIMS: GrRef<'static> = GrRef::new("", "persistentvolumeclaims");

/// The claims of one StatefulSet.
pub(super) struct Claims<'a> {
    owner: &'a Owner,
    ordinals: Range<i64>,
    lister: &'a Lister,
    snapshot: Snapshot,
}

fn templates(owner: &Owner) -> &[Value] {
    owner.object.items(&["spec", "volumeClaimTemplates"])
}

impl<'a> Claims<'a> {
    pub(super) async fn read(owner: &'a Owner, ordinals: Range<i64>) -> Result<Self, Status> {
        let lister = owner.shared.lister(CLAIMS);
        Ok(Claims { owner, ordinals, lister, snapshot: lister.current().await? })
    }

    fn get(&self, name: &str) -> Result<Option<&Object>, Status> {
        let entry = self.snapshot.get(&self.lister.key(&self.owner.key.namespace, name));
        entry.map(|entry| self.lister.readable(entry).map(|claim| &**claim)).transpose()
    }

    fn deletes(&self, when: &str) -> bool {
        self.owner.object.text(&["spec", "persistentVolumeClaimRetentionPolicy", when]) == "Delete"
    }

    /// Creates the claims of a pod that is about to be created. Fails while those of its predecessor are on their way out.
    pub(super) async fn provide(&self, pod: &str) -> Result<(), Status> {
        for template in templates(self.owner) {
            let name = claim_name(template, pod);
            let Some(claim) = self.get(&name)? else {
                self.create(template, pod).await?;
                continue;
            };
            let metadata = scanned(&claim.json(), &["metadata"]);
            let is_doomed = Meta::new(&metadata).owner_references().any(|by| (by.kind(), by.name()) == ("Pod", pod));
            if Meta::new(&metadata).is_terminating() || (is_doomed && self.deletes("whenScaled")) {
                return Err(Status::new(409, "Conflict", format!("pvc {name} is being deleted")));
            }
        }
        Ok(())
    }

    /// Brings the claims of an existing pod in line with the retention policy, and replaces those that it waits for.
    pub(super) async fn maintain(&self, ordinal: i64, pod: &Pod) -> Result<(), Status> {
        for template in templates(self.owner) {
            let name = claim_name(template, &pod.name);
            let Some(claim) = self.get(&name)? else {
                if pod.phase == Phase::Pending && !pod.is_terminating && self.ordinals.contains(&ordinal) {
                    self.create(template, &pod.name).await?;
                }
                continue;
            };
            let owners = scanned(&claim.json(), &["metadata", "ownerReferences"]);
            if let Some(owners) = self.corrected(owners.items(&[]), ordinal, pod) {
                let mut claim = self.lister.decode(&claim.json())?;
                claim.set(&["metadata", "ownerReferences"], owners);
                self.owner.client().update(&self.owner.path(CLAIMS, &name), &claim).await?;
            }
        }
        Ok(())
    }

    /// Returns the owners that a claim should have, if they are not these.
    fn corrected(&self, owners: &[Value], ordinal: i64, pod: &Pod) -> Option<Vec<Value>> {
        let is_ours = |owner: &Value| [self.owner.meta().uid(), pod.uid.as_str()].contains(&owner.text(&["uid"]));
        let (ours, mut others): (Vec<Value>, Vec<Value>) = owners.iter().cloned().partition(is_ours);
        let wanted = match self.ordinals.contains(&ordinal) {
            _ if others.iter().any(|other| other.is_true(&["controller"])) => None,
            false if self.deletes("whenScaled") => Some(controller_reference("v1", "Pod", &pod.name, &pod.uid)),
            _ => self.deletes("whenDeleted").then(|| self.owner.reference()),
        };
        if ours == wanted.as_slice() {
            return None;
        }
        others.extend(wanted);
        Some(others)
    }

    async fn create(&self, template: &Value, pod: &str) -> Result<(), Status> {
        let (name, set) = (claim_name(template, pod), &self.owner.key.name);
        let mut claim = workload_pods::claim(&self.owner.object, template, pod);
        if self.deletes("whenDeleted") && Meta::of(&claim).owner_references().len() == 0 {
            claim.set(&["metadata", "ownerReferences"], vec![self.owner.reference()]);
        }
        match self.owner.create(CLAIMS, &claim).await {
            Ok(_) => {
                let message = format!("Create Claim {name} Pod {pod} in StatefulSet {set} success");
                self.owner.note("SuccessfulCreate", &message).await;
                Ok(())
            }
            Err(status) => {
                let why = &status.message;
                let message = format!("Create Claim {name} for Pod {pod} in StatefulSet {set} failed error: {why}");
                self.owner.warn("FailedCreate", &message).await;
                Err(status)
            }
        }
    }
}
