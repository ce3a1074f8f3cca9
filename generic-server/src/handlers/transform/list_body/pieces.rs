//! Writes a list one piece at a time as the client reads it.

use std::pin::pin;

use apimachinery::{Str, codec::protobuf, meta::status::Status};
use bytes::Bytes;
use futures_util::stream;

use super::{
    items::{Item, Source},
    layout::Layout,
    writer::Writer,
};
use crate::{body::BodyError, offload, pace::Pace};

/// The size of a piece, give or take an object.
pub(super) const PIECE: usize = 32 << 10;
/// The bytes built before headers are sent. A longer list is large enough to compress.
const AHEAD: usize = 128 << 10;

/// A list that is being written.
pub(super) struct Pieces {
    pub(super) writer: Writer,
    pub(super) source: Source,
    pub(super) pace: Pace,
    /// The bytes to send before the next item.
    pub(super) head: Vec<u8>,
    /// The bytes to send after the last item; `None` once sent.
    pub(super) tail: Option<Vec<u8>>,
    /// Whether an item was written.
    pub(super) begun: bool,
    /// The total length in bytes, if known in advance.
    pub(super) length: Option<u64>,
}

impl Pieces {
    /// Prepares a protobuf list, which starts with its length. Only objects that were never encoded are measured.
    pub(super) async fn of_messages(
        writer: Writer,
        source: Source,
        pace: Pace,
        layout: &Layout,
    ) -> Result<Self, Status> {
        let (mut size, source) = (0, source);
        let source = match source {
            Source::Cached(objects) => {
                for object in objects.as_slice() {
                    if let Some(message) = writer.view.noted_len(object) {
                        size += protobuf::item_len(message);
                        continue;
                    }
                    let held = writer.weight(object.json_len());
                    let message = offload::sized(pace.user(), held, || writer.measure(object)).await??;
                    size += protobuf::item_len(message);
                    pace.step().await;
                }
                Source::Cached(objects)
            }
            // Remotely converted items cannot be read twice. These are metadata only, since custom resources have no
            // protobuf form.
            mut converted => {
                let mut messages = Vec::new();
                while let Some(item) = converted.next().await? {
                    let message = writer.message(&item, Bytes::copy_from_slice)?;
                    size += protobuf::item_len(message.len());
                    pace.step().await;
                    messages.push(message);
                }
                Source::Messages(messages.into_iter())
            }
        };
        let list = layout.value();
        let (head, tail) = protobuf::list_frame(&list, size).map_err(Status::internal_error)?;
        let length = Some((head.len() + size + tail.len()) as u64);
        Ok(Pieces { writer, source, pace, head, tail: Some(tail), begun: false, length })
    }

    /// Builds the next piece.
    async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        if self.tail.is_none() {
            return Ok(None);
        }
        let mut piece = std::mem::take(&mut self.head);
        piece.reserve(PIECE + PIECE / 4);
        if let Some(large) = self.fill(&mut piece, None, offload::INLINE).await? {
            // Leaving the reactor can cost more than one item, so the rest of the piece follows it there.
            let user = Str::from(self.pace.user());
            offload::run(&user, pin!(self.fill(&mut piece, Some(large), usize::MAX))).await??;
        }
        Ok(Some(piece.into()))
    }

    /// Fills a piece, beginning with `first` if given. Returns early with an item that weighs more than `max`.
    async fn fill(&mut self, piece: &mut Vec<u8>, mut first: Option<Item>, max: usize) -> Result<Option<Item>, Status> {
        while piece.len() < PIECE {
            let next = match first.take() {
                Some(item) => Some(item),
                None => {
                    self.pace.step().await;
                    self.source.next().await?
                }
            };
            match next {
                Some(item) if self.writer.weight(item.size()) > max => return Ok(Some(item)),
                Some(item) => self.writer.write(&item, !self.begun, piece)?,
                None => {
                    piece.extend(self.tail.take().unwrap_or_default());
                    break;
                }
            }
            self.begun = true;
        }
        Ok(None)
    }

    /// Returns the first pieces, their size, and whether they are the whole list.
    pub(super) async fn ahead(&mut self) -> Result<(Vec<Bytes>, u64, bool), Status> {
        let (mut made, mut size) = (Vec::new(), 0);
        while size <= AHEAD {
            let Some(piece) = self.next().await? else { return Ok((made, size as u64, true)) };
            size += piece.len();
            made.push(piece);
        }
        Ok((made, size as u64, self.tail.is_none()))
    }

    /// Streams the rest, one piece at a time.
    pub(super) fn into_stream(self) -> impl futures_util::Stream<Item = Result<Bytes, BodyError>> + Send {
        stream::try_unfold(self, |mut pieces| async move {
            match pieces.next().await {
                Ok(piece) => Ok(piece.map(|piece| (piece, pieces))),
                Err(status) => {
                    let resource = pieces.writer.lister.group_resource();
                    tracing::warn!(
                        %resource,
                        error = status.message,
                        "failed to convert or encode a list, response truncated"
                    );
                    Err(BodyError::from(status.message))
                }
            }
        })
    }
}
