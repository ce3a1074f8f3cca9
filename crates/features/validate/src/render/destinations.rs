//! The clusters that Argo CD knows, which an Application may give by name or by URL.

use std::collections::{BTreeSet, HashMap};

use apimachinery::{Value, config::redact_urls, fields::text};

use super::release_values::content;

#[derive(Default)]
pub(super) struct Destinations {
    /// The URLs of each name. Two instances of Argo CD may disagree.
    servers: HashMap<String, BTreeSet<String>>,
    /// How the first Application has written each cluster. Reports show that, and no value of a Secret.
    spellings: HashMap<String, String>,
}

impl Destinations {
    /// Notes the clusters that the Secrets among some objects declare.
    pub(super) fn note<'a>(&mut self, objects: impl Iterator<Item = &'a Value>) {
        for object in objects {
            if text(object, &["metadata", "labels", "argocd.argoproj.io/secret-type"]) == "cluster"
                && let Some((name, server)) = content(object, "name").zip(content(object, "server"))
                && server.contains("://")
                && !server.contains('{')
            {
                self.servers.entry(name).or_default().insert(server.trim_end_matches('/').to_owned());
            }
        }
    }

    /// Returns the cluster of an Application, unless that is the one that it is in.
    pub(super) fn of(&mut self, object: &Value) -> Option<String> {
        let [name, server] = ["name", "server"].map(|field| text(object, &["spec", "destination", field]));
        let written = if name.is_empty() { server.trim_end_matches('/') } else { name };
        let declared = self.servers.get(written).filter(|servers| servers.len() == 1).and_then(BTreeSet::first);
        let cluster = declared.map_or(written, String::as_str);
        if ["", "in-cluster"].contains(&cluster) || cluster.starts_with("https://kubernetes.default.svc") {
            return None;
        }
        Some(self.spellings.entry(cluster.to_owned()).or_insert_with(|| redact_urls(written)).clone())
    }
}
