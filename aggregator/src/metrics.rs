//! Metrics for unavailable APIServices, computed at scrape time.

use std::{collections::HashMap, sync::Arc};

use apimachinery::{Value, codec::json};
use histograms::owned::OwnedSeries;
use prometheus::{
    IntCounterVec, IntGaugeVec, Opts,
    core::{Collector, Desc},
    proto::MetricFamily,
};
use server_local::ServerLocal;
use storage::cache::Cache;

const NAME: &str = "aggregator_unavailable_apiservice";
const HELP: &str = "1 for each APIService that is not available, 0 for the others.";

/// The count of APIServices becoming unavailable, by reason.
static LOST: ServerLocal<IntCounterVec> = ServerLocal::new(|| {
    let opts = Opts::new("aggregator_unavailable_apiservice_total", "Times that an APIService became unavailable.");
    IntCounterVec::new(opts, &["name", "reason"]).expect("constant names are valid")
});

/// Records that an APIService became unavailable.
pub(crate) fn lost(name: &str, reason: &str) {
    LOST.get().with_label_values(&[name, reason]).inc();
}

/// A metrics collector for the availability of all APIServices.
pub struct Availability {
    services: Arc<Cache>,
    described: Desc,
    lost: OwnedSeries,
}

impl Availability {
    /// Creates a collector for the APIServices in this cache.
    pub fn new(services: Arc<Cache>) -> Self {
        let described = Desc::new(NAME.to_owned(), HELP.to_owned(), vec!["name".to_owned()], HashMap::new());
        let cache = services.clone();
        let lost = OwnedSeries::new(vec![Box::new(LOST.get().clone())], move |sweep| {
            if let Ok(services) = cache.synced() {
                sweep.retain(["name"], |[name]| services.get(&[cache.prefix(), name].concat()).is_some());
            }
        });
        Availability { services, described: described.expect("constant names are valid"), lost }
    }
}

/// Returns whether a service is reported unavailable. One that has not been checked yet does not count.
fn is_unavailable(service: &Value) -> bool {
    let conditions = service.at(&["status", "conditions"]).and_then(Value::as_array).unwrap_or_default();
    let mut available = conditions.iter().filter(|condition| condition.str_at(&["type"]) == Some("Available"));
    available.any(|condition| condition.str_at(&["status"]) != Some("True"))
}

impl Collector for Availability {
    fn desc(&self) -> Vec<&Desc> {
        let mut all = vec![&self.described];
        all.extend(self.lost.desc());
        all
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let gauges = IntGaugeVec::new(Opts::new(NAME, HELP), &["name"]).expect("constant names are valid");
        let synced = self.services.synced();
        let entries = synced.iter().flat_map(|services| services.range(self.services.prefix(), None));
        for service in entries.filter_map(|entry| entry.object()) {
            let unavailable = json::decode(&service.json()).is_ok_and(|value| is_unavailable(&value));
            gauges.with_label_values(&[service.name()]).set(unavailable.into());
        }
        let mut all = gauges.collect();
        all.extend(self.lost.collect());
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_service_is_unavailable_that_says_so() {
        let check = |text: &str, expect: bool| {
            assert_eq!(is_unavailable(&json::decode(text.as_bytes()).expect("JSON")), expect, "{text}");
        };
        check(r#"{}"#, false);
        check(r#"{"status":{"conditions":[{"type":"Available","status":"True"}]}}"#, false);
        check(r#"{"status":{"conditions":[{"type":"Other","status":"False"}]}}"#, false);
        check(r#"{"status":{"conditions":[{"type":"Available","status":"False"}]}}"#, true);
    }
}
