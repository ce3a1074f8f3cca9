//! Converts compact JSON to protobuf in one pass, without building a tree or allocating.
//!
//! Members come sorted by name, and fields go out sorted by number. So the fields of each open message collect in a
//! buffer, and when the message ends they are copied out in order, between the zero values of those that are absent.
//! Values of rare kinds are parsed and left to the encoder, which defines the result.

use std::{cell::Cell, ops::Range};

use super::{
    encode::{KEY_1, KEY_3, put_int, put_int_or_string, put_timestamp, put_value},
    envelope::enveloped,
    layout::{CHUNK, Entry, Layout},
    lossless::{decodes_to, is_dropped},
    plan::{Kind, MAX_MEMBERS, Many, Member, Plan, Target},
    wire::{self, put_bytes, put_message, put_varint},
};
use crate::{
    Value,
    json::{self, canonical, scan, simd::plain_end},
    meta::{Quantity, TimeForm, Timestamp},
    schema::TypeId,
};

/// The maximum nesting of messages. Only schemas of custom resources go deeper.
const DEPTH: usize = 24;
/// The capacity in bytes up to which a thread keeps each buffer.
const KEPT: usize = 128 << 10;

/// Returns what [`encode`](super::encode()) returns for the object in `json`, several times faster than parsing it.
///
/// The input is trusted to be JSON, with one apiVersion and kind. Unknown members are skipped, and embedded JSON
/// objects such as `fieldsV1` are copied, without validation or reformatting.
///
/// Returns `None` for what [`json::encode`] does not write (whitespace, duplicate members, unsorted maps, surrogates),
/// for map keys with escapes, for very deep nesting, and for whatever cannot be encoded. Parse and encode such input.
pub fn transcode(json: &[u8]) -> Option<Vec<u8>> {
    let (api_version, kind) = (scan::text(json, &["apiVersion"])?, scan::text(json, &["kind"])?);
    let plan = Target::of_api_version(&api_version, &kind)?.plan()?;
    with_message(plan, json, |message| enveloped(&api_version, &kind, &[message]))
}

/// Like [`transcode`], but returns `None` unless the result decodes to an object with the very same JSON.
///
/// The input must be what [`json::encode`] writes, except that it begins with its kind and apiVersion.
pub fn transcode_lossless(json: &[u8]) -> Option<Vec<u8>> {
    let mut input = Input::<true>::new(json)?;
    input.eat(b"{\"kind\":\"").then_some(())?;
    let kind = input.plain()?;
    input.eat(b",\"apiVersion\":\"").then_some(())?;
    let api_version = input.plain()?;
    let more = input.go_on(b'}')?;
    let plan = Target::of_api_version(api_version, kind)?.plan()?;
    input.rest_of_document(plan, more, |message| enveloped(api_version, kind, &[message]))
}

/// Like [`transcode`], but lends the message without an envelope to `take`.
pub fn transcode_message<T>(json: &[u8], take: impl FnOnce(&[u8]) -> T) -> Option<T> {
    let (api_version, kind) = (scan::text(json, &["apiVersion"])?, scan::text(json, &["kind"])?);
    with_message(Target::of_api_version(&api_version, &kind)?.plan()?, json, take)
}

/// Like [`transcode`], for a bare message of the given type.
pub fn transcode_raw(id: TypeId, json: &[u8]) -> Option<Vec<u8>> {
    with_message(Target::Definition(id).plan()?, json, <[u8]>::to_vec)
}

fn with_message<T>(plan: &'static Plan, json: &[u8], take: impl FnOnce(&[u8]) -> T) -> Option<T> {
    Input::<false>::new(json)?.document(plan, take)
}

/// Lends `take` the bare message of an object, if that decodes to the very same JSON.
pub(super) fn with_lossless_message<T>(plan: &'static Plan, json: &[u8], take: impl FnOnce(&[u8]) -> T) -> Option<T> {
    Input::<true>::new(json)?.document(plan, take)
}

thread_local! {
    static BUFFERS: Cell<Vec<Open>> = const { Cell::new(Vec::new()) };
}

/// The fields of a message whose end has not been read.
struct Open {
    /// The encoded fields, in input order.
    bytes: Vec<u8>,
    /// A bitset of the slots that have a field.
    filled: u64,
    /// The place of each filled slot in `bytes`.
    spans: [(usize, usize); MAX_MEMBERS],
}

