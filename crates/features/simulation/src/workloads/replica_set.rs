//! Keeps the number of pods of a ReplicaSet or ReplicationController.

use apimachinery::{
    Map, Value,
    meta::{LabelSelector, status::Status},
};
use controllers::framework::objects::Key;
use registry::features::FeatureGate;

use super::{
    dependents::Item,
    fields::{Fields, condition, count, length, new_condition, replace_condition},
    kind::{Kind, Owned},
    owner::{BURST, Owner, is_namespace_terminating},
    pod::{Pod, most_expendable},
};

/// The feature gate of `status.terminatingReplicas`.
pub(super) const TERMINATING_REPLICAS: FeatureGate = FeatureGate::DeploymentReplicaSetTerminatingReplicas;
/// The condition of a set whose pods are refused.
pub(super) const FAILURE: &str = "ReplicaFailure";

pub(super) async fn sync(owner: &mut Owner) -> Result<(), Status> {
    // A finished pod stays with its owner, and finds no new one.
    let claimed = owner.claim(Owned::Pods, |pod| !(pod.owner_uid.is_empty() && pod.pod().is_finished())).await?;
    let active: Vec<&Pod> = claimed.iter().map(|pod| pod.pod()).filter(|pod| pod.is_active()).collect();
    let template = owner.object.part(&["spec", "template"]);
    let wanted = owner.object.int(&["spec", "replicas"]);
    let missing = wanted - count(&active);
    let (reason, outcome) = match missing {
        _ if owner.meta().is_terminating() => ("", Ok(())),
        1.. => {
            let pods = vec![owner.new_pod(&template); length(missing).min(BURST)];
            ("FailedCreate", owner.create_pods(&pods).await)
        }
        _ => ("FailedDelete", owner.delete_pods(&most_expendable(&active, length(-missing).min(BURST))).await),
    };
    let outcome = outcome.or_else(|status| if is_namespace_terminating(&status) { Ok(()) } else { Err(status) });

    let mut status = owner.object.part(&["status"]);
    match &outcome {
        Ok(()) => replace_condition(&mut status, FAILURE, None),
        // The message names a pod that is never the same, and writing it would start the next attempt at once.
        Err(_) if condition(&status, FAILURE).is_some() => {}
        Err(why) => {
            let failure = new_condition(FAILURE, "True", reason, &why.message, owner.now);
            replace_condition(&mut status, FAILURE, Some(failure));
        }
    }
    let labels = template.at(&["metadata", "labels"]).and_then(Value::as_object);
    let labels = LabelSelector::from_labels(labels.unwrap_or(&Map::new()));
    let labeled = claimed.iter().filter(|pod| pod.pod().is_active() && pod.is_selected_by(&labels));
    let cutoff = owner.availability_cutoff(&active);
    status.set(&["observedGeneration"], owner.meta().generation());
    status.set(&["replicas"], count(&active));
    status.set(&["fullyLabeledReplicas"], count(labeled));
    status.set(&["readyReplicas"], count(active.iter().filter(|pod| pod.is_ready())));
    status.set(&["availableReplicas"], count(active.iter().filter(|pod| pod.is_available(cutoff))));
    if owner.kind == Kind::ReplicaSet && owner.context().features().enabled(TERMINATING_REPLICAS) {
        status.set(&["terminatingReplicas"], count(claimed.iter().filter(|pod| pod.pod().is_stopping())));
    }
    // A Deployment that recreates its pods waits for the last one to stop, which this status may not show.
    if let Some(parent) = owner.meta().controller().filter(|parent| wanted == 0 && parent.kind() == "Deployment") {
        let key = Key { namespace: owner.key.namespace.clone(), name: parent.name().into() };
        owner.shared.queue.add(Item::Workload(Kind::Deployment, key));
    }
    let written = owner.write_status(status).await;
    outcome.and(written)
}
