//! The standard `process_*` metrics. prometheus has a collector too, but only for Linux, and with four more crates.

use std::{fs, sync::LazyLock, time::SystemTime};

use prometheus::{
    Counter, Gauge,
    core::{Collector, Desc},
    proto::MetricFamily,
};
use rustix::{
    param::{clock_ticks_per_second, page_size},
    process::{Resource, getrlimit},
    time::ClockId,
};

/// Returns the `process_*` metrics. Those of memory, threads and open files are absent where there is no procfs.
pub fn process_collector() -> Box<dyn Collector> {
    LazyLock::force(&START);
    let gauges = GAUGES.iter().map(|(name, help, _)| Gauge::new(*name, *help).expect("the name is valid")).collect();
    Box::new(Process { cpu: cpu_counter(), gauges })
}

type Reading = fn() -> Option<f64>;

const GAUGES: [(&str, &str, Reading); 6] = [
    ("process_max_fds", "Maximum number of open file descriptors.", || {
        Some(getrlimit(Resource::Nofile).current.map_or(f64::INFINITY, |limit| limit as f64))
    }),
    ("process_open_fds", "Number of open file descriptors.", open_descriptors),
    ("process_resident_memory_bytes", "Resident memory size in bytes.", || Some(stat(24)? * page_size() as f64)),
    ("process_start_time_seconds", "Start time of the process since unix epoch in seconds.", || Some(*START)),
    ("process_threads", "Number of OS threads in the process.", || stat(20)),
    ("process_virtual_memory_bytes", "Virtual memory size in bytes.", || stat(23)),
];

/// Read once, because a change would look like a restart.
static START: LazyLock<f64> = LazyLock::new(|| {
    let age = stat(22).map_or(0.0, |ticks| crate::uptime().as_secs_f64() - ticks / clock_ticks_per_second() as f64);
    (SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64() - age).floor()
});

/// Returns a field of `/proc/self/stat`, by its number in proc(5).
fn stat(number: usize) -> Option<f64> {
    field(&fs::read("/proc/self/stat").ok()?, number)
}

fn field(stat: &[u8], number: usize) -> Option<f64> {
    // The second field is the program's name in parentheses, which may hold any byte.
    let rest = stat.rsplit(|byte| *byte == b')').next()?;
    str::from_utf8(rest).ok()?.split_whitespace().nth(number - 3)?.parse().ok()
}

fn open_descriptors() -> Option<f64> {
    // Since Linux 6.2 the size is the count, and reading it needs no free descriptor.
    match fs::metadata("/proc/self/fd").ok()?.len() {
        0 => Some(fs::read_dir("/proc/self/fd").ok()?.count() as f64),
        count => Some(count as f64),
    }
}

struct Process {
    /// Only describes the family: each scrape counts in a new one, so concurrent scrapes cannot add twice.
    cpu: Counter,
    gauges: Vec<Gauge>,
}

fn cpu_counter() -> Counter {
    Counter::new("process_cpu_seconds_total", "Total user and system CPU time spent in seconds.")
        .expect("the name is valid")
}

impl Collector for Process {
    fn desc(&self) -> Vec<&Desc> {
        self.gauges.iter().flat_map(Collector::desc).chain(self.cpu.desc()).collect()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let cpu = cpu_counter();
        cpu.inc_by(crate::read_clock(ClockId::ProcessCPUTime).as_secs_f64());
        let mut families = cpu.collect();
        for (gauge, (_, _, read)) in self.gauges.iter().zip(GAUGES) {
            if let Some(value) = read() {
                gauge.set(value);
            }
            // A process that is out of descriptors cannot read procfs, and keeps its last values.
            if gauge.get() > 0.0 {
                families.extend(gauge.collect());
            }
        }
        families
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scraped(name: &str) -> f64 {
        let registry = prometheus::Registry::new();
        registry.register(process_collector()).unwrap();
        let text = prometheus::TextEncoder::new().encode_to_string(&registry.gather()).unwrap();
        text.lines().find_map(|line| line.strip_prefix(name)).expect(name).trim().parse().unwrap()
    }

    #[test]
    fn portable_metrics_have_values() {
        assert!(scraped("process_cpu_seconds_total") > 0.0);
        assert!(scraped("process_max_fds") >= 256.0);
        let age = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs_f64() - scraped("process_start_time_seconds");
        assert!((0.0..600.0).contains(&age), "{age}");
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn procfs_metrics_follow_the_process() {
        let _files: Vec<_> = (0..100).map(|_| fs::File::open("/dev/null").unwrap()).collect();
        let _memory = std::hint::black_box(vec![1_u8; 100_000_000]);
        assert!((100.0..200.0).contains(&scraped("process_open_fds")));
        assert!((0.9e8..2e8).contains(&scraped("process_resident_memory_bytes")));
        assert!(scraped("process_virtual_memory_bytes") > scraped("process_resident_memory_bytes"));
        assert!((1.0..20.0).contains(&scraped("process_threads")));
    }

    #[test]
    fn program_name_may_hold_any_byte() {
        assert_eq!(field(b"7 (a) 1 \xff) S 42 9\n", 4), Some(42.0));
    }
}
