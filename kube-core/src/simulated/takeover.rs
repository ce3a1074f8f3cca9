//! The Lease through which `run-as` takes over a workload's container, and tells the simulated kubelets of its program.
//!
//! It is for the workload and not for a pod, so a kubelet knows of it before it starts a new pod.

use apimachinery::{
    Value,
    codec::json,
    fields::items,
    meta::{Meta, TimeForm, Timestamp},
    object,
};
use aws_lc_rs::digest::{SHA256, digest};

const ANNOTATION: &str = "simulation.test/program";

/// The container that a local program stands in for, and what the program does.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Takeover {
    /// The workload's namespace.
    pub namespace: String,
    /// The workload's kind, such as `Deployment`.
    pub kind: String,
    /// The workload's name.
    pub name: String,
    /// The workload's UID. Once the program has exited, a new workload of that name is not affected.
    pub uid: String,
    /// The container's name.
    pub container: String,
    /// The `containerID` of the program's latest start, which also names its log.
    pub id: String,
    /// The UID of the pod whose deletion must wait for the program.
    pub own_pod: String,
    /// The UIDs of the pods that the program answers for. The workload's others wait.
    pub pods: Vec<String>,
    /// What the program does.
    pub state: ProgramState,
    /// Why a probe fails, or why the program has exited.
    pub message: String,
    /// The UID of the pod in which the program was last stopped, and its exit code there.
    pub stopped: Option<(String, u8)>,
}

/// What a local program does.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ProgramState {
    /// It does not run yet, or has not passed its startup probe.
    #[default]
    Starting,
    /// It runs, but must get no traffic.
    Unready,
    /// It passes its probes.
    Ready,
    /// It has ended for good, with this code.
    Exited(u8),
}

impl Takeover {
    /// The namespace of the Leases, in which a workload's own users cannot write.
    pub const NAMESPACE: &str = "kube-system";
    /// The label of the Leases.
    pub const LABEL: &str = "simulation.test/run-as";
    /// The time without a renewal after which the program counts as killed.
    pub const LEASE_SECONDS: i64 = 15;
    /// The reason for which a container waits when it lacks nothing but the program.
    pub const WAITING: &str = "WaitingForLocalProgram";

    /// Returns whether a pod belongs to the workload. A chart's other pods often match its selector too.
    pub fn covers(&self, pod: &Value) -> bool {
        let meta = Meta::of(pod);
        let is_controlled_by = |kind: &str, name: &str| {
            meta.controller().is_some_and(|owner| (owner.kind(), owner.name()) == (kind, name))
        };
        let hash = pod.str_at(&["metadata", "labels", "pod-template-hash"]).unwrap_or_default();
        meta.namespace() == self.namespace
            && match self.kind.as_str() {
                "Pod" => meta.name() == self.name,
                "Deployment" => is_controlled_by("ReplicaSet", &format!("{}-{hash}", self.name)),
                kind => is_controlled_by(kind, &self.name),
            }
    }

    /// Returns the name of the container's Lease.
    pub fn lease_name(&self) -> String {
        let hash = digest(&SHA256, format!("{}/{}", self.kind, self.name).as_bytes());
        let hash = hash.as_ref()[..6].iter().fold(0, |all, byte| (all << 8) | u64::from(*byte));
        format!("run-as.{}.{}.{hash:x}", self.namespace, self.container)
    }

    /// Returns the Lease, as renewed now.
    pub fn to_lease(&self, holder: &str) -> Value {
        let (state, exit_code) = match self.state {
            ProgramState::Starting => ("Starting", None),
            ProgramState::Unready => ("Unready", None),
            ProgramState::Ready => ("Ready", None),
            ProgramState::Exited(code) => ("Exited", Some(i32::from(code))),
        };
        let Takeover { namespace, kind, name, uid, container, id, own_pod, pods, message, stopped, .. } = self.clone();
        let (stopped_pod, stopped_code) = stopped.unzip();
        let record = object! {
            "namespace" => namespace, "kind" => kind, "name" => name, "uid" => uid, "container" => container,
            "id" => id, "ownPod" => own_pod, "pods" => pods, "state" => state, "message" => message,
            "exitCode" => exit_code, "stoppedPod" => stopped_pod, "stoppedCode" => stopped_code.map(i32::from),
        };
        let metadata = object! {
            "name" => self.lease_name(), "labels" => object! { Self::LABEL => "true" },
            "annotations" => object! { ANNOTATION => String::from_utf8_lossy(&json::encode(&record)).into_owned() },
        };
        let spec = object! {
            "holderIdentity" => holder, "leaseDurationSeconds" => Self::LEASE_SECONDS,
            "renewTime" => Timestamp::now().text(TimeForm::Micros),
        };
        object! { "metadata" => metadata, "spec" => spec }
    }

    /// Reads such a Lease. Also returns when it was renewed.
    pub fn from_lease(lease: &Value) -> Option<(Self, Timestamp)> {
        let record = json::decode(Meta::of(lease).annotation(ANNOTATION)?.as_bytes()).ok()?;
        let text = |name: &str| record.str_at(&[name]).map(str::to_owned);
        let code = |name: &str| u8::try_from(record.get(name)?.as_i64()?).ok();
        let takeover = Takeover {
            namespace: text("namespace")?,
            kind: text("kind")?,
            name: text("name")?,
            uid: text("uid")?,
            container: text("container")?,
            id: text("id")?,
            own_pod: text("ownPod")?,
            pods: items(&record, &["pods"]).iter().filter_map(Value::as_str).map(str::to_owned).collect(),
            state: match text("state").as_deref() {
                Some("Starting") => ProgramState::Starting,
                Some("Unready") => ProgramState::Unready,
                Some("Ready") => ProgramState::Ready,
                _ => ProgramState::Exited(code("exitCode")?),
            },
            message: text("message")?,
            stopped: text("stoppedPod").zip(code("stoppedCode")),
        };
        Some((takeover, Timestamp::parse(lease.str_at(&["spec", "renewTime"])?, TimeForm::Micros).ok()?))
    }
}
