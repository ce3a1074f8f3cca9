//! `kube-apiserver run-as`: runs a local program in the place of a workload on simulated nodes.
//!
//! It is a client of the cluster that does a kubelet's work for one container. `workload` finds the pods, `environment`
//! and `volumes` give the program what the container would get, and `supervisor` reports its readiness and ports in
//! the pods' annotations, which the simulation reads.

mod api;
mod descendants;
mod environment;
mod mounts;
mod options;
mod probe;
mod process;
mod supervisor;
mod volumes;
mod workload;

pub use options::RunAs;
pub use supervisor::{Progress, run};
