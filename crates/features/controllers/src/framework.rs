//! What controllers are built from, for this server's other crates. It is not a supported interface.

use std::sync::{Arc, Weak};

use apimachinery::Str;
use generic_server::tasks::Task;
use kube_core::controllers::{CONTROLLERS, selection::Selection};

pub use crate::{
    client::{Client, Deletion},
    context::ControllerContext,
    events::{About, Events},
    follow::{Changes, follow},
    kinds::collection,
    leadership::Office,
    ready::Ready,
    term::Leadership,
    work::Work,
    workqueue::{Backlog, Backoff, Key as QueueKey, Metrics, Outcome, Queue},
};
use crate::{
    families::Families,
    kinds::Kinds,
    leadership::{self, Election},
    migrations::automatic,
    options::ControllerOptions,
    runner,
    work::entry_point,
};

/// Keys, and writes that must not overwrite concurrent changes.
pub mod objects {
    pub use crate::objects::{Key, all, delete, read, written};
}

/// Makes the tasks of controllers and their elections. A server has one, because it registers the metrics.
pub struct Framework {
    shared: ControllerContext,
    selection: Selection,
    identity: Str,
}

impl Framework {
    /// Creates the framework.
    pub fn new(options: ControllerOptions<'_>) -> Self {
        let root_ca = options.root_ca.borrow().clone();
        let shared = ControllerContext {
            hangs: Arc::default(),
            pipeline_slot: options.pipeline_slot,
            account: "",
            kinds: Arc::new(Kinds::new(options.tables)),
            listers: Arc::new(options.listers),
            definitions: options.definitions,
            metrics: Metrics::new(options.metrics),
            families: Families::new(options.metrics),
            single: options.single,
            root_ca,
            root_ca_updates: options.root_ca,
            authorities: Arc::new(options.authorities),
            token_keys: options.token_keys,
            term: Weak::new(),
        };
        Framework { shared, selection: options.selection.clone(), identity: options.identity }
    }

    /// Builds the tasks of the selected built-in controllers and of their election, whose result is also returned.
    /// Returns `None` if none is selected.
    pub fn selected(&self) -> Option<(Vec<Task>, Leadership)> {
        if self.selection.is_empty() {
            return None;
        }
        let (election, leadership) = self.election(leadership::CONTROLLERS);
        let selected = CONTROLLERS.iter().filter(|known| self.selection.has(known.name));
        let tasks =
            selected.map(|known| self.controller(known.name, known.account, &leadership, entry_point(known.id)));
        Some((std::iter::once(election).chain(tasks).collect(), leadership))
    }

    /// Builds the tasks that migrate custom resources to their storage version, and elect the server that does.
    pub fn custom_resource_migrator(&self) -> [Task; 2] {
        let (election, leadership) = self.election(automatic::OFFICE);
        let start = |shared, ready| -> Work { Box::pin(automatic::run(shared, ready)) };
        [election, self.controller(automatic::TASK, "", &leadership, start)]
    }

    /// Returns the work queues of all controllers that this framework makes.
    pub fn backlog(&self) -> Backlog {
        self.shared.metrics.backlog()
    }

    /// Builds the task of an election, and the handle to its result.
    pub fn election(&self, office: Office) -> (Task, Leadership) {
        leadership::task(Election {
            office,
            leases: self.shared.lister("coordination.k8s.io", "leases").clone(),
            pipeline_slot: self.shared.pipeline_slot.clone(),
            single: self.shared.single,
            identity: self.identity.clone(),
        })
    }

    /// Builds the task of a controller that acts as this service account in kube-system. `start` is called at the
    /// beginning of each term, and its future is dropped at the end.
    pub fn controller(
        &self,
        name: &'static str,
        account: &'static str,
        leadership: &Leadership,
        start: impl Fn(Arc<ControllerContext>, Ready) -> Work + Send + Sync + 'static,
    ) -> Task {
        let shared = ControllerContext { account, ..self.shared.clone() };
        runner::task(name, Arc::new(start), shared, leadership.clone())
    }
}
