//! The fallbacks for other Unix systems, such as macOS.

use std::{
    ffi::{CStr, OsStr},
    fs::File,
    io,
    os::unix::net::SocketAddr,
    time::{Duration, SystemTime},
};

use prometheus::{
    Counter, Gauge,
    core::{Collector, Desc},
    proto::MetricFamily,
};
use rustix::{
    process::{Resource, getrlimit},
    time::ClockId,
};

/// The options of [`use_jemalloc`](crate::use_jemalloc). jemalloc has no background threads on macOS.
pub const JEMALLOC_OPTIONS: &CStr =
    c"dirty_decay_ms:1000,muzzy_decay_ms:0,prof:true,prof_active:true,lg_prof_sample:20";

/// Returns the time since boot. On macOS it includes sleep.
pub fn uptime() -> Duration {
    crate::read_clock(ClockId::Monotonic)
}

/// Returns false: POSIX has no reflinks, so the caller copies.
pub fn clone_file(_from: &File, _to: &File) -> bool {
    false
}

/// Returns the `process_*` metrics that need no procfs.
pub fn process_collector() -> Box<dyn Collector> {
    let gauge = |name, help| Gauge::new(name, help).expect("the name is valid");
    let start = gauge("process_start_time_seconds", "Start time of the process since unix epoch in seconds.");
    start.set(SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64());
    let max_fds = gauge("process_max_fds", "Maximum number of open file descriptors.");
    Box::new(Process { cpu: cpu_counter(), start, max_fds })
}

/// Parses the name of a Unix socket.
pub(crate) fn socket_address(name: &OsStr) -> io::Result<SocketAddr> {
    SocketAddr::from_pathname(name)
}

struct Process {
    /// Only describes the family: each scrape counts in a new one, so concurrent scrapes cannot add twice.
    cpu: Counter,
    start: Gauge,
    max_fds: Gauge,
}

fn cpu_counter() -> Counter {
    Counter::new("process_cpu_seconds_total", "Total user and system CPU time spent in seconds.")
        .expect("the name is valid")
}

impl Collector for Process {
    fn desc(&self) -> Vec<&Desc> {
        [self.cpu.desc(), self.start.desc(), self.max_fds.desc()].concat()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let cpu = cpu_counter();
        cpu.inc_by(crate::read_clock(ClockId::ProcessCPUTime).as_secs_f64());
        self.max_fds.set(getrlimit(Resource::Nofile).current.map_or(f64::INFINITY, |limit| limit as f64));
        [cpu.collect(), self.start.collect(), self.max_fds.collect()].concat()
    }
}

#[cfg(test)]
mod tests {
    use std::{io::Write as _, time::Instant};

    use super::*;

    #[test]
    fn uptime_advances() {
        let (before, started) = (uptime(), Instant::now());
        std::thread::sleep(Duration::from_millis(2));
        let passed = started.elapsed();
        assert!(uptime() - before >= passed / 2);
    }

    #[test]
    fn clone_leaves_target_empty() {
        let (mut from, to) = (tempfile::tempfile().unwrap(), tempfile::tempfile().unwrap());
        from.write_all(b"data").unwrap();
        assert!(!clone_file(&from, &to));
        assert_eq!(to.metadata().unwrap().len(), 0);
    }

    #[test]
    fn process_metrics_have_values() {
        let registry = prometheus::Registry::new();
        registry.register(process_collector()).unwrap();
        let text = prometheus::TextEncoder::new().encode_to_string(&registry.gather()).unwrap();
        let samples = text.lines().filter(|line| !line.starts_with('#')).filter_map(|line| line.split_once(' '));
        let positive: Vec<_> = samples.filter(|(_, value)| *value != "0").map(|(name, _)| name).collect();
        assert_eq!(positive, ["process_cpu_seconds_total", "process_max_fds", "process_start_time_seconds"]);
    }

    #[test]
    fn socket_names_are_paths() {
        assert_eq!(socket_address("@a".as_ref()).unwrap().as_pathname(), Some("@a".as_ref()));
    }

    #[test]
    fn allocator_differs_only_in_background_threads() {
        let native = crate::JEMALLOC_OPTIONS.to_str().unwrap();
        assert_eq!(Ok(native.trim_start_matches("background_thread:true,")), JEMALLOC_OPTIONS.to_str());
    }
}
