//! What a resource's own code learns about a request.

use std::sync::Arc;

use apimachinery::{
    Str,
    meta::{GroupResource, status::Status},
    request::Query,
};
use auth::User;
use registry::{Write, resource::Resource};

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
    /// The resource's name in the URL.
    pub resource: String,
    /// The subresource in the URL, if any.
    pub subresource: Option<String>,
    pub(super) group: Str,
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
            resource: request.info.resource.to_string(),
            subresource: given(&request.info.subresource),
            group: request.info.group.clone(),
        }
    }

    /// Returns the context in which the server itself uses a resource.
    pub(super) fn of_server(row: &Resource) -> Self {
        RequestContext {
            user: Arc::new(User::loopback()),
            namespace: None,
            name: None,
            dry_run: false,
            query: Query::parse(""),
            resource: row.plural.to_string(),
            subresource: None,
            group: row.group.clone(),
        }
    }

    /// Returns the context of a write that is being validated, which has no query.
    pub(super) fn of_write(write: &Write<'_>, name: &str) -> Self {
        let given = |text: &str| (!text.is_empty()).then(|| text.to_owned());
        RequestContext {
            user: Arc::new(write.user.clone()),
            namespace: given(write.namespace),
            name: given(name),
            dry_run: write.options.dry_run,
            subresource: given(write.subresource),
            ..Self::of_server(write.row)
        }
    }

    /// Returns the namespace and the name, each of which is empty if there is none.
    pub fn key(&self) -> (&str, &str) {
        (self.namespace.as_deref().unwrap_or_default(), self.name.as_deref().unwrap_or_default())
    }

    /// Returns the 404 for the object.
    pub fn not_found(&self) -> Status {
        Status::not_found(&self.group_resource(), self.key().1)
    }

    /// Returns the 409 for a write that finds the object in another state than it expects.
    pub fn conflict(&self) -> Status {
        Status::stale(&self.group_resource(), self.key().1)
    }

    fn group_resource(&self) -> GroupResource {
        GroupResource::new(self.group.clone(), self.resource.as_str())
    }
}
