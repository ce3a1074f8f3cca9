//! Authorization filter.

use apimachinery::meta::go_text::{escape_html, quote};
use auth::{Attributes, Authorizer, Decision, refusal_of};
use http::StatusCode;

use super::{StepRecorder, Stop, deadline};
use crate::{metrics::PipelineStep, recorded::SentError, request::Request, response};

/// Authorizes the request within its deadline.
pub(super) async fn step(
    authorizer: &dyn Authorizer,
    request: &Request,
    recorder: &mut StepRecorder<'_>,
) -> Result<(), Stop> {
    recorder.enter(PipelineStep::Authorization);
    let attributes = Attributes { user: &request.user, info: &request.info };
    let decision = deadline::within(request.deadline, authorizer.authorize(&attributes)).await?;
    recorder.decided(&decision);
    if decision.is_allowed() { Ok(()) } else { Err(refusal(&decision, request)) }
}

/// Ends a denied request. An authorizer error is not the client's fault, and upstream reports it as plain text.
fn refusal(decision: &Decision, request: &Request) -> Stop {
    let Some(error) = &decision.error else {
        return Stop::Status(refusal_of(&request.info, &request.user, &decision.reason));
    };
    if let Some(status) = decision.retry_status() {
        return Stop::Status(status);
    }
    tracing::error!(%error, "authorization error, request rejected; check the failing authorizer");
    let target = request.uri.path_and_query().map_or("/", |target| target.as_str());
    let text = escape_html(&format!("Internal Server Error: {}: {error}\n", quote(target)));
    let mut response = response::text(StatusCode::INTERNAL_SERVER_ERROR, text);
    // Without the path, the requests that fail for one cause are counted together.
    response.extensions_mut().insert(SentError(format!("authorization error: {error}").into()));
    Stop::Response(response)
}
