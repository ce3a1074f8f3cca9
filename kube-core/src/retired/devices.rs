//! Converts claims and slices from `resource.k8s.io/v1beta1`, where a request's fields are inline, and a device's are
//! nested in `basic`. The releases that still serve that version use the same code.

use apimachinery::{Map, Value};

use crate::defaults::{each, within};

/// The members of a request for exactly one kind of device.
const REQUEST: [&str; 8] = [
    "adminAccess",
    "allocationMode",
    "capacity",
    "count",
    "derivedAttributes",
    "deviceClassName",
    "selectors",
    "tolerations",
];

/// Gives a claim, a claim template or a slice the shape of v1.
pub(crate) fn from_v1beta1(object: &mut Value) {
    each_request(object, |request| {
        let mut exactly = Map::default();
        for name in REQUEST {
            let said = request.remove(name).filter(|value| !is_unsaid(name, value));
            said.into_iter().for_each(|value| drop(exactly.insert(name, value)));
        }
        if !exactly.is_empty() {
            if !exactly.contains_key("deviceClassName") {
                exactly.insert("deviceClassName", "");
            }
            request.insert("exactly", exactly);
        }
    });
    each_device(object, |device| {
        if let Some(Value::Object(basic)) = device.remove("basic") {
            device.extend(basic.into_entries());
        }
    });
}

/// Returns whether a request member has its unset value. `adminAccess` distinguishes false from unset.
fn is_unsaid(name: &str, value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::String(text) => text.is_empty(),
        Value::Int(number) => *number == 0 && name == "count",
        _ => false,
    }
}

/// Visits each request of a claim or claim template.
pub(crate) fn each_request(object: &mut Value, mut rule: impl FnMut(&mut Map)) {
    let mut of_spec = |spec: &mut Value| {
        within(spec, "devices", |devices| {
            each(devices, "requests", |request| request.as_object_mut().into_iter().for_each(&mut rule));
        });
    };
    match object.str_at(&["kind"]) {
        Some("ResourceClaim") => within(object, "spec", of_spec),
        Some("ResourceClaimTemplate") => within(object, "spec", |spec| within(spec, "spec", &mut of_spec)),
        _ => {}
    }
}

/// Visits each device of a slice.
pub(crate) fn each_device(object: &mut Value, mut rule: impl FnMut(&mut Map)) {
    if object.str_at(&["kind"]) == Some("ResourceSlice") {
        within(object, "spec", |spec| {
            each(spec, "devices", |device| device.as_object_mut().into_iter().for_each(&mut rule));
        });
    }
}
