//! Measures the memory of the process against the limit at which it is killed.

use std::{
    fs,
    sync::OnceLock,
    time::{Duration, Instant},
};

use parking_lot::Mutex;

use crate::capacity;

/// How soon a changed limit is noticed.
const REREAD_AFTER: Duration = Duration::from_secs(1);

static HEAP: OnceLock<fn() -> Option<u64>> = OnceLock::new();

/// The memory of the process, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProcessMemory {
    /// The limit of its cgroup, or else the machine's memory.
    pub limit: u64,
    /// Its resident pages that no file backs. The kernel can reclaim the others.
    pub resident: u64,
    /// What it has allocated and not freed, if it runs [nothing but one server](dedicate).
    pub heap: Option<u64>,
}

/// Declares that all memory of this process is one server's. `heap` asks the allocator how many bytes are in use.
pub fn dedicate(heap: fn() -> Option<u64>) {
    HEAP.get_or_init(|| heap);
}

/// Measures the process. Returns `None` without Linux's /proc.
pub fn measure() -> Option<ProcessMemory> {
    let resident = anonymous_pages(&fs::read_to_string("/proc/self/statm").ok()?)? * rustix::param::page_size() as u64;
    Some(ProcessMemory { limit: recent_limit()?, resident, heap: HEAP.get().and_then(|heap| heap()) })
}

fn recent_limit() -> Option<u64> {
    static LAST: Mutex<Option<(Instant, u64)>> = Mutex::new(None);
    let mut last = LAST.lock();
    if last.is_none_or(|(at, _)| at.elapsed() >= REREAD_AFTER) {
        *last = capacity::memory_limit().map(|limit| (Instant::now(), limit));
    }
    last.map(|(_, limit)| limit)
}

fn anonymous_pages(statm: &str) -> Option<u64> {
    let mut numbers = statm.split(' ').skip(1).map(|number| number.parse::<u64>().ok());
    let resident = numbers.next()??;
    Some(resident.saturating_sub(numbers.next()??))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_of_files_do_not_count() {
        assert_eq!(anonymous_pages("9000 700 200 5 0 600 0\n"), Some(500));
    }
}
