//! Containers that `run-as` has taken over. Their status follows its Lease, and not the rules or annotations.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, SystemTime},
};

use apimachinery::{
    Str, Value,
    meta::{Meta, Timestamp, status::Status},
    object,
};
use controllers::framework::{ControllerContext, objects::Key};
use kube_core::simulated::{ProgramState, Takeover};
use parking_lot::Mutex;
use registry::Lister;
use storage::cache::Object;

use super::containers::{CRASH_LOOP, KILLED, Step, grant_resources, is, name, retire, wait};
use crate::controller::{cached, part};

/// A takeover, and when its Lease ends. `run-as` is on the server's machine, so they share a clock.
#[derive(Clone)]
pub(super) struct Program {
    takeover: Arc<Takeover>,
    expires: Timestamp,
}

impl Program {
    /// Returns its state, and the message about that.
    fn state(&self, now: Timestamp) -> (ProgramState, &str) {
        if now >= self.expires && !matches!(self.takeover.state, ProgramState::Exited(_)) {
            return (ProgramState::Exited(KILLED), "run-as has stopped renewing its Lease");
        }
        (self.takeover.state, &self.takeover.message)
    }
}

/// All programs, by the names of their Leases.
#[derive(Default)]
pub(super) struct Programs(Mutex<BTreeMap<Str, Program>>);

impl Programs {
    pub(super) fn is_empty(&self) -> bool {
        self.0.lock().is_empty()
    }

    /// Takes in a change of any Lease, and returns the pods that it affects.
    pub(super) fn lease_changed(&self, key: Key, lease: Option<&Arc<Object>>, pods: &Lister) -> Vec<Key> {
        if key.namespace != Takeover::NAMESPACE {
            return Vec::new();
        }
        let lease = lease.filter(|lease| lease.labels().get(Takeover::LABEL).is_some());
        let new = lease.and_then(|lease| Takeover::from_lease(&part(lease, &[]))).map(|(takeover, renewed)| Program {
            takeover: Arc::new(takeover),
            expires: renewed.plus_seconds(Takeover::LEASE_SECONDS),
        });
        let old = match &new {
            Some(new) => self.0.lock().insert(key.name, new.clone()),
            None => self.0.lock().remove(&key.name),
        };
        if let (Some(old), Some(new)) = (&old, &new)
            && old.takeover == new.takeover
            && (Timestamp::now()..=new.expires).contains(&old.expires)
        {
            return Vec::new();
        }
        // Pods that are not cached yet are all queued when they are.
        let (Some(Program { takeover, .. }), Ok(snapshot)) = (new.or(old), pods.cache().synced()) else {
            return Vec::new();
        };
        let all = pods.objects(&snapshot, &takeover.namespace).flatten();
        let covered = all.filter(|pod| takeover.covers(&object! { "metadata" => part(pod, &["metadata"]) }));
        covered.map(|pod| Key::of(pod)).collect()
    }

    /// Returns the programs in a pod's containers.
    pub(super) async fn of(&self, shared: &ControllerContext, pod: &Value) -> Result<Vec<Program>, Status> {
        let covering: Vec<_> = self.0.lock().values().filter(|program| program.takeover.covers(pod)).cloned().collect();
        let (mut live, mut exited) = (Vec::new(), Vec::new());
        for program in covering {
            if !matches!(program.state(Timestamp::now()), (ProgramState::Exited(_), _)) {
                live.push(program);
            } else if has_workload(shared, &program.takeover).await? {
                exited.push(program);
            }
        }
        // The first one counts, if a container was taken over both through its pod and through its workload.
        live.extend(exited);
        Ok(live)
    }
}

async fn has_workload(shared: &ControllerContext, takeover: &Takeover) -> Result<bool, Status> {
    let lister = match takeover.kind.as_str() {
        "Deployment" => shared.lister("apps", "deployments"),
        "StatefulSet" => shared.lister("apps", "statefulsets"),
        "DaemonSet" => shared.lister("apps", "daemonsets"),
        "ReplicaSet" => shared.lister("apps", "replicasets"),
        _ => shared.lister("", "pods"),
    };
    let key = Key { namespace: takeover.namespace.as_str().into(), name: takeover.name.as_str().into() };
    Ok(cached(lister, &key).await?.is_some_and(|workload| Meta::of(&workload).uid() == takeover.uid))
}

impl<'a> Step<'a> {
    pub(super) fn program_in(&self, status: &Value) -> Option<&'a Program> {
        self.programs.iter().find(|program| program.takeover.container == name(status))
    }

    /// Returns a program's state and message, and asks for a step at the end of its Lease.
    fn observe(&mut self, program: &'a Program) -> (ProgramState, &'a str) {
        let left = SystemTime::from(program.expires).duration_since(self.clock.now.into());
        self.report.is_over(left.unwrap_or_default(), Duration::ZERO);
        program.state(self.clock.now)
    }

    /// Makes a container's status say what its program does.
    pub(super) fn follow(&mut self, program: &'a Program, container: &Value, status: &mut Value, lacks_image: bool) {
        let (takeover, (state, message)) = (&*program.takeover, self.observe(program));
        let is_served = takeover.pods.iter().any(|uid| uid == Meta::of(self.pod).uid());
        let has_exited = matches!(state, ProgramState::Exited(_));
        if is(status, "waiting") {
            if self.is_blocked(container, status, lacks_image) {
                return;
            }
            let has_run = status.str_at(&["containerID"]) == Some(takeover.id.as_str());
            if is_served && !(has_exited && has_run) {
                self.start(container, status);
            } else {
                wait(status, Takeover::WAITING, "run-as has not started its program for this pod".to_owned());
            }
        }
        if is(status, "running") {
            if is_served {
                status.set(&["containerID"], takeover.id.as_str());
                status.set(&["image"], container.get("image").cloned());
            }
            status.set(&["started"], is_served && state != ProgramState::Starting);
            status.set(&["ready"], is_served && state == ProgramState::Ready);
            grant_resources(container, status);
            if let ProgramState::Exited(code) = state {
                self.terminate(status, code);
                status.set(&["state", "terminated", "message"], message);
                if self.restarts(container, code) {
                    retire(status);
                }
            } else if is_served && !message.is_empty() {
                self.report.warnings.push(("Unhealthy", message.to_owned()));
            }
        }
        if has_exited && is(status, "waiting") {
            let lease = format!("{}/{}", Takeover::NAMESPACE, takeover.lease_name());
            let message = format!("{message}; start run-as again, or delete the Lease {lease}");
            wait(status, CRASH_LOOP, message.clone());
            self.report.warnings.push(("BackOff", message));
        }
    }

    /// Returns whether a program still runs in this pod, which must then not end.
    pub(super) fn awaits_program(&mut self) -> bool {
        let (programs, uid) = (self.programs, Meta::of(self.pod).uid());
        let mut own = programs.iter().filter(|program| program.takeover.own_pod == uid);
        own.any(|program| !matches!(self.observe(program), (ProgramState::Exited(_), _)))
    }

    /// Returns the code with which a container's program has exited in this pod.
    pub(super) fn program_exit_code(&self, status: &Value) -> Option<u8> {
        let program = self.program_in(status)?;
        match (&program.takeover.stopped, program.state(self.clock.now)) {
            (Some((pod, code)), _) if pod == Meta::of(self.pod).uid() => Some(*code),
            (_, (ProgramState::Exited(code), _)) => Some(code),
            _ => None,
        }
    }
}
