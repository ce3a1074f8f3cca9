//! The stores, their etcd members and disks, and the readiness checks.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use futures_util::future::join_all;
use generic_server::health::{Health, Unhealthy};
use storage::{MemberHealth, Store, StoreMemory, StoreStatus};
use tokio::time::{sleep, timeout};

use super::{
    REPEATED, TIMEOUT, keeps_failing,
    members::{MemberHistory, SAMPLE_INTERVAL},
};
use crate::{
    report::{Problem, Report, StoreState, shortened},
    units::{counted, size, span},
};

/// The space that should stay free beyond twice the database, of which defragmentation writes a copy.
pub(super) const RESERVE: u64 = 256 << 20;
/// The share of its bound on memory that the embedded store may fill.
pub(super) const MEMORY_SHARE: f64 = 0.8;
/// The share of etcd's quota that its database may fill.
pub(super) const QUOTA_SHARE: f64 = 0.8;

type Unlisted = Result<Option<Vec<(String, MemberHealth)>>, storage::Error>;

/// What a store says of itself.
struct Probe {
    status: StoreStatus,
    health: Result<(), Unhealthy>,
    size: Result<u64, Unhealthy>,
    quota: Result<Option<u64>, Unhealthy>,
    alarms: Result<Vec<String>, Unhealthy>,
    unlisted: Unlisted,
}

pub(crate) async fn check(
    stores: &[Arc<dyn Store>],
    readyz: &Health,
    history: &MemberHistory,
    window: Duration,
    report: &mut Report,
) {
    let probes: Vec<_> = stores.iter().map(probe).collect();
    let (probes, failures) = tokio::join!(join_all(probes), timeout(TIMEOUT, readyz.failures()));
    let has_failed = probes.iter().any(|probe| probe.health.is_err());
    for (index, probe) in probes.into_iter().enumerate() {
        check_store(index, probe, history, window, report);
    }
    if report.stores.iter().all(|store| store.healthy) {
        check_operations(window, report);
    }
    let Ok(failures) = failures else {
        return report.unchecked.push(format!("The readiness checks did not finish within {TIMEOUT:?}."));
    };
    let step = "Wait if the server is starting or stopping. Otherwise its log has the cause.";
    let mut starting = Vec::new();
    for (name, why) in failures {
        match why {
            // A store that fails is one problem, however many checks notice it.
            Unhealthy::Store(_) | Unhealthy::StoreTimeout(_) if has_failed => {}
            Unhealthy::Starting => starting.push(name),
            why => report.add(Problem::new("NotReady", name, format!("The readiness check fails: {why}"), step)),
        }
    }
    if !starting.is_empty() {
        let names = shortened(&starting.join(", "), 200);
        let message = format!("The server waits for {}: {names}", counted(starting.len() as u64, "task"));
        report.add(Problem::new("NotReady", "startup", message, step));
    }
}

async fn probe(store: &Arc<dyn Store>) -> Probe {
    let (health, size, quota, alarms, unlisted) = tokio::join!(
        in_time(store.health()),
        in_time(store.size()),
        in_time(store.quota()),
        in_time(store.alarms()),
        probe_unlisted(store)
    );
    Probe { status: store.status(), health, size, quota, alarms, unlisted }
}

/// Probes again while a member is down, since every member lacks a leader for a moment during an election.
async fn probe_unlisted(store: &Arc<dyn Store>) -> Unlisted {
    let deadline = Instant::now() + SAMPLE_INTERVAL * REPEATED as u32;
    loop {
        let members = store.unlisted_members().await?;
        let is_any_down = members.iter().flatten().any(|(_, health)| matches!(health, MemberHealth::Down(_)));
        if !is_any_down || Instant::now() + SAMPLE_INTERVAL >= deadline {
            return Ok(members);
        }
        sleep(SAMPLE_INTERVAL).await;
    }
}

