//! Requests from in-process components (controllers). Their identity is known, so they skip only authentication.
//! Admission, audit, flow control, authorization, and metrics treat them like any client request.

use std::{sync::Arc, time::Instant};

use apimachinery::{Value, meta::status::Status};
use auth::User;
use bytes::Bytes;
use http::{Request, Response};

use super::{Pipeline, audit, resolve};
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

    /// Audits a component's write to the store as if `user` had sent this request. No other step runs. `write` returns
    /// the JSON of the stored object.
    ///
    /// # Errors
    /// The write fails, or is not begun because a strict audit backend has failed.
    pub async fn audit_as(
        &self,
        user: Arc<User>,
        request: Request<&Value>,
        write: impl Future<Output = Result<Bytes, Status>>,
    ) -> Result<(), Status> {
        let ((parts, object), received) = (request.into_parts(), Instant::now());
        let request = resolve::request(self, parts, RequestBody::whole(Bytes::new()), received);
        let mut request = request.map_err(|_| Status::internal_error("the path of a write is malformed"))?;
        request.user = user;
        audit::around(&request, object, received + self.request_timeout, write).await
    }
}
