//! `/api`, `/apis` and the documents below them, for the whole chain.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use apimachinery::{
    Str,
    codec::Media,
    meta::{GroupVersion, status::Status},
};
use arc_swap::{ArcSwap, ArcSwapOption};
use async_trait::async_trait;
use http::{HeaderValue, Method, StatusCode, header};

use super::discovery_metrics::{Event, count};
use crate::{
    body::Body,
    discovery::{Document, Documents, Group, Listing, in_old_version, merge},
    endpoint::{Endpoint, VersionEndpoints},
    negotiate::{Accepted, Form, Offer, asks_for_one_server},
    offload,
    request::Request,
    response,
    response::Response,
    table::{Lookup, ResourceTable, confirm, loaded},
};

/// The work of describing one row, as the size of an object that takes as long to process.
const ROW_BYTES: usize = 256;

/// A source of API groups served by the aggregator's remote servers.
pub trait RemoteGroups: Send + Sync {
    /// Returns a number that changes whenever the groups do.
    fn generation(&self) -> u64;

    /// Returns the current groups.
    fn groups(&self) -> Vec<Group>;

    /// Returns fallback groups, which contribute only what no other source serves.
    fn others(&self) -> Vec<Group> {
        Vec::new()
    }
}

/// No remote groups.
pub(crate) struct NoRemotes;

impl RemoteGroups for NoRemotes {
    fn generation(&self) -> u64 {
        0
    }

    fn groups(&self) -> Vec<Group> {
        Vec::new()
    }
}

/// Discovery of a chain of servers.
pub struct Discovery {
    tables: Vec<Arc<ArcSwap<ResourceTable>>>,
    remotes: Arc<dyn RemoteGroups>,
    /// The address at which clients reach this server.
    address: Str,
    made: ArcSwapOption<Made>,
    remote: ArcSwapOption<Remote>,
    /// The media types offered for `/api` and `/apis`.
    offer: Offer,
    /// Peer-aggregated discovery, served unless the client asks for this server alone.
    whole: Option<Arc<Discovery>>,
}

/// Cached documents and the state of the rows they were built from.
struct Made {
    tables: Vec<Arc<ResourceTable>>,
    remote_groups: Arc<Remote>,
    documents: Documents,
}

/// Groups served by other servers, by name.
struct Remote {
    generation: u64,
    groups: BTreeMap<Str, Vec<Group>>,
    /// Fallback groups, which contribute only what no other source serves.
    others: BTreeMap<Str, Vec<Group>>,
}

impl Remote {
    fn names(&self) -> impl Iterator<Item = &Str> {
        self.groups.keys().chain(self.others.keys())
    }

    fn named(&self, name: &str) -> impl Iterator<Item = &Group> {
        self.groups.get(name).into_iter().chain(self.others.get(name)).flatten()
    }
}

impl Made {
    /// Returns the names of the groups that may have changed.
    fn differences(&self, tables: &[Arc<ResourceTable>], remote: &Arc<Remote>) -> BTreeSet<Str> {
        let own = self.tables.iter().zip(tables).flat_map(|(before, now)| now.changed_groups(before));
        let mut changed: BTreeSet<Str> = own.collect();
        if !Arc::ptr_eq(&self.remote_groups, remote) {
            changed.extend(self.remote_groups.names().chain(remote.names()).cloned());
        }
        changed
    }
}

fn by_name(groups: Vec<Group>) -> BTreeMap<Str, Vec<Group>> {
    let mut by_name: BTreeMap<Str, Vec<Group>> = BTreeMap::new();
    for group in groups {
        by_name.entry(group.name.clone()).or_default().push(group);
    }
    by_name
}

impl Discovery {
    /// Creates discovery for these servers' tables and the remote groups.
    pub fn new(tables: Vec<Arc<ArcSwap<ResourceTable>>>, remotes: Arc<dyn RemoteGroups>, address: Str) -> Arc<Self> {
        Arc::new(Discovery {
            tables,
            remotes,
            address,
            made: ArcSwapOption::empty(),
            remote: ArcSwapOption::empty(),
            offer: Offer::DISCOVERY.outside_resources(),
            whole: None,
        })
    }

    /// Serves all groups from `whole` to clients that do not ask for this server alone (`profile=nopeer`).
    pub fn within(self: Arc<Self>, whole: Arc<Discovery>) -> Arc<Self> {
        Arc::new(Discovery { whole: Some(whole), ..self.anew() })
    }

