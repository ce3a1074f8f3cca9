//! Writes a list of objects whose JSON is sent as it is cached.

use std::{iter::Peekable, sync::Arc};

use bytes::Bytes;
use storage::cache::{Object, Unsent};

use super::pieces::PIECE;

/// The pieces of such a list: head, item, comma, item, …, tail. They end early if its objects are evicted.
pub(super) struct RawList {
    /// The bytes to send before the next item.
    head: Vec<u8>,
    objects: Peekable<Unsent>,
    tail: Vec<u8>,
    /// The length of the prefix that a brace replaces in each item.
    skip: usize,
    /// Whether an item was written.
    begun: bool,
    /// A large item, which is the next piece without being copied.
    large: Option<Bytes>,
    /// The number of bytes that have yet to be returned.
    pub(super) left: usize,
}

/// Returns what precedes an item that lacks its first `skip` bytes.
pub(super) fn separator(is_first: bool, skip: usize) -> &'static [u8] {
    &b",{"[usize::from(is_first)..1 + usize::from(skip > 0)]
}

impl RawList {
    pub(super) fn new(head: Vec<u8>, objects: Vec<Arc<Object>>, tail: Vec<u8>, skip: usize) -> Self {
        let item = |(i, object): (usize, &Arc<Object>)| separator(i == 0, skip).len() + object.json_len() - skip;
        let left = head.len() + objects.iter().enumerate().map(item).sum::<usize>() + tail.len();
        RawList { head, objects: Unsent::new(objects).peekable(), tail, skip, begun: false, large: None, left }
    }

    fn fill(&mut self) -> Vec<u8> {
        let mut piece = std::mem::take(&mut self.head);
        if self.objects.peek().is_some_and(|object| object.json_len() < PIECE) {
            piece.reserve_exact(self.left.min(PIECE).saturating_sub(piece.len()));
        }
        while let Some(object) = self.objects.next_if(|o| o.json_len() >= PIECE || piece.len() + o.json_len() < PIECE) {
            piece.extend_from_slice(separator(!self.begun, self.skip));
            self.begun = true;
            if object.json_len() >= PIECE {
                self.large = Some(object.json().slice(self.skip..));
                return piece;
            }
            object.append_json(self.skip, &mut piece);
        }
        if piece.len() + self.tail.len() == self.left {
            piece.append(&mut self.tail);
        }
        piece
    }
}

impl Iterator for RawList {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        if self.left == 0 {
            return None;
        }
        let piece = self.large.take().unwrap_or_else(|| self.fill().into());
        self.left -= piece.len();
        (!piece.is_empty()).then_some(piece)
    }
}
