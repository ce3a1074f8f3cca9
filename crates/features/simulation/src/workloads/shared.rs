//! What the workload controllers share during a term.

use std::{sync::Arc, time::Duration};

use apimachinery::meta::GrRef;
use controllers::framework::{Backoff, Client, ControllerContext, Events, Queue};
use registry::Lister;

use super::{
    dependents::{Dependents, Item},
    kind::{Kind, Owned},
};

/// Differs: upstream waits up to 1,000 seconds, but a test that lifts a quota wants its pods soon.
const BACKOFF: Backoff = Backoff { base: Duration::from_millis(5), max: Duration::from_secs(5) };

pub(super) struct Shared {
    pub(super) context: Arc<ControllerContext>,
    pub(super) queue: Queue<Item>,
    actors: [Actor; Kind::ALL.len()],
    dependents: [Dependents; Owned::ALL.len()],
}

/// The identity under which one kind's controller writes.
pub(super) struct Actor {
    pub(super) client: Client,
    pub(super) notes: Events,
    /// A recorder of its own, so that many Normal events do not use up the rate limit of a warning.
    pub(super) warnings: Events,
}

impl Shared {
    pub(super) fn new(context: Arc<ControllerContext>) -> Self {
        let queue = Queue::new("simulated_workloads", BACKOFF, &context.metrics);
        let actors = Kind::ALL.map(Kind::names).map(|names| {
            let own = context.as_account(names.account);
            Actor { client: own.client(), notes: own.events(names.component), warnings: own.events(names.component) }
        });
        let dependents = Owned::ALL.map(|owned| {
            let resource = owned.resource();
            Dependents::new(owned, context.lister(resource.group, resource.resource).clone(), queue.clone())
        });
        Shared { context, queue, actors, dependents }
    }

    pub(super) fn actor(&self, kind: Kind) -> &Actor {
        &self.actors[kind as usize]
    }

    pub(super) fn dependents(&self, owned: Owned) -> &Dependents {
        &self.dependents[owned as usize]
    }

    pub(super) fn lister(&self, resource: GrRef<'static>) -> &Lister {
        self.context.lister(resource.group, resource.resource)
    }
}
