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
use generic_server::offload;
pub(super) use ports::task as ports;
use registry::Lister;

/// The interval between full repair passes.
const PERIOD: Duration = Duration::from_secs(3 * 60);

/// Returns the readable services as the store has them now, if they are `wanted`, and whether all were readable. If
/// not, nothing may be released: an unreadable service could hold it.
async fn all(services: &Lister, wanted: impl Fn(&Value) -> bool) -> Result<(Vec<Value>, bool), Status> {
    let snapshot = services.current().await?;
    let mut readable = 0;
    // A service takes about a kilobyte.
    let found = offload::once(snapshot.len() << 10, || {
        let found =
            services.objects(&snapshot, "").flatten().filter_map(|service| services.decode(&service.json()).ok());
        found.inspect(|_| readable += 1).filter(wanted).collect()
    });
    Ok((found, readable == snapshot.len()))
}
