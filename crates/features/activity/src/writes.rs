//! The last admission plugin, where the log sees the objects that are written.

use apimachinery::{
    Value,
    meta::{Meta, Status},
};
use auth::User;
use generic_server::async_trait;
use registry::admission::{Admission, Attributes, Operation, Steps};

use crate::{
    changes::changed_fields,
    grants::Need,
    implied::{ADMISSION, Cluster, Granting},
    log::{ActivityLog, ROUTINE_GROUPS},
    loops::Member,
    names::object_name,
    policy::RBAC,
};

/// Marks a ConfigMap or Endpoints that serves as a Lease.
const LEADER_ANNOTATION: &str = "control-plane.alpha.kubernetes.io/leader";

#[async_trait]
impl Admission for ActivityLog {
    fn steps(&self) -> Steps {
        Steps::Both
    }

    fn is_noop_for(&self, a: &Attributes<'_>) -> bool {
        a.operation == Operation::Connect
    }

    /// Changes nothing. It records permissions this early because a write that is rejected later needed them too.
    async fn mutate(&self, a: &Attributes<'_>, object: &mut Value, _: &mut Vec<String>) -> Result<(), Status> {
        if a.operation == Operation::Delete || !a.subresource.is_empty() {
            return Ok(());
        }
        let Some(cluster) = self.cluster_for(a.user) else { return Ok(()) };
        self.update(&a.user.name, |client| client.loops.submit(a, object));
        self.record_owners(&cluster, a, object).await;
        if a.row.group == RBAC {
            let held = self.held_by(a.user);
            let granting = cluster.granting(a, object, &held);
            self.update(&a.user.name, |client| match granting {
                Granting::Verb(info) => client.needs.add(&held, &info, Need::IfHeld),
                Granting::Holding(rules) => client.needs.add_rules(&held, &rules, a.namespace),
            });
        }
        // For other users, the server asks the authorizer.
        if a.row.group == ADMISSION
            && a.user.in_group(User::MASTERS)
            && let Some(info) = cluster.params(a, object).await
        {
            self.need(a.user, &info, Need::Allowed);
        }
        Ok(())
    }

    async fn validate(&self, a: &Attributes<'_>, new: &Value, _: &mut Vec<String>) -> Result<(), Status> {
        // Only now is it known whether a subresource ignores the metadata that was sent.
        if !a.subresource.is_empty()
            && let Some(cluster) = self.cluster_for(a.user)
        {
            self.record_owners(&cluster, a, new).await;
        }
        if !a.dry_run && !ROUTINE_GROUPS.contains(&a.row.group.as_str()) {
            self.record_write(a, new);
        }
        Ok(())
    }
}

impl ActivityLog {
    async fn record_owners(&self, cluster: &Cluster, a: &Attributes<'_>, object: &Value) {
        if cluster.owners.validate(a, object, &mut Vec::new()).await.is_err() {
            let held = self.held_by(a.user);
            self.update(&a.user.name, |client| client.needs.add_unknown_owner(&held));
        }
    }

    fn record_write(&self, a: &Attributes<'_>, new: &Value) {
        let named = |namespace: &str, name: &str| object_name(&a.row.group, &a.row.plural, namespace, name);
        let object = named(a.namespace, Meta::of(a.old.unwrap_or(new)).name());
        if new.str_at(&["metadata", "annotations", LEADER_ANNOTATION]).is_some() {
            self.add_leader_lock(&object);
            return;
        }
        match (a.operation, a.old) {
            (Operation::Create, _) if a.subresource.is_empty() => {
                self.update(&a.user.name, |client| client.loops.create(&Member::new(a, new)));
            }
            (Operation::Delete, Some(old)) => {
                let member = Member::new(a, old);
                self.update_all(|client| client.loops.delete(&member));
            }
            (Operation::Update, Some(old)) if self.has(a.user) => {
                let changed = changed_fields(old, new);
                if changed.is_empty() {
                    self.update(&a.user.name, |client| *client.unchanged.add(&object));
                    return;
                }
                self.update(&a.user.name, |client| client.rewrite(&object, Meta::of(old).resource_version(), &changed));
            }
            _ => {}
        }
        let targets = [object, named(a.namespace, ""), named("", "")];
        self.update_all(|client| targets.iter().for_each(|target| client.loops.change(target)));
    }
}
