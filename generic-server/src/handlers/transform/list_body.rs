//! Streams a list body. Objects are encoded into pieces as the client reads, so a list of any size needs memory only
//! for its index and one piece.
//!
//! Errors are detected before headers are sent: the first pieces are built then, and the cache holds only JSON that this
//! server has encoded. A list is truncated only if a conversion webhook fails after the first few megabytes, or if its
//! client is too slow.

mod items;
mod layout;
mod pieces;
mod raw;
mod writer;

use std::sync::Arc;

use apimachinery::{
    Value,
    codec::Media,
    meta::{status::Status, time},
    object,
    request::Verb,
};
use bytes::{Buf, Bytes};
use futures_util::{StreamExt, stream};
use http::StatusCode;
use registry::Lister;
use storage::cache::Object;

use self::{items::Source, layout::Layout, pieces::Pieces, raw::RawList, writer::Writer};
use super::{ListMeta, View};
use crate::{
    body::Body,
    negotiate::Form,
    pace::{Pace, Requester},
    recorded::{Shown, managed_fields},
    response,
    response::Response,
};

/// The maximum total size of a list whose encodings are cached with its objects: a page, not everything.
/// Copies for larger lists would nearly double the memory.
const KEPT: usize = 4 << 20;

impl View {
    /// Responds with a list of cached objects.
    pub(crate) async fn list(
        mut self,
        lister: &Arc<Lister>,
        mut objects: Vec<Arc<Object>>,
        meta: &ListMeta,
    ) -> Result<Response, Status> {
        self.check_list()?;
        if self.is_raw() && self.is_stored() {
            let recorded = self.pieces_to_record(lister, &objects, meta);
            let mut response = self.raw_list(lister, objects, meta);
            if let Some(shown) = recorded {
                response.extensions_mut().insert(shown);
            }
            return Ok(response);
        }
        if let (Form::Table { .. }, Some(rank)) = (self.accepted.form, self.printer.rank()) {
            objects.sort_by_cached_key(|object| rank(&object.json()));
        }
        if matches!(self.accepted.form, Form::Table { .. }) {
            let mut values = objects.iter().filter_map(|object| super::decode_lazily(&object.json()).ok());
            if let Some(printer) = self.printer.for_list(&mut values) {
                self.printer = printer;
            }
        }
        let layout = Layout::of(&self, meta);
        let count = objects.len();
        if objects.is_empty() {
            return Ok(self.respond(StatusCode::OK, Body::full(layout.empty(&self))));
        }
        let recorded = self.pieces_to_record(lister, &objects, meta);
        let keep = objects.iter().map(|object| object.json_len()).sum::<usize>() <= KEPT;
        if !keep {
            self.expect_bulk(lister);
        }
        let source = Source::of(&self, lister, objects).await?;
        let pace = self.pace.take().unwrap_or_else(|| Pace::new(Requester::default()));
        let writer = Writer { now: time::Timestamp::now().seconds(), lister: lister.clone(), view: self, keep };
        let mut pieces = match writer.view.media() {
            Media::Protobuf => Pieces::of_messages(writer, source, pace, &layout).await?,
            media => {
                let (head, tail) = match media {
                    Media::Cbor => layout.cbor(count),
                    _ => layout.texts(&writer.view),
                };
                Pieces { writer, source, pace, head, tail: Some(tail), begun: false, length: None }
            }
        };
        let (made, size, whole) = pieces.ahead().await?;
        let media = pieces.writer.view.media();
        let body = if whole {
            Body::chunks(made, Some(size))
        } else {
            pieces.source = pieces.source.under_budget();
            let length = pieces.length;
            let rest = pieces.into_stream();
            Body::large(stream::iter(made.into_iter().map(Ok)).chain(rest), length, size)
        };
        let mut response = response::bytes(StatusCode::OK, media.name(), body);
        if let Some(shown) = recorded {
            response.extensions_mut().insert(shown);
        }
        Ok(response)
    }

    /// Returns what to audit for a list, if needed: its objects' JSON, or the body as sent.
    fn pieces_to_record(&self, lister: &Lister, objects: &[Arc<Object>], meta: &ListMeta) -> Option<Shown> {
        if !self.audit.wants_response() {
            return None;
        }
        if !self.is_stored() || !matches!(self.accepted.form, Form::Whole | Form::Aggregated { .. }) {
            return Some(Shown::Body(self.accepted));
        }
        let (mut head, mut tail) = Layout::of(self, meta).json(false);
        head.push(b'[');
        tail.insert(0, b']');
        let skip = if self.entry.row.built_in { lister.head_len() } else { 0 };
        let lean = self.audit.omits_managed_fields();
        let mut pieces = vec![Bytes::from(head)];
        for (i, object) in objects.iter().enumerate() {
            pieces.push(Bytes::from_static(raw::separator(i == 0, skip)));
            let whole = object.json();
            match lean.then(|| managed_fields::cut(&whole)).flatten() {
                Some((mut before, behind)) => {
                    before.advance(skip);
                    pieces.extend([before, behind]);
                }
                None => pieces.push(whole.slice(skip..)),
            }
        }
        pieces.push(tail.into());
        Some(Shown::Json { pieces, is_lean: lean })
    }

    /// Builds a list of the cached JSON. Nothing is decoded.
    fn raw_list(&self, lister: &Lister, objects: Vec<Arc<Object>>, meta: &ListMeta) -> Response {
        let (head, tail) = Layout::of(self, meta).texts(self);
        // Built-in items omit kind and apiVersion, so send a brace in place of their common prefix.
        let skip = if self.entry.row.built_in { lister.head_len() } else { 0 };
        let list = RawList::new(head, objects, tail, skip);
        let length = list.left as u64;
        self.respond(StatusCode::OK, Body::chunks(list, Some(length)))
    }

    fn list_meta(&self, meta: &ListMeta) -> Value {
        let mut value = object! { "resourceVersion" => meta.revision.to_string() };
        let object = value.make_object();
        // External objects need not have versions.
        if meta.revision == 0 && !self.entry.row.verbs.contains(Verb::Watch) {
            object.remove("resourceVersion");
        }
        // Custom resource lists always include this member.
        let whole = matches!(self.accepted.form, Form::Whole | Form::Aggregated { .. });
        if !meta.continuation.is_empty() || (whole && !self.entry.row.built_in) {
            object.insert("continue", meta.continuation.as_str());
        }
        if let Some(remaining) = meta.remaining {
            object.insert("remainingItemCount", remaining as i64);
        }
        if let Some(shard) = &meta.shard {
            object.insert("shardInfo", object! { "selector" => shard.as_str() });
        }
        value
    }
}