async fn in_time<T>(call: impl Future<Output = Result<T, storage::Error>>) -> Result<T, Unhealthy> {
    Ok(timeout(TIMEOUT, call).await.map_err(|_| Unhealthy::StoreTimeout(TIMEOUT))??)
}

fn check_store(index: usize, probe: Probe, history: &MemberHistory, window: Duration, report: &mut Report) {
    let StoreStatus { free_bytes, has_unsized_disk, memory, full, mut members, disagreement, .. } = probe.status;
    let name = match index {
        _ if members.is_empty() => "embedded store".to_owned(),
        0 => "etcd".to_owned(),
        _ => format!("etcd override {}", index - 1),
    };
    match &probe.health {
        Ok(()) => {}
        Err(why) if members.is_empty() => {
            let step = "Free space on the disk of --data-dir. If it has space, the server's log has the fault.";
            report.add(Problem::new("Store", &name, why.to_string(), step));
        }
        Err(why) => {
            let step = "Bring a majority of etcd's members back, and check the network to them.";
            report.add(Problem::new("Store", &name, why.to_string(), step));
            report.unchecked.push(format!("Recent changes in {name} are unknown. Objects are shown as last seen."));
        }
    }
    check_room(&name, full, memory, report);
    for alarm in probe.alarms.iter().flatten() {
        let step = "For NOSPACE, run `etcdctl defrag` or raise etcd's quota, and then run `etcdctl alarm disarm`. \
                    Otherwise read etcd's log.";
        report.add(Problem::new("EtcdAlarm", &name, alarm.trim(), step));
    }
    if let Some(why) = disagreement {
        report.add(Problem::new("EtcdMember", &name, why, "Stop the members of the wrong cluster."));
    }
    for (address, is_up) in &members {
        let Some(fault) = history.fault(address, *is_up, Instant::now(), window) else { continue };
        let step = "Restart or replace the member, or remove it from the server's flags.";
        report.add(Problem::new("EtcdMember", address, fault, step));
    }
    if !members.is_empty() {
        members.extend(check_unlisted(&name, probe.unlisted, report));
        if let Ok(used) = probe.size {
            check_quota(&name, used, probe.quota, report);
        }
    }
    if let Some(why) = probe.size.as_ref().err().or(probe.alarms.as_ref().err()) {
        report.unchecked.push(format!("The size or the alarms of {name} are unknown: {why}"));
    }
    let size_bytes = probe.size.ok();
    let needed = 2 * size_bytes.unwrap_or(0) + RESERVE;
    match free_bytes {
        Some(free) if free < needed => {
            let message = format!("Its disk has {} free, and should have {}.", size(free), size(needed));
            report.add(Problem::new("DiskSpace", &name, message, "Free space on the disk of --data-dir."));
        }
        None if has_unsized_disk => {
            report.not_covered.push("the free space of a file system without a size".to_owned())
        }
        None if members.is_empty() => report.unchecked.push("The free disk space is unknown.".to_owned()),
        _ => {}
    }
    let healthy = probe.health.is_ok() && probe.alarms.is_ok_and(|alarms| alarms.is_empty());
    report.stores.push(StoreState { name, healthy, size_bytes, free_bytes, members: members.into_iter().collect() });
}

fn check_room(store: &str, full: Option<String>, memory: Option<StoreMemory>, report: &mut Report) {
    if let Some(why) = full {
        let step = "Delete objects that you do not need, or add what is short. No restart is needed.";
        report.add(Problem::new("StoreFull", store, format!("Creates are refused, because {why}."), step));
    }
    if let Some(StoreMemory { used, bound, limit }) = memory
        && used as f64 > MEMORY_SHARE * bound as f64
    {
        let (used, bound, limit) = (size(used), size(bound), size(limit));
        let message = format!("The server needs {used} of memory, and refuses creates at {bound} of its {limit}.");
        let step = "Delete objects that you do not need, or raise the server's memory limit.";
        report.add(Problem::new("StoreMemory", store, message, step));
    }
}

