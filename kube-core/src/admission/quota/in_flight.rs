//! This server's writes that may be charged to a quota and are not stored yet. A recount would miss their objects.

use std::{collections::BTreeMap, sync::Arc};

use apimachinery::Str;
use parking_lot::{Mutex, MutexGuard};
use server_local::ServerLocal;
use tokio::sync::watch;

static WRITES: ServerLocal<InFlight> = ServerLocal::new(InFlight::default);

#[derive(Clone, Default)]
pub(super) struct InFlight(Arc<Mutex<Writes>>);

#[derive(Default)]
struct Writes {
    serial: u64,
    /// A channel for each write, by its namespace and serial. It closes when the write ends.
    open: BTreeMap<(Str, u64), watch::Sender<()>>,
}

/// Ends a write when it is dropped.
pub(super) struct Guard(InFlight, (Str, u64));

impl InFlight {
    pub(super) fn of_server() -> Self {
        InFlight::clone(&WRITES.get())
    }

    fn lock(&self) -> MutexGuard<'_, Writes> {
        self.0.lock()
    }

    pub(super) fn begin(&self, namespace: &str) -> Guard {
        let mut writes = self.lock();
        writes.serial += 1;
        let key = (Str::from(namespace), writes.serial);
        writes.open.insert(key.clone(), watch::Sender::new(()));
        Guard(self.clone(), key)
    }

    /// Waits for the namespace's writes that have begun, but not for later ones.
    pub(super) async fn wait(&self, namespace: &str) {
        let range = (Str::from(namespace), 0)..(Str::from(namespace), u64::MAX);
        let open: Vec<_> = self.lock().open.range(range).map(|(_, write)| write.subscribe()).collect();
        for mut write in open {
            let _ = write.changed().await; // fails once it is closed
        }
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        self.0.lock().open.remove(&self.1);
    }
}
