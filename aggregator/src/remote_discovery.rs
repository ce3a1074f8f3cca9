//! Fetches discovery from remote servers, to merge into the discovery of the whole chain.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use apimachinery::{Value, codec::json, meta::GroupVersion, object};
use generic_server::{
    discovery::{Freshness, Group, Resources, Version},
    offload,
    pages::RemoteGroups,
};
use http::{HeaderValue, StatusCode};

use crate::{
    backends::{Backend, Backends},
    download::{Download, Failures, Get},
};

/// A request for one group version's resources.
pub(crate) const GET: Get = Get {
    user: "system:kube-aggregator",
    group: Some("system:masters"),
    accept: Some("application/json"),
    timeout: Duration::from_secs(5),
};
/// A request for those of all groups.
const GET_ALL: Get = Get {
    accept: Some(
        "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList,\
             application/json;g=apidiscovery.k8s.io;v=v2beta1;as=APIGroupDiscoveryList",
    ),
    ..GET
};

/// The state of one server's discovery between refreshes.
#[derive(Default)]
pub(crate) struct Refresher {
    /// The ETag of the aggregated document that the resources are from.
    etag: Option<HeaderValue>,
    failures: Failures,
}

impl Refresher {
    /// Fetches a server's resources, or else keeps the previous ones as stale. Returns whether anything changed.
    pub(crate) async fn refresh(&mut self, backend: &Backend) -> bool {
        let mut changed = false;
        let fetched = self.fetch(backend).await.map(|new| {
            if let Some(new) = new.filter(|new| backend.resources.load().as_deref() != Some(new)) {
                backend.resources.store(Some(Arc::new(new)));
                changed = true;
            }
        });
        changed |= backend.fresh.swap(fetched.is_ok(), Ordering::AcqRel) != fetched.is_ok();
        self.failures.note(backend, "discovery", fetched);
        changed
    }

    /// Fetches the resources of all groups at once, falling back to the single group version. Returns `None` if they
    /// have not changed.
    async fn fetch(&mut self, backend: &Backend) -> Result<Option<Resources>, String> {
        match GET_ALL.download(backend, "/apis", self.etag.as_ref()).await? {
            Download::Unchanged => return Ok(None),
            Download::Refused(status @ StatusCode::SERVICE_UNAVAILABLE) => return Err(format!("/apis: {status}")),
            Download::Refused(_) => {}
            Download::Changed(text, etag) => {
                if let Some(resources) =
                    offload::once(text.len(), || read_all(&text, &backend.group, &backend.version))?
                {
                    self.etag = etag;
                    return Ok(Some(resources));
                }
            }
        }
        self.etag = None;
        match GET.download(backend, &backend.path(), None).await? {
            Download::Changed(text, _) => offload::once(text.len(), || read_list(&text)).map(Some),
            Download::Refused(status) => Err(format!("{}: {status}", backend.path())),
            Download::Unchanged => Ok(None),
        }
    }
}

/// Reads a group version from an APIGroupDiscoveryList. Returns `None` for any other document.
fn read_all(text: &[u8], group: &str, version: &str) -> Result<Option<Resources>, String> {
    let document = json::decode(text).unwrap_or_default();
    if document.str_at(&["kind"]) != Some("APIGroupDiscoveryList") {
        return Ok(None);
    }
    let group = items(&document, "items").iter().find(|g| g.str_at(&["metadata", "name"]) == Some(group));
    let version = group.and_then(|g| items(g, "versions").iter().find(|v| v.str_at(&["version"]) == Some(version)));
    let mut resources = version.map_or(Ok(Vec::new()), |version| entries(version, "resources"))?;
    for resource in &mut resources {
        // Older clients dereference the kind without a check.
        let fill = |entry: &mut Value| {
            if entry.get("responseKind").is_none_or(Value::is_null) {
                entry.set(&["responseKind"], object! { "group" => "", "version" => "", "kind" => "" });
            }
        };
        fill(resource);
        resource.get_mut("subresources").and_then(Value::as_array_mut).into_iter().flatten().for_each(fill);
    }
    Ok(Some(Resources::from_aggregated(&resources.into())))
}

/// Reads an APIResourceList.
fn read_list(text: &[u8]) -> Result<Resources, String> {
    let list = json::decode(text).map_err(|error| error.to_string())?;
    list.as_object().ok_or("the document is not an object")?;
    Ok(Resources::from_list(&entries(&list, "resources")?.into()))
}