impl Default for Open {
    fn default() -> Self {
        Open { bytes: Vec::new(), filled: 0, spans: [(0, 0); MAX_MEMBERS] }
    }
}

impl Open {
    /// Assigns the bytes from `start` to a slot.
    #[inline]
    fn fill(&mut self, slot: usize, start: usize) {
        self.filled |= 1 << slot;
        self.spans[slot] = (start, self.bytes.len());
    }

    /// Returns the encoded length of a range of slots.
    #[inline]
    fn len_of(&self, layout: &Layout, slots: Range<usize>) -> usize {
        let filled = ones(self.filled).filter(|slot| slots.contains(slot));
        filled.fold(layout.zeros_of(slots.clone()).len(), |len, slot| {
            len + (self.spans[slot].1 - self.spans[slot].0) - layout.zeros_of(slot..slot + 1).len()
        })
    }

    /// Appends the message, after its key and length if it is a field.
    #[inline]
    fn close(&mut self, layout: &Layout, key: Option<u32>, out: &mut Vec<u8>) {
        for embedded in &layout.embedded {
            let (start, len) = (self.bytes.len(), self.len_of(layout, embedded.slots.clone()));
            put_head(&mut self.bytes, embedded.key, len);
            self.fill(embedded.slots.start - 1, start);
        }
        if let Some(key) = key {
            put_head(out, key, self.len_of(layout, 0..layout.slots));
        }
        self.bytes.extend_from_slice(&[0; CHUNK]);
        let mut next = 0;
        for slot in ones(self.filled) {
            if next < slot {
                append(out, &layout.zeros, layout.zeros_of(next..slot));
            }
            append(out, &self.bytes, self.spans[slot].0..self.spans[slot].1);
            next = slot + 1;
        }
        append(out, &layout.zeros, layout.zeros_of(next..layout.slots));
    }
}

/// A cursor over JSON. After any method has returned `None`, the output is to be discarded.
///
/// If it is `LOSSLESS`, it also declines whatever would not be decoded to the same text.
struct Input<'a, const LOSSLESS: bool> {
    text: &'a str,
    pos: usize,
}

impl<'a, const LOSSLESS: bool> Input<'a, LOSSLESS> {
    fn new(json: &'a [u8]) -> Option<Self> {
        Some(Input { text: str::from_utf8(json).ok()?, pos: 0 })
    }

    /// Reads the whole input, and lends its message to `take`.
    fn document<T>(mut self, plan: &'static Plan, take: impl FnOnce(&[u8]) -> T) -> Option<T> {
        let more = self.begin(b'{', b'}')?;
        self.rest_of_document(plan, more, take)
    }

    /// Like [`Input::document`], from a member on, or from the end if there are no `more`.
    fn rest_of_document<T>(mut self, plan: &'static Plan, more: bool, take: impl FnOnce(&[u8]) -> T) -> Option<T> {
        let mut buffers = BUFFERS.take();
        buffers.resize_with(1 + DEPTH, Open::default);
        let (whole, open) = buffers.split_first_mut()?;
        whole.bytes.clear();
        let done = self.members(plan, None, more, &mut whole.bytes, open);
        let taken = done.filter(|()| self.rest().trim_ascii().is_empty()).map(|()| take(&whole.bytes));
        for buffer in buffers.iter_mut().filter(|buffer| buffer.bytes.capacity() > KEPT) {
            buffer.bytes = Vec::new();
        }
        BUFFERS.set(buffers);
        taken
    }

