//! Converts `resource.k8s.io/v1beta1` to and from v1. In v1beta1, a device request's fields are inline, and a device's
//! properties are nested in a separate field.

use apimachinery::{Str, Value};
use registry::resource::Conversion;

use crate::{
    conversion::renamed,
    retired::devices::{each_device, each_request, from_v1beta1},
};

/// Conversion to and from v1beta1.
pub(super) struct V1Beta1;

impl Conversion for V1Beta1 {
    fn from_storage(&self, object: Value) -> Value {
        let mut object = renamed(object, Str::new_static("resource.k8s.io/v1beta1"));
        each_request(&mut object, |request| {
            if let Some(Value::Object(exactly)) = request.remove("exactly") {
                request.extend(exactly.into_entries());
            }
            // Go always serializes this field.
            if !request.contains_key("deviceClassName") {
                request.insert("deviceClassName", "");
            }
        });
        each_device(&mut object, |device| {
            let name = device.remove("name");
            let basic = std::mem::take(device);
            name.into_iter().for_each(|name| drop(device.insert("name", name)));
            device.insert("basic", basic);
        });
        object
    }

    fn to_storage(&self, object: Value) -> Value {
        let mut object = renamed(object, Str::new_static("resource.k8s.io/v1"));
        from_v1beta1(&mut object);
        object
    }

    /// A request without a class gets no mode and no count.
    fn with_defaults(&self, mut object: Value, default: &dyn Fn(&mut Value)) -> Value {
        let mut sent = Vec::new();
        each_request(&mut object, |request| sent.push(request.clone()));
        let mut stored = self.to_storage(object);
        default(&mut stored);
        let (mut object, mut sent) = (self.from_storage(stored), sent.into_iter());
        each_request(&mut object, |request| {
            let has_class = request.get("deviceClassName").is_some_and(|class| class.as_str() != Some(""));
            if let Some(sent) = sent.next().filter(|_| !has_class) {
                request.retain(|name, _| !matches!(name, "allocationMode" | "count") || sent.contains_key(name));
            }
        });
        object
    }
}

/// Returns the path of a declared rule's error in the request's version, given its path in v1. The errors of
/// hand-written rules have v1's paths in every version.
pub(super) fn declared_path(version: &str, path: String) -> String {
    if version != "v1beta1" {
        return path;
    }
    match path.strip_prefix("spec.devices[").and_then(|rest| rest.split_once("].")) {
        Some((index, member)) => format!("spec.devices[{index}].basic.{member}"),
        None => path.replacen("].exactly.", "].", 1),
    }
}

#[cfg(test)]
mod tests {
    use apimachinery::codec::json;

    use super::*;

    fn check(beta: &str, v1: &str) {
        let read = |version: &str, text: &str| {
            let mut object = json::decode(text.as_bytes()).expect("JSON");
            object.set(&["apiVersion"], format!("resource.k8s.io/{version}"));
            object
        };
        let (beta, v1) = (read("v1beta1", beta), read("v1", v1));
        assert_eq!(V1Beta1.to_storage(beta.clone()), v1);
        assert_eq!(V1Beta1.from_storage(v1), beta);
    }

    #[test]
    fn a_request_for_one_kind_of_device_is_a_part_in_v1() {
        check(
            r#"{"kind":"ResourceClaim","spec":{"devices":{"requests":[{"name":"r","deviceClassName":"c","count":2},{"name":"f","deviceClassName":"","firstAvailable":[{"name":"a","deviceClassName":"c"}]}]}}}"#,
            r#"{"kind":"ResourceClaim","spec":{"devices":{"requests":[{"name":"r","exactly":{"deviceClassName":"c","count":2}},{"name":"f","firstAvailable":[{"name":"a","deviceClassName":"c"}]}]}}}"#,
        );
        check(
            r#"{"kind":"ResourceClaimTemplate","spec":{"spec":{"devices":{"requests":[{"name":"r","deviceClassName":"c","adminAccess":false}]}}}}"#,
            r#"{"kind":"ResourceClaimTemplate","spec":{"spec":{"devices":{"requests":[{"name":"r","exactly":{"deviceClassName":"c","adminAccess":false}}]}}}}"#,
        );
    }

    #[test]
    fn declared_errors_have_their_versions_paths() {
        for (v1, beta) in [
            ("spec.devices[10].taints[0].effect", "spec.devices[10].basic.taints[0].effect"),
            ("spec.spec.devices.requests[0].exactly.selectors", "spec.spec.devices.requests[0].selectors"),
            ("spec.devices.requests[0].firstAvailable[1]", "spec.devices.requests[0].firstAvailable[1]"),
        ] {
            assert_eq!(declared_path("v1beta1", v1.to_owned()), beta);
            assert_eq!(declared_path("v1beta2", v1.to_owned()), v1);
        }
    }

    #[test]
    fn what_a_device_has_is_a_part_in_v1beta1() {
        check(
            r#"{"kind":"ResourceSlice","spec":{"devices":[{"name":"d","basic":{"nodeName":"n"}},{"name":"e","basic":{}}]}}"#,
            r#"{"kind":"ResourceSlice","spec":{"devices":[{"name":"d","nodeName":"n"},{"name":"e"}]}}"#,
        );
    }
}
