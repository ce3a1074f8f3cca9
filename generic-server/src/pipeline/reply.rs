//! What the pipeline adds to every response, whoever made it: warnings, compression and headers.

use std::{sync::Arc, time::Instant};

use apimachinery::{Str, codec::Media, meta::status::Status, request::Verb};
use authn::TokenNotes;
use http::{HeaderValue, header};

use super::{Cors, Pipeline, authenticate, concurrency::Admitted, resolve::AUDIT_ID};
use crate::{
    compress,
    grants::{Ending, Grants},
    negotiate::Accepted,
    pace::{Pace, Requester},
    request::Request,
    response::{self, NO_CACHE, Response},
    transport::Lasting,
};

/// What the response needs to know of its request, which the chain consumes, and of the steps.
pub(super) struct Reply {
    /// The encoding that the client accepts for errors.
    accepted: Option<Accepted>,
    /// The same for errors from outside a resource's handler, which only later releases send as CBOR.
    accepted_early: Option<Accepted>,
    is_resource: bool,
    audit_id: Str,
    origin: Option<String>,
    compressed: Option<compress::Eligible>,
    has_extra_space: bool,
    /// Whether the request is long-running.
    pub(super) lasts: bool,
    /// When the request times out, unless it is long-running.
    pub(super) deadline: Option<Instant>,
    /// Whether the connection is closed after the response.
    pub(super) closes_connection: bool,
    /// Notes about the request's token.
    pub(super) token_notes: Option<Arc<TokenNotes>>,
    /// The request's flow, and its seat or permit.
    pub(super) admitted: Option<Admitted>,
    /// In whose line a large response waits for its turns.
    pub(super) requester: Requester,
    /// The turns of a list or a watch, which begin in its handler.
    pub(super) pace: Option<Pace>,
    /// The access that the request depends on.
    pub(super) grants: Grants,
    is_watch: bool,
}

impl Reply {
    /// Reads a request that has not passed any step, and so still has its credentials.
    pub(super) fn to(request: &Request, pipeline: &Pipeline) -> Self {
        let accepted = response::negotiated(request);
        let is_cbor = accepted.is_some_and(|accepted| accepted.media == Media::Cbor);
        Reply {
            accepted,
            accepted_early: if is_cbor { response::negotiated_early(request) } else { accepted },
            is_resource: request.info.is_resource,
            audit_id: request.audit_id.clone(),
            origin: request.header(header::ORIGIN).map(str::to_owned),
            compressed: if pipeline.compress { compress::Eligible::of(request) } else { None },
            has_extra_space: authenticate::has_extra_space(request),
            lasts: false,
            deadline: None,
            closes_connection: false,
            token_notes: None,
            admitted: None,
            requester: Requester::default(),
            pace: None,
            grants: Grants::default(),
            is_watch: request.info.verb == Verb::Watch,
        }
    }

    /// Returns whether the client accepts any encoding of an error.
    pub(super) fn is_negotiated(&self) -> bool {
        self.accepted.is_some()
    }

    /// Encodes an error.
    pub(super) fn error(&self, status: &Status, is_authorized: bool) -> Response {
        let accepted = if self.is_resource && is_authorized { self.accepted } else { self.accepted_early };
        response::refusal(status, response::or_indented(accepted))
    }

    /// Adds the warnings and headers, and paces and compresses a large body.
    pub(super) fn complete(&self, mut response: Response, cors: Option<&Cors>) -> Response {
        if self.lasts {
            response.extensions_mut().insert(Lasting);
        }
        if self.has_extra_space {
            response = response::add_warnings(response, &[authenticate::EXTRA_SPACE.to_owned()]);
        }
        if let Some(notes) = &self.token_notes {
            response = response::add_warnings(response, &notes.warnings);
        }
        if self.compressed.is_some_and(|eligible| eligible.includes(&response)) {
            let pace = self.pace.clone().unwrap_or_else(|| Pace::new(self.requester.clone()));
            response = compress::compress(response.map(|body| body.paced(pace)));
        }
        let headers = response.headers_mut();
        if let Ok(value) = HeaderValue::from_bytes(self.audit_id.as_bytes()) {
            headers.insert(AUDIT_ID, value);
        }
        if self.closes_connection {
            headers.insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
        headers.entry(header::CACHE_CONTROL).or_insert(NO_CACHE);
        if let Some(admitted) = &self.admitted {
            admitted.mark(headers);
        }
        if let (Some(cors), Some(origin)) = (cors, &self.origin) {
            cors.mark(origin, headers);
        }
        response
    }

    /// Makes the body hold the request's seat or permit until it is sent or times out, and a long-running one its grants.
    pub(super) fn hold(self, mut response: Response) -> Response {
        if self.lasts {
            let ending = if self.is_watch { Ending::Close } else { Ending::Abort };
            response = response.map(|body| self.grants.limit(body, ending));
        }
        match self.admitted.and_then(Admitted::lasting) {
            Some(place) => response.map(|body| body.holding_until(place, self.deadline)),
            None => response,
        }
    }
}
