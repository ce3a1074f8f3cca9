//! Revisioned storage with etcd's semantics, and the watch cache above it.
//!
//! The central trait is [`Store`]. Higher layers read through a [`cache`] and write through the trait.
//!
//! ```
//! use storage::{Error, Expect, Memory, Store};
//!
//! # tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(async {
//! let store = Memory::new();
//! let made = store.put("/registry/a", "1".into(), Expect::Absent, None).await.unwrap();
//! store.put("/registry/a", "2".into(), Expect::Revision(made), None).await.unwrap();
//! let late = store.put("/registry/a", "3".into(), Expect::Revision(made), None).await;
//! assert!(matches!(late, Err(Error::Conflict { .. })));
//! # });
//! ```

pub mod api;
pub mod cache;
pub mod compressed;
pub mod conformance;
pub mod embedded;
pub mod encrypt;
mod epoch;
mod error;
#[cfg(feature = "etcd")]
pub mod etcd;
pub mod growth;
mod guarantees;
mod idle_waits;
pub mod key_groups;
mod layer;
pub mod limits;
mod member_health;
mod member_reader;
pub mod memory;
mod read_only;
mod restores;
pub mod tally;
mod usage;
mod watchers;

pub use api::*;
pub use epoch::Epoch;
pub use error::Error;
pub use guarantees::{Guarantees, Progress};
pub use idle_waits::{IdleWait, on_idle_wait};
pub use layer::Layer;
pub use member_health::MemberHealth;
pub use member_reader::MemberReader;
pub use memory::Memory;
pub use read_only::read_only;
pub use restores::{RestoreGate, RestoreHold, RestoreLog, RestoredKeys};
