//! `GenericServer`: serves requests within its scope and passes the rest to its delegate.

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
};

use apimachinery::{
    Str,
    meta::status::Status,
    request::{RequestInfo, Route, Verb},
};
use arc_swap::ArcSwap;
use parking_lot::Mutex;
use registry::resource::Resource;

use crate::{
    endpoint::{Endpoint, VersionEndpoints, WILDCARD},
    grants::Trackers,
    handlers,
    metrics::{Handler, Metrics},
    request::Request,
    resource::ApiGroup,
    response::{self, Response, unknown_path},
    table::{Lookup, ResourceTable, TableEntry, confirm_in},
    tasks::Task,
};

/// The requests that a server handles beyond those for its rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServerScope {
    /// Every group with a built-in row, in full. An unknown version or resource in it gets a 404 with a Status.
    Groups,
    /// Only resources that have a row. Everything else goes to the delegate.
    Resources,
}

/// One server of the chain.
#[derive(boxed::ThreadSafe)]
pub struct GenericServer {
    /// A name for logs.
    pub name: &'static str,
    claims: ServerScope,
    pub(crate) table: Arc<ArcSwap<ResourceTable>>,
    pub(crate) paths: HashMap<Str, Arc<dyn Endpoint>>,
    pub(crate) prefixes: Vec<(Str, Arc<dyn Endpoint>)>,
    pub(crate) unlisted: BTreeSet<Str>,
    pub(crate) versions: Option<Arc<dyn VersionEndpoints>>,
    pub(crate) delegate: Option<Arc<GenericServer>>,
    pub(crate) deferred: Mutex<Deferred>,
    /// Set only on the front of a chain.
    pub(crate) trackers: Trackers,
}

/// What a server leaves for the front of its chain to start.
#[derive(Default)]
pub(crate) struct Deferred {
    pub(crate) groups: Vec<ApiGroup>,
    pub(crate) tasks: Vec<Task>,
    /// The first builder method that was called although it configures a whole chain.
    pub(crate) front_setting: Option<&'static str>,
}

/// Serves a row. Regardless of the outcome, a deprecated version's warning comes first.
async fn serve_row(request: Request, entry: Arc<TableEntry>) -> Result<Response, Status> {
    let Some(deprecation) = entry.row.deprecation.clone() else { return handlers::serve(request, entry).await };
    if has_subresource(&request.info, &entry.row)
        && let Some(metrics) = request.extensions.get::<Arc<Metrics>>()
    {
        metrics.deprecated(&entry.row, &request.info.subresource, &deprecation.removed_in);
    }
    let (wanted, audit) = (response::wanted(&request), request.audit.clone());
    let answer = handlers::serve(request, entry).await;
    // Unrouted requests get no warning. Nor do media types that a route rejects.
    if answer.as_ref().is_err_and(response::is_of_router) {
        return answer;
    }
    audit.annotate_at_end("k8s.io/deprecated", "true");
    if !deprecation.removed_in.is_empty() {
        audit.annotate_at_end("k8s.io/removed-release", deprecation.removed_in);
    }
    let response = answer.unwrap_or_else(|status| response::error(&status, wanted));
    Ok(response::prepend_warning(response, deprecation.warning.to_string()))
}

/// Returns whether a custom resource has the request's scope and subresource, and takes creates if this is one. Its CRD
/// may since have changed all three.
fn has_custom_route(info: &RequestInfo, row: &Resource) -> bool {
    if info.verb == Verb::Create && row.strategy.refuse_create().is_some() {
        return false;
    }
    is_in_scope(info, row) && has_subresource(info, row)
}

fn is_in_scope(info: &RequestInfo, row: &Resource) -> bool {
    if info.namespace.is_empty() {
        !row.namespaced || matches!(info.verb, Verb::List | Verb::Watch)
    } else {
        row.namespaced
    }
}

fn has_subresource(info: &RequestInfo, row: &Resource) -> bool {
    info.subresource.is_empty() || row.subresource(&info.subresource).is_some()
}