fn items<'a>(owner: &'a Value, member: &str) -> &'a [Value] {
    owner.get(member).and_then(Value::as_array).unwrap_or_default()
}

/// Returns a list of resources. A value of the wrong type would keep clients from decoding the discovery of all groups.
fn entries(owner: &Value, member: &str) -> Result<Vec<Value>, String> {
    match owner.get(member) {
        Some(list) if !has_type(member, list) => Err("a resource has a value of the wrong type".to_owned()),
        _ => Ok(items(owner, member).to_vec()),
    }
}

/// Returns whether a member of either discovery format has its type.
fn has_type(name: &str, value: &Value) -> bool {
    let is_text = |value: &Value| value.as_str().is_some();
    let is_object = |value: &Value| value.as_object().is_some_and(|all| all.iter().all(|(n, v)| has_type(n, v)));
    match name {
        _ if value.is_null() => true,
        "resources" | "subresources" | "acceptedTypes" => value.as_array().is_some_and(|all| all.iter().all(is_object)),
        "verbs" | "shortNames" | "categories" => value.as_array().is_some_and(|all| all.iter().all(is_text)),
        "responseKind" => is_object(value),
        "namespaced" => value.as_bool().is_some(),
        "name" | "singularName" | "resource" | "singularResource" | "subresource" | "scope" | "group" | "version"
        | "kind" | "storageVersionHash" => is_text(value),
        _ => true,
    }
}

impl RemoteGroups for Backends {
    fn generation(&self) -> u64 {
        Backends::generation(self)
    }

    fn groups(&self) -> Vec<Group> {
        let local = self.local();
        let local = local.iter().map(|own| Group {
            name: own.group.clone(),
            priority: own.group_priority,
            versions: vec![Version {
                name: own.version.clone(),
                priority: own.version_priority,
                resources: None,
                freshness: Freshness::Current,
            }],
        });
        let remote = self.all().into_iter().map(|backend| Group {
            name: backend.group.clone(),
            priority: backend.group_priority,
            versions: vec![Version {
                name: backend.version.clone(),
                priority: backend.version_priority,
                resources: backend.resources.load_full(),
                freshness: match backend.is_fresh() {
                    true => Freshness::Current,
                    false => Freshness::Stale,
                },
            }],
        });
        local.chain(remote).collect()
    }

    /// Lists the versions whose APIService is unreadable as stale, so that clients do not take them for removed.
    fn others(&self) -> Vec<Group> {
        let stale = |GroupVersion { group, version }: &GroupVersion| Group {
            name: group.clone(),
            priority: 0,
            versions: vec![Version {
                name: version.clone(),
                priority: 0,
                resources: None,
                freshness: Freshness::Stale,
            }],
        };
        self.unreadable().iter().map(stale).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(resources: &str) -> Result<Value, String> {
        let text = format!(
            r#"{{"kind":"APIGroupDiscoveryList","items":[
                {{"metadata":{{"name":"other"}},"versions":[{{"version":"v1","resources":7}}]}},
                {{"metadata":{{"name":"g"}},"versions":[{{"version":"v1","resources":{resources}}}]}}]}}"#
        );
        read_all(text.as_bytes(), "g", "v1").map(|read| read.expect("aggregated").aggregated)
    }

    #[test]
    fn missing_kinds_become_empty() {
        let kind = r#""responseKind":{"group":"","version":"","kind":""}"#;
        let expect = format!(r#"[{{"resource":"a",{kind},"subresources":[{{"subresource":"b",{kind}}}]}}]"#);
        let found = read(r#"[{"resource":"a","responseKind":null,"subresources":[{"subresource":"b"}]}]"#);
        assert_eq!(found.ok(), json::decode(expect.as_bytes()).ok());
    }

    #[test]
    fn wrong_types_are_refused() {
        for bad in ["{}", "[7]", r#"[{"verbs":"get"}]"#, r#"[{"subresources":[{"responseKind":{"kind":1}}]}]"#] {
            assert!(read(bad).is_err(), "{bad}");
            assert!(read_list(format!(r#"{{"resources":{bad}}}"#).as_bytes()).is_err(), "{bad}");
        }
    }
}
