//! Pods.

mod affinity;
mod apparmor;
mod binding;
pub(crate) mod claimed;
pub(crate) mod conditions;
mod defaults;
mod ephemeral_containers;
mod eviction;
mod image;
pub(crate) mod image_volumes;
pub(crate) mod pod_network;
mod printer;
mod resize;
pub(crate) mod resources;
mod strategy;
pub(crate) mod template;
pub(crate) mod validation;
mod volume_path_conflicts;
mod volume_statuses;
pub(crate) mod volumes;
pub(crate) mod warnings;

pub(crate) use binding::Binding;
pub(crate) use defaults::template as template_defaults;
pub(crate) use eviction::Eviction;
pub(crate) use printer::table;
pub(crate) use resources::{
    Amounts, add, amounts_in, container_requests as requests, is_pod_level, pod_amounts, pod_limits, pod_requests,
    qos_class, raise,
};
pub(crate) use strategy::RULES;
pub(crate) use validation::validate_template;
