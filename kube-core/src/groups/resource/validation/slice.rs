//! Validates ResourceSlices: a driver's devices and their shared counters.

use std::collections::HashMap;

use apimachinery::{
    Value,
    compatibility::Change,
    meta::{field_error::FieldError, go_text, names as rules},
};
use registry::resource::WriteContext;

use super::{attributes, capacity, named, names, node, taints};
use crate::{
    groups::core::pods::validation::{internal::shown, node_selector},
    validation::{Errors, Field, is_native},
};

const MAX_DEVICES: usize = 128;
/// Maximum number of devices when they have taints or consume counters.
const MAX_ELABORATE_DEVICES: usize = 64;
const MAX_ATTRIBUTES: usize = 32;
const MAX_VALUES: usize = 48;
const MAX_COUNTER_SETS: usize = 8;
const MAX_CONSUMPTIONS: usize = 2;
const MAX_COUNTERS: usize = 32;

/// Warns about uppercase letters in the driver name.
pub(in crate::groups::resource) fn slice_warnings(slice: &Value) -> Vec<String> {
    let driver = slice.str_at(&["spec", "driver"]).unwrap_or_default();
    let warned = driver.chars().any(char::is_uppercase);
    let text = || {
        let quoted = go_text::quote(driver);
        format!("spec.driver: driver names should be lowercase; {quoted} contains uppercase characters")
    };
    warned.then(text).into_iter().collect()
}

/// Validates a slice.
pub(in crate::groups::resource) fn slice(_cx: &WriteContext<'_>, slice: &Field<'_>, errors: &mut Errors) {
    spec(&slice.at("spec"), None, errors);
}

/// Validates a slice update.
pub(in crate::groups::resource) fn slice_update(
    _cx: &WriteContext<'_>,
    new: &Field<'_>,
    old: &Field<'_>,
    errors: &mut Errors,
) {
    spec(&new.at("spec"), Some(&old.at("spec")), errors);
}

fn spec(spec: &Field<'_>, old: Option<&Field<'_>>, errors: &mut Errors) {
    names::driver(&spec.at("driver"), errors);
    pool(&spec.at("pool"), errors);
    if let Some(old) = old {
        spec.at("pool").at("name").immutable(&old.at("pool").at("name"), errors);
        spec.at("driver").immutable(&old.at("driver"), errors);
        let (name, before) = (spec.at("nodeName"), old.at("nodeName"));
        if name.value() != before.value() {
            name.invalid("field is immutable", errors);
        }
    }
    nodes(spec, errors);
    let (counters, devices) = (spec.at("sharedCounters"), spec.at("devices"));
    if counters.is_set() && devices.is_set() {
        spec.invalid_as("", "only one of `sharedCounters` or `devices` is allowed", errors);
    }
    let has = |member: &str| devices.items().iter().any(|d| !Field::root(d).at(member).is_empty());
    let elaborate = has("taints") || has("consumesCounters") || devices.items().iter().any(attributes::has_lists);
    let most = if elaborate { MAX_ELABORATE_DEVICES } else { MAX_DEVICES };
    if errors.enabled(Change::ToleratedDeviceLists) {
        changed_lists(spec, old, most, errors);
    } else {
        all_lists(spec, old, most, errors);
    }

    let partition_type = spec.at("partitionTypeAttribute");
    if partition_type.is_set() && !has("consumesCounters") {
        partition_type.invalid("may only be set on a slice which declares devices that consume counters", errors);
    } else if partition_type.is_set() && devices.len() <= most {
        partition_types(spec, &partition_type, errors);
    }
    node::skipped_operations(spec, errors);
}

/// Validates the list of devices and the list of counters, unless an update leaves that list as it is.
fn changed_lists(spec: &Field<'_>, old: Option<&Field<'_>>, most_devices: usize, errors: &mut Errors) {
    let is_changed = |member: &str| old.is_none_or(|old| !spec.at(member).same(&old.at(member)));
    let devices = spec.at("devices");
    let has_new_devices = is_changed("devices");
    if has_new_devices {
        let rule = |device: Field<'_>, errors: &mut Errors| {
            device_properties(&device, None, errors);
            device_needs(&device, errors);
        };
        named(&devices, most_devices, "name", rule, errors);
    }

    if has_new_devices || is_changed("perDeviceNodeSelection") {
        let by_device = spec.at("perDeviceNodeSelection").is_true();
        devices.each(|device| device_nodes(&device, by_device, errors));
    }

    if is_changed("sharedCounters") {
        shared_counters(spec, errors);
    }
}

