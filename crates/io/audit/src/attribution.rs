//! Who has failed a request. Its status code does not tell: as upstream, many mistakes of clients get a 500.

use std::{
    sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use parking_lot::Mutex;

/// Who is responsible if a request fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Party {
    /// This server, with what it needs to serve an object: authorizers, the store and conversion. It is the default.
    Server,
    /// The client, or the user's own program behind a proxy.
    Client,
    /// An admission webhook, whose call has failed.
    Webhook,
    /// The aggregated server that got the request.
    Aggregated,
    /// The kubelet that got the request.
    Kubelet,
    /// One that is judged by its own state, and not by requests: an unavailable APIService, or a webhook that denies.
    Monitored,
}

/// The parties, by their discriminants.
const PARTIES: [Party; 6] =
    [Party::Server, Party::Client, Party::Webhook, Party::Aggregated, Party::Kubelet, Party::Monitored];

/// One request's responsible party.
#[derive(Debug, Default)]
pub(crate) struct Attribution {
    party: AtomicU8,
    /// It is apart from the party, because a proxied body is read while the request waits for its backend.
    awaits_body: AtomicBool,
    upload_micros: AtomicU64,
    refuser: Mutex<Option<Box<str>>>,
}

impl Attribution {
    pub(crate) fn blame(&self, party: Party) {
        self.party.store(party as u8, Relaxed);
    }

    pub(crate) fn party(&self) -> Party {
        if self.awaits_body.load(Relaxed) { Party::Client } else { PARTIES[usize::from(self.party.load(Relaxed))] }
    }

    pub(crate) fn set_refuser(&self, refuser: Option<Box<str>>) {
        *self.refuser.lock() = refuser;
    }

    pub(crate) fn refuser(&self) -> Option<String> {
        self.refuser.lock().as_deref().map(str::to_owned)
    }

    pub(crate) fn upload_stalled(&self) {
        self.awaits_body.store(true, Relaxed);
    }

    pub(crate) fn upload_resumed(&self, waited: Duration) {
        self.awaits_body.store(false, Relaxed);
        self.upload_micros.fetch_add(waited.as_micros() as u64, Relaxed);
    }

    pub(crate) fn upload_time(&self) -> Duration {
        Duration::from_micros(self.upload_micros.load(Relaxed))
    }
}
