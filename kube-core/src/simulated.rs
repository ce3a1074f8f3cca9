//! What this crate shares with the simulation of nodes (`--simulate-nodes`). It is not a supported interface.

mod takeover;

pub use takeover::{ProgramState, Takeover};

pub use crate::{
    groups::core::pods::{
        conditions::{get as condition, put as put_condition},
        resources::{amounts_in, pod_requests},
    },
    subresources::connect::local_logs::LocalLogs,
    subresources::connect::local_ports::{LOCAL_PORTS_ADVICE, allow_local_ports, local_port, parse_local_ports},
    subresources::connect::simulated::{
        NODE_LABEL, NODE_PREFIX, has_simulated_containers, is_numbered, is_simulated, node_number, provider_id,
    },
};
