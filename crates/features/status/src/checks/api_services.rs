//! APIServices, by their status. An aggregated server that is down is one problem, and other checks leave out its symptoms.

use std::collections::{HashMap, HashSet};

use apimachinery::json::scan;

use super::{
    definitions::{condition, explain, is_true, member},
    resources::Resources,
};
use crate::report::{Problem, Report};

/// What has been reported as unavailable.
#[derive(Default)]
pub(crate) struct Outages {
    api_services: HashSet<String>,
    /// The message of each Service, by its namespace and name.
    services: HashMap<String, String>,
}

impl Outages {
    pub(super) fn has_api(&self, group: &str, version: &str) -> bool {
        self.api_services.contains(&format!("{version}.{group}"))
    }

    pub(super) fn has_service(&self, service: &str) -> bool {
        self.services.contains_key(service)
    }
}

pub(crate) fn check(resources: &Resources, report: &mut Report) -> Outages {
    let mut outages = Outages::default();
    for object in resources.objects_of("apiservices.apiregistration.k8s.io") {
        let (name, json) = (object.name(), object.json());
        let [Some(namespace), Some(service)] =
            ["namespace", "name"].map(|key| scan::text(&json, &["spec", "service", key]))
        else {
            continue;
        };
        let status = member(&json, &["status"]);
        let available = condition(&status, "Available");
        if let Some(aggregator) = report.servers.first_mut() {
            aggregator.proxied.insert(name.to_owned(), is_true(available));
        }
        if !is_true(available) {
            let service = format!("{namespace}/{service}");
            let step = format!("Repair the server behind the Service {service}, or delete the APIService.");
            // The APIServices of one Service get the message of the first, and so share its entry.
            let message = outages.services.entry(service).or_insert_with(|| explain("Available", available));
            report.add(Problem::new("APIService", name, message.as_str(), step));
            outages.api_services.insert(name.to_owned());
        }
    }
    outages
}
