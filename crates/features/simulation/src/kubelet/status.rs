//! A pod's next status, as a pure function of the pod, its node and the time.

use std::{collections::HashMap, net::IpAddr, time::Duration};

use apimachinery::{
    Value, array,
    fields::{flag, int, items},
    meta::Meta,
    object,
};
use kube_core::simulated::{condition, put_condition};

use super::containers::{Clock, KILLED, Report, Role, Step, has_completed, is, untouched};
use crate::{
    annotations,
    controller::{is_final, new_condition, time_at},
};

/// The exit code of a process that SIGTERM has ended.
const TERMINATED: u8 = 143;
/// The lists of containers in a spec, and those of their statuses.
const LISTS: [(&str, &str); 3] = [
    ("initContainers", "initContainerStatuses"),
    ("containers", "containerStatuses"),
    ("ephemeralContainers", "ephemeralContainerStatuses"),
];

/// A pod's node.
pub(super) struct Host {
    pub(super) address: IpAddr,
    pub(super) is_ready: bool,
    /// The address that it has for the pod.
    pub(super) pod_address: IpAddr,
}

struct Container<'a> {
    spec: &'a Value,
    status: Value,
    role: Role,
}

/// A pod's containers, in the order of [`LISTS`].
type Containers<'a> = [Vec<Container<'a>>; 3];

/// Returns the status that a pod which has not ended has now.
pub(super) fn next(mut step: Step<'_>, host: &Host) -> (Value, Report) {
    let Step { pod, clock, missing, .. } = step;
    step.report.warnings.extend(missing.warnings.iter().cloned());
    step.report.warnings.extend(step.behavior.complaints.iter().map(|why| (annotations::INVALID, why.clone())));
    let mut status = pod.get("status").cloned().unwrap_or_else(Value::object);
    let mut containers = containers(pod);
    let phase = match step.interruption(&mut status, &containers) {
        Some(code) => {
            containers.iter_mut().flatten().for_each(|container| step.stop(&mut container.status, code));
            if status.get("reason").is_none() && has_succeeded(&containers[1]) { "Succeeded" } else { "Failed" }
        }
        None if Meta::of(pod).is_terminating() => phase(&containers[1]),
        None => step.run(&mut status, &mut containers, host),
    };
    status.set(&["phase"], phase);
    status.set(&["observedGeneration"], Meta::of(pod).generation());
    set_address(&mut status, "hostIP", host.address);
    if status.get("startTime").is_none() {
        status.set(&["startTime"], clock.text());
    }
    let conditions = conditions(pod, &status, &containers, host);
    status.set(&["conditions"], conditions);
    containers[2].iter_mut().for_each(|ephemeral| ephemeral.status.set(&["ready"], false));
    for ((_, member), list) in LISTS.into_iter().zip(containers).filter(|(_, list)| !list.is_empty()) {
        status.set(&[member], list.into_iter().map(|container| container.status).collect::<Value>());
    }
    (status, step.report)
}

fn containers(pod: &Value) -> Containers<'_> {
    let has_init = !items(pod, &["spec", "initContainers"]).is_empty();
    let reason = if has_init { "PodInitializing" } else { "ContainerCreating" };
    LISTS.map(|(list, statuses)| {
        let statuses = items(pod, &["status", statuses]).iter();
        let known: HashMap<_, _> = statuses.map(|status| (status.str_at(&["name"]), status)).collect();
        let mut containers = Vec::new();
        for spec in items(pod, &["spec", list]) {
            let role = match list {
                "containers" => Role::Main,
                "initContainers" if spec.str_at(&["restartPolicy"]) != Some("Always") => Role::Init,
                _ => Role::Companion,
            };
            let status =
                known.get(&spec.str_at(&["name"])).map_or_else(|| untouched(spec, reason), |&known| known.clone());
            containers.push(Container { spec, status, role });
        }
        containers
    })
}

