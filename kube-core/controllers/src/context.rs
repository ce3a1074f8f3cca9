//! The context shared by all controllers.

use std::sync::Arc;

use apimachinery::Str;
use registry::{Lister, Listers, features::Features};

use crate::{
    authorities::Authorities,
    client::{Client, PipelineSlot},
    events::Events,
    families::Families,
    kinds::Kinds,
    workqueue,
};

/// What controllers are made of.
pub(crate) struct ControllerContext {
    pub(crate) pipeline_slot: PipelineSlot,
    /// The account in kube-system that requests are made as.
    pub(crate) account: &'static str,
    pub(crate) kinds: Arc<Kinds>,
    /// What reads built-in kinds.
    pub(crate) listers: Arc<Listers>,
    /// The definitions of custom resources.
    pub(crate) definitions: Arc<Lister>,
    pub(crate) metrics: workqueue::Metrics,
    /// What only some controllers count.
    pub(crate) families: Families,
    /// Whether nobody else writes to the store: what was decided in this process is known to all of them.
    pub(crate) single: bool,
    /// PEM: what clients in pods trust this server by.
    pub(crate) root_ca: Str,
    /// Who signs requests for certificates.
    pub(crate) authorities: Arc<Authorities>,
}

impl ControllerContext {
    /// The way in for this controller.
    pub(crate) fn client(&self) -> Client {
        Client::of_controller(self.pipeline_slot.clone(), self.account)
    }

    /// Who writes events for this controller.
    pub(crate) fn events(&self, component: &'static str) -> Events {
        Events::new(self.client(), component)
    }

    /// The features that are on.
    pub(crate) fn features(&self) -> &Features {
        &self.definitions.settings().features
    }

    /// What reads a built-in kind that is always served.
    pub(crate) fn lister(&self, group: &'static str, plural: &'static str) -> &Arc<Lister> {
        self.listers.of(group, plural)
    }
}