    /// Reads the rest of an object as a message. `open` has a buffer for it and for each level below.
    fn members(
        &mut self,
        plan: &'static Plan,
        key: Option<u32>,
        mut more: bool,
        out: &mut Vec<u8>,
        open: &mut [Open],
    ) -> Option<()> {
        let (layout, (own, below)) = (Layout::of(plan)?, open.split_first_mut()?);
        own.bytes.clear();
        own.filled = 0;
        let (mut next, mut null) = (0, 0u64);
        while more {
            self.expect(b'"')?;
            if let Some(index) = layout.find(self.rest(), next) {
                let entry = &layout.entries[index];
                if own.filled & 1 << entry.slot != 0 || LOSSLESS && index < next {
                    return None;
                }
                (self.pos, next) = (self.pos + entry.label.len(), index + 1);
                if self.eat(b"null") {
                    null |= 1 << entry.slot;
                } else {
                    let (start, text) = (own.bytes.len(), self.pos);
                    self.field(entry, &mut own.bytes, below)?;
                    own.fill(entry.slot, start);
                    self.require(|| !is_dropped(entry.member, &self.text.as_bytes()[text..self.pos]))?;
                }
            } else if LOSSLESS {
                return None;
            } else {
                self.plain()?;
                self.expect(b':')?;
                self.skip()?;
            }
            more = self.go_on(b'}')?;
        }
        self.require(|| {
            layout.implied(plan).is_some_and(|it| null & !it.null == 0 && it.present & !(own.filled | null) == 0)
        })?;
        own.close(layout, key, out);
        Some(())
    }

    /// Checks a condition for decoding to the same text, if that is asked for.
    #[inline(always)]
    fn require(&self, condition: impl FnOnce() -> bool) -> Option<()> {
        (!LOSSLESS || condition()).then_some(())
    }

    #[inline]
    fn field(&mut self, entry: &Entry, out: &mut Vec<u8>, open: &mut [Open]) -> Option<()> {
        let Entry { key, member, .. } = *entry;
        match member.many {
            Many::One => self.value(key, member, out, open),
            Many::List => self.list(key, member, out, open),
            Many::Map => self.map(key, member, out, open),
        }
    }

    fn list(&mut self, key: u32, member: &'static Member, out: &mut Vec<u8>, open: &mut [Open]) -> Option<()> {
        let mut more = self.begin(b'[', b']')?;
        while more {
            self.value(key, member, out, open)?;
            more = self.go_on(b']')?;
        }
        Some(())
    }

    fn map(&mut self, key: u32, member: &'static Member, out: &mut Vec<u8>, open: &mut [Open]) -> Option<()> {
        let mut previous = None;
        let mut more = self.begin(b'{', b'}')?;
        while more {
            self.expect(b'"')?;
            let name = self.plain()?;
            self.expect(b':')?;
            if previous.replace(name).is_some_and(|previous| previous >= name) {
                return None;
            }
            nest(out, key, |out| {
                put_bytes(out, KEY_1, name.as_bytes());
                self.value(wire::key(2, member.kind.wire()), member, out, open)
            })?;
            more = self.go_on(b'}')?;
        }
        Some(())
    }

    #[inline(always)] // most values are strings, which take fewer instructions than a call
    fn value(&mut self, key: u32, member: &'static Member, out: &mut Vec<u8>, open: &mut [Open]) -> Option<()> {
        match (&member.kind, self.peek()?) {
            (Kind::Text, b'"') => self.string(key, out),
            (Kind::Message(target), b'{') => match target.plan() {
                Some(plan) => {
                    let more = self.begin(b'{', b'}')?;
                    self.members(plan, Some(key), more, out, open)
                }
                None => self.other(key, member, b'{', out),
            },
            (_, first) => self.other(key, member, first, out),
        }
    }

    /// Reads a value that is neither a string field nor a message of its members.
    fn other(&mut self, key: u32, member: &'static Member, first: u8, out: &mut Vec<u8>) -> Option<()> {
        match (member.kind, first) {
            (Kind::Bool, b't') => self.eat(b"true").then(|| put_int(out, key, 1)),
            (Kind::Bool, b'f') => self.eat(b"false").then(|| put_int(out, key, 0)),
            (Kind::Int32, b'0'..=b'9') => self.natural_32().map(|int| put_int(out, key, int)),
            (Kind::Int, b'0'..=b'9') => self.natural().map(|int| put_int(out, key, int)),
            (Kind::Time, b'"') => self.time(key, TimeForm::Seconds, out),
            (Kind::MicroTime, b'"') => self.time(key, TimeForm::Micros, out),
            (Kind::Quantity, b'"') => self.quantity(key, out),
            (Kind::IntOrString, b'0'..=b'9') => {
                nest(out, key, |out| put_int_or_string(out, &Value::Int(self.natural_32()?)))
            }
            (Kind::IntOrString, b'"') => nest(out, key, |out| {
                put_int(out, wire::key(1, wire::VARINT), 1);
                put_int(out, wire::key(2, wire::VARINT), 0);
                self.string(KEY_3, out)
            }),
            (Kind::Raw, b'{') if LOSSLESS => self.field_set().map(|text| put_raw(out, key, text)),
            (Kind::Raw | Kind::Extension, b'{') if !LOSSLESS => self.skip().map(|text| put_raw(out, key, text)),
            _ => {
                let (start, text) = (out.len(), self.skip()?);
                put_value(out, key, member, &json::decode(text).ok()?).ok()?;
                self.require(|| decodes_to(member, &out[start..], text))
            }
        }
    }