/// Validates all devices and counters. Only some members of a device pass because they are unchanged.
fn all_lists(spec: &Field<'_>, old: Option<&Field<'_>>, most_devices: usize, errors: &mut Errors) {
    let by_device = spec.at("perDeviceNodeSelection").is_true();
    let before = old.map(|old| by_name(old.value())).unwrap_or_default();
    let rule = |device: Field<'_>, errors: &mut Errors| {
        device_properties(&device, before.get(device.at("name").text()).copied(), errors);
        device_nodes(&device, by_device, errors);
        device_needs(&device, errors);
    };
    named(&spec.at("devices"), most_devices, "name", rule, errors);
    shared_counters(spec, errors);
}

fn shared_counters(spec: &Field<'_>, errors: &mut Errors) {
    let set = |set: Field<'_>, errors: &mut Errors| counter_set(&set, "name", errors);
    named(&spec.at("sharedCounters"), MAX_COUNTER_SETS, "name", set, errors);
}

/// Checks that each device that consumes counters has the attribute that names its type of partition.
fn partition_types(spec: &Field<'_>, name: &Field<'_>, errors: &mut Errors) {
    // The declared rules report a malformed name.
    let mut malformed = errors.afresh();
    names::fully_qualified(name, &mut malformed);
    let name = name.text();
    let in_own_domain = name.strip_prefix(spec.at("driver").text()).and_then(|rest| rest.strip_prefix('/'));
    spec.at("devices").each(|device| {
        let attributes = device.at("attributes");
        let place = attributes.key(name);
        match attributes.value().get(name).or_else(|| attributes.value().get(in_own_domain?)) {
            _ if malformed.len() > 0 || device.at("consumesCounters").is_empty() => {}
            None => {
                let detail =
                    "device consumes counters and `partitionTypeAttribute` names this attribute, so it must be set";
                place.required(detail, errors);
            }
            Some(value) if value.str_at(&["string"]).is_none() => {
                let detail = "must be a string value because `partitionTypeAttribute` names this attribute";
                place.invalid_as(shown("DeviceAttribute", value), detail, errors);
            }
            Some(_) => {}
        }
    });
}

fn by_name(spec: &Value) -> HashMap<&str, &Value> {
    let devices = spec.get("devices").and_then(Value::as_array).unwrap_or_default();
    // If devices share a name, the first one wins.
    devices.iter().rev().map(|d| (d.str_at(&["name"]).unwrap_or_default(), d)).collect()
}

fn pool(pool: &Field<'_>, errors: &mut Errors) {
    names::pool(&pool.at("name"), errors);
    let (count, generation) = (pool.at("resourceSliceCount"), pool.at("generation"));
    if count.int_or_zero() <= 0 {
        count.invalid_as(count.int_or_zero(), "must be greater than zero", errors);
    }
    if generation.int_or_zero() < 0 {
        generation.invalid("must be greater than or equal to zero", errors);
    }
}

/// Validates the node selection fields and returns those that are set.
fn selection(holder: &Field<'_>, empty_name: &str, flags: &[&'static str], errors: &mut Errors) -> Vec<&'static str> {
    let mut set = Vec::new();
    let name = holder.at("nodeName");
    if name.is_set() && name.is_empty() {
        name.invalid(empty_name, errors);
    } else if name.is_set() {
        set.push("nodeName");
        name.check(rules::dns1123_subdomain, errors);
    }
    let selector = holder.at("nodeSelector");
    if selector.is_set() {
        set.push("nodeSelector");
        node_selector(&selector, &|| false, errors);
        let terms = selector.at("nodeSelectorTerms");
        let is_of_slice = flags.len() > 1;
        if (is_of_slice || errors.enabled(Change::SingleDeviceNodeTerm)) && terms.len() != 1 {
            let value = shown("[]NodeSelectorTerm", terms.value());
            terms.invalid_as(value, "must have exactly one node selector term", errors);
        }
    }
    for flag in flags {
        let value = holder.at(flag);
        if value.is_true() {
            set.push(flag);
        } else if value.is_set() {
            value.invalid("must be either unset or set to true", errors);
        }
    }
    set
}