    /// Also offers the old version of aggregated discovery (when the AggregatedDiscoveryRemoveBetaType gate is off).
    pub fn in_old_version_too(self: Arc<Self>) -> Arc<Self> {
        Arc::new(Discovery { offer: Offer::OLD_DISCOVERY.outside_resources(), ..self.anew() })
    }

    /// Returns a copy with an empty cache.
    fn anew(&self) -> Discovery {
        Discovery {
            tables: self.tables.clone(),
            remotes: self.remotes.clone(),
            address: self.address.clone(),
            made: ArcSwapOption::empty(),
            remote: ArcSwapOption::empty(),
            offer: self.offer,
            whole: self.whole.clone(),
        }
    }

    /// Returns the groups that other servers serve now.
    fn remote(&self) -> Arc<Remote> {
        let generation = self.remotes.generation();
        self.remote.load_full().filter(|remote| remote.generation == generation).unwrap_or_else(|| {
            let (groups, others) = (by_name(self.remotes.groups()), by_name(self.remotes.others()));
            let remote = Arc::new(Remote { generation, groups, others });
            self.remote.store(Some(remote.clone()));
            remote
        })
    }

    /// Returns the cached documents, if they are those of the current rows.
    fn cached(&self) -> Option<Arc<Made>> {
        self.made.load_full().filter(|made| {
            made.remote_groups.generation == self.remotes.generation()
                && made.tables.iter().zip(&self.tables).all(|(own, now)| Arc::ptr_eq(own, &now.load()))
        })
    }

    /// Returns the documents for the current rows, and whether they had to be rebuilt. Examines only groups that may
    /// have changed.
    fn documents(&self) -> (Arc<Made>, bool) {
        if let Some(made) = self.cached() {
            return (made, false);
        }
        let tables: Vec<Arc<ResourceTable>> = self.tables.iter().map(|t| t.load_full()).collect();
        let (before, remote_groups) = (self.made.load_full(), self.remote());
        let changed = match &before {
            Some(before) => before.differences(&tables, &remote_groups),
            None => tables.iter().flat_map(|t| t.group_names()).chain(remote_groups.names()).cloned().collect(),
        };
        let of_name = |name: Str| {
            let own = tables.iter().filter_map(|table| table.group(&name)).flat_map(|rows| rows.discovery());
            let parts = remote_groups.groups.get(&name).into_iter().flatten().chain(own).cloned();
            let mut group = merge(parts).pop();
            for other in remote_groups.others.get(&name).into_iter().flatten() {
                match &mut group {
                    Some(group) => group.complete(other),
                    None => group = Some(other.clone()),
                }
            }
            (name, group)
        };
        let none = Documents::default();
        let documents = before.as_ref().map_or(&none, |made| &made.documents).with(changed.into_iter().map(of_name));
        let made = Arc::new(Made { tables, remote_groups, documents });
        self.made.store(Some(made.clone()));
        count(Event::Made);
        (made, true)
    }

    /// Fails with 503 unless the tables hold everything that belongs in the document.
    async fn check_complete(&self, place: &Place) -> Result<(), Status> {
        match place {
            Place::Core => Ok(()),
            Place::Groups { .. } | Place::Group(_) => loaded(&self.tables).map(drop),
            Place::Version(GroupVersion { group, version }) => {
                let lookup = Lookup::Version(group, version);
                if self.tables.iter().any(|table| table.load().is_built_in(lookup)) {
                    Ok(())
                } else if self.has_resources(group, version) {
                    loaded(&self.tables).map(drop)
                } else {
                    confirm(&self.tables, lookup).await.map(drop)
                }
            }
        }
    }

