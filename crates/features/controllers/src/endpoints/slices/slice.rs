//! An EndpointSlice under construction, and the endpoints not yet assigned to a slice.

use std::collections::HashMap;

use apimachinery::{
    Map, Str, Value,
    fields::{items, text},
    meta::{Meta, MetaMut, names},
    object,
};

use crate::endpoints::TRIGGER_TIME;

pub(in crate::endpoints) const SERVICE_NAME: &str = "kubernetes.io/service-name";
pub(in crate::endpoints) const MANAGED_BY: &str = "endpointslice.kubernetes.io/managed-by";

/// A slice, with its endpoints held separately.
#[derive(Clone, Debug, PartialEq)]
pub(in crate::endpoints) struct Slice {
    pub(in crate::endpoints) object: Value,
    pub(in crate::endpoints) endpoints: Vec<Value>,
}

impl Slice {
    /// Wraps an existing slice.
    pub(in crate::endpoints) fn read(mut object: Value) -> Self {
        let endpoints = object.remove_at(&["endpoints"]);
        let endpoints = endpoints.as_ref().and_then(Value::as_array).unwrap_or_default().to_vec();
        Slice { object, endpoints }
    }

    /// Builds a slice to be created.
    pub(in crate::endpoints) fn new(metadata: Value, address_type: &str, ports: Vec<Value>) -> Self {
        let object = object! {
            "kind" => "EndpointSlice", "apiVersion" => "discovery.k8s.io/v1",
            "metadata" => metadata, "addressType" => address_type, "ports" => ports,
        };
        Slice { object, endpoints: Vec::new() }
    }

    pub(in crate::endpoints) fn meta(&self) -> Meta<'_> {
        Meta::of(&self.object)
    }

    /// Returns the name, which is empty for a slice yet to be created.
    pub(in crate::endpoints) fn name(&self) -> &str {
        self.meta().name()
    }

    pub(in crate::endpoints) fn address_type(&self) -> &str {
        text(&self.object, &["addressType"])
    }

    pub(in crate::endpoints) fn ports(&self) -> &[Value] {
        items(&self.object, &["ports"])
    }

    pub(in crate::endpoints) fn set_labels(&mut self, labels: Map) {
        self.object.set(&["metadata", "labels"], labels);
    }

    /// Turns this slice into an update of one that would otherwise be deleted.
    pub(in crate::endpoints) fn replace(&mut self, old: &Slice) {
        for member in ["name", "uid", "resourceVersion"] {
            if let Some(value) = old.object.at(&["metadata", member]) {
                self.object.set(&["metadata", member], value.clone());
            }
        }
    }

    pub(super) fn set_trigger_time(&mut self, time: Option<&str>) {
        let mut meta = MetaMut::of(&mut self.object);
        match time {
            Some(time) => meta.set_annotation(TRIGGER_TIME, time),
            None => drop(meta.remove_annotation(TRIGGER_TIME)),
        }
    }

    /// Builds the request body.
    pub(in crate::endpoints) fn body(&self) -> Value {
        let mut body = self.object.clone();
        body.set(&["endpoints"], Value::from(self.endpoints.clone()));
        body
    }
}

