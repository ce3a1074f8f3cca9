//! jemalloc's own account of its memory.

use tikv_jemalloc_ctl::{epoch, stats};

/// Returns the bytes that jemalloc holds, by state:
///
/// - `allocated`: in use by the program.
/// - `fragmented`: free, in pages that also have allocations.
/// - `overhead`: its own records, and free pages that it has yet to return.
pub fn allocator_memory() -> Option<[(&'static str, usize); 3]> {
    // The statistics are a snapshot, which this renews.
    epoch::advance().ok()?;
    let (allocated, active) = (stats::allocated::read().ok()?, stats::active::read().ok()?);
    Some([
        ("allocated", allocated),
        ("fragmented", active.saturating_sub(allocated)),
        ("overhead", stats::resident::read().ok()?.saturating_sub(active)),
    ])
}
