//! Fetches discovery from remote servers, to merge into the discovery of the whole chain.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use apimachinery::{compatibility::has_change, meta::GroupVersion};
use generic_server::{
    discovery::{Freshness, Group, Resources, Version},
    offload,
    pages::RemoteGroups,
};
use http::{HeaderValue, StatusCode};

use crate::{
    backends::{Backend, Backends},
    discovery_documents::{self, items},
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
/// The same without the beta format.
const GET_ALL_STABLE: Get =
    Get { accept: Some("application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"), ..GET };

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
        let get_all = if has_change("BackendDiscoveryV2Only") { GET_ALL_STABLE } else { GET_ALL };
        match get_all.download(backend, "/apis", self.etag.as_ref()).await? {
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
    let Some(groups) = discovery_documents::groups(text)? else { return Ok(None) };
    let group = groups.iter().find(|g| g.str_at(&["metadata", "name"]) == Some(group));
    let version = group.and_then(|g| items(g, "versions").iter().find(|v| v.str_at(&["version"]) == Some(version)));
    let resources = version.map(|version| items(version, "resources")).unwrap_or_default();
    Ok(Some(Resources::from_aggregated(&resources.to_vec().into())))
}

/// Reads an APIResourceList.
fn read_list(text: &[u8]) -> Result<Resources, String> {
    Ok(Resources::from_list(&discovery_documents::resources(text)?.into()))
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
    use apimachinery::{Value, json};

    use super::*;

    fn read(resources: &str) -> Result<Value, String> {
        let text = format!(
            r#"{{"kind":"APIGroupDiscoveryList","items":[
                {{"metadata":{{"name":"other"}},"versions":[{{"version":"v1","resources":[]}}]}},
                {{"metadata":{{"name":"g"}},"versions":[{{"version":"v1","resources":{resources}}}]}}]}}"#
        );
        read_all(text.as_bytes(), "g", "v1").map(|read| read.expect("aggregated").aggregated)
    }

    #[test]
    fn missing_kinds_become_empty() {
        let kind = r#""responseKind":{"group":"","version":"","kind":""}"#;
        let expect = format!(
            r#"[{{"resource":"a",{kind},"scope":"","singularResource":"","verbs":null,
                "subresources":[{{"subresource":"b",{kind},"verbs":null}}]}}]"#
        );
        let found = read(r#"[{"resource":"a","responseKind":null,"subresources":[{"subresource":"b"}]}]"#);
        assert_eq!(found.ok(), json::decode(expect.as_bytes()).ok());
    }

    #[test]
    fn wrong_types_are_refused() {
        for bad in ["{}", "[7]", r#"[{"verbs":"get"}]"#] {
            assert!(read(bad).is_err(), "{bad}");
            assert!(read_list(format!(r#"{{"resources":{bad}}}"#).as_bytes()).is_err(), "{bad}");
        }
        assert!(read(r#"[{"subresources":[{"responseKind":{"kind":1}}]}]"#).is_err());
        assert!(read_list(br#"{"kind":"Status","status":"Failure"}"#).is_err());
    }
}
