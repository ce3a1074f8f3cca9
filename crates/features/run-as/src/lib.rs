//! `kube-apiserver run-as`: runs a local program in the place of a workload on simulated nodes.
//!
//! It is a client of the cluster that does a kubelet's work for one container, and listens on nothing. `life` is the
//! state machine, which `supervisor` drives. `workload` chooses the pod, and `environment` and `volumes` give the
//! program what the container would get. The cluster learns its state from `lease`, its ports from `traffic`, and its
//! log from `output`.

mod api;
mod descendants;
mod directory;
mod environment;
mod lease;
mod life;
mod mounts;
mod options;
mod output;
mod probe;
mod process;
mod progress;
mod service_links;
mod supervisor;
mod terminal;
mod traffic;
mod volumes;
mod workload;

pub use options::RunAs;
pub use progress::Progress;
pub use supervisor::{exit_code, run, run_in_context};
