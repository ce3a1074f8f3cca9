//! The little of HPACK (RFC 7541) that is not left to h2: finding and adding literal fields, which needs no table, and
//! keeping the response headers that never repeat out of a connection's table.

use std::{cell::RefCell, ops::Range, time::SystemTime};

use http::{HeaderMap, HeaderName, HeaderValue, header::DATE};

const AUDIT_ID: HeaderName = HeaderName::from_static("audit-id");

/// The memory that a decoded field takes besides its text, in bytes.
pub(super) const FIELD_COST: usize = 96;
/// The most fields that an ordinary request has.
const ORDINARY_FIELDS: usize = 64;

/// Returns the most memory that a header block takes once decoded, beyond its length and that of an ordinary one. A single
/// byte can be a field.
pub(super) fn expansion(block: &[u8]) -> usize {
    let values: usize = literals(block).map(|field| field.value.len()).sum();
    (block.len() - values).saturating_sub(ORDINARY_FIELDS) * FIELD_COST
}

/// Adds the date if it is missing, and marks it and the audit ID as never indexed. They would otherwise fill each
/// connection's table, about 10 KiB, and every response would be compared with all of them.
pub(super) fn mark_unique(headers: &mut HeaderMap) {
    headers.entry(DATE).or_insert_with(date).set_sensitive(true);
    if let Some(id) = headers.get_mut(AUDIT_ID) {
        id.set_sensitive(true);
    }
}

/// Returns the current date, which each thread formats once a second.
fn date() -> HeaderValue {
    thread_local! {
        static LAST: RefCell<Option<(u64, HeaderValue)>> = const { RefCell::new(None) };
    }
    let now = SystemTime::now().max(SystemTime::UNIX_EPOCH);
    let second = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs();
    LAST.with_borrow_mut(|last| match last {
        Some((formatted, date)) if *formatted == second => date.clone(),
        _ => {
            let date = HeaderValue::try_from(httpdate::fmt_http_date(now)).expect("a date is ASCII");
            last.insert((second, date)).1.clone()
        }
    })
}

/// A field name, in each form that does not depend on the dynamic table.
pub(super) struct Name {
    indexes: Range<usize>,
    plain: &'static [u8],
    huffman: &'static [u8],
}

pub(super) const PATH: Name = Name { indexes: 4..6, plain: b":path", huffman: b"\xb9\x58\xd3\x3f" };
pub(super) const EXPECT: Name = Name { indexes: 35..36, plain: b"expect", huffman: b"\x2f\x9a\xca\x44\xff" };

/// A field whose value is spelled out.
pub(super) struct Literal<'a> {
    /// The index of the name, or 0 if it is spelled out too.
    index: usize,
    /// Whether the spelled-out name is Huffman-coded, and its bytes.
    name: (bool, &'a [u8]),
    /// Where the value is in the block, with its length.
    pub(super) value: Range<usize>,
    /// Whether the field is added to the dynamic table.
    pub(super) is_indexed: bool,
}

impl Literal<'_> {
    pub(super) fn is_named(&self, name: &Name) -> bool {
        name.indexes.contains(&self.index) || self.name == (false, name.plain) || self.name == (true, name.huffman)
    }
}

/// Returns the literal fields of a header block, up to the first that is malformed.
pub(super) fn literals(block: &[u8]) -> impl Iterator<Item = Literal<'_>> {
    let mut rest = block;
    std::iter::from_fn(move || {
        let bits = loop {
            match *rest.first()? {
                0x80.. => integer(&mut rest, 7)?,
                0x20..0x40 => integer(&mut rest, 5)?,
                first => break if first >= 0x40 { 6 } else { 4 },
            };
        };
        let index = integer(&mut rest, bits)?;
        let name = if index == 0 { string(&mut rest)? } else { Default::default() };
        let start = block.len() - rest.len();
        string(&mut rest)?;
        Some(Literal { index, name, value: start..block.len() - rest.len(), is_indexed: bits == 6 })
    })
}

/// Reads an integer that begins in the low `bits` of the first byte.
fn integer(bytes: &mut &[u8], bits: u32) -> Option<usize> {
    let mask = (1 << bits) - 1;
    let mut value = usize::from(*bytes.split_off_first()?) & mask;
    if value < mask {
        return Some(value);
    }
    for shift in [0, 7, 14, 21] {
        let byte = *bytes.split_off_first()?;
        value += usize::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(value);
        }
    }
    None
}

fn string<'a>(bytes: &mut &'a [u8]) -> Option<(bool, &'a [u8])> {
    let is_huffman = *bytes.first()? >= 0x80;
    let length = integer(bytes, 7)?;
    Some((is_huffman, bytes.split_off(..length)?))
}

fn push_integer(block: &mut Vec<u8>, pattern: u8, bits: u32, value: usize) {
    let mask = (1 << bits) - 1;
    block.push(pattern | value.min(mask) as u8);
    let Some(mut rest) = value.checked_sub(mask) else { return };
    while rest >= 0x80 {
        block.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    block.push(rest as u8);
}

pub(super) fn push_string(block: &mut Vec<u8>, text: &[u8]) {
    push_integer(block, 0, 7, text.len());
    block.extend_from_slice(text);
}

/// Begins a field that is not added to the table. Its value must follow.
pub(super) fn push_name(block: &mut Vec<u8>, name: &HeaderName) {
    block.push(0);
    push_string(block, name.as_str().as_bytes());
}

pub(super) fn push_table_size(block: &mut Vec<u8>, size: usize) {
    push_integer(block, 0x20, 5, size);
}

/// Returns a header name for the transport's own use, which no client can guess.
pub(super) fn private_name() -> HeaderName {
    HeaderName::try_from(uuid::Uuid::new_v4().to_string()).expect("a UUID is a token")
}

#[cfg(test)]
mod tests {
    use http::header::CONTENT_TYPE;

    use super::*;

    #[test]
    fn literals_are_found_in_the_rfcs_examples() {
        // Appendix C.2.2, C.4.1 and C.4.3, after a size update.
        let block =
            b"\x3f\xe1\x1f\x04\x0c/sample/path\x82\x86\x84\x41\x8c\xf1\xe3\xc2\xe5\xf2\x3a\x6b\xa0\xab\x90\xf4\xff\
            \xbf\x40\x88\x25\xa8\x49\xe9\x5b\xa9\x7d\x7f\x89\x25\xa8\x49\xe9\x5b\xb8\xe8\xb4\xbf";
        let found: Vec<_> =
            literals(block).map(|field| (field.is_named(&PATH), field.is_indexed, field.value)).collect();
        assert_eq!(found, [(true, false, 4..17), (false, true, 21..34), (false, true, 45..55)]);
        let mut update = Vec::new();
        push_table_size(&mut update, 4096);
        assert_eq!(update, block[..3]);
    }

    #[test]
    fn only_unique_headers_are_unindexed() {
        let value = HeaderValue::from_static;
        let mut headers = HeaderMap::from_iter([(AUDIT_ID, value("1")), (CONTENT_TYPE, value("text/plain"))]);
        mark_unique(&mut headers);
        assert_eq!([AUDIT_ID, DATE, CONTENT_TYPE].map(|name| headers[name].is_sensitive()), [true, true, false]);
        assert!(httpdate::parse_http_date(headers[DATE].to_str().expect("text")).is_ok());
        let mut proxied = HeaderMap::from_iter([(DATE, value("then"))]);
        mark_unique(&mut proxied);
        assert_eq!(proxied[DATE], "then");
    }
}
