//! What a resource's own code learns about a request.

use std::sync::Arc;

use apimachinery::request::Query;
use auth::User;

use crate::request::Request;

/// An authenticated and authorized request.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct RequestContext {
    /// Who is asking.
    pub user: Arc<User>,
    /// The namespace in the URL, if any.
    pub namespace: Option<String>,
    /// The name of the one object that is wanted, if any.
    pub name: Option<String>,
    /// Whether a write must have no effects.
    pub dry_run: bool,
    /// The URL's query parameters.
    pub query: Query,
}

impl RequestContext {
    pub(super) fn of(request: &Request) -> Self {
        let given = |text: &str| (!text.is_empty()).then(|| text.to_owned());
        RequestContext {
            user: request.user.clone(),
            namespace: given(&request.info.namespace),
            name: given(&request.info.name),
            dry_run: false,
            query: request.query.clone(),
        }
    }
}
