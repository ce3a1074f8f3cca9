//! Watches over WebSockets: each event is a message.

use apimachinery::{
    codec::Media,
    meta::{go_url::GoUrl, status::Status},
};
use bytes::{Buf as _, Bytes};
use futures_util::{StreamExt as _, stream::BoxStream};
use http::{HeaderValue, StatusCode, header};
use streaming::{
    reader::{self, Encoding, Pieces},
    websocket::{Handshake, Refusal, asked_protocols},
};

use crate::{body::Body, proxy::upgrade::switch, request::Request, response::Response, transport::Lifecycle};

/// Sends each watch event as a message: text for JSON, otherwise binary.
pub(super) fn watch(
    request: &mut Request,
    events: BoxStream<'static, Bytes>,
    media: Media,
) -> Result<Response, Status> {
    let handshake = match handshake(request) {
        Ok(handshake) => handshake,
        Err(refusal) => return Ok(refused(&refusal)),
    };
    let protocol = asked_protocols(&request.headers).next().map(str::to_owned);
    let encoding = if media == Media::Json { Encoding::Text } else { Encoding::Binary };
    // A WebSocket message needs no length prefix.
    let skipped = if media == Media::Protobuf { LENGTH } else { 0 };
    let events = Events { events, skipped };
    let lifecycle = request.extensions.get::<Lifecycle>();
    // A shutdown waits for the last events, as it does for those of other watches.
    let awaited = lifecycle.map(Lifecycle::track_connection);
    let overdue = lifecycle.map(|lifecycle| lifecycle.streams_overdue().child_token()).unwrap_or_default();
    switch(request, handshake.answer(protocol.as_deref()), move |client| async move {
        overdue.run_until_cancelled(reader::messages(client, encoding, events)).await;
        drop(awaited);
    })
}

/// The size of a protobuf message's length prefix in a stream.
const LENGTH: usize = 4;

/// Validates the handshake. These watches are for browsers, so an Origin is required, and at most one subprotocol may
/// be offered.
fn handshake(request: &Request) -> Result<Handshake, Refusal> {
    let handshake = Handshake::read(&request.method, &request.headers)?;
    let refuse = |status| Err(Refusal { status, text: "" });
    if request.header(header::ORIGIN).is_none_or(|origin| GoUrl::parse_request_uri(origin).is_err()) {
        return refuse(StatusCode::FORBIDDEN);
    }
    if asked_protocols(&request.headers).count() > 1 {
        return refuse(StatusCode::BAD_REQUEST);
    }
    Ok(handshake)
}

fn refused(refusal: &Refusal) -> Response {
    let mut response = Response::new(Body::full(refusal.text));
    *response.status_mut() = refusal.status;
    let headers = response.headers_mut();
    headers.insert(header::CONNECTION, HeaderValue::from_static("close"));
    if refusal.text.ends_with("WebSocket Version") {
        headers.insert(header::SEC_WEBSOCKET_VERSION, HeaderValue::from_static("13"));
    }
    response
}

/// The events of a watch.
struct Events {
    events: BoxStream<'static, Bytes>,
    /// The number of bytes skipped in each event.
    skipped: usize,
}

impl Pieces for Events {
    async fn next(&mut self) -> Option<Bytes> {
        let mut event = self.events.next().await?;
        event.advance(self.skipped.min(event.len()));
        Some(event)
    }
}
