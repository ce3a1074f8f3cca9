//! Requests from in-process components (controllers). Their identity is known, so they skip only authentication.
//! Admission, audit, flow control, authorization, and metrics treat them like any client request.

use std::sync::Arc;

use auth::User;
use bytes::Bytes;
use http::{Request, Response};

use super::Pipeline;
use crate::{body::Body, request::RequestBody};

/// A pre-authenticated user. Only this module can construct one, and clients cannot set request extensions.
#[derive(Clone)]
pub(super) struct Known(pub(super) Arc<User>);

impl Pipeline {
    /// Handles a request from a component acting as `user`.
    #[boxed::future]
    pub async fn handle_as(self: Arc<Self>, user: Arc<User>, request: Request<Bytes>) -> Response<Body> {
        let (mut parts, body) = request.into_parts();
        parts.extensions.insert(Known(user));
        self.accept(parts, RequestBody::whole(body), None).await
    }
}