    fn answer(&self, request: &Request, place: &Place) -> Result<Response, Status> {
        let (made, _) = self.documents();
        let documents = &made.documents;
        let get_only = match place {
            Place::Core => true,
            Place::Version(GroupVersion { group, .. }) => self.is_built_in(group),
            Place::Groups { .. } | Place::Group(_) => false,
        };
        // Upstream has no route for a version that a built-in group lacks, so neither method nor format matters.
        if let Place::Version(GroupVersion { group, version }) = place
            && !self.has_resources(group, version)
        {
            return Err(Status::path_not_found());
        }
        if get_only && request.method != Method::GET {
            return Err(Status::method_not_allowed());
        }
        match place {
            Place::Core => {
                let accepted = response::accepted(request, &Offer { routed: true, ..self.offer })?;
                if let Form::Aggregated { beta } = accepted.form {
                    return Ok(aggregated(request, documents.aggregated_core(), accepted, beta));
                }
                let versions = documents.core_versions(&self.address);
                Ok(response::document(StatusCode::OK, &versions, accepted))
            }
            Place::Groups { aggregates } => {
                let offer = if *aggregates { self.offer } else { Offer { aggregated: &[], ..self.offer } };
                let accepted = response::accepted(request, &offer)?;
                if let Form::Aggregated { beta } = accepted.form {
                    if is_for_one_server(request) {
                        count(Event::Alone);
                    } else if let Some(whole) = self.whole_for(request, accepted) {
                        let (all, is_new) = whole.documents();
                        count(if is_new { Event::Miss } else { Event::Hit });
                        return Ok(aggregated(request, all.documents.aggregated_groups(), accepted, beta));
                    }
                    return Ok(aggregated(request, documents.aggregated_groups(), accepted, beta));
                }
                Ok(listing(documents.group_list(), accepted))
            }
            Place::Group(group) => {
                let accepted = response::accepted(request, &Offer { aggregated: &[], ..self.offer })?;
                documents.group(group).map(|d| plain(d, accepted)).ok_or_else(Status::path_not_found)
            }
            Place::Version(GroupVersion { group, version }) => {
                let offer = match self.is_built_in(group) {
                    true => Offer::PLAIN,
                    false => Offer { routed: false, ..Offer::WITHOUT_CBOR },
                };
                let accepted = response::accepted(request, &offer)?;
                documents.resources(group, version).map(|d| plain(d, accepted)).ok_or_else(Status::path_not_found)
            }
        }
    }

    /// Returns whether the version is served or is in a built-in group, which has no other owner.
    fn answers_for(&self, group: &str, version: &str) -> bool {
        self.has_resources(group, version) || self.is_built_in(group)
    }

    fn is_built_in(&self, group: &str) -> bool {
        self.tables.iter().any(|table| table.load().group(group).is_some_and(|rows| rows.is_built_in()))
    }

    fn knows_group(&self, group: &str) -> bool {
        let is_own = self.tables.iter().any(|table| table.load().has_group(group));
        !group.is_empty() && (is_own || self.remote().named(group).next().is_some())
    }

    /// Returns whether the resources of a group version are known, without building any document.
    fn has_resources(&self, group: &str, version: &str) -> bool {
        let has = |remote: &Group| remote.versions.iter().any(|v| v.name == version && v.resources.is_some());
        self.tables.iter().any(|table| table.load().has_version(group, version)) || self.remote().named(group).any(has)
    }

    /// Returns the most rows that may have to be described or encoded to answer a request.
    fn rows_to_answer(&self, request: &Request, place: &Place) -> usize {
        let tables = || self.tables.iter().map(|table| table.load());
        let all = || tables().map(|table| table.size()).sum::<usize>();
        match place {
            Place::Groups { aggregates } if *aggregates && self.has_listing(request) => 0,
            Place::Groups { .. } => all(),
            _ if self.cached().is_none() => all(),
            Place::Core | Place::Group(_) => 0,
            Place::Version(of) => tables().filter_map(|table| table.group(&of.group).map(|rows| rows.size())).sum(),
        }
    }

    /// Returns whether a request for `/apis` is answered with bytes that are already there.
    fn has_listing(&self, request: &Request) -> bool {
        let Ok(accepted) = response::accepted(request, &self.offer) else { return true };
        let aggregated = matches!(accepted.form, Form::Aggregated { .. });
        let has = |discovery: &Discovery| discovery.cached().is_some_and(|made| made.documents.has_listing(aggregated));
        let is_built = match self.whole_for(request, accepted) {
            Some(whole) => self.cached().is_some() && has(whole),
            None => has(self),
        };
        is_built && accepted.media == Media::Json && !accepted.pretty
    }

    /// Returns the peer-aggregated discovery, if that is what a request for `/apis` gets.
    fn whole_for(&self, request: &Request, accepted: Accepted) -> Option<&Discovery> {
        let aggregates = matches!(accepted.form, Form::Aggregated { beta: false });
        self.whole.as_deref().filter(|_| aggregates && !is_for_one_server(request))
    }
}