    #[inline(always)] // as in `value`
    fn string(&mut self, key: u32, out: &mut Vec<u8>) -> Option<()> {
        let bytes = self.text.as_bytes();
        let start = self.pos + 1;
        let end = plain_end(bytes, start);
        if bytes.get(end) != Some(&b'"') {
            return self.escaped_string(key, out);
        }
        put_head(out, key, end - start);
        append(out, bytes, start..end);
        self.pos = end + 1;
        Some(())
    }

    #[inline(never)]
    fn escaped_string(&mut self, key: u32, out: &mut Vec<u8>) -> Option<()> {
        let bytes = self.text.as_bytes();
        self.pos += 1;
        nest(out, key, |out| {
            loop {
                let end = plain_end(bytes, self.pos);
                append(out, bytes, self.pos..end);
                self.pos = end + 1;
                match bytes.get(end)? {
                    b'"' => return Some(()),
                    b'\\' => self.escape(out)?,
                    _ => return None,
                }
            }
        })
    }

    /// Reads what follows a backslash, except surrogates.
    fn escape(&mut self, out: &mut Vec<u8>) -> Option<()> {
        match self.take()? {
            byte @ (b'"' | b'\\' | b'/') => out.push(byte),
            b'n' => out.push(b'\n'),
            b'r' => out.push(b'\r'),
            b't' => out.push(b'\t'),
            b'b' => out.push(0x08),
            b'f' => out.push(0x0c),
            b'u' => {
                let code = (0..4).try_fold(0, |code, _| Some(code * 16 + char::from(self.take()?).to_digit(16)?))?;
                out.extend_from_slice(char::from_u32(code)?.encode_utf8(&mut [0; 4]).as_bytes());
            }
            _ => return None,
        }
        Some(())
    }

    fn time(&mut self, key: u32, form: TimeForm, out: &mut Vec<u8>) -> Option<()> {
        self.pos += 1;
        let text = self.plain()?;
        let time = Timestamp::parse(text, form).ok()?;
        self.require(|| time != Timestamp::ZERO && time.text(form) == text)?;
        nest(out, key, |out| {
            put_timestamp(out, time, form);
            Some(())
        })
    }

    fn quantity(&mut self, key: u32, out: &mut Vec<u8>) -> Option<()> {
        self.pos += 1;
        let text = self.plain()?;
        nest(out, key, |out| {
            if is_plain_quantity(text.as_bytes()) {
                put_bytes(out, KEY_1, text.as_bytes());
                return Some(());
            }
            let written = Quantity::parse(text.trim()).ok()?.text();
            put_bytes(out, KEY_1, written.as_bytes());
            self.require(|| written == text)
        })
    }

    /// Reads digits. The caller rejects a fraction or an exponent, which is not a separator.
    fn natural(&mut self) -> Option<i64> {
        let mut int = i64::from(self.take()? - b'0');
        while let Some(digit @ b'0'..=b'9') = self.peek().filter(|_| int > 0) {
            int = int.checked_mul(10)?.checked_add(i64::from(digit - b'0'))?;
            self.pos += 1;
        }
        Some(int)
    }

    /// Like [`Input::natural`], for a field of which the decoder keeps 32 bits.
    fn natural_32(&mut self) -> Option<i64> {
        let int = self.natural()?;
        self.require(|| i32::try_from(int).is_ok()).map(|()| int)
    }

