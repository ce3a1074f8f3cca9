//! Response bodies: fully buffered, produced in chunks as the client reads, or streamed indefinitely.

mod deadline;
mod gzip;
mod gzip_stream;
mod paced;
mod piece;

use std::{
    any::Any,
    fmt,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Instant,
};

use bytes::{Bytes, BytesMut};
use futures_util::Stream;
use http_body::{Frame, SizeHint};
pub use piece::{Piece, PieceWriter};

/// An error that aborts a body. The status line has already been sent, so the connection (HTTP/1.1) or stream (HTTP/2)
/// is reset.
pub type BodyError = Box<dyn std::error::Error + Send + Sync>;

/// The size up to which small pieces are joined, so a list of a thousand small objects takes only a few frames and TLS
/// records.
const JOIN_UP_TO: usize = 32 * 1024;
/// The initial buffer size for joining small items of a stream, of which few are usually ready.
const FEW: usize = 4096;
/// The minimum size at which a piece is sent as is, because copying it would cost more than a separate frame.
const SEND_ALONE: usize = 8 * 1024;

const LINE_FEED: Bytes = Bytes::from_static(b"\n");

/// A response body.
///
/// Nothing is produced until the connection polls for it, so backpressure reaches the producer.
#[derive(Default)]
pub struct Body {
    kind: Kind,
    /// Request state held until the body has been sent.
    _kept: Option<Box<dyn Any + Send>>,
    observer: Option<Box<dyn Observer>>,
}

/// Follows a body as it is sent, and is dropped with it.
pub(crate) trait Observer: Send {
    /// Notes that the connection has taken more bytes.
    fn sent(&mut self, bytes: usize);

    /// Notes that the body has ended with an error.
    fn aborted(self: Box<Self>);
}

#[derive(Default)]
enum Kind {
    #[default]
    Empty,
    Full(Bytes),
    /// Bytes followed by a line feed.
    Line(Bytes),
    Pieces(Joined),
    Kept(Vec<Arc<Piece>>, u64),
    Gzip(Box<gzip::Gzip>),
    Other(Proxied),
}

type Proxied = Pin<Box<dyn http_body::Body<Data = Bytes, Error = BodyError> + Send>>;

impl Kind {
    fn of_chunks<const N: usize>(chunks: [Bytes; N]) -> Self {
        let length = chunks.iter().map(|chunk| chunk.len() as u64).sum();
        Kind::Pieces(Joined::new(Source::Chunks(Box::new(chunks.into_iter())), Some(length)))
    }
}

impl Body {
    fn of(kind: Kind) -> Self {
        Self { kind, _kept: None, observer: None }
    }

    /// Creates an empty body.
    pub fn empty() -> Self {
        Self::of(Kind::Empty)
    }

    /// Creates a body of known length from one buffer.
    pub fn full(bytes: impl Into<Bytes>) -> Self {
        let bytes = bytes.into();
        Self::of(if bytes.is_empty() { Kind::Empty } else { Kind::Full(bytes) })
    }

    /// Creates a body from one buffer plus a line feed, which stored JSON lacks. A large buffer is not copied to append
    /// it.
    pub fn line(bytes: Bytes) -> Self {
        Self::of(Kind::Line(bytes))
    }

    /// Creates a body from chunks, pulled as the connection has capacity. `length` is their total size, if known; it
    /// becomes Content-Length and must be exact.
    pub fn chunks<I>(chunks: I, length: Option<u64>) -> Self
    where
        I: IntoIterator<Item = Bytes>,
        I::IntoIter: Send + 'static,
    {
        Self::of(Kind::Pieces(Joined::new(Source::Chunks(Box::new(chunks.into_iter())), length)))
    }

    /// Creates a body from cached pieces. They are sent as is unless the body is compressed, which is then nearly free.
    pub fn pieces(pieces: Vec<Arc<Piece>>) -> Self {
        let length = pieces.iter().map(|piece| piece.len() as u64).sum();
        Self::of(if length == 0 { Kind::Empty } else { Kind::Kept(pieces, length) })
    }