/// The location of a discovery document.
#[derive(Clone, Debug, PartialEq)]
enum Place {
    /// `/api`
    Core,
    /// `/apis`, which has no aggregated form with a trailing slash.
    Groups { aggregates: bool },
    /// `/apis/GROUP`
    Group(Str),
    /// `/apis/GROUP/VERSION` and `/api/VERSION`
    Version(GroupVersion),
}

impl Place {
    fn of(path: &str) -> Option<Place> {
        let parts: Vec<&str> = path.strip_prefix('/')?.trim_end_matches('/').split('/').collect();
        match parts.as_slice() {
            ["api"] => Some(Place::Core),
            ["apis"] => Some(Place::Groups { aggregates: path == "/apis" }),
            ["api", version] => Some(Place::Version(GroupVersion::new("", *version))),
            ["apis", group] => Some(Place::Group(Str::from(*group))),
            ["apis", group, version] => Some(Place::Version(GroupVersion::new(*group, *version))),
            _ => None,
        }
    }
}

fn is_for_one_server(request: &Request) -> bool {
    let accept = request.header(header::ACCEPT).unwrap_or_default();
    accept.contains("nopeer") && asks_for_one_server(accept)
}

fn plain(document: &Document, accepted: Accepted) -> Response {
    if accepted == Accepted::JSON {
        return response::object(StatusCode::OK, Body::full(document.json()), accepted);
    }
    response::document(StatusCode::OK, document.value(), accepted)
}

fn listing(listing: &Listing, accepted: Accepted) -> Response {
    if accepted.media == Media::Json && !accepted.pretty {
        return response::object(StatusCode::OK, Body::pieces(listing.json()), accepted);
    }
    response::document(StatusCode::OK, &listing.value(), accepted)
}

/// Responds with the old or current version of aggregated discovery, which clients cache by ETag.
fn aggregated(request: &Request, document: &Listing, accepted: Accepted, beta: bool) -> Response {
    let known = request.header("if-none-match").is_some_and(|tag| tag == document.etag().as_str());
    let mut response = if known {
        let mut response = Response::new(Body::empty());
        *response.status_mut() = StatusCode::NOT_MODIFIED;
        response
    } else if beta {
        listing(&in_old_version(document), accepted)
    } else {
        listing(document, accepted)
    };
    let headers = response.headers_mut();
    if let Ok(tag) = HeaderValue::from_str(document.etag()) {
        headers.insert(header::ETAG, tag);
    }
    headers.insert(header::VARY, HeaderValue::from_static("Accept"));
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("public"));
    response
}

/// The endpoint for one discovery document.
struct At {
    discovery: Arc<Discovery>,
    place: Place,
}

#[async_trait]
impl Endpoint for At {
    async fn serve(&self, request: Request) -> Result<Response, Status> {
        self.discovery.check_complete(&self.place).await?;
        let size = self.discovery.rows_to_answer(&request, &self.place) * ROW_BYTES;
        let who = request.user.name.clone();
        offload::sized(&who, size, move || self.discovery.answer(&request, &self.place)).await?
    }
}

/// Routes the discovery paths. Requests for unserved groups fall through to the delegate.
pub struct DiscoveryPaths(pub Arc<Discovery>);

impl VersionEndpoints for DiscoveryPaths {
    fn endpoint(&self, request: &Request) -> Option<Arc<dyn Endpoint>> {
        if request.info.is_resource {
            return None;
        }
        let place = Place::of(&request.info.path)?;
        let ours = match &place {
            Place::Group(group) => self.0.knows_group(group),
            Place::Version(GroupVersion { group, version }) => self.0.answers_for(group, version),
            Place::Core | Place::Groups { .. } => true,
        };
        ours.then(|| Arc::new(At { discovery: self.0.clone(), place }) as Arc<dyn Endpoint>)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn places_are_read_from_paths() {
        let check = |path: &str, expect: Option<Place>| assert_eq!(Place::of(path), expect, "{path}");
        check("/api", Some(Place::Core));
        check("/api/", Some(Place::Core));
        check("/apis", Some(Place::Groups { aggregates: true }));
        check("/apis/", Some(Place::Groups { aggregates: false }));
        check("/api/v1/", Some(Place::Version(GroupVersion::new("", "v1"))));
        check("/apis/apps", Some(Place::Group("apps".into())));
        check("/apis/apps/v1", Some(Place::Version(GroupVersion::new("apps", "v1"))));
        check("/healthz", None);
        check("/api/v1/pods", None);
    }
}