    /// Reads a field set as the JSON encoder writes it, and returns its text.
    fn field_set(&mut self) -> Option<&'a [u8]> {
        let rest = self.rest();
        let (len, _) = canonical::field_set(rest)?;
        self.pos += len;
        Some(&rest[..len])
    }

    /// Reads the rest of a string that has no escapes.
    #[inline]
    fn plain(&mut self) -> Option<&'a str> {
        let start = self.pos;
        self.pos = plain_end(self.text.as_bytes(), start);
        let text = self.text.get(start..self.pos)?;
        self.expect(b'"').map(|()| text)
    }

    /// Reads any value, and returns its text.
    fn skip(&mut self) -> Option<&'a [u8]> {
        let (bytes, start) = (self.text.as_bytes(), self.pos);
        self.pos = scan::skip_value(bytes, start)?;
        bytes.get(start..self.pos)
    }

    /// Reads the start of a container, and its end if it is empty. Returns whether it has content.
    #[inline]
    fn begin(&mut self, open: u8, close: u8) -> Option<bool> {
        self.expect(open)?;
        Some(!self.eat(&[close]))
    }

    /// Reads what follows a value in a container. Returns whether there is another.
    #[inline]
    fn go_on(&mut self, close: u8) -> Option<bool> {
        match self.take()? {
            b',' => Some(true),
            other => (other == close).then_some(false),
        }
    }

    #[inline]
    fn eat<const N: usize>(&mut self, word: &[u8; N]) -> bool {
        let follows = self.rest().first_chunk() == Some(word);
        if follows {
            self.pos += N;
        }
        follows
    }

    #[inline]
    fn expect(&mut self, byte: u8) -> Option<()> {
        (self.take()? == byte).then_some(())
    }

    #[inline]
    fn take(&mut self) -> Option<u8> {
        let byte = self.peek()?;
        self.pos += 1;
        Some(byte)
    }

    #[inline]
    fn peek(&self) -> Option<u8> {
        self.text.as_bytes().get(self.pos).copied()
    }

    #[inline]
    fn rest(&self) -> &'a [u8] {
        self.text.as_bytes().get(self.pos..).unwrap_or_default()
    }
}

/// Returns whether a quantity is canonical because it is from 1 to 999 of a usual unit.
fn is_plain_quantity(text: &[u8]) -> bool {
    let (digits, unit) = text.split_at(text.iter().take_while(|b| b.is_ascii_digit()).count());
    matches!(digits, [b'1'..=b'9', rest @ ..] if rest.len() < 3)
        && matches!(unit, [] | [b'm' | b'k' | b'M' | b'G'] | [b'K' | b'M' | b'G' | b'T', b'i'])
}

/// Appends a message that holds JSON text.
fn put_raw(out: &mut Vec<u8>, key: u32, text: &[u8]) {
    put_head(out, key, 1 + wire::varint_len(text.len()) + text.len());
    put_bytes(out, KEY_1, text);
}

/// Appends a field whose content `write` produces.
#[inline]
fn nest(out: &mut Vec<u8>, key: u32, write: impl FnOnce(&mut Vec<u8>) -> Option<()>) -> Option<()> {
    put_message(out, key, |out| write(out).ok_or(())).ok()
}

/// Appends the key and length of a field.
#[inline(always)]
fn put_head(out: &mut Vec<u8>, key: u32, len: usize) {
    if (key as usize | len) < 0x80 {
        out.extend_from_slice(&[key as u8, len as u8]);
    } else {
        put_long_head(out, key, len);
    }
}

#[inline(never)]
fn put_long_head(out: &mut Vec<u8>, key: u32, len: usize) {
    put_varint(out, key.into());
    put_varint(out, len as u64);
}

/// Appends a range of bytes. Copying a fixed size and dropping the excess avoids a call to `memcpy`.
#[inline(always)] // or the call would merely be another
fn append(out: &mut Vec<u8>, from: &[u8], range: Range<usize>) {
    let len = range.end - range.start;
    match from[range.start..].first_chunk::<CHUNK>() {
        Some(chunk) if len <= CHUNK => {
            let end = out.len() + len;
            out.extend_from_slice(chunk);
            out.truncate(end);
        }
        _ => out.extend_from_slice(&from[range]),
    }
}

/// Returns the positions of the set bits, in ascending order.
#[inline]
fn ones(mut bits: u64) -> impl Iterator<Item = usize> {
    std::iter::from_fn(move || {
        let lowest = (bits != 0).then(|| bits.trailing_zeros() as usize)?;
        bits &= bits - 1;
        Some(lowest)
    })
}