    /// Creates a streaming body for a watch, log or proxied response. An error resets the connection's stream. Items
    /// ready at the same time are sent together, without waiting for more.
    pub fn stream<S, E>(stream: S) -> Self
    where
        S: Stream<Item = Result<Bytes, E>> + Send + 'static,
        E: Into<BodyError>,
    {
        let stream = futures_util::StreamExt::map(stream, |item| item.map_err(Into::into));
        Self::of(Kind::Pieces(Joined::new(Source::Stream(Box::pin(stream)), None)))
    }

    /// Creates a body from a finite stream, with an exact length if known and a lower bound otherwise. An error resets
    /// it.
    pub fn large<S>(stream: S, length: Option<u64>, at_least: u64) -> Self
    where
        S: Stream<Item = Result<Bytes, BodyError>> + Send + 'static,
    {
        let pieces = Joined::new(Source::Stream(Box::pin(stream)), length);
        Self::of(Kind::Pieces(Joined { at_least, ..pieces }))
    }

    /// Frees unconsumed data at the deadline, even if the client has stopped reading; the body then ends with an error.
    /// Small bodies are not worth the timer.
    #[must_use]
    pub fn until(mut self, deadline: Option<Instant>) -> Self {
        self.kind = match self.kind {
            Kind::Full(bytes) if bytes.len() as u64 >= deadline::WORTH_IT => Kind::of_chunks([bytes]),
            Kind::Line(bytes) if bytes.len() as u64 >= deadline::WORTH_IT => Kind::of_chunks([bytes, LINE_FEED]),
            Kind::Other(body) => Kind::Other(deadline::limit(body, deadline)),
            kind => kind,
        };
        if let (Kind::Pieces(pieces), Some(deadline)) = (&mut self.kind, deadline)
            && pieces.left.is_none_or(|left| left >= deadline::WORTH_IT)
        {
            let source = std::mem::replace(&mut pieces.source, Source::Done);
            pieces.source = Source::Expiring(deadline::Expiring::new(source, deadline));
        }
        self
    }

    /// Returns whether this is another server's body, which [`Body::gzip`] leaves unchanged.
    pub(crate) fn is_proxied(&self) -> bool {
        matches!(self.kind, Kind::Other(_))
    }

    /// Returns whether the body consists of cached pieces, so that [`Body::gzip`] is nearly free.
    pub(crate) fn is_kept(&self) -> bool {
        matches!(self.kind, Kind::Kept(..))
    }

    /// Compresses the body as it is consumed. A proxied body is left unchanged.
    #[must_use]
    pub fn gzip(self) -> Self {
        let Body { kind, _kept, observer } = self;
        Self { _kept, observer, ..Self::gzipped(kind) }
    }

    fn gzipped(kind: Kind) -> Self {
        let source = match kind {
            Kind::Full(bytes) => Joined::new(Source::Chunks(Box::new(std::iter::once(bytes))), None),
            Kind::Line(bytes) => Joined::new(Source::Chunks(Box::new([bytes, LINE_FEED].into_iter())), None),
            Kind::Pieces(pieces) => pieces,
            Kind::Kept(pieces, _) => {
                let (chain, length) = piece::gzip(pieces);
                return Self::chunks(chain, Some(length));
            }
            kind => return Self::of(kind),
        };
        Self::of(Kind::Gzip(Box::new(gzip::Gzip::new(source))))
    }

    /// Holds a value until the body is sent or dropped. A body that is entirely in memory counts as already sent.
    #[must_use]
    pub fn holding(self, kept: Box<dyn Any + Send>) -> Self {
        match self.kind {
            Kind::Empty | Kind::Full(_) | Kind::Line(_) | Kind::Kept(..) => self,
            _ => {
                let kept = match self._kept {
                    Some(before) => Box::new((before, kept)),
                    None => kept,
                };
                Self { _kept: Some(kept), ..self }
            }
        }
    }

