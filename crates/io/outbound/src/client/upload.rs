//! Closes the HTTP/1.1 connection of an upload that its caller has given up.
//!
//! hyper first writes what it has buffered. A server that reads nothing would keep that, and the socket, for good.

use std::sync::{Arc, Weak};

use http::Request;
use http_body::Body as _;
use http_body_util::BodyExt as _;
use hyper_util::client::legacy::connect::CaptureConnection;

use crate::{body::OutboundBody, connection::Activity};

/// A body of this size fits into a socket's buffers.
const SMALL: u64 = 64 << 10;

/// Lasts for as long as the caller waits for the response, or reads it.
pub(super) struct Upload {
    connection: CaptureConnection,
    /// Alive until hyper has taken the whole body.
    body: Weak<()>,
    is_answered: bool,
}

impl Upload {
    /// Follows a request, unless its body is small.
    pub(super) fn of(request: &mut Request<OutboundBody>, connection: &CaptureConnection) -> Option<Self> {
        if request.body().size_hint().upper().is_some_and(|length| length <= SMALL) {
            return None;
        }
        let marker = Arc::new(());
        let body = Arc::downgrade(&marker);
        let holding_marker = move |error| {
            let _held = &marker;
            error
        };
        *request.body_mut() = std::mem::take(request.body_mut()).map_err(holding_marker).boxed_unsync();
        Some(Upload { connection: connection.clone(), body, is_answered: false })
    }

    pub(super) fn answered(mut self) -> Self {
        self.is_answered = true;
        self
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        let may_be_reused = self.is_answered && self.body.strong_count() == 0;
        if !may_be_reused
            && let Some(connection) = &*self.connection.connection_metadata()
            && !connection.is_negotiated_h2()
            && let Some(activity) = Activity::of(connection)
        {
            connection.poison();
            activity.abandon();
        }
    }
}
