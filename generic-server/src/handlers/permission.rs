//! Authorizes actions that the request verb does not imply: a PUT or apply that creates an object, and a DELETE of a
//! corrupt object.

use apimachinery::{
    Value,
    meta::{gvk::GroupResource, status::Status},
    request::{RequestInfo, Verb},
};
use async_trait::async_trait;
use auth::{Authorizer, User, authorize_info};
use registry::Change;

use crate::request::Request;

/// A change that may create an object only if the authorizer allows it.
pub(super) struct Permitted<'a> {
    change: &'a dyn Change,
    authorizer: &'a dyn Authorizer,
    info: &'a RequestInfo,
    user: &'a User,
}

impl<'a> Permitted<'a> {
    /// Wraps a request's change.
    pub(super) fn new(change: &'a dyn Change, request: &'a Request) -> Self {
        Permitted { change, authorizer: &*request.authorizer, info: &request.info, user: &request.user }
    }
}

/// Checks that the user may delete an unreadable object. The error matches upstream's admission error.
pub(super) async fn may_delete_unreadable(request: &Request) -> Result<(), Status> {
    const VERB: &str = "unsafe-delete-ignore-read-errors";
    let info = RequestInfo { verb: Verb::Other, method: VERB.into(), ..request.info.clone() };
    let decision = auth::decide(&*request.authorizer, &info, &request.user).await?;
    if decision.is_allowed() {
        return Ok(());
    }
    let resource = GroupResource::new(info.group.clone(), info.resource.clone());
    let why = match &decision.error {
        Some(error) => format!("error while checking permission for {VERB:?}, {error}"),
        None => format!("not permitted to do {VERB:?}, reason: {}", decision.reason),
    };
    Err(Status::forbidden(&resource, &info.name, why))
}

#[async_trait]
impl Change for Permitted<'_> {
    async fn apply(&self, current: Option<&Value>, warnings: &mut Vec<String>) -> Result<Option<Value>, Status> {
        self.change.apply(current, warnings).await
    }

    fn is_client_error(&self) -> bool {
        self.change.is_client_error()
    }

    fn notation(&self) -> apimachinery::schema::Notation {
        self.change.notation()
    }

    fn merge_patch(&self) -> Option<&Value> {
        self.change.merge_patch()
    }

    fn tracks_fields(&self) -> bool {
        self.change.tracks_fields()
    }

    async fn may_create(&self) -> Result<(), Status> {
        let info = RequestInfo { verb: Verb::Create, ..self.info.clone() };
        authorize_info(self.authorizer, &info, self.user).await
    }

    fn replaces(&self) -> bool {
        self.change.replaces()
    }
}