    /// Like [`Body::holding`], for what others wait for. It is released at the deadline, even if the client has stopped
    /// reading. A small body that is in memory is not worth the timer, and counts as already sent.
    #[must_use]
    pub(crate) fn holding_until(self, kept: Box<dyn Any + Send>, deadline: Option<Instant>) -> Self {
        let is_small = http_body::Body::size_hint(&self).exact().is_some_and(|length| length < deadline::WORTH_IT);
        match deadline {
            _ if is_small && self.is_in_memory() => self,
            Some(deadline) => self.holding(Box::new(deadline::Expiring::new(kept, deadline))),
            None => self.holding(kept),
        }
    }

    /// Sets the body's observer.
    #[must_use]
    pub(crate) fn observed_by(self, observer: Box<dyn Observer>) -> Self {
        Self { observer: Some(observer), ..self }
    }

    /// Returns whether all bytes are in memory or derived from data in memory.
    pub(crate) fn is_in_memory(&self) -> bool {
        match &self.kind {
            Kind::Empty | Kind::Full(_) | Kind::Line(_) | Kind::Kept(..) => true,
            Kind::Pieces(joined) => matches!(joined.source, Source::Chunks(_) | Source::Done),
            Kind::Gzip(_) | Kind::Other(_) => false,
        }
    }

    /// Returns the bytes if all are in memory or derived from data in memory.
    pub(crate) fn in_memory(mut self) -> (Option<Vec<Bytes>>, Self) {
        let pieces = match &mut self.kind {
            Kind::Empty => Vec::new(),
            Kind::Full(bytes) => vec![bytes.clone()],
            Kind::Line(bytes) => vec![bytes.clone(), LINE_FEED],
            Kind::Kept(pieces, _) => pieces.iter().map(|piece| piece.text()).collect(),
            Kind::Pieces(joined) => match std::mem::replace(&mut joined.source, Source::Done) {
                Source::Chunks(chunks) if joined.held.is_none() => {
                    let pieces: Vec<Bytes> = chunks.collect();
                    joined.source = Source::Chunks(Box::new(pieces.clone().into_iter()));
                    pieces
                }
                source => {
                    joined.source = source;
                    return (None, self);
                }
            },
            Kind::Gzip(_) | Kind::Other(_) => return (None, self),
        };
        (Some(pieces), self)
    }

    /// Passes a copy of the body to `then` once it is fully sent. Proxied and already compressed bodies are not copied.
    pub(crate) fn copied_to(mut self, then: Box<dyn FnOnce(Vec<Bytes>) + Send>) -> Self {
        if let Kind::Pieces(joined) = &mut self.kind {
            joined.copy = Some(Copy { pieces: Vec::new(), then });
        }
        self
    }

    /// Wraps another body unchanged, including trailers (a proxied server's response).
    pub fn wrap<B>(body: B) -> Self
    where
        B: http_body::Body<Data = Bytes> + Send + 'static,
        B::Error: Into<BodyError>,
    {
        Self::of(Kind::Other(Box::pin(http_body_util::BodyExt::map_err(body, Into::into))))
    }
}

impl From<Bytes> for Body {
    fn from(bytes: Bytes) -> Self {
        Self::full(bytes)
    }
}

impl From<Vec<u8>> for Body {
    fn from(bytes: Vec<u8>) -> Self {
        Self::full(bytes)
    }
}

impl From<String> for Body {
    fn from(text: String) -> Self {
        Self::full(text)
    }
}

impl From<&'static str> for Body {
    fn from(text: &'static str) -> Self {
        Self::full(text)
    }
}

impl fmt::Debug for Body {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hint = http_body::Body::size_hint(self);
        f.debug_struct("Body").field("lower", &hint.lower()).field("upper", &hint.upper()).finish()
    }
}

