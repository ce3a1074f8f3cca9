//! Lets a watch leave flow control before it responds.

use std::sync::Weak;

use parking_lot::Mutex;

/// A seat or permit held while a request runs, and released on drop.
pub(crate) type Place = Box<dyn std::any::Any + Send + Sync>;

/// A request extension with which a watch gives up its seat before it responds.
#[derive(Clone)]
pub struct WatchSeat(pub(crate) Weak<Mutex<Option<Place>>>);

impl WatchSeat {
    /// Releases the seat.
    pub fn release(&self) {
        if let Some(seat) = self.0.upgrade() {
            seat.lock().take();
        }
    }
}