/// Finds a store that passes its health check, and fails operations all the same.
fn check_operations(window: Duration, report: &mut Report) {
    let seen = registry::recent_operations().outcomes.summary(Instant::now(), window);
    if keeps_failing(seen.failures, seen.calls) {
        let example = seen.causes.first().map_or("", |cause| &cause.text);
        let counts = format!("{} of {}", seen.failures, seen.calls);
        let message = format!("{counts} failed or were abandoned in the last {}, such as {example}.", span(window));
        let step = "Check the store's disk. With etcd, also read its log, and check the network to it.";
        report.add(Problem::new("StoreErrors", "storage operations", message, step));
    }
}

fn check_quota(store: &str, used: u64, quota: Result<Option<u64>, Unhealthy>, report: &mut Report) {
    match quota {
        Ok(Some(quota)) if used as f64 > QUOTA_SHARE * quota as f64 => {
            let message = format!("Its database has {}, and it refuses writes at {}.", size(used), size(quota));
            let step = "Run `etcdctl defrag`, delete objects, or raise etcd's --quota-backend-bytes.";
            report.add(Problem::new("EtcdQuota", store, message, step));
        }
        Ok(Some(_)) => {}
        Ok(None) => report.not_covered.push(format!("the quota of {store}, which does not report it")),
        Err(why) => report.unchecked.push(format!("The quota of {store} is unknown: {why}")),
    }
}

/// Checks the members that the flags do not list. Returns those that are known to be up or down.
fn check_unlisted(store: &str, unlisted: Unlisted, report: &mut Report) -> Vec<(String, bool)> {
    match &unlisted {
        Ok(Some(_)) => {}
        Ok(None) => report.not_covered.push(format!("further members of {store}, which does not name them")),
        Err(why) => report.unchecked.push(format!("Further members of {store} are unknown: {why}")),
    }
    let mut known = Vec::new();
    for (address, health) in unlisted.ok().flatten().unwrap_or_default() {
        match health {
            MemberHealth::Down(why) => {
                let step = "Restart or replace the member, or remove it with `etcdctl member remove`.";
                report.add(Problem::new(
                    "EtcdMember",
                    &address,
                    format!("It is a member of {store}, but {why}."),
                    step,
                ));
                known.push((address, false));
            }
            MemberHealth::Unknown(why) => {
                report
                    .unchecked
                    .push(format!("The etcd member {address} is down or out of this server's reach: {why}"));
            }
            health => known.push((address, health == MemberHealth::Up)),
        }
    }
    known
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quota_is_never_guessed() {
        let check = |quota| {
            let mut report = Report::default();
            check_quota("etcd", 1700 << 20, Ok(quota), &mut report);
            (report.problems.len(), report.not_covered.len())
        };
        assert_eq!([Some(8 << 30), Some(2 << 30), None].map(check), [(0, 0), (1, 0), (0, 1)]);
    }

    #[test]
    fn memory_is_reported_before_it_is_full() {
        let check = |(used, full): (u64, Option<&str>)| {
            let (memory, mut report) = (StoreMemory { used, bound: 100, limit: 150 }, Report::default());
            check_room("embedded store", full.map(str::to_owned), Some(memory), &mut report);
            report.problems.len()
        };
        assert_eq!([(80, None), (81, None), (100, Some("it is full"))].map(check), [0, 1, 2]);
    }

    #[test]
    fn disk_needs_room_for_a_copy() {
        let check = |free_bytes| {
            let (mut status, mut report) = (StoreStatus::default(), Report::default());
            status.free_bytes = free_bytes;
            check_store(
                0,
                Probe {
                    status,
                    health: Ok(()),
                    size: Ok(1 << 30),
                    quota: Ok(None),
                    alarms: Ok(Vec::new()),
                    unlisted: Ok(None),
                },
                &MemberHistory::default(),
                Duration::ZERO,
                &mut report,
            );
            (report.problems.len(), report.unchecked.len())
        };
        assert_eq!([Some(3 << 30), Some(2 << 30), None].map(check), [(0, 0), (1, 0), (0, 1)]);
    }
}
