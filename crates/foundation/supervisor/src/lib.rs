//! Restarts background tasks that panic, and remembers which did. It also paces retries and calls for other crates.
//!
//! Most loops need only [`spawn`], [`supervise`] or [`supervise_blocking`]. One that keeps state across restarts, or must
//! repair it first, drives a [`Supervisor`] itself. Work that something else restarts runs in [`catch`].
//!
//! `status` shows a task's name, so it must hold no secret. Each task runs in a span `task` with that name, at the
//! trace level.

mod backoff;
mod panics;
mod restart;
mod token_bucket;
mod weak_map;

pub use backoff::Backoff;
pub use panics::{Panic, catch, catch_blocking, propagate, recent_panics};
pub use restart::{MAX_BACKOFF, Supervisor, spawn, supervise, supervise_blocking};
pub use token_bucket::TokenBucket;
pub use weak_map::WeakMap;
