//! Keeps a response open until it is written. hyper drops a body once it has taken the last chunk, which a slow client
//! may accept much later.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use bytes::{Buf, Bytes};
use http_body::{Frame, SizeHint};

use crate::{
    activity::InUse,
    body::{Body, BodyError},
    unauthenticated::Unsent,
};

/// A body that shares its request's guard with its chunks.
pub(super) struct Sending {
    pub(super) body: Body,
    pub(super) in_use: Arc<InUse>,
}

/// A part of a response. hyper drops it once it is written.
pub(super) struct Chunk {
    data: Bytes,
    _unsent: Option<Unsent>,
    _in_use: Arc<InUse>,
}

impl http_body::Body for Sending {
    type Data = Chunk;
    type Error = BodyError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Chunk>, BodyError>>> {
        let next = Pin::new(&mut self.body).poll_frame(cx);
        let chunk =
            |data: Bytes| Chunk { _unsent: self.in_use.unsent(data.len()), _in_use: Arc::clone(&self.in_use), data };
        next.map_ok(|frame| frame.map_data(chunk))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl Buf for Chunk {
    fn remaining(&self) -> usize {
        self.data.len()
    }

    fn chunk(&self) -> &[u8] {
        &self.data
    }

    fn advance(&mut self, count: usize) {
        self.data.advance(count);
    }
}