/// The result of routing a request within one server.
enum Claim {
    Resource(Arc<TableEntry>),
    Endpoint(Arc<dyn Endpoint>),
    Wildcard(Arc<dyn Endpoint>),
    /// This server owns the group version, but it has no such resource.
    NoSuchResource,
}

impl Claim {
    fn handler(&self, info: &RequestInfo) -> Handler {
        match self {
            Claim::Resource(entry) if !has_subresource(info, &entry.row) => Handler::None,
            Claim::Resource(entry) if entry.row.built_in => Handler::BuiltIn,
            Claim::Resource(entry) if is_in_scope(info, &entry.row) => Handler::Custom,
            Claim::Wildcard(_) => Handler::Wildcard,
            Claim::Endpoint(endpoint) if endpoint.is_aggregated() => Handler::Aggregated,
            Claim::Endpoint(_) if !info.is_resource => Handler::Page,
            Claim::Resource(_) | Claim::Endpoint(_) | Claim::NoSuchResource => Handler::None,
        }
    }
}

fn wildcard_of(entry: &TableEntry) -> Option<Claim> {
    entry.endpoints.get(WILDCARD).cloned().map(Claim::Wildcard)
}

impl GenericServer {
    pub(crate) fn new(name: &'static str, claims: ServerScope) -> Self {
        GenericServer {
            name,
            claims,
            table: Arc::default(),
            paths: HashMap::new(),
            prefixes: Vec::new(),
            unlisted: BTreeSet::new(),
            versions: None,
            delegate: None,
            deferred: Mutex::default(),
            trackers: Trackers::default(),
        }
    }

    /// Dispatches a request that passed the pipeline to this server or the first delegate that claims it. Otherwise
    /// returns a 404, once the store confirms that nothing defines the path.
    pub async fn serve(&self, request: Request) -> Result<Response, Status> {
        self.dispatch(request, &mut |_, _| ()).await
    }

    /// Like [`Self::serve`], and tells `routed` which handler gets the request.
    pub(crate) async fn dispatch(
        &self,
        request: Request,
        routed: &mut (dyn FnMut(&Request, Handler) + Send),
    ) -> Result<Response, Status> {
        let mut claim = self.route(&request);
        let is_found = match &claim {
            Some(Claim::Resource(entry)) => entry.row.built_in || has_custom_route(&request.info, &entry.row),
            Some(Claim::Endpoint(_) | Claim::Wildcard(_)) => true,
            Some(Claim::NoSuchResource) | None => false,
        };
        if !is_found {
            self.confirm(&request.info).await?;
            claim = self.route(&request);
        }
        if let Some(claim) = &claim {
            routed(&request, self.handler_of(claim, &request));
        }
        match claim {
            Some(Claim::Resource(entry)) => serve_row(request, entry).await,
            Some(Claim::Endpoint(endpoint) | Claim::Wildcard(endpoint)) => endpoint.serve(request).await,
            Some(Claim::NoSuchResource) => Err(Status::path_not_found()),
            None => Ok(unknown_path(&request)),
        }
    }

    /// Returns the handler that a request would get, without asking the store.
    pub(crate) fn handler(&self, request: &Request) -> Handler {
        self.route(request).map_or(Handler::None, |claim| self.handler_of(&claim, request))
    }

    fn handler_of(&self, claim: &Claim, request: &Request) -> Handler {
        match (claim, claim.handler(&request.info), &self.delegate) {
            // The endpoint stands in front of a delegate's resource, as the recorder of activity does.
            (Claim::Endpoint(_), Handler::None, Some(delegate)) => delegate.handler(request),
            (_, handler, _) => handler,
        }
    }

    /// Iterates over this server and its delegates.
    pub(crate) fn chain(&self) -> impl Iterator<Item = &GenericServer> {
        std::iter::successors(Some(self), |server| server.delegate.as_deref())
    }

    fn route(&self, request: &Request) -> Option<Claim> {
        let claim = self.chain().find_map(|server| server.claim(request));
        match &claim {
            Some(Claim::Resource(entry)) if !entry.row.built_in => wildcard_of(entry).or(claim),
            Some(_) => claim,
            None => self.chain().find_map(|server| server.wildcard(&request.info)),
        }
    }