/// Builds the metadata for a new slice.
pub(in crate::endpoints) fn metadata(owner: (&str, Meta<'_>), labels: Map) -> Value {
    let (kind, meta) = owner;
    let reference = object! {
        "apiVersion" => "v1", "kind" => kind, "name" => meta.name(), "uid" => meta.uid(),
        "controller" => true, "blockOwnerDeletion" => true,
    };
    object! {
        "generateName" => prefix(meta.name()), "namespace" => meta.namespace(), "labels" => labels,
        "ownerReferences" => vec![reference],
    }
}

/// Returns the name prefix for a service's slices.
fn prefix(name: &str) -> String {
    let prefix = format!("{name}-");
    if names::name_is_dns_subdomain(&prefix, true).is_empty() { prefix } else { name.to_owned() }
}

/// Returns an endpoint's identity, independent of its state.
fn key(endpoint: &Value) -> String {
    let mut addresses: Vec<&str> = items(endpoint, &["addresses"]).iter().filter_map(Value::as_str).collect();
    addresses.sort_unstable();
    let of = |path: &[&str]| text(endpoint, path);
    let (hostname, target) = (of(&["hostname"]), [of(&["targetRef", "namespace"]), of(&["targetRef", "name"])]);
    format!("{}\n{hostname}\n{}\n{}", addresses.join(","), target[0], target[1])
}

/// Returns whether two states of an endpoint are equal. Hints are compared later, and pod resourceVersions never.
pub(in crate::endpoints) fn same_state(a: &Value, b: &Value) -> bool {
    let equal = |path: &[&str]| {
        let of = |endpoint: &'_ Value| endpoint.at(path).filter(|value| !value.is_null()).cloned();
        of(a) == of(b)
    };
    let target = |endpoint: &Value| {
        let mut target = endpoint.get("targetRef").cloned().unwrap_or_default();
        target.remove_at(&["resourceVersion"]);
        target
    };
    let conditions = ["ready", "serving", "terminating"];
    equal(&["nodeName"])
        && equal(&["zone"])
        && conditions.iter().all(|condition| equal(&["conditions", condition]))
        && target(a).semantic_eq(&target(b))
}

/// Returns whether an endpoint is ready.
pub(super) fn is_ready(endpoint: &Value) -> bool {
    endpoint.at(&["conditions", "ready"]).and_then(Value::as_bool) == Some(true)
}

/// The desired endpoints not yet placed in a slice, in insertion order.
#[derive(Clone, Debug, Default)]
pub(in crate::endpoints) struct Desired {
    endpoints: Vec<Option<Value>>,
    known: HashMap<String, usize>,
    left: usize,
    next: usize,
}

impl Desired {
    /// Adds an endpoint. The last duplicate wins.
    pub(in crate::endpoints) fn insert(&mut self, endpoint: Value) {
        let key = key(&endpoint);
        match self.known.get(&key) {
            Some(at) => self.endpoints[*at] = Some(endpoint),
            None => {
                self.known.insert(key, self.endpoints.len());
                self.endpoints.push(Some(endpoint));
                self.left += 1;
            }
        }
    }

    pub(in crate::endpoints) fn len(&self) -> usize {
        self.left
    }

    /// Returns an endpoint's desired state.
    pub(in crate::endpoints) fn get(&self, endpoint: &Value) -> Option<&Value> {
        self.endpoints[*self.known.get(&key(endpoint))?].as_ref()
    }

    /// Removes and returns an endpoint's desired state.
    pub(super) fn take(&mut self, endpoint: &Value) -> Option<Value> {
        let taken = self.endpoints[*self.known.get(&key(endpoint))?].take();
        self.left -= usize::from(taken.is_some());
        taken
    }

    /// Moves as many endpoints into a slice as fit.
    pub(in crate::endpoints) fn fill(&mut self, slice: &mut Slice, max: usize) {
        while slice.endpoints.len() < max && self.next < self.endpoints.len() {
            if let Some(endpoint) = self.endpoints[self.next].take() {
                self.left -= 1;
                slice.endpoints.push(endpoint);
            }
            self.next += 1;
        }
    }
}

/// Returns the labels for a service's managed slice, and whether the existing slice's labels differ.
pub(super) fn labels(slice: Option<Meta<'_>>, service: Meta<'_>, has_ip: bool, manager: &str) -> (Map, bool) {
    let is_ours = |key: &str| matches!(key, SERVICE_NAME | MANAGED_BY | crate::endpoints::HEADLESS);
    let foreign = |meta: Meta<'_>| {
        let mut labels = meta.labels().cloned().unwrap_or_default();
        labels.retain(|key, _| !is_ours(key));
        labels
    };
    let mut labels = foreign(service);
    let differ = slice.is_some_and(|slice| foreign(slice) != labels);
    if !has_ip {
        labels.insert(Str::new_static(crate::endpoints::HEADLESS), "");
    }
    labels.insert(Str::new_static(SERVICE_NAME), service.name());
    labels.insert(Str::new_static(MANAGED_BY), manager);
    (labels, differ)
}
