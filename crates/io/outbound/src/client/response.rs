//! The body of a response.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use http::{Response, Version};
use http_body::{Body, Frame, SizeHint};
use hyper::body::Incoming;

use super::{channel::Channel, replay::Replay, upload::Upload};
use crate::{
    balancer::{Outcome, Pending},
    body::BoxError,
    small_frames::Tracked,
};

/// The body of a response. It occupies one of its connection's streams until it is dropped.
pub struct ResponseBody {
    body: Tracked<Incoming>,
    is_http2: bool,
    _lease: Option<Arc<Channel>>,
    _upload: Option<Upload>,
    _request: Option<Replay>,
    pending: Option<Pending>,
}

impl ResponseBody {
    pub(super) fn of(response: Response<Incoming>, lease: Option<Arc<Channel>>) -> Response<Self> {
        let is_http2 = response.version() == Version::HTTP_2;
        let small_frames = match &lease {
            Some(channel) if is_http2 => Some(channel.state.small_frames.clone()),
            _ => None,
        };
        response.map(|body| ResponseBody {
            body: Tracked::new(body, small_frames),
            is_http2,
            _lease: lease,
            _upload: None,
            _request: None,
            pending: None,
        })
    }

    pub(super) fn answering(self, upload: Option<Upload>) -> Self {
        ResponseBody { _upload: upload.map(Upload::answered), ..self }
    }

    /// Lets the request's body go on streaming, and the request stay pending, for as long as this one lasts.
    pub(super) fn holding(self, request: Replay, pending: Option<Pending>) -> Self {
        ResponseBody { _request: Some(request), pending, ..self }
    }

    /// Tells the balancer, if there is one, how the request has ended.
    pub(super) fn count_as(&mut self, outcome: Outcome) {
        if let Some(pending) = self.pending.take() {
            pending.end(outcome);
        }
    }

    /// Returns a body that also fails if the server resets it with NO_ERROR before its end. hyper takes that for the end.
    pub fn checked(self) -> impl Body<Data = Bytes, Error = BoxError> + Send + Unpin {
        Checked(self)
    }
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        let next = ready!(Pin::new(&mut self.body).poll_frame(cx));
        match next {
            None => self.count_as(Outcome::Success),
            Some(Err(_)) => self.count_as(Outcome::Error),
            Some(Ok(_)) => {}
        }
        Poll::Ready(next)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

struct Checked(ResponseBody);

impl Body for Checked {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let next = ready!(Pin::new(&mut self.0).poll_frame(cx));
        if next.is_none() && self.0.is_http2 && !self.is_end_stream() && self.size_hint().exact() != Some(0) {
            return Poll::Ready(Some(Err("unexpected EOF".into())));
        }
        Poll::Ready(next.map(|frame| frame.map_err(BoxError::from)))
    }

    fn is_end_stream(&self) -> bool {
        self.0.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.0.size_hint()
    }
}
