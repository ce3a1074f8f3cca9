//! Leaves out the dependents that the garbage collector would delete again.

use std::collections::HashMap;

use apimachinery::meta::Status;

use super::{Obstacle, Planner};
use crate::object::Object;

impl Planner<'_> {
    pub(super) async fn has_live_owner(&mut self, object: &Object) -> Result<bool, Status> {
        for owner in &object.owners {
            if self.present.has_owner(owner, &object.place.namespace).await? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Leaves out each object none of whose owners exists or comes back. Objects that own each other stay.
    pub(super) async fn leave_out_ownerless(&mut self) -> Result<(), Status> {
        let objects = std::mem::take(&mut self.returning);
        let positions: HashMap<&str, usize> =
            objects.iter().enumerate().map(|(at, it)| (it.uid.as_str(), at)).collect();
        // For each object, those that need it, and the number of its owners that may still come back.
        let (mut dependents, mut owners) = (vec![Vec::new(); objects.len()], vec![0_usize; objects.len()]);
        let (mut ownerless, mut is_lost) = (Vec::new(), vec![false; objects.len()]);
        for (at, object) in objects.iter().enumerate() {
            if object.owners.is_empty() || self.has_live_owner(object).await? {
                continue;
            }
            for owner in object.owners.iter().filter_map(|owner| positions.get(owner.uid.as_str())) {
                dependents[*owner].push(at);
                owners[at] += 1;
            }
            if owners[at] == 0 {
                ownerless.push(at);
            }
        }
        while let Some(at) = ownerless.pop() {
            is_lost[at] = true;
            let names: Vec<_> =
                objects[at].owners.iter().map(|owner| format!("{} {}", owner.kind, owner.name)).collect();
            self.leave_out(
                objects[at],
                Obstacle::Lost(format!("it would have no owner without {}", names.join(" or "))),
            );
            for dependent in &dependents[at] {
                owners[*dependent] -= 1;
                if owners[*dependent] == 0 {
                    ownerless.push(*dependent);
                }
            }
        }
        self.returning =
            objects.into_iter().zip(is_lost).filter_map(|(it, is_lost)| (!is_lost).then_some(it)).collect();
        Ok(())
    }
}
