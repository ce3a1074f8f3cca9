//! Lets a request tell its connection that it is a relay, which only passes on bytes and needs no task of its own.
//!
//! hyper stands between the two, so the mark is local to the thread. The connection sets it before each poll.

use std::cell::Cell;

thread_local! {
    static IS_RELAY: Cell<bool> = const { Cell::new(false) };
}

/// Says whether the request that is being polled is a relay from now on.
pub(crate) fn set(is_relay: bool) {
    IS_RELAY.set(is_relay);
}

/// Returns whether the request that was just polled is a relay.
pub(crate) fn get() -> bool {
    IS_RELAY.get()
}
