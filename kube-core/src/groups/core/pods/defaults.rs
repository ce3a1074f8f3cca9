//! Defaults of pods and of pod templates.

use apimachinery::{Str, Value, array, compatibility::Change, meta::MetaMut, object};

use super::{image, resources::is_limit_only, volumes};
use crate::defaults::{each, each_written, is_empty, is_written, number, part, pointer, round, set_all, text, within};

/// Applies defaults to a pod: those shared with templates and the pod-only ones.
pub(crate) fn pod(pod: &mut Value) {
    pod_with(pod, |spec| {
        super::resources::default_pod_huge_pages(spec);
        if !is_empty(spec.at(&["resources", "limits"])) {
            super::resources::default_pod_requests(spec);
        }
    });
}

/// Applies defaults to a pod. `pod_level` completes its own resources from its containers', before any are rounded.
pub(super) fn pod_with(pod: &mut Value, pod_level: fn(&mut Value)) {
    drop_forgotten_annotations(pod);
    let spec = part(pod, "spec");
    if is_written(spec) {
        spec_of_pod(spec, pod_level);
    }
    let status = part(pod, "status");
    addresses(status, "podIP", "podIPs");
    allocated(status);
    for list in ["containerStatuses", "initContainerStatuses", "ephemeralContainerStatuses"] {
        each_written(status, list, allocated);
    }
    each_written(status, super::claimed::extra::MEMBER, amounts);
}

fn spec_of_pod(spec: &mut Value, pod_level: fn(&mut Value)) {
    // Requests default to limits only on pods, so a template's limits can change independently of its requests.
    for list in ["containers", "initContainers"] {
        each_written(spec, list, |container| within(container, "resources", requests_from_limits));
    }
    pod_level(spec);
    pointer(spec, "enableServiceLinks", true);
    if spec.get("hostNetwork").and_then(Value::as_bool) == Some(true) {
        for list in ["containers", "initContainers"] {
            each(spec, list, |container| each(container, "ports", host_port));
        }
    }
    pod_spec(spec);
    // Templates get a warning instead.
    if spec.get("terminationGracePeriodSeconds").and_then(Value::as_i64).is_some_and(|seconds| seconds < 0) {
        spec.set(&["terminationGracePeriodSeconds"], 1);
    }
}

/// Defaults a container's requests to its limits.
fn requests_from_limits(resources: &mut Value) {
    let Some(limits) = resources.get("limits").and_then(Value::as_object) else { return };
    let needs_request = |name: &Str| {
        resources.at(&["requests", name.as_str()]).is_none()
            && !(is_limit_only(name) && Change::LimitOnlyResources.applies())
    };
    let missing = limits.iter().filter(|(name, _)| needs_request(name)).cloned().collect();
    set_all(resources, &["requests"], missing);
}

/// Rounds the amounts in the status of a pod or container.
fn allocated(status: &mut Value) {
    round(status, "allocatedResources");
    within(status, "resources", amounts);
}

/// Applies defaults to the pod template of any kind.
pub(crate) fn template(template: &mut Value) {
    drop_forgotten_annotations(template);
    within(template, "spec", |spec| {
        pod_spec(spec);
        drop_empty_overhead(spec);
    });
}

/// Drops an empty overhead, so that it is no change to a spec. Only the admission of a new pod tells it from none.
pub(super) fn drop_empty_overhead(spec: &mut Value) {
    if spec.get("overhead").is_some_and(|overhead| is_empty(Some(overhead))) {
        spec.remove_at(&["overhead"]);
    }
}

/// Legacy init container annotations, which old kubelets would act on.
const FORGOTTEN: [&str; 4] = [
    "pod.alpha.kubernetes.io/init-container-statuses",
    "pod.alpha.kubernetes.io/init-containers",
    "pod.beta.kubernetes.io/init-container-statuses",
    "pod.beta.kubernetes.io/init-containers",
];

fn drop_forgotten_annotations(object: &mut Value) {
    let Some(annotations) = object.at(&["metadata", "annotations"]).and_then(Value::as_object) else { return };
    if !FORGOTTEN.iter().any(|name| annotations.contains_key(name)) {
        return;
    }
    for name in FORGOTTEN {
        MetaMut::of(object).remove_annotation(name);
    }
}