impl http_body::Body for Body {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        let next = self.poll_kind(cx);
        match (&next, &mut self.observer) {
            (Poll::Ready(Some(Ok(frame))), Some(observer)) => observer.sent(frame.data_ref().map_or(0, Bytes::len)),
            (Poll::Ready(Some(Err(_))), observer) => observer.take().into_iter().for_each(Observer::aborted),
            _ => {}
        }
        next
    }

    fn is_end_stream(&self) -> bool {
        match &self.kind {
            Kind::Empty => true,
            Kind::Full(_) | Kind::Line(_) | Kind::Kept(..) => false,
            Kind::Pieces(pieces) => pieces.is_done(),
            Kind::Gzip(body) => body.is_done(),
            Kind::Other(body) => body.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match &self.kind {
            Kind::Empty => SizeHint::with_exact(0),
            Kind::Full(bytes) => SizeHint::with_exact(bytes.len() as u64),
            Kind::Line(bytes) => SizeHint::with_exact(bytes.len() as u64 + 1),
            Kind::Kept(_, length) => SizeHint::with_exact(*length),
            Kind::Pieces(pieces) => pieces.left.map_or_else(
                || {
                    let mut hint = SizeHint::default();
                    hint.set_lower(pieces.at_least);
                    hint
                },
                SizeHint::with_exact,
            ),
            Kind::Gzip(_) => SizeHint::default(),
            Kind::Other(body) => body.size_hint(),
        }
    }
}

impl Body {
    fn poll_kind(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        if let Kind::Kept(pieces, length) = &mut self.kind {
            let texts = std::mem::take(pieces).into_iter().map(|piece| piece.text());
            self.kind = Kind::Pieces(Joined::new(Source::Chunks(Box::new(texts)), Some(*length)));
        }
        match &mut self.kind {
            Kind::Empty | Kind::Kept(..) => Poll::Ready(None),
            Kind::Full(bytes) => {
                let bytes = std::mem::take(bytes);
                self.kind = Kind::Empty;
                Poll::Ready(Some(Ok(Frame::data(bytes))))
            }
            Kind::Line(bytes) => {
                let bytes = std::mem::take(bytes);
                if bytes.len() >= SEND_ALONE {
                    self.kind = Kind::Full(LINE_FEED);
                    return Poll::Ready(Some(Ok(Frame::data(bytes))));
                }
                self.kind = Kind::Empty;
                let mut line = Vec::with_capacity(bytes.len() + 1);
                line.extend_from_slice(&bytes);
                line.push(b'\n');
                Poll::Ready(Some(Ok(Frame::data(line.into()))))
            }
            Kind::Pieces(pieces) => pieces.poll(cx).map(|next| next.map(|item| item.map(Frame::data))),
            Kind::Gzip(body) => body.poll(cx).map(|next| next.map(|item| item.map(Frame::data))),
            Kind::Other(body) => body.as_mut().poll_frame(cx),
        }
    }
}

enum Source {
    Chunks(Box<dyn Iterator<Item = Bytes> + Send>),
    Stream(Pin<Box<dyn Stream<Item = Result<Bytes, BodyError>> + Send>>),
    Expiring(deadline::Expiring<Source>),
    Done,
}

impl Source {
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, BodyError>>> {
        let next = match self {
            Self::Chunks(chunks) => chunks.next().map(Ok),
            Self::Stream(stream) => match stream.as_mut().poll_next(cx) {
                Poll::Pending => return Poll::Pending,
                Poll::Ready(next) => next,
            },
            Self::Expiring(source) => match source.poll(cx) {
                Poll::Pending => return Poll::Pending,
                Poll::Ready(next) => next,
            },
            Self::Done => None,
        };
        if !matches!(next, Some(Ok(_))) {
            // Free the producer's resources as soon as it is exhausted.
            *self = Self::Done;
        }
        Poll::Ready(next)
    }
}

