//! Validates what devices need of their node: its own resources, and the kubelet's calls to the driver.

use apimachinery::compatibility::Change;

use super::names;
use crate::{
    groups::core::pods::claimed::{overhead, resource_name},
    validation::{Errors, Field},
};

/// Validates how much of the node's CPU, memory and huge pages a device takes.
pub(super) fn allocatable_resources(device: &Field<'_>, errors: &mut Errors) {
    device.at("nodeAllocatableResources").each_key(|name, resource| {
        resource_name(&resource, name, errors);
        mapping(&resource.at("mapping"), &device.at("capacity"), errors);
        if resource.at("overhead").is_set() {
            overhead(&resource.at("overhead"), errors);
        } else if !resource.at("mapping").is_set() {
            resource.required("at least one of mapping or overhead must be set", errors);
        }
    });
}

fn mapping(mapping: &Field<'_>, capacity: &Field<'_>, errors: &mut Errors) {
    let (key, multiplier) = (mapping.at("capacityKey"), mapping.at("capacityMultiplier"));
    if key.is_set() {
        capacity_key(&key, capacity, errors);
        if !multiplier.is_set() {
            multiplier.required("capacityMultiplier is required when capacityKey is set", errors);
        }
        positive(&multiplier, errors);
    }
    positive(&mapping.at("deviceMultiplier"), errors);
    if multiplier.is_set() && !key.is_set() {
        key.required("capacityKey is required when capacityMultiplier is set", errors);
    }
}

/// Checks that a key, if set, names one of the device's capacities.
pub(super) fn capacity_key(key: &Field<'_>, capacity: &Field<'_>, errors: &mut Errors) {
    if !key.is_set() {
        return;
    }
    if key.is_empty() {
        return key.invalid("capacityKey must not be an empty string", errors);
    }

    let found = errors.len();
    if errors.enabled(Change::ValidatedCapacityNames) {
        names::qualified(key, key.text(), errors);
    }
    if errors.len() == found && !capacity.key(key.text()).is_set() {
        key.not_found(errors);
    }
}

/// Checks that a multiplier, if set, is positive.
pub(super) fn positive(multiplier: &Field<'_>, errors: &mut Errors) {
    if multiplier.is_set() && multiplier.quantity().sign() <= 0 {
        multiplier.invalid_as(multiplier.quantity_text(), "must be positive", errors);
    }
}

/// Checks that the kubelet would not unprepare what it never prepared.
pub(super) fn skipped_operations(holder: &Field<'_>, errors: &mut Errors) {
    let skipped = holder.at("skipNodeOperations");
    let skips = |operation: &str| skipped.items().iter().any(|item| item.as_str() == Some(operation));
    if skips("NodePrepareResources") && !skips("NodeUnprepareResources") && !skips("*") {
        skipped.invalid("NodePrepareResources cannot be skipped unless NodeUnprepareResources is also skipped", errors);
    }
}