fn set_of(members: &[&str]) -> String {
    let quoted: Vec<String> = members.iter().map(|member| format!("`{member}`")).collect();
    format!("{{{}}}", quoted.join(", "))
}

fn nodes(spec: &Field<'_>, errors: &mut Errors) {
    let empty = "must be either unset or set to a non-empty string";
    let set = selection(spec, empty, &["allNodes", "perDeviceNodeSelection"], errors);
    let one = "exactly one of `nodeName`, `nodeSelector`, `allNodes`, `perDeviceNodeSelection` is required";
    match set.len() {
        0 => spec.required(one, errors),
        1 => {}
        _ => spec.invalid_as(set_of(&set), format!("{one}, but multiple fields are set"), errors),
    }
}

/// Validates a device's name, attributes, capacity, taints and counters.
fn device_properties(device: &Field<'_>, old: Option<&Value>, errors: &mut Errors) {
    names::label(&device.at("name"), errors);
    let attributes = device.at("attributes");
    let total = attributes.len() + device.at("capacity").len();
    if total > MAX_ATTRIBUTES {
        let detail = format!("the total number of attributes and capacities must not exceed {MAX_ATTRIBUTES}");
        device.invalid_as(total as i64, detail, errors);
    }
    let values = attributes::count(&attributes);
    if values > MAX_VALUES {
        let detail = format!("the total number of attribute values must not exceed {MAX_VALUES}");
        device.invalid_as(values as i64, detail, errors);
    }
    attributes::entries(&attributes, attributes::attribute, errors);
    let keeps_capacity = |old: &Value| device.at("capacity").same(&Field::root(old).at("capacity"));
    if !(errors.enabled(Change::ToleratedDeviceCapacity) && old.is_some_and(keeps_capacity)) {
        capacity::capacity(device, errors);
    }
    taints::taints(&device.at("taints"), old, errors);
    let consumption = |set: Field<'_>, errors: &mut Errors| counter_set(&set, "counterSet", errors);
    named(&device.at("consumesCounters"), MAX_CONSUMPTIONS, "counterSet", consumption, errors);
}

/// Validates what a device waits for, and what it takes from its node.
fn device_needs(device: &Field<'_>, errors: &mut Errors) {
    taints::binding_conditions(device, errors);
    node_allocatable_mappings(device, errors);
    node::allocatable_resources(device, errors);
}

/// Validates how a device maps to the node's own resources. The multiplier is defaulted, so a mapping is never empty.
fn node_allocatable_mappings(device: &Field<'_>, errors: &mut Errors) {
    device.at("nodeAllocatableResourceMappings").each_key(|resource, mapping| {
        if !is_native(resource) {
            mapping.invalid_as(resource, "must be a node allocatable resource name", errors);
        }
        node::positive(&mapping.at("allocationMultiplier"), errors);
        node::capacity_key(&mapping.at("capacityKey"), &device.at("capacity"), errors);
    });
}

fn device_nodes(device: &Field<'_>, by_device: bool, errors: &mut Errors) {
    if !by_device {
        if ["nodeName", "nodeSelector", "allNodes"].iter().any(|member| device.at(member).is_set()) {
            let detail = "`nodeName`, `nodeSelector` and `allNodes` can only be set if `perDeviceNodeSelection` is set to \
                          true in the ResourceSlice spec";
            device.invalid_as(Value::Null, detail, errors);
        }
        return;
    }
    let set = selection(device, "must not be empty", &["allNodes"], errors);
    let one = "exactly one of `nodeName`, `nodeSelector`, or `allNodes` is required when `perDeviceNodeSelection` is set to \
               true in the ResourceSlice spec";
    match set.len() {
        0 => device.required(one, errors),
        1 => {}
        _ => device.invalid_as(set_of(&set), one, errors),
    }
}

/// Validates a counter set whose name is in the member `name`.
fn counter_set(set: &Field<'_>, name: &str, errors: &mut Errors) {
    let name = set.at(name);
    if name.is_given(errors) {
        names::label(&name, errors);
    }
    let counters = set.at("counters");
    if counters.is_empty() {
        counters.required("", errors);
    } else if counters.len() > MAX_COUNTERS {
        errors.push(FieldError::too_many(counters, counters.len(), MAX_COUNTERS));
    } else {
        for key in counters.keys() {
            let key = Value::from(key);
            names::label(&counters.with(&key), errors);
        }
    }
}
