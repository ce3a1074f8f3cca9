//! Sets up what takes access away: revoked certificates, the permissions of open watches, and deleted namespaces.

use std::sync::Arc;

use anyhow::Result;
use generic_server::{grants::Trackers, server::Builder};
use pki::Revocations;
use revocation::{RevokedCertificates, StoredList, WatchPermissions};

use super::assembly::{Access, Assembly, Storage};

/// The trackers of a server.
pub(super) struct Revocation {
    certificates: Arc<RevokedCertificates>,
    watches: Option<Arc<WatchPermissions>>,
}

impl Revocation {
    /// Reads the list's file. A damaged one fails the start.
    pub(super) fn new(assembly: &Assembly<'_>, access: &Access) -> Result<Self> {
        let list = assembly.environment.step(Revocations::load(&assembly.config.data_dir).map_err(Into::into))?;
        Ok(Revocation {
            certificates: RevokedCertificates::new(list.unwrap_or_default()),
            watches: access.watches.clone(),
        })
    }

    /// Starts the trackers, and gives them to the front of the chain.
    pub(super) fn start(self, front: Builder, assembly: &Assembly<'_>, storage: &Storage) -> Builder {
        // Requests are served until the very end of a shutdown.
        let (config, stop) = (assembly.config, assembly.lifecycle.close_connections());
        let stored = StoredList::new(storage.stores.main.clone(), &config.storage.prefix);
        revocation::follow(&self.certificates, config.data_dir.clone(), stored, &storage.listers, stop);
        generic_server::handlers::set_namespaces(storage.listers.of("", "namespaces"));
        let mut trackers = Trackers { certificates: Some(self.certificates.clone()), ..Trackers::default() };
        if let Some(watches) = self.watches {
            watches.follow(stop);
            trackers.permissions = Some(watches);
        }
        front.trackers(trackers).health_check("revocations", self.certificates)
    }
}
