//! Checks the pods and claims that a workload would create, and reports at their templates.

use std::{collections::HashSet, sync::Arc};

use apimachinery::{
    Value,
    meta::{Meta, Status, kind_of, refusal::RefusalCause},
};
use auth::User;

use super::{
    Session,
    cause::{Cause, Found, plain},
    cluster::{Sender, find},
    decoding::is_consequence,
    doubts::{self, Doubt},
    findings, quotas,
    workloads::Workload,
};
use crate::outcome::{Rule, Severity};

impl Session<'_> {
    /// Adds to a workload's findings. `old` is the object that it replaces. A repeat is not charged again.
    pub(super) async fn check_pods(
        &self,
        object: &Value,
        old: Option<&Value>,
        is_repeat: bool,
        findings: &mut Vec<Found>,
    ) -> Result<(), Status> {
        let Some(workload) = Workload::of(object) else { return Ok(()) };
        let Some(pod) = workload.pod() else { return Ok(()) };
        let (user, namespace) = (Arc::new(workload.user()), Meta::of(object).namespace());
        let is_invalid =
            findings.iter().any(|found| found.severity == Severity::Error && found.rule == Rule::Validation);
        let is_charged = !is_invalid && !is_repeat && quotas::exist(&self.cluster, namespace).await?;
        let replicas = if is_charged { workload.replicas() } else { 0 };
        let old = old.and_then(Workload::of).filter(|_| is_charged);
        // The pods of an earlier manifest are in the usage that a real cluster has reported, but in no other.
        let is_counted = self.with_usage.contains(namespace);
        let running = old.as_ref().and_then(|old| old.running().or(is_counted.then(|| old.replicas()))).unwrap_or(0);
        if let Some(old) = old.filter(|_| running > 0).and_then(|old| old.pod()) {
            self.release(&user, &old, running).await?;
        }

        let mut found = Vec::new();
        let mut of_pod = self.create_copies(&user, &pod, replicas).await?;
        if !self.knows_cluster {
            Doubt::OtherObjects.apply(&mut of_pod);
        }
        for mut finding in of_pod {
            finding.field = workload.source_of(&finding.field, finding.text());
            found.push(finding);
        }
        for (index, claim) in workload.claims().iter().enumerate() {
            let claims = self.cluster.listers.of("", "persistentvolumeclaims");
            let is_new = running == 0 && find(claims, namespace, Meta::of(claim).name()).await?.is_none();
            if is_new || (1..replicas).contains(&running) {
                let template = format!("spec.volumeClaimTemplates[{index}]");
                let of_claim = self.create_copies(&user, claim, (replicas - running).max(0)).await?;
                for mut finding in of_claim {
                    finding.field = format!("{template}.{}", finding.field).trim_end_matches('.').into();
                    found.push(finding);
                }
            }
        }
        for finding in found.iter_mut().filter(|finding| workload.is_idle() && finding.severity == Severity::Error) {
            finding.severity = Severity::Warning;
            finding.message.insert_str(0, "once it has pods: ");
        }
        merge(findings, found, is_invalid);
        Ok(())
    }

    /// Gives back the quota of the pods that an update replaces.
    async fn release(&self, user: &Arc<User>, pod: &Value, running: i64) -> Result<(), Status> {
        let Some(entry) = self.cluster.entry(&kind_of(pod)) else { return Ok(()) };
        let answer =
            self.cluster.create_as_controller(Sender { user, is_judged: false, is_dry_run: true }, &entry, pod).await;
        let Some(admitted) = answer.notes.object else { return Ok(()) };
        quotas::charge(&self.cluster, &entry.row.plural, &admitted, -running).await.map(drop)
    }

    /// Tries to create an object, and charges quotas for so many copies. The work does not depend on their number.
    async fn create_copies(&self, user: &Arc<User>, object: &Value, copies: i64) -> Result<Vec<Found>, Status> {
        let Some(entry) = self.cluster.entry(&kind_of(object)) else { return Ok(Vec::new()) };
        let (row, sender) = (&entry.row, Sender { user, is_judged: true, is_dry_run: true });
        let answer = self.cluster.create_as_controller(sender, &entry, object).await;
        // The server's own warnings repeat those about the template.
        let mut found = findings::of_notes(row, &answer.notes);
        found.extend(findings::of_result(&answer));
        found.extend(self.review_invalid(user, row, &answer.notes, None).await);
        found.extend(plain(self.gaps.of(row, Meta::of(object).namespace())));
        let is_reference = |found: &Found| matches!(found.cause, Cause::Server(RefusalCause::MissingReference(_)));
        let is_refused = found.iter().any(|found| found.severity == Severity::Error && !is_reference(found));
        if let Some(admitted) = answer.notes.object.filter(|_| copies > 0 && !is_refused) {
            let created = quotas::charge(&self.cluster, &row.plural, &admitted, copies).await?;
            if created < copies {
                let mut notes = self.cluster.create_as_controller(sender, &entry, object).await.notes;
                notes.refusals.retain(|(plugin, _)| *plugin == "ResourceQuota");
                for mut finding in findings::of_notes(row, &notes).into_iter().filter(|f| f.severity == Severity::Error)
                {
                    if let Cause::Server(RefusalCause::QuotaExceeded(_, excesses)) = &mut finding.cause {
                        for excess in excesses {
                            excess.requested.mul(copies - created);
                        }
                    }
                    finding.message.insert_str(0, &format!("only {created} of {copies} would be created: "));
                    found.push(finding);
                }
            }
        }
        doubts::of_webhooks(&mut found);
        Ok(found)
    }
}

/// Adds the findings about a workload's pods to its own, so that each cause appears once.
fn merge(own: &mut Vec<Found>, mut of_pods: Vec<Found>, is_invalid: bool) {
    let messages: HashSet<&str> = own.iter().map(|finding| finding.message.as_str()).collect();
    of_pods.retain(|finding| {
        let is_repeated = || !finding.field.contains("template.spec.") || is_consequence(finding, own);
        !(messages.contains(&*finding.message) || is_invalid && finding.rule == Rule::Validation && is_repeated())
    });
    // Pod Security warns of a template, and refuses its pods.
    let standard = |found: &Found| match &found.cause {
        Cause::Server(RefusalCause::PodSecurity { standard, .. }) => Some(standard.clone()),
        _ => None,
    };
    let refused: HashSet<String> = of_pods.iter().filter_map(standard).collect();
    own.retain(|found| {
        found.severity == Severity::Error || standard(found).is_none_or(|standard| !refused.contains(&standard))
    });
    own.extend(of_pods);
}