/// Defaults the host port to the container port, for host networking.
fn host_port(port: &mut Value) {
    if let Some(number) = port.get("containerPort").and_then(Value::as_i64).filter(|p| *p != 0) {
        crate::defaults::number(port, "hostPort", number);
    }
}

fn pod_spec(spec: &mut Value) {
    text(spec, "dnsPolicy", "ClusterFirst");
    text(spec, "restartPolicy", "Always");
    pointer(spec, "securityContext", object! {});
    pointer(spec, "terminationGracePeriodSeconds", 30);
    text(spec, "schedulerName", "default-scheduler");
    service_account(spec);
    for list in ["containers", "initContainers", "ephemeralContainers"] {
        each_written(spec, list, container);
    }
    each_written(spec, "volumes", volumes::volume);
    round(spec, "overhead");
    within(spec, "resources", amounts);
}

/// Syncs the two service account fields. The legacy one applies if the new one is unset, and both are written.
pub(crate) fn service_account(spec: &mut Value) {
    let name = |spec: &Value, key: &str| spec.str_at(&[key]).filter(|s| !s.is_empty()).map(Str::from);
    let (new, old) = (name(spec, "serviceAccountName"), name(spec, "serviceAccount"));
    match (&new, &old) {
        (Some(name), _) if new != old => {
            spec.make_object().insert("serviceAccount", name);
        }
        (None, Some(name)) => {
            spec.make_object().insert("serviceAccountName", name);
        }
        _ => {}
    }
}

/// Syncs the singular address with the first list item. The singular field wins, because older clients set only that.
fn addresses(status: &mut Value, single: &str, list: &str) {
    let one = status.str_at(&[single]).filter(|s| !s.is_empty()).map(Str::from);
    let first = status.get(list).and_then(Value::as_array).and_then(|l| l.first()).and_then(|v| v.str_at(&["ip"]));
    match (one, first) {
        (Some(one), first) if first != Some(one.as_str()) => {
            status.make_object().insert(list, array![object! { "ip" => one }]);
        }
        (None, Some(first)) => {
            let first = Str::from(first);
            status.make_object().insert(single, first);
        }
        _ => {}
    }
}

fn container(container: &mut Value) {
    if is_empty(container.get("imagePullPolicy")) {
        let policy = image::pull_policy(container.str_at(&["image"]).unwrap_or_default());
        text(container, "imagePullPolicy", policy);
    }
    within(container, "resources", amounts);
    text(container, "terminationMessagePath", "/dev/termination-log");
    text(container, "terminationMessagePolicy", "File");
    each(container, "ports", |port| text(port, "protocol", "TCP"));
    each(container, "env", |env| {
        within(env, "valueFrom", |from| {
            within(from, "fieldRef", |field| text(field, "apiVersion", "v1"));
            within(from, "fileKeyRef", |file| pointer(file, "optional", false));
        });
    });
    for probe in ["livenessProbe", "readinessProbe", "startupProbe"] {
        within(container, probe, self::probe);
    }
    within(container, "lifecycle", |lifecycle| {
        for hook in ["postStart", "preStop"] {
            within(lifecycle, hook, |hook| within(hook, "httpGet", http_get));
        }
    });
}

fn probe(probe: &mut Value) {
    number(probe, "timeoutSeconds", 1);
    number(probe, "periodSeconds", 10);
    number(probe, "successThreshold", 1);
    number(probe, "failureThreshold", 3);
    within(probe, "httpGet", http_get);
    within(probe, "grpc", |grpc| pointer(grpc, "service", ""));
}

fn amounts(resources: &mut Value) {
    round(resources, "limits");
    round(resources, "requests");
}

fn http_get(action: &mut Value) {
    text(action, "path", "/");
    text(action, "scheme", "HTTP");
}

/// Defaults the protocol of a pod's HTTP probes and hooks. Templates have no such default.
pub(super) fn http_protocols(pod: &mut Value) {
    let handler = |handler: &mut Value| within(handler, "httpGet", |action| pointer(action, "protocol", "HTTP1"));
    for list in ["containers", "initContainers", "ephemeralContainers"] {
        each_written(part(pod, "spec"), list, |container| {
            for probe in ["livenessProbe", "readinessProbe", "startupProbe"] {
                within(container, probe, handler);
            }
            for hook in ["postStart", "preStop"] {
                within(container, "lifecycle", |lifecycle| within(lifecycle, hook, handler));
            }
        });
    }
}
