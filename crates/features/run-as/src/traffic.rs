//! Leads the pods' ports to the program, and tells when their Services have followed.

use std::collections::BTreeSet;

use anyhow::Result;
use apimachinery::{
    Value,
    fields::{items, text},
    meta::{LabelSelector, Meta},
    object,
};
use http::Method;

use crate::{
    api::{Api, escaped},
    life::ProbeKind,
    options::RunAs,
    probe,
    workload::Container,
};

const ANNOTATION: &str = "simulation.test/local-ports";

/// Returns the Services that select a pod.
pub(crate) async fn services(api: &Api, pod: &Value) -> Result<Vec<Value>> {
    let mut all = items(&api.get(&api.collection("api/v1", "services")).await?, &["items"]).to_vec();
    all.retain(|service| {
        let selector = service.at(&["spec", "selector"]).and_then(Value::as_object).map(LabelSelector::from_labels);
        text(service, &["spec", "type"]) != "ExternalName" && selector.is_some_and(|it| it.matches_object(pod))
    });
    Ok(all)
}

/// Returns the annotation for the ports that the container declares, or that a probe, a Service or the caller names.
pub(crate) fn ports(container: &Container, services: &[Value], options: &RunAs) -> String {
    let declared = items(&container.spec, &["ports"]).iter().filter_map(|port| port.get("containerPort"));
    let probed = ProbeKind::ALL.into_iter().filter_map(|kind| probe::port_of(container.spec.get(kind.member())?));
    let targets = services
        .iter()
        .flat_map(|service| items(service, &["spec", "ports"]))
        .filter_map(|port| port.get("targetPort"));
    let mut ports: BTreeSet<u16> =
        declared.chain(probed).chain(targets).filter_map(|port| container.port(port)).collect();
    ports.extend(options.ports.keys());
    ports.into_iter().map(|port| format!("{port}={}", options.local_port(port))).collect::<Vec<_>>().join(",")
}

/// Sets or removes the annotation on all pods, since one program answers for every replica.
pub(crate) async fn annotate(api: &Api, pods: &[Value], ports: Option<&str>) -> Result<()> {
    let patch = object! { "metadata" => object! { "annotations" => object! { ANNOTATION => ports } } };
    for pod in pods {
        if Meta::of(pod).annotation(ANNOTATION) != ports {
            api.send(Method::PATCH, &api.path("pods", Meta::of(pod).name()), Some(&patch)).await?;
        }
    }
    Ok(())
}

/// Returns whether a pod is Ready, and a ready endpoint of these Services.
pub(crate) async fn is_published(api: &Api, pod: &Value, services: &[Value]) -> Result<bool> {
    let slices = api.collection("apis/discovery.k8s.io/v1", "endpointslices");
    for service in services {
        let selector = escaped(&format!("kubernetes.io/service-name={}", Meta::of(service).name()));
        let found = api.get(&format!("{slices}?labelSelector={selector}")).await?;
        let is_ready =
            items(&found, &["items"]).iter().flat_map(|slice| items(slice, &["endpoints"])).any(|endpoint| {
                text(endpoint, &["targetRef", "uid"]) == Meta::of(pod).uid()
                    && endpoint.at(&["conditions", "ready"]) == Some(&true.into())
            });
        if !is_ready {
            return Ok(false);
        }
    }
    Ok(items(pod, &["status", "conditions"])
        .iter()
        .any(|c| (text(c, &["type"]), text(c, &["status"])) == ("Ready", "True")))
}
