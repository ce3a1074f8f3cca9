//! Fetches discovery from remote servers, to merge into the discovery of the whole chain.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use apimachinery::{codec::scan, compatibility::Change, fields::items, meta::GroupVersion};
use generic_server::{
    discovery::{Freshness, Group, Resources, Version},
    offload,
    pages::RemoteGroups,
};
use http::{HeaderValue, StatusCode};

use crate::{
    backends::{Backend, Backends},
    discovery_documents,
    download::{Download, Failures, Get},
    problem::{Cause, Problem},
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
    /// Set if the last document was not about the group version. As upstream, that counts as having no resources.
    omission: Option<Problem>,
}

impl Refresher {
    /// Returns what was wrong at the last refresh.
    pub(crate) fn problem(&self) -> Option<&Problem> {
        self.failures.last.as_ref().or(self.omission.as_ref())
    }

    /// Fetches a server's resources, or else keeps the previous ones as stale. Returns whether anything changed.
    pub(crate) async fn refresh(&mut self, backend: &Backend) -> bool {
        let mut changed = false;
        let fetched = self.fetch(backend).await.map(|new| {
            backend.confirmed.store(true, Ordering::Release);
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
    async fn fetch(&mut self, backend: &Backend) -> Result<Option<Resources>, Problem> {
        let get_all = if Change::BackendDiscoveryV2Only.applies() { GET_ALL_STABLE } else { GET_ALL };
        match get_all.download(backend, "/apis", self.etag.as_ref()).await {
            Ok(Download::Unchanged) => return Ok(None),
            Ok(Download::Changed(text, etag)) => {
                let read = offload::once(text.len(), || read_all(&text, &backend.group, &backend.version));
                if let Some((resources, is_listed)) = read.map_err(|why| Problem::document(why).context("/apis"))? {
                    self.etag = etag;
                    self.omission = (!is_listed).then(|| omission(backend, "/apis"));
                    return Ok(Some(resources));
                }
            }
            Ok(Download::Missing(_)) => {}
            Err(Problem { cause: Cause::Status(status), .. }) if status != StatusCode::SERVICE_UNAVAILABLE => {}
            Err(problem) => return Err(problem.context("/apis")),
        }
        self.etag = None;
        let path = backend.path();
        match GET.download(backend, &path, None).await {
            Ok(Download::Changed(text, _)) => {
                let read = offload::once(text.len(), || read_list(&text));
                let resources = read.map_err(|why| Problem::document(why).context(&path))?;
                let is_listed = scan::field(&text, &["resources"]).is_some()
                    || !resources.list.as_array().is_some_and(<[_]>::is_empty);
                self.omission = (!is_listed).then(|| omission(backend, &path));
                Ok(Some(resources))
            }
            Ok(Download::Missing(problem)) | Err(problem) => Err(problem.context(&path)),
            Ok(Download::Unchanged) => Ok(None),
        }
    }
}

fn omission(backend: &Backend, path: &str) -> Problem {
    Problem::document(format!("its discovery at {path} lists no resources of {}/{}", backend.group, backend.version))
}

/// Reads a group version from an APIGroupDiscoveryList, and whether it is listed. Returns `None` for any other document.
fn read_all(text: &[u8], group: &str, version: &str) -> Result<Option<(Resources, bool)>, String> {
    let Some(groups) = discovery_documents::groups(text)? else { return Ok(None) };
    let group = groups.iter().find(|g| g.str_at(&["metadata", "name"]) == Some(group));
    let version = group.and_then(|g| items(g, &["versions"]).iter().find(|v| v.str_at(&["version"]) == Some(version)));
    let resources = version.map(|version| items(version, &["resources"])).unwrap_or_default();
    Ok(Some((Resources::from_aggregated(&resources.to_vec().into()), version.is_some())))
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
                resources: backend.known_resources(),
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
        read_all(text.as_bytes(), "g", "v1").map(|read| read.expect("aggregated").0.aggregated)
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
