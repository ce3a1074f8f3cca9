//! The context shared by all controllers.

use std::sync::{Arc, Weak};

use apimachinery::{
    Str,
    meta::{GrRef, status::Status},
};
use kube_core::{controllers::authorities::Authorities, service_accounts::KeySource};
use registry::{Lister, Listers, features::Features};
use tokio::sync::watch;

use crate::{
    client::{Client, PipelineSlot},
    events::Events,
    families::Families,
    hangs::Hangs,
    kinds::Kinds,
    term::Term,
    workqueue,
};

/// The dependencies of a controller.
#[derive(Clone)]
pub struct ControllerContext {
    pub(crate) pipeline_slot: PipelineSlot,
    /// The service account in kube-system that requests are sent as, or empty for kube-controller-manager's user.
    pub(crate) account: &'static str,
    pub(crate) kinds: Arc<Kinds>,
    /// The aggregated servers that do not answer in time.
    pub(crate) hangs: Arc<Hangs>,
    /// The listers for built-in kinds.
    pub listers: Arc<Listers>,
    /// The CRD lister.
    pub(crate) definitions: Arc<Lister>,
    /// The work queues' metrics.
    pub metrics: workqueue::Metrics,
    /// Controller-specific metric families.
    pub(crate) families: Families,
    /// Whether this process is the store's only writer, so that all writers know its decisions.
    pub single: bool,
    /// The PEM CA bundle that clients in pods use to trust this server.
    pub(crate) root_ca: Str,
    /// Its later versions. See [`crate::root_ca::restart_on_change`].
    pub(crate) root_ca_updates: watch::Receiver<Str>,
    /// The CAs that sign certificate requests.
    pub(crate) authorities: Arc<Authorities>,
    /// The keys that sign the tokens in Secrets.
    pub(crate) token_keys: KeySource,
    /// The term in which the controller may write.
    pub(crate) term: Weak<Term>,
}

impl ControllerContext {
    /// Returns this controller's client.
    pub fn client(&self) -> Client {
        Client::of_controller(self.pipeline_slot.clone(), self.account, self.term.clone())
    }

    /// Returns the context of another controller in the same term.
    pub fn as_account(&self, account: &'static str) -> Self {
        ControllerContext { account, ..self.clone() }
    }

    /// Returns an event recorder for this controller.
    pub fn events(&self, component: &'static str) -> Events {
        Events::new(self.client(), component)
    }

    /// Returns the enabled features.
    pub fn features(&self) -> &Features {
        &self.definitions.settings().features
    }

    /// Returns a version in which a resource is served.
    pub(crate) fn served_version(&self, of: GrRef<'_>) -> Result<Str, Status> {
        let version = self.kinds.list().resource(of).map(|kind| kind.version.clone());
        version.ok_or_else(|| Status::service_unavailable(format!("{} are not served", of.resource)))
    }

    /// Returns the lister for a built-in kind that is always served.
    pub fn lister(&self, group: &'static str, plural: &'static str) -> &Arc<Lister> {
        self.listers.of(group, plural)
    }
}
