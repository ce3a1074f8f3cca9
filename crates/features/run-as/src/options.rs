//! What to run, and in whose place.

use std::{
    collections::{BTreeMap, BTreeSet},
    ffi::OsString,
};

/// A local program, and the workload whose place it takes.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct RunAs {
    /// Such as `deployment/operator`. The other kinds are `statefulset`, `daemonset`, `replicaset` and `pod`.
    pub workload: String,
    /// The workload's namespace. If it is empty, it is that of the kubeconfig's context.
    pub namespace: String,
    /// The program and its arguments, in which `$(POD_ROOT)` stands for the directory with the volumes, and `$(NAME)`
    /// for a variable of the container.
    pub command: Vec<OsString>,
    /// The container. The default is the one that kubectl would choose.
    pub container: Option<String>,
    /// The local ports that the program listens on instead of the container's, by the container's.
    pub ports: BTreeMap<u16, u16>,
    /// Whether the program sees the volumes at their real paths, which needs Linux's user namespaces.
    pub mount: bool,
    /// The names of the volumes at whose paths the program may read and change this machine's own files.
    pub host_volumes: BTreeSet<String>,
    /// Whether the program shares the caller's standard input and process group, as a debugger must.
    pub interactive: bool,
    /// Whether no probe ends the program, and its output goes straight to the caller's and not into the pod's log.
    pub debugger: bool,
}

impl RunAs {
    /// Describes a run with the default settings.
    pub fn new(workload: &str, namespace: &str, command: impl IntoIterator<Item = impl Into<OsString>>) -> Self {
        RunAs {
            workload: workload.to_owned(),
            namespace: namespace.to_owned(),
            command: command.into_iter().map(Into::into).collect(),
            container: None,
            ports: BTreeMap::new(),
            mount: false,
            host_volumes: BTreeSet::new(),
            interactive: false,
            debugger: false,
        }
    }

    pub(crate) fn local_port(&self, port: u16) -> u16 {
        self.ports.get(&port).copied().unwrap_or(port)
    }
}
