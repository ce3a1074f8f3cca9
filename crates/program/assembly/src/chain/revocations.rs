//! Sets up what takes access away: revoked certificates, the permissions of open streams, and deleted namespaces.

use std::sync::Arc;

use anyhow::Result;
use generic_server::{grants::Trackers, server::Builder};
use pki::Revocations;
use revocation::{LocalFiles, RevokedCertificates, StoredList, StreamPermissions};

use super::assembly::{Access, Assembly, Storage};

/// The trackers of a server.
pub(super) struct Revocation {
    certificates: Arc<RevokedCertificates>,
    streams: Option<Arc<StreamPermissions>>,
}

impl Revocation {
    /// Reads the list's file. A damaged one fails the start.
    pub(super) fn new(assembly: &Assembly<'_>, access: &Access) -> Result<Self> {
        let list = assembly.environment.step(Revocations::load(&assembly.config.data_dir).map_err(Into::into))?;
        Ok(Revocation {
            certificates: RevokedCertificates::new(list.unwrap_or_default()),
            streams: access.streams.clone(),
        })
    }

    /// Starts the trackers, and gives them to the front of the chain.
    pub(super) fn start(self, front: Builder, assembly: &Assembly<'_>, storage: &Storage) -> Builder {
        // Requests are served until the very end of a shutdown.
        let (config, stop) = (assembly.config, assembly.lifecycle.close_connections());
        let stored = StoredList::new(storage.stores.main.clone(), &config.storage.prefix);
        let files = LocalFiles { data_dir: config.data_dir.clone(), certificates: assembly.pki.client_certificates() };
        revocation::follow(&self.certificates, files, stored, &storage.listers, stop);
        generic_server::handlers::set_namespaces(storage.listers.of("", "namespaces"));
        let mut trackers = Trackers { certificates: Some(self.certificates.clone()), ..Trackers::default() };
        if let Some(streams) = self.streams {
            streams.follow(stop);
            trackers.permissions = Some(streams);
        }
        front.trackers(trackers).health_check("revocations", self.certificates)
    }
}
