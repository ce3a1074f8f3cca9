//! Reconciles the allocators with existing services: releases leaked allocations and records missing ones.

mod addresses;
mod bitmaps;
mod delay_queue;
mod events;
mod leaks;
mod ports;

use std::time::Duration;

pub(super) use addresses::task as addresses;
use apimachinery::{Value, meta::Status};
pub(super) use bitmaps::task as maps;
pub(super) use ports::task as ports;
use registry::Lister;

/// The interval between full repair passes.
const PERIOD: Duration = Duration::from_secs(3 * 60);

/// Returns the readable services as the store has them now, and whether that is all of them. If not, nothing may be
/// released: an unreadable service could hold it.
async fn all(services: &Lister) -> Result<(Vec<Value>, bool), Status> {
    let snapshot = services.current().await?;
    let found = services.objects(&snapshot, "").flatten();
    let found: Vec<Value> = found.filter_map(|service| services.decode(service.bytes()).ok()).collect();
    let is_complete = found.len() == snapshot.len();
    Ok((found, is_complete))
}