    /// Returns the endpoint for a resource name that no row of its group version has.
    fn wildcard(&self, info: &RequestInfo) -> Option<Claim> {
        let table = self.table.load();
        let rows = table.group(&info.group).filter(|_| info.is_resource && info.route != Route::Malformed)?;
        rows.given().filter(|entry| entry.row.version == info.version).find_map(|entry| wildcard_of(entry))
    }

    /// Returns whether a request is for a subresource whose endpoint says that it may last without end.
    pub(crate) fn is_long_running(&self, info: &RequestInfo) -> bool {
        let lasts = |server: &GenericServer| {
            let table = server.table.load();
            table
                .get(info.gvr())
                .and_then(|entry| entry.endpoints.get(&info.subresource)?.is_long_running().then_some(()))
        };
        !matches!(info.subresource.as_str(), "" | "status") && self.chain().find_map(lasts).is_some()
    }

    /// Brings the chain's tables up to date for a request that has no route.
    #[boxed::future]
    async fn confirm(&self, info: &RequestInfo) -> Result<(), Status> {
        let lookup = if info.is_resource { Some(Lookup::Resource(info.gvr())) } else { Lookup::of_path(&info.path) };
        let Some(lookup) = lookup else { return Ok(()) };
        let tables: Vec<_> = self.chain().map(|server| server.table.load_full()).collect();
        confirm_in(&tables, lookup).await.map(drop)
    }

    /// Fails with 503 until the tables of this server and its delegates are loaded.
    pub(crate) fn check_loaded(&self) -> Result<(), Status> {
        self.chain().try_for_each(|server| server.table.load().check_loaded())
    }

    fn claim(&self, request: &Request) -> Option<Claim> {
        let info = &request.info;
        if let Some(endpoint) = self.paths.get(&info.path) {
            return Some(Claim::Endpoint(endpoint.clone()));
        }
        if let Some(endpoint) = self.versions.as_ref().and_then(|versions| versions.endpoint(request)) {
            return Some(Claim::Endpoint(endpoint));
        }
        if info.is_resource && !info.path.starts_with("//") {
            let table = self.table.load();
            let entry = table.get(info.gvr());
            match entry {
                Some(entry) if info.route != Route::Malformed => return Some(Claim::Resource(entry.clone())),
                _ if self.claims == ServerScope::Groups
                    && table.group(&info.group).is_some_and(|g| g.is_built_in()) =>
                {
                    return Some(Claim::NoSuchResource);
                }
                _ => {}
            }
        }
        self.prefixes
            .iter()
            .find(|(prefix, _)| info.path.starts_with(prefix.as_str()))
            .map(|(_, endpoint)| Claim::Endpoint(endpoint.clone()))
    }

    /// Returns this server's current rows.
    #[doc(hidden)]
    pub fn table(&self) -> arc_swap::Guard<Arc<ResourceTable>> {
        self.table.load()
    }

    /// Returns the paths of this server and its delegates, for the index page.
    pub fn all_paths(&self) -> BTreeSet<Str> {
        let mut all = BTreeSet::new();
        for this in self.chain() {
            all.extend(this.paths.keys().filter(|path| !this.unlisted.contains(*path)).cloned());
            all.extend(this.prefixes.iter().flat_map(|(_, endpoint)| endpoint.listed()).map(Str::from));
            if let Some(versions) = &this.versions {
                all.extend(versions.listed().into_iter().map(Str::from));
                all.extend(["/api", "/apis", "/apis/"].map(Str::new_static));
            }
            for entry in this.table.load().entries() {
                let row = &entry.row;
                if row.group.is_empty() {
                    all.insert(Str::from(format!("/api/{}", row.version)));
                } else {
                    all.insert(Str::from(format!("/apis/{}", row.group)));
                    all.insert(Str::from(format!("/apis/{}/{}", row.group, row.version)));
                }
            }
        }
        all
    }
}
