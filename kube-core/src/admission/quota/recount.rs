//! Recalculates quota usage, which the quota controller writes to the quota's status.

use std::{collections::BTreeSet, sync::Arc};

use apimachinery::{
    Map, Value,
    meta::{GroupResource, Quantity, quantity::Format, status::Status},
};
use registry::{Listers, features::Features};

use super::{
    evaluator::Evaluator, extended_resources::ExtendedResources, in_flight::InFlight, pods::is_extended_entry,
    scopes::Scope,
};
use crate::groups::core::pods::{Amounts, add};

/// The recalculated usage of one quota.
#[derive(Clone, Debug)]
pub struct Recount {
    features: Features,
    extended: Option<Arc<ExtendedResources>>,
    scopes: Vec<Scope>,
    used: Amounts,
}

impl Recount {
    /// Starts a count with zero usage for every limit in the quota spec. Feature gates determine what counts.
    pub fn new(spec: &Value, features: &Features) -> Self {
        let hard = spec.get("hard").and_then(Value::as_object);
        let zero = || Quantity::new(0, Format::DecimalSI);
        Recount {
            features: features.clone(),
            extended: None,
            scopes: Scope::all_of(spec),
            used: hard.into_iter().flat_map(Map::keys).map(|name| (name.clone(), zero())).collect(),
        }
    }

    /// Waits until the writes that this server has charged in a namespace so far are stored or have failed.
    #[boxed::future]
    pub async fn wait_for_charged_writes(namespace: &str) {
        InFlight::of_server().wait(namespace).await;
    }

    /// Prepares to count the namespace's claims as extended resources, if the quota limits any.
    ///
    /// # Errors
    /// 503 or similar until the caches have synced.
    #[boxed::future]
    pub async fn read_extended_resources(&mut self, listers: &Listers, namespace: &str) -> Result<(), Status> {
        if self.used.keys().any(|name| is_extended_entry(name)) {
            self.extended = ExtendedResources::read(listers, &self.features, namespace, None).await?;
        }
        Ok(())
    }

    fn evaluator(&self, group: &str, plural: &str) -> Option<Evaluator> {
        Some(match Evaluator::of_resource(group, plural, &self.features)? {
            Evaluator::DeviceClaims(_) => Evaluator::DeviceClaims(self.extended.clone()),
            other => other,
        })
    }

    /// Returns whether a resource's objects are counted.
    pub fn counts(&self, group: &str, plural: &str) -> bool {
        let evaluator = self.evaluator(group, plural);
        evaluator.is_some_and(|evaluator| self.used.keys().any(|name| evaluator.counts(name)))
    }

    /// Counts an object of a resource.
    pub fn add(&mut self, group: &str, plural: &str, object: &Value) {
        let Some(evaluator) = self.evaluator(group, plural) else { return };
        if !self.scopes.iter().all(|scope| evaluator.in_scope(scope, object)) {
            return;
        }
        let mut usage = evaluator.usage(object);
        usage.retain(|name, _| self.used.contains_key(name));
        add(&mut self.used, &usage);
    }

    /// Returns the total in the format of `status.used`.
    pub fn used(&self) -> Value {
        self.used.iter().map(|(name, amount)| (name.clone(), Value::from(amount.text()))).collect::<Map>().into()
    }

    /// Returns the resources counted by limits such as `count/widgets.example.com`, apart from those with dedicated
    /// evaluators.
    pub fn counted_by_name<'a>(hard: impl Iterator<Item = &'a str>) -> BTreeSet<GroupResource> {
        let split = |name: &str| {
            let (plural, group) = name.split_once('.').unwrap_or((name, ""));
            GroupResource::new(group, plural)
        };
        hard.filter_map(|name| match name {
            "configmaps" | "replicationcontrollers" | "resourcequotas" | "secrets" => Some(split(name)),
            name => name.strip_prefix("count/").map(split),
        })
        .collect()
    }
}

#[cfg(test)]
mod tests {
    use apimachinery::codec::json;

    use super::*;

    fn value(text: &str) -> Value {
        json::decode(text.as_bytes()).expect("valid JSON")
    }

    #[test]
    fn what_is_bounded_is_summed_and_nothing_else() {
        let spec = value(r#"{"hard":{"pods":"5","requests.cpu":"2","count/widgets.example.com":"3","secrets":"1"}}"#);
        let mut count = Recount::new(&spec, &Features::default());
        assert!(count.counts("", "pods") && count.counts("example.com", "widgets") && count.counts("", "secrets"));
        assert!(!count.counts("", "services") && !count.counts("", "configmaps") && !count.counts("", "events"));
        let pod = value(r#"{"spec":{"containers":[{"resources":{"requests":{"cpu":"300m","memory":"1Gi"}}}]}}"#);
        count.add("", "pods", &pod);
        count.add("", "pods", &pod);
        count.add("", "pods", &value(r#"{"spec":{"containers":[{}]},"status":{"phase":"Succeeded"}}"#));
        count.add("example.com", "widgets", &value("{}"));
        let expect = value(r#"{"count/widgets.example.com":"1","pods":"2","requests.cpu":"600m","secrets":"0"}"#);
        assert_eq!(count.used(), expect);
    }

    #[test]
    fn objects_out_of_scope_are_not_counted() {
        let spec = value(r#"{"hard":{"pods":"5","count/secrets":"1"},"scopes":["BestEffort"]}"#);
        let mut count = Recount::new(&spec, &Features::default());
        count.add("", "pods", &value(r#"{"spec":{"containers":[{}]}}"#));
        count.add("", "pods", &value(r#"{"spec":{"containers":[{"resources":{"requests":{"cpu":"1"}}}]}}"#));
        count.add("", "secrets", &value("{}"));
        assert_eq!(count.used(), value(r#"{"count/secrets":"0","pods":"1"}"#));
    }

    #[test]
    fn bounds_name_resources() {
        let names = ["count/widgets.example.com", "count/secrets", "secrets", "pods", "requests.cpu"];
        let found = Recount::counted_by_name(names.into_iter());
        let found: Vec<_> = found.iter().map(|of| format!("{}.{}", of.resource, of.group)).collect();
        assert_eq!(found, ["secrets.", "widgets.example.com"]);
    }
}