impl Step<'_> {
    /// Returns the exit code of the pod's containers if it must end now, because it is deleted or past its deadline.
    fn interruption(&mut self, status: &mut Value, containers: &Containers<'_>) -> Option<u8> {
        if let Some(deadline) = time_at(self.pod, &["metadata", "deletionTimestamp"]) {
            if self.awaits_program() {
                return None;
            }
            let grace = Meta::of(self.pod).deletion_grace_period_seconds().unwrap_or(0);
            let elapsed = Clock { written: None, ..self.clock }.since(deadline.plus_seconds(-grace));
            let (delay, grace) = (
                self.behavior.stop_delay.saturating_add(self.pre_stop(containers)),
                Duration::from_secs(grace.unsigned_abs()),
            );
            let runs = containers.iter().flatten().any(|container| is(&container.status, "running"));
            // A server exits cleanly when it is asked to, but a job that is cut short has not done its work.
            let code = if self.runs_to_completion() { TERMINATED } else { 0 };
            let code = if delay > grace { KILLED } else { self.behavior.stop_exit_code.unwrap_or(code) };
            return (!runs || self.report.is_over(delay.min(grace), elapsed)).then_some(code);
        }
        let seconds = self.pod.at(&["spec", "activeDeadlineSeconds"])?.as_i64()?;
        if !self.is_over(Duration::from_secs(seconds.unsigned_abs()), status, &["startTime"]) {
            return None;
        }
        let (reason, message) = ("DeadlineExceeded", "Pod was active on the node longer than the specified deadline");
        status.set(&["reason"], reason);
        status.set(&["message"], message);
        self.report.routine.push((reason, message.to_owned()));
        Some(TERMINATED)
    }

    /// Returns the longest sleep among the `preStop` hooks that are honored.
    fn pre_stop(&self, containers: &Containers<'_>) -> Duration {
        let running = containers.iter().flatten().filter(|container| is(&container.status, "running"));
        let sleeps = running.filter_map(|Container { spec, .. }| {
            let hook = spec.at(&["lifecycle", "preStop"])?;
            self.rules.behavior(self.pod, &[spec]).honors_pre_stop.then(|| sleep_of(hook))
        });
        sleeps.max().unwrap_or_default()
    }

    /// Runs the pod's containers in their order, and returns its phase.
    fn run(&mut self, status: &mut Value, containers: &mut Containers<'_>, host: &Host) -> &'static str {
        if status.get("podIP").is_none() {
            self.report.warnings.extend(self.missing.mounts.iter().cloned());
            let has_waited = self.is_over(self.behavior.start_delay, status, &["startTime"]);
            if !(has_waited && host.is_ready && self.missing.mounts.is_empty()) {
                return "Pending";
            }
            set_address(status, "podIP", host.pod_address);
        }
        let [init, main, ephemeral] = containers;
        let is_initialized = init.iter_mut().all(|container| {
            self.advance(container.spec, &mut container.status, container.role);
            lets_next_start(container)
        });
        if is_initialized {
            for Container { spec, status, role } in main.iter_mut().chain(ephemeral.iter_mut()) {
                self.advance(spec, status, *role);
            }
        }
        let has_failed = init.iter().any(|c| is(&c.status, "terminated") && !has_completed(&c.status));
        let phase = if has_failed { "Failed" } else { phase(main) };
        if is_final(Some(phase)) {
            init.iter_mut().chain(ephemeral).for_each(|companion| self.stop(&mut companion.status, 0));
        }
        phase
    }
}

/// Returns how long a hook sleeps, by its `sleep` action or by a `sleep N` in its command.
fn sleep_of(hook: &Value) -> Duration {
    let command = items(hook, &["exec", "command"]).iter().filter_map(Value::as_str);
    let words = command.flat_map(|word| word.split([' ', '\n', ';', '&'])).filter(|word| !word.is_empty());
    let argument = words.skip_while(|word| word.rsplit('/').next() != Some("sleep")).nth(1);
    let slept =
        argument.and_then(|seconds| Duration::try_from_secs_f64(seconds.trim_end_matches('s').parse().ok()?).ok());
    slept.unwrap_or(Duration::from_secs(int(hook, &["sleep", "seconds"]).unsigned_abs()))
}

/// Returns whether an init container has completed, or a sidecar has started.
fn lets_next_start(Container { status, role, .. }: &Container<'_>) -> bool {
    if *role == Role::Init { has_completed(status) } else { flag(status, &["started"]) || is(status, "terminated") }
}

fn set_address(status: &mut Value, member: &str, address: IpAddr) {
    status.set(&[member], address.to_string());
    status.set(&[&format!("{member}s")], array![object! { "ip" => address.to_string() }]);
}

