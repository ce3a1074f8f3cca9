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

/// The interval between full repair passes.
const PERIOD: Duration = Duration::from_secs(3 * 60);

/// Returns every decodable object in a registry.
fn all(registry: &Lister) -> impl Iterator<Item = Value> + use<> {
    let snapshot = registry.cache().latest();
    let found = snapshot.range(registry.prefix(), None).filter_map(|e| e.object().cloned());
    found.filter_map(|o| registry.decode(o.bytes()).ok()).collect::<Vec<_>>().into_iter()
}