/// Joins the small pieces of a source.
struct Joined {
    source: Source,
    /// An item already pulled, to be returned by the next poll.
    held: Option<Result<Bytes, BodyError>>,
    /// The remaining bytes, if the length is known.
    left: Option<u64>,
    /// A lower bound on the length, if it is unknown.
    at_least: u64,
    /// The recipient of a copy of the bytes.
    copy: Option<Copy>,
}

/// A collector of the bytes sent.
struct Copy {
    pieces: Vec<Bytes>,
    then: Box<dyn FnOnce(Vec<Bytes>) + Send>,
}

impl Joined {
    fn new(source: Source, length: Option<u64>) -> Self {
        Self { source, held: None, left: length, at_least: 0, copy: None }
    }

    fn is_done(&self) -> bool {
        self.held.is_none() && matches!(self.source, Source::Done) && !self.owes_bytes()
    }

    fn owes_bytes(&self) -> bool {
        self.left.is_some_and(|left| left > 0)
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, BodyError>>> {
        let first = match self.next_piece(cx) {
            Poll::Ready(Some(Ok(piece))) => piece,
            // Once compressed, the part would pass for the whole.
            Poll::Ready(None) if self.owes_bytes() => {
                (self.left, self.copy) = (None, None);
                return Poll::Ready(Some(Err("the body ended before its announced length".into())));
            }
            Poll::Ready(Some(Err(error))) => {
                (self.left, self.copy) = (None, None);
                return Poll::Ready(Some(Err(error)));
            }
            other => {
                if let (Poll::Ready(None), Some(copy)) = (&other, self.copy.take_if(|_| !other.is_pending())) {
                    (copy.then)(copy.pieces);
                }
                return other;
            }
        };
        let joined = if first.len() >= SEND_ALONE { first } else { self.join(first, cx) };
        self.left = self.left.map(|left| left.saturating_sub(joined.len() as u64));
        // A consumer that knows the length does not poll past the end.
        if self.left == Some(0)
            && let Some(copy) = self.copy.take()
        {
            (copy.then)(copy.pieces);
        }
        Poll::Ready(Some(Ok(joined)))
    }

    /// Appends small pieces that are ready to `first`.
    fn join(&mut self, first: Bytes, cx: &mut Context<'_>) -> Bytes {
        let mut single = first;
        let mut joined = BytesMut::new();
        loop {
            let room = JOIN_UP_TO - joined.len().max(single.len());
            match self.next_piece(cx) {
                Poll::Ready(Some(Ok(piece))) if piece.len() < SEND_ALONE && piece.len() <= room => {
                    if joined.is_empty() {
                        // Growing the buffer would copy a burst of large events several times.
                        let is_long = matches!(self.source, Source::Chunks(_)) || single.len() + piece.len() > FEW;
                        joined.reserve(if is_long { JOIN_UP_TO } else { FEW });
                        joined.extend_from_slice(&std::mem::take(&mut single));
                    }
                    joined.extend_from_slice(&piece);
                }
                Poll::Ready(Some(item)) => {
                    self.held = Some(item);
                    break;
                }
                Poll::Ready(None) | Poll::Pending => break,
            }
        }
        if joined.is_empty() { single } else { joined.freeze() }
    }

    /// Polls for the next non-empty piece, since an empty frame is useless to the client.
    fn next_piece(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, BodyError>>> {
        if let Some(held) = self.held.take() {
            return Poll::Ready(Some(held));
        }
        loop {
            match self.source.poll(cx) {
                Poll::Ready(Some(Ok(piece))) if piece.is_empty() => {}
                Poll::Ready(Some(Ok(piece))) => {
                    if let Some(copy) = &mut self.copy {
                        copy.pieces.push(piece.clone());
                    }
                    return Poll::Ready(Some(Ok(piece)));
                }
                other => return other,
            }
        }
    }
}

#[cfg(test)]
mod tests;
