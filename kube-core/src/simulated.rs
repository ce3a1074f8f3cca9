//! What this crate shares with the simulation of nodes (`--simulate-nodes`). It is not a supported interface.

pub use crate::{
    groups::core::pods::{
        conditions::{get as condition, put as put_condition},
        resources::{amounts_in, pod_requests},
    },
    subresources::connect::simulated::{NODE_PREFIX, is_simulated, node_number, provider_id},
};
