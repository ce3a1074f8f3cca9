//! Resources and the write path, independent of HTTP.
//!
//! A [`resource::Resource`] describes one resource in one version. A [`Lister`] reads it from the watch cache. A [`Registry`]
//! writes it: field management, [`admission`], the kind's strategy, then a compare-and-swap in the store.
//!
//! ```
//! use std::collections::BTreeMap;
//!
//! use registry::resource::Enablement;
//!
//! let flags = BTreeMap::from([("batch/v1/cronjobs".to_owned(), "false".to_owned())]);
//! assert!(Enablement::parse(apimachinery::compatibility::DEFAULT, &flags).is_ok());
//! let flags = BTreeMap::from([("batch/v1/CronJobs".to_owned(), "false".to_owned())]);
//! let why = Enablement::parse(apimachinery::compatibility::DEFAULT, &flags).unwrap_err();
//! assert!(why.to_string().contains("is always lowercase plural"), "{why}");
//! ```

pub mod admission;
pub mod decode;
pub mod docs;
pub mod features;
pub mod fields;
pub mod options;
pub mod printer;
mod resolver;
pub mod resource;
mod store;

pub use resolver::{Resolver, Unavailable};
pub use store::*;

// The handler tests share this fixture, so it refers to this crate by its external name.
#[cfg(test)]
extern crate self as registry;
#[cfg(test)]
#[path = "../tests/rows/mod.rs"]
mod testing;