fn has_succeeded(main: &[Container<'_>]) -> bool {
    main.iter().all(|c| has_completed(&c.status))
}

fn has_run(container: &Container<'_>) -> bool {
    container.status.get("containerID").is_some()
}

fn phase(main: &[Container<'_>]) -> &'static str {
    if has_succeeded(main) {
        "Succeeded"
    } else if main.iter().all(|container| is(&container.status, "terminated")) {
        "Failed"
    } else if main.iter().all(has_run) {
        "Running"
    } else {
        "Pending"
    }
}

/// Why a condition is false: its reason and message.
type Obstacle = Option<(&'static str, String)>;

/// Returns all conditions. Their order alone is no reason for a write, which would make an eviction's deletion conflict.
fn conditions(pod: &Value, status: &Value, [init, main, _]: &Containers<'_>, host: &Host) -> Vec<Value> {
    let phase = status.str_at(&["phase"]);
    let unready = init.iter().filter(|c| c.role != Role::Init).chain(main).filter(|c| !flag(&c.status, &["ready"]));
    let containers_ready = match phase {
        Some("Succeeded") => Some(("PodCompleted", String::new())),
        Some("Failed") => Some(("PodFailed", String::new())),
        _ => listing("ContainersNotReady", "unready", unready),
    };
    let node_ready = (!host.is_ready).then(|| ("NodeNotReady", "the node is not ready".to_owned()));
    let has_sandbox = status.get("podIP").is_some() && !is_final(phase);
    let incomplete = init.iter().filter(|c| !lets_next_start(c) && !main.iter().any(has_run));
    let own: [(&str, Obstacle); 5] = [
        ("PodReadyToStartContainers", (!has_sandbox).then(|| ("", String::new()))),
        ("Initialized", listing("ContainersNotInitialized", "incomplete", incomplete)),
        ("Ready", containers_ready.clone().or_else(|| closed_gates(pod)).or(node_ready)),
        ("ContainersReady", containers_ready),
        ("PodScheduled", None),
    ];
    let is_foreign = |found: &&Value| own.iter().all(|(kind, _)| found.str_at(&["type"]) != Some(kind));
    let mut conditions: Vec<Value> = items(status, &["conditions"]).iter().filter(is_foreign).cloned().collect();
    let foreign = conditions.len();
    for (kind, obstacle) in own {
        let holds = obstacle.is_none();
        let completed = if kind == "Initialized" && phase == Some("Succeeded") { "PodCompleted" } else { "" };
        let (reason, message) = obstacle.unwrap_or((completed, String::new()));
        let mut new = new_condition(kind, holds, reason, &message);
        new.set(&["lastProbeTime"], Value::Null);
        new.set(&["observedGeneration"], Meta::of(pod).generation());
        if let Some(old) = condition(pod, kind).filter(|old| old.get("status") == new.get("status")) {
            new.set(&["lastTransitionTime"], old.get("lastTransitionTime").cloned());
        }
        conditions.push(new);
    }
    let old = items(status, &["conditions"]);
    let is_same =
        old.len() == conditions.len() && conditions[foreign..].iter().all(|condition| old.contains(condition));
    if is_same { old.to_vec() } else { conditions }
}

/// Returns the status of a pod whose kubelet is out of reach. The node controller only takes its readiness away.
pub(super) fn unreachable(pod: &Value) -> Value {
    let mut pod = pod.clone();
    if condition(&pod, "Ready").is_some_and(|ready| ready.str_at(&["status"]) == Some("True")) {
        put_condition(&mut pod, new_condition("Ready", false, "", ""));
    }
    pod.remove_at(&["status"]).unwrap_or_default()
}

/// Returns the obstacle that these containers are, if there are any.
fn listing<'a>(reason: &'static str, state: &str, containers: impl Iterator<Item = &'a Container<'a>>) -> Obstacle {
    let names: Vec<&str> = containers.filter_map(|container| container.spec.str_at(&["name"])).collect();
    (!names.is_empty()).then(|| (reason, format!("containers with {state} status: [{}]", names.join(" "))))
}

fn closed_gates(pod: &Value) -> Obstacle {
    let conditions = items(pod, &["status", "conditions"]).iter();
    let known: HashMap<_, _> = conditions.filter_map(|c| c.str_at(&["type"]).zip(c.str_at(&["status"]))).collect();
    let gates = items(pod, &["spec", "readinessGates"]).iter().filter_map(|gate| gate.str_at(&["conditionType"]));
    let closed = gates.filter_map(|gate| match known.get(gate) {
        Some(&"True") => None,
        Some(status) => Some(format!("the status of pod readiness gate {gate:?} is not \"True\", but {status}")),
        None => Some(format!("corresponding condition of pod readiness gate {gate:?} does not exist.")),
    });
    let closed: Vec<String> = closed.collect();
    (!closed.is_empty()).then(|| ("ReadinessGatesNotReady", closed.join(", ")))
}
