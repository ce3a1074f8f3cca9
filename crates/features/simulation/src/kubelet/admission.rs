//! A kubelet's admission, which fails a new pod for good: for its sysctls, its operating system, or a node that it
//! does not fit.

use std::{collections::HashMap, sync::Arc, time::Duration};

use apimachinery::{Str, Value, fields::items, go_text::quote, meta::Meta};
use controllers::framework::objects::Key;
use kube_core::simulated::condition;
use registry::Lister;
use storage::cache::Object;
use tokio::time::Instant;

use super::spec::name;
use crate::{
    controller::{is_final, objects_on, part},
    scheduler::{Load, Node, SCHEDULER_NAME, Shape, misfit},
};

const OS_LABEL: &str = "kubernetes.io/os";
/// What a kubelet allows without `--allowed-unsafe-sysctls`.
const SAFE_SYSCTLS: [&str; 12] = [
    "kernel.shm_rmid_forced",
    "net.ipv4.ip_local_port_range",
    "net.ipv4.ip_local_reserved_ports",
    "net.ipv4.ip_unprivileged_port_start",
    "net.ipv4.ping_group_range",
    "net.ipv4.tcp_fin_timeout",
    "net.ipv4.tcp_keepalive_intvl",
    "net.ipv4.tcp_keepalive_probes",
    "net.ipv4.tcp_keepalive_time",
    "net.ipv4.tcp_rmem",
    "net.ipv4.tcp_syncookies",
    "net.ipv4.tcp_wmem",
];
const MAX_DELAY: Duration = Duration::from_secs(300);

/// A reason and a message.
type Rejection = (String, String);

#[derive(Default)]
pub(super) struct Admission {
    /// What has been read of the neighbors of unscheduled pods, so that each version is decoded once.
    neighbors: HashMap<Key, Arc<Neighbor>>,
    /// The first and the last rejection of each controller's pods, by its UID.
    rejections: HashMap<Str, (Instant, Instant)>,
}

struct Neighbor {
    revision: u64,
    /// Its place in the line for room: zero if it has room, and otherwise the revision that created it.
    turn: u64,
    /// `None` if it has ended or is to be rejected anyway.
    shape: Option<Shape>,
}

/// Returns whether a pod has yet to be admitted.
pub(super) fn is_new(pod: &Value) -> bool {
    pod.at(&["status", "startTime"]).is_none() && !is_final(pod.str_at(&["status", "phase"]))
}

/// The default scheduler has made the same checks, and repeating them could only lose a race.
fn is_scheduled(pod: &Value) -> bool {
    pod.str_at(&["spec", "schedulerName"]) == Some(SCHEDULER_NAME) && condition(pod, "PodScheduled").is_some()
}

impl Admission {
    pub(super) fn rejection(
        &mut self,
        pods: &Lister,
        object: &Object,
        pod: &Value,
        node: &Object,
    ) -> Option<Rejection> {
        if let Some((reason, message)) = unsupported(pod, node) {
            return Some((reason.to_owned(), message));
        }
        if is_scheduled(pod) {
            return None;
        }
        let others = objects_on(pods, node.name()).into_iter().filter(|other| Key::of(other) != Key::of(object));
        let mut ahead: Vec<_> = others.map(|other| self.neighbor(&other, node)).collect();
        // The outcome must not depend on which worker comes first, so the line is replayed.
        ahead.retain(|other| other.turn < object.create_revision());
        ahead.sort_by_key(|other| other.turn);
        let (node, mut load) = (Node::of(&part(node, &[]), node.labels()), Load::default());
        for other in ahead {
            if let Some(shape) = &other.shape
                && (other.turn == 0 || misfit(shape, &node, &load).is_none())
            {
                load.count(shape, 1);
            }
        }
        misfit(&Shape::of(pod, object.labels()), &node, &load)
    }

    fn neighbor(&mut self, object: &Object, node: &Object) -> Arc<Neighbor> {
        let (key, revision) = (Key::of(object), object.revision());
        if let Some(known) = self.neighbors.get(&key).filter(|known| known.revision == revision) {
            return known.clone();
        }
        let pod = part(object, &[]);
        let turn = if is_new(&pod) && !is_scheduled(&pod) { object.create_revision() } else { 0 };
        let is_out = is_final(pod.str_at(&["status", "phase"])) || is_new(&pod) && unsupported(&pod, node).is_some();
        let neighbor =
            Arc::new(Neighbor { revision, turn, shape: (!is_out).then(|| Shape::of(&pod, object.labels())) });
        self.neighbors.insert(key, neighbor.clone());
        neighbor
    }

    pub(super) fn forget(&mut self, pod: &Key) {
        self.neighbors.remove(pod);
    }

    /// Returns when to reject a pod. Differs: a controller replaces it at once and has no rate limit here, so each
    /// replacement waits for as long as the rejections have lasted.
    pub(super) fn rejection_time(&mut self, pod: &Value) -> Instant {
        let now = Instant::now();
        let Some(owner) = Meta::of(pod).controller() else { return now };
        self.rejections.retain(|_, (_, last)| now.duration_since(*last) < MAX_DELAY);
        let (first, last) = self.rejections.entry(owner.uid().into()).or_insert((now, now));
        *last = now + now.duration_since(*first).min(MAX_DELAY);
        *last
    }
}

fn unsupported(pod: &Value, node: &Object) -> Option<(&'static str, String)> {
    let mut sysctls = items(pod, &["spec", "securityContext", "sysctls"]).iter().map(|sysctl| dotted(name(sysctl)));
    if let Some(name) = sysctls.find(|name| !SAFE_SYSCTLS.contains(&name.as_str())) {
        return Some(("SysctlForbidden", format!("forbidden sysctl: {} not allowlisted", quote(&name))));
    }
    let is_foreign = |os: &str| os != node.labels().get(OS_LABEL).unwrap_or("linux");
    if Meta::of(pod).label(OS_LABEL).is_some_and(is_foreign) {
        let message = format!("Failed to admit pod as the `{OS_LABEL}` label doesn't match node label");
        return Some(("PodOSSelectorNodeLabelDoesNotMatch", message));
    }
    let message = "Failed to admit pod as the OS field doesn't match node OS";
    is_foreign(pod.str_at(&["spec", "os", "name"])?).then(|| ("PodOSNotSupported", message.to_owned()))
}

/// If a sysctl's first separator is a slash, its slashes and dots have each other's meanings.
fn dotted(sysctl: &str) -> String {
    if sysctl.matches(['.', '/']).next() != Some("/") {
        return sysctl.to_owned();
    }
    Vec::from_iter(sysctl.split('/').map(|part| part.replace('.', "/"))).join(".")
}
