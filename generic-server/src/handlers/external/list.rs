//! Lists external objects. A continue token holds the keeper's cursor. If the keeper returns more than the limit,
//! the server cuts the pages itself, in the order of the names.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use apimachinery::meta::{
    selector::{FieldSelector, LabelSelector},
    status::Status,
};
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use registry::external::{External, ListQuery, Listed};
use storage::cache::{FoundBy, Object, ReadAt};

use super::Selector;
use crate::{
    handlers::{
        Target,
        continue_token::ContinueToken,
        list::Page,
        list_options::ListOptions,
        transform::{ListMeta, View},
    },
    offload,
    request::Request,
};

/// The size that an object is assumed to have, to decide whether a page is encoded off the reactor.
const OBJECT_BYTES: usize = 1024;
/// How long a list with a limit skips pages of which it selects nothing. After that, the client gets an empty one.
const SEARCH_TIME: Duration = Duration::from_secs(1);

/// Where a list resumes.
#[derive(Default, PartialEq, Debug, serde::Serialize, serde::Deserialize)]
struct Position {
    /// The keeper's cursor.
    cursor: Option<String>,
    /// The namespace and name of the last object sent, if the server has cut the page at that cursor.
    after: Option<(String, String)>,
    /// The limit that the keeper was given, if the cut is within one of its pages. Otherwise it is in all that is left.
    page_limit: Option<usize>,
}

impl Position {
    fn of(token: &ContinueToken) -> Result<Self, Status> {
        let position = URL_SAFE_NO_PAD.decode(&token.start).ok().and_then(|json| serde_json::from_slice(&json).ok());
        position.ok_or_else(|| Status::bad_request("invalid continue token: it is not one of this resource's"))
    }

    fn token(&self, version: u64) -> String {
        let start = URL_SAFE_NO_PAD.encode(serde_json::to_vec(self).expect("strings serialize"));
        ContinueToken { revision: (version > 0).then_some(version), start, begun: None }.token()
    }
}

/// The selected objects of one or more of the keeper's pages.
pub(super) struct Found {
    pub(super) objects: Vec<Arc<Object>>,
    /// The version of the first page. A watch from it misses no change to any page.
    pub(super) version: u64,
    /// The cursor of the last page.
    cursor: Option<String>,
    next: Option<String>,
    is_unordered: bool,
}

/// Reads the requested page.
pub(in crate::handlers) async fn read_page(
    external: &dyn External,
    target: &Target,
    view: &View,
    options: &ListOptions,
) -> Result<Page, Status> {
    let (at, limit) = (options.read_at()?, (options.limit > 0).then_some(options.limit));
    let mut from = options.continuation.as_ref().map(Position::of).transpose()?.unwrap_or_default();
    let selector = Selector::of(target, view, &options.selection);
    let read = |cursor: Option<String>, limit: Option<usize>| {
        let mut query = query_of(&target.request);
        (query.limit, query.cursor) = (limit, cursor);
        find(external, &target.request, &selector, query)
    };
    // What was cut is asked for in the same way again, so that the keeper cannot answer with another part.
    let asked = if from.after.is_some() { from.page_limit.filter(|limit| *limit > 0) } else { limit };
    let Found { mut objects, version, cursor, mut next, is_unordered } = read(from.cursor.clone(), asked).await?;
    let revision = match &options.continuation {
        Some(token) => token.revision.unwrap_or(0),
        None => check_version(at, version)?,
    };
    if asked.is_some() && cursor != from.cursor {
        from = Position { cursor, ..Position::default() };
    }
    if let Some((namespace, name)) = &from.after {
        objects.retain(|object| place(object) > (namespace.as_str(), name.as_str()));
    }
    let cut = limit.filter(|limit| objects.len() > *limit);
    if next.is_some() && (cut.is_some() || limit.is_none()) {
        // Writes move objects between the keeper's pages. A name marks a place in one only if they are ordered by name.
        if cut.is_some() && (from.after.is_some() || objects.is_sorted_by(|a, b| place(a) <= place(b))) {
            from.page_limit = asked;
        } else {
            objects.extend(read(next.take(), None).await?.objects);
        }
    }
    if is_unordered || cut.is_some() || from.after.is_some() {
        objects.sort_by(|a, b| place(a).cmp(&place(b)));
    }
    let mut rest = next.map(|next| Position { cursor: Some(next), ..Position::default() });
    if let Some(limit) = cut {
        objects.truncate(limit);
        let (namespace, name) = place(&objects[limit - 1]);
        rest = Some(Position { after: Some((namespace.to_owned(), name.to_owned())), ..from });
    }
    let continuation = rest.map(|rest| rest.token(revision)).unwrap_or_default();
    let meta = ListMeta { revision, continuation, remaining: None, shard: options.selection.shard() };
    Ok(Page { search: (FoundBy::Walk, objects.len()), objects, meta })
}

fn place(object: &Object) -> (&str, &str) {
    (object.namespace().unwrap_or_default(), object.name())
}

/// Returns the query for all that a request selects. Its selectors have been validated.
pub(super) fn query_of(request: &Request) -> ListQuery {
    let (mut query, text) = (ListQuery::default(), |name| request.query.get(name).unwrap_or_default());
    query.labels = LabelSelector::parse(text("labelSelector")).unwrap_or_default();
    query.fields = FieldSelector::parse(text("fieldSelector")).unwrap_or_default();
    query
}

/// Returns the current version if it is one that the request accepts. Past states are not available.
pub(super) fn check_version(at: ReadAt, current: u64) -> Result<u64, Status> {
    match at {
        _ if current == 0 => Ok(0),
        ReadAt::Exact(asked) | ReadAt::NotOlderThan(asked) if asked > current => {
            Err(Status::too_large_resource_version(asked, current, 1))
        }
        ReadAt::Exact(asked) if asked < current => Err(Status::compacted_list()),
        _ => Ok(current),
    }
}

/// Reads the keeper's pages up to the first with a selected object if the query has a limit, and otherwise all of them.
pub(super) async fn find(
    external: &dyn External,
    request: &Request,
    selector: &Selector,
    mut query: ListQuery,
) -> Result<Found, Status> {
    let (mut objects, mut first, begun) = (Vec::new(), None, Instant::now());
    loop {
        let Listed { items, version, next, is_unordered } = external.list(query.clone()).await?;
        let (version, size) = (*first.get_or_insert(version), items.len() * OBJECT_BYTES);
        let encode = || items.map(|item| selector.lister.object_of(&item?)).collect::<Result<Vec<_>, _>>();
        for object in offload::sized(&request.user.name, size, encode).await?? {
            if selector.selects(&object).await? {
                objects.push(object);
            }
            tokio::task::coop::consume_budget().await;
        }
        if next.is_some() && next == query.cursor {
            return Err(Status::internal_error("the backend's list returned the cursor that it was given"));
        }
        let is_enough = query.limit.is_some() && (!objects.is_empty() || begun.elapsed() > SEARCH_TIME);
        if next.is_none() || is_enough {
            return Ok(Found { objects, version, cursor: query.cursor, next, is_unordered });
        }
        query.cursor = next;
        // A keeper that never waits must not keep the request's deadline from being noticed.
        tokio::task::yield_now().await;
    }
}
