//! Learns from the identity leases whether the servers before this one served objects as it does.
//!
//! Each server annotates its lease with its watch floor and a checksum of what decides how stored objects are read. A
//! server that finds only leases with its own checksum takes over their floor, so watches resume across its start.

use std::sync::Arc;

use apimachinery::{
    Value,
    meta::{Status, ip::Cidr},
};
use aws_lc_rs::digest::{Context, SHA256};
use registry::{Backing, Lister, Listers, WatchFloor};
use storage::{Epoch, Revision, Store};
use tokio::sync::OnceCell;

use super::identity::{NAMESPACE, base32, is_identity};

/// The floor and the checksum, separated by a slash.
const ANNOTATION: [&str; 3] = ["metadata", "annotations", "kube-apiserver/watch-floor"];

/// The comparison of this server with those that held identity leases at its start.
pub(crate) struct Predecessors {
    /// The hash of this server's settings.
    settings: Context,
    store: Arc<dyn Store>,
    floor: Arc<WatchFloor>,
    found: OnceCell<(Revision, Epoch)>,
}

impl Predecessors {
    /// Gives the listers a floor, which [`Predecessors::publish`] sets. Services get defaults from `ranges`.
    pub(crate) fn new(backing: &Backing, listers: &Listers, ranges: &[Cidr]) -> Self {
        let mut settings = Context::new(&SHA256);
        let (versions, features) = (backing.settings.versions, &backing.settings.features);
        settings.update(format!("{} {versions:?} {features:?} {ranges:?}", WatchFloor::edition()).as_bytes());
        // A watch skips the objects that cannot be decrypted.
        if let Some(encryption) = &backing.encryption {
            settings.update(&encryption.content());
        }
        let (floor, leases) = (Arc::<WatchFloor>::default(), listers.of("coordination.k8s.io", "leases"));
        if !backing.settings.placement.others.contains_key(&leases.group_resource()) {
            listers.values().for_each(|lister| floor.cover(lister));
        }
        Predecessors { settings, store: backing.store.clone(), floor, found: OnceCell::new() }
    }

    /// Reads the leases, unless that has been done. It must precede the first write of this server's own.
    pub(super) async fn read(&self, leases: &Lister) -> Result<(), Status> {
        let read = || async {
            let (epoch, snapshot) = (self.store.epoch(), leases.synced().await?);
            let after_start = leases.cache().listed_at() + 1;
            let found = leases.objects(&snapshot, NAMESPACE).flatten().filter(|lease| is_identity(lease));
            let floors = found.map(|lease| self.floor_of(&leases.decode(&lease.json()).ok()?));
            // A floor in the future is from another store.
            let floor = floors.map(|floor| floor.unwrap_or(after_start).min(after_start)).max();
            Ok((floor.unwrap_or(0), epoch))
        };
        self.found.get_or_try_init(read).await.map(drop)
    }

    /// Sets the listers' floor. Call it after a write of the lease, with which the store reaches that revision.
    pub(super) async fn publish(&self) {
        if let Some((floor, epoch)) = self.found.get() {
            self.floor.set(*floor, epoch.clone()).await;
        }
    }

    /// Annotates this server's lease, whose holder is set.
    pub(super) fn annotate(&self, lease: &mut Value) {
        if let Some((floor, _)) = self.found.get() {
            let text = format!("{floor}/{}", self.checksum(lease));
            lease.set(&ANNOTATION, text);
        }
    }

    /// Returns the floor of a lease's holder, if that has this server's settings.
    fn floor_of(&self, lease: &Value) -> Option<Revision> {
        let (floor, checksum) = lease.str_at(&ANNOTATION)?.split_once('/')?;
        if checksum == self.checksum(lease) { floor.parse().ok() } else { None }
    }

    /// Includes the holder, because a Go server or an earlier release keeps the annotation when it takes a lease over.
    fn checksum(&self, lease: &Value) -> String {
        let mut hash = self.settings.clone();
        hash.update(lease.str_at(&["spec", "holderIdentity"]).unwrap_or_default().as_bytes());
        base32(&hash.finish().as_ref()[..10])
    }
}
