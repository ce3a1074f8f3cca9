//! Reconciles the allocators with existing services: releases leaked allocations and records missing ones.

mod addresses;
mod bitmaps;
mod delay_queue;
mod events;
mod leaks;
mod ports;

use std::time::Duration;

pub(super) use addresses::task as addresses;
use apimachinery::Value;
pub(super) use bitmaps::task as maps;
pub(super) use ports::task as ports;
use registry::Lister;

/// How often the pools are looked at as a whole.
const PERIOD: Duration = Duration::from_secs(3 * 60);

/// Every object of a registry that can be read.
fn all(registry: &Lister) -> impl Iterator<Item = Value> + use<> {
    let snapshot = registry.cache().latest();
    let found = snapshot.range(registry.prefix(), None).filter_map(|e| e.object().cloned());
    found.filter_map(|o| registry.decode(o.bytes()).ok()).collect::<Vec<_>>().into_iter()
}
