//! Sizes bounds by the memory and the CPUs that the process may use. Both are read once, except for
//! [`memory_limit`].

use std::{fs, path::Path, sync::LazyLock};

/// The memory, in bytes, for which the bounds have their smallest sizes.
const BASE_MEMORY: u64 = 4 << 30;
/// The part of the machine's memory that a process without a limit assumes for itself: one in this many.
const MACHINE_SHARE: u64 = 4;

/// Returns a bound on memory: `minimum` for every full 4 GiB that the process may use, and never less.
pub fn by_memory(minimum: usize) -> usize {
    let factor = usize::try_from(memory().unwrap_or(0) / BASE_MEMORY).unwrap_or(1);
    minimum.saturating_mul(factor.max(1))
}

/// Returns the bytes that the process may use, if that is known.
pub fn memory() -> Option<u64> {
    static MEMORY: LazyLock<u64> = LazyLock::new(|| {
        let stated = std::env::var("GOMEMLIMIT").ok().and_then(|text| parse_size(&text));
        usable_memory(Path::new("/"), stated)
    });
    (*MEMORY > 0).then_some(*MEMORY)
}

/// Returns the bytes that the process cannot exceed: its cgroup's limit, or else the machine's memory. `GOMEMLIMIT` is no
/// such limit.
pub fn memory_limit() -> Option<u64> {
    hard_limit(Path::new("/"))
}

/// Returns the number of CPUs that the process may use, by its affinity and its cgroup's quota.
pub fn cpus() -> usize {
    static CPUS: LazyLock<usize> = LazyLock::new(|| std::thread::available_parallelism().map_or(1, usize::from));
    *CPUS
}

/// Returns the lowest limit in bytes, or without one a share of the machine. Without Linux's /proc, it is 0.
fn usable_memory(root: &Path, stated: Option<u64>) -> u64 {
    let machine = machine_memory(root).unwrap_or(0);
    // cgroup v1 has a huge number for "no limit".
    let limits = cgroup_limits(root).into_iter().chain(stated).filter(|limit| *limit <= machine);
    limits.min().unwrap_or(machine / MACHINE_SHARE)
}

fn hard_limit(root: &Path) -> Option<u64> {
    let machine = machine_memory(root)?;
    Some(cgroup_limits(root).into_iter().fold(machine, u64::min))
}

fn machine_memory(root: &Path) -> Option<u64> {
    let text = fs::read_to_string(root.join("proc/meminfo")).ok()?;
    let total = text.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    total.trim_end_matches("kB").trim().parse::<u64>().ok()?.checked_mul(1024)
}

/// Returns the memory limits of the process's cgroup and of its ancestors. A container may see its own as the root.
fn cgroup_limits(root: &Path) -> Vec<u64> {
    let mut files = Vec::new();
    for line in fs::read_to_string(root.join("proc/self/cgroup")).unwrap_or_default().lines() {
        let (mount, names, group) = match line.splitn(3, ':').collect::<Vec<_>>()[..] {
            [_, "", group] => ("sys/fs/cgroup", &["memory.max", "memory.high"][..], group),
            [_, "memory", group] => ("sys/fs/cgroup/memory", &["memory.limit_in_bytes"][..], group),
            _ => continue,
        };
        for group in Path::new(group.trim_start_matches('/')).ancestors() {
            files.extend(names.iter().map(|name| root.join(mount).join(group).join(name)));
        }
    }
    files.iter().filter_map(|file| fs::read_to_string(file).ok()?.trim().parse().ok()).collect()
}

/// Parses a number of bytes as Go's runtime does, such as `512MiB`.
fn parse_size(text: &str) -> Option<u64> {
    let units = [("TiB", 40), ("GiB", 30), ("MiB", 20), ("KiB", 10), ("B", 0), ("", 0)];
    let (number, shift) = units.into_iter().find_map(|(unit, shift)| Some((text.strip_suffix(unit)?, shift)))?;
    number.parse::<u64>().ok()?.checked_mul(1 << shift)
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1 << 30;

    /// Returns the usable GiB on a machine with 64, given /proc/self/cgroup and the files of /sys/fs/cgroup.
    fn usable(groups: &str, limits: &[(&str, &str)], stated: Option<u64>) -> u64 {
        usable_memory(machine(groups, limits).path(), stated) / GIB
    }

    fn machine(groups: &str, limits: &[(&str, &str)]) -> tempfile::TempDir {
        let root = tempfile::tempdir().unwrap();
        let write = |path: &str, text: &str| {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, format!("{text}\n")).unwrap();
        };
        write("proc/meminfo", "MemTotal:       67108864 kB\nMemFree: 1 kB");
        write("proc/self/cgroup", groups);
        for (path, text) in limits {
            write(&format!("sys/fs/cgroup/{path}"), text);
        }
        root
    }

    #[test]
    fn hard_limit_is_the_cgroups_or_the_whole_machine() {
        let limit = |text| hard_limit(machine("0::/", &[("memory.max", text)]).path());
        assert_eq!(["1073741824", "max", "9223372036854771712"].map(limit), [GIB, 64 * GIB, 64 * GIB].map(Some));
    }

    #[test]
    fn lowest_limit_applies() {
        let (low, high) = ((8 * GIB).to_string(), (32 * GIB).to_string());
        assert_eq!(usable("0::/a/b", &[("a/b/memory.max", &high), ("c/memory.max", &low)], None), 32);
        assert_eq!(usable("0::/a/b", &[("a/b/memory.max", &high), ("a/memory.high", &low)], None), 8);
        assert_eq!(usable("4:memory:/docker/a\n0::/", &[("memory/memory.limit_in_bytes", &low)], None), 8);
        assert_eq!(usable("0::/", &[("memory.max", &low)], Some(32 * GIB)), 8);
        assert_eq!(usable("0::/", &[("memory.max", &low)], Some(GIB)), 1);
    }

    #[test]
    fn unlimited_process_assumes_a_quarter() {
        assert_eq!(usable("0::/", &[("memory.max", "max")], None), 16);
        assert_eq!(usable("4:memory:/", &[("memory/memory.limit_in_bytes", "9223372036854771712")], None), 16);
        assert_eq!(usable_memory(tempfile::tempdir().unwrap().path(), None), 0);
    }

    #[test]
    fn sizes_have_binary_units() {
        assert_eq!(["7", "7B", "2KiB", "3GiB"].map(parse_size), [7, 7, 2048, 3 * GIB].map(Some));
        assert_eq!(["off", "", "1GB", "1.5GiB", "99999999999TiB"].map(parse_size), [None; 5]);
    }
}
