//! Authorization filter.

use apimachinery::{
    Str,
    meta::{go_text::quote, status::Status},
};
use audit::Recorder;
use auth::{Attributes, Authorizer, Decision, escape, refusal_of};
use http::StatusCode;

use super::deadline;
use crate::{
    request::Request,
    response::{self, Response},
};

/// Authorizes the request within its deadline.
///
/// # Errors
/// The request's deadline is exceeded.
pub(super) async fn decide(authorizer: &dyn Authorizer, request: &Request) -> Result<Decision, Status> {
    let attributes = Attributes { user: &request.user, info: &request.info };
    deadline::within(request.deadline, authorizer.authorize(&attributes)).await
}

/// Records the decision in the audit log.
pub(super) fn record(decision: &Decision, audit: &Recorder) {
    const DECISION: &str = "authorization.k8s.io/decision";
    const REASON: &str = "authorization.k8s.io/reason";
    match (decision.is_allowed(), &decision.error) {
        (false, Some(_)) => audit.annotate(REASON, "internal error"),
        (allowed, _) => {
            audit.annotate(DECISION, Str::new_static(if allowed { "allow" } else { "forbid" }));
            audit.annotate(REASON, decision.reason.clone());
        }
    }
}

/// Builds the response to a denied request. An authorizer error is not the client's fault, and upstream reports it as
/// plain text.
pub(super) fn refuse(decision: &Decision, request: &Request) -> Result<Response, Status> {
    let Some(error) = &decision.error else {
        return Err(refusal_of(&request.info, &request.user, &decision.reason));
    };
    if let Some(status) = decision.retry_status() {
        return Err(status);
    }
    tracing::error!(%error, "authorization error, request rejected; check the failing authorizer");
    let target = request.uri.path_and_query().map_or("/", |target| target.as_str());
    let text = escape(&format!("Internal Server Error: {}: {error}\n", quote(target)));
    Ok(response::text(StatusCode::INTERNAL_SERVER_ERROR, text))
}
