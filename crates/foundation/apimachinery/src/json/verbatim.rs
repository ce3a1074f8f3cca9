//! An object that remembers the text it was sent as, like Go's `RawExtension`.
//!
//! Upstream gives protobuf clients that very text. JSON clients get it compacted: the same members and numbers in the
//! same order, without whitespace, and with HTML characters escaped. Stored JSON is served as it is, so it holds the
//! compact text. If that is not the sent one, a *trailer* of spaces and tabs follows it, which every JSON reader skips.
//!
//! A trailer is [`MARK`] and then two numbers for each [`Edit`]: one more than the bytes of compact text since the last
//! edit, and the edit. Numbers are in Elias's gamma code, with a tab for 1. This is a stored format.

use super::{decode, encode::new_line};
use crate::{
    Map, Str, Value,
    value::{Size, Source},
};

/// The start of a trailer, which no formatter writes.
const MARK: &[u8] = b"\t \t\t ";

/// What compaction did at one place: the number of a byte in [`WHITESPACE`] that it dropped, or [`ESCAPED`].
type Edit = usize;
const WHITESPACE: [(Edit, u8); 4] = [(1, b' '), (2, b'\n'), (4, b'\t'), (5, b'\r')];
const ESCAPED: Edit = 3;

/// Returns an object that is encoded as `text`, which it must have been decoded from, until it is modified.
///
/// Text that is not Unicode is not kept, because clients in most languages could no longer read a list with it.
pub(crate) fn keep(members: Map, text: &[u8]) -> Map {
    let size = Size::of(&Value::Object(members.clone()));
    let (Ok(sent), Ok(size), None) = (std::str::from_utf8(text), size, unpaired_surrogate(text)) else {
        return members;
    };
    let (mut stored, trailer) = compact(sent);
    stored.push_str(&trailer);
    Map::deferred(Verbatim { members, values: size.values, sent: sent.into(), stored: stored.into() })
}

/// Like [`keep`], for the value at the start of `document`, which is `len` bytes long and may have a trailer. Returns
/// `None` if that is not the text of `members`.
pub(crate) fn keep_from(members: &Map, document: &[u8], len: usize) -> Option<Map> {
    let (text, rest) = document.split_at_checked(len)?;
    let is_source = |text: &[u8]| decode(text).is_ok_and(|value| value.as_object() == Some(members));
    match expand(text, rest).filter(|sent| is_source(sent)) {
        Some(sent) => Some(keep(members.clone(), &sent)),
        None => is_source(text).then(|| keep(members.clone(), text)),
    }
}

/// Returns the position of the first escape of half a surrogate pair.
pub(crate) fn unpaired_surrogate(json: &[u8]) -> Option<usize> {
    let escaped = |at: usize| {
        let digits = json.get(at..at + 6)?.strip_prefix(b"\\u").filter(|digits| matches!(digits[0], b'd' | b'D'))?;
        u16::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok()
    };
    let mut next = 0;
    for at in memchr::memchr_iter(b'\\', json) {
        next = match escaped(at) {
            _ if at < next => continue,
            Some(0xd800..0xdc00) if matches!(escaped(at + 6), Some(0xdc00..0xe000)) => at + 12,
            Some(0xd800..0xe000) => return Some(at),
            _ => at + 2,
        };
    }
    None
}

struct Verbatim {
    members: Map,
    values: usize,
    sent: Box<str>,
    /// The compact text and its trailer.
    stored: Box<str>,
}

impl Source for Verbatim {
    fn text(&self) -> &[u8] {
        self.stored.as_bytes()
    }

    fn sent(&self) -> Option<&str> {
        Some(&self.sent)
    }

    fn values(&self) -> usize {
        self.values
    }

    fn schema(&self) -> usize {
        0
    }

    fn parse(&self) -> Vec<(Str, Value)> {
        self.members.clone().into_entries()
    }
}

/// Returns the characters of JSON, each with whether it is part of a string.
fn characters(json: &str) -> impl Iterator<Item = (char, bool)> {
    let (mut is_quoted, mut is_escaped) = (false, false);
    json.chars().map(move |c| {
        is_quoted ^= c == '"' && !is_escaped;
        is_escaped = c == '\\' && !is_escaped;
        (c, is_quoted)
    })
}

/// Compacts JSON as Go's encoder does. Also returns the trailer, which is empty if nothing has changed.
pub(crate) fn compact(sent: &str) -> (String, String) {
    let (mut text, mut trailer, mut last) = (String::with_capacity(sent.len()), String::new(), 0);
    for (c, is_quoted) in characters(sent) {
        let edit = match c {
            '<' | '>' | '&' | '\u{2028}' | '\u{2029}' => Some(ESCAPED),
            _ if is_quoted => None,
            _ => WHITESPACE.iter().find(|(_, byte)| char::from(*byte) == c).map(|(edit, _)| *edit),
        };
        let Some(edit) = edit else {
            text.push(c);
            continue;
        };
        if trailer.is_empty() {
            trailer.extend(MARK.iter().copied().map(char::from));
        }
        put_number(&mut trailer, 1 + text.len() - last);
        put_number(&mut trailer, edit);
        if edit == ESCAPED {
            text.push_str(&format!("\\u{:04x}", u32::from(c)));
        }
        last = text.len();
    }
    (text, trailer)
}

/// Undoes [`compact`], if `rest` starts with a trailer that fits the text.
fn expand(mut text: &[u8], rest: &[u8]) -> Option<Vec<u8>> {
    let rest = rest.strip_prefix(MARK)?;
    let mut bits = &rest[..rest.iter().take_while(|byte| matches!(byte, b' ' | b'\t')).count()];
    let mut sent = Vec::with_capacity(text.len());
    while !bits.is_empty() {
        sent.extend_from_slice(text.split_off(..take_number(&mut bits)? - 1)?);
        match take_number(&mut bits)? {
            ESCAPED => {
                let digits = std::str::from_utf8(text.split_off(..6)?.strip_prefix(b"\\u")?).ok()?;
                let c = char::from_u32(u32::from_str_radix(digits, 16).ok()?)?;
                sent.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes());
            }
            edit => sent.push(WHITESPACE.iter().find(|(known, _)| *known == edit)?.1),
        }
    }
    sent.extend_from_slice(text);
    Some(sent)
}

/// Appends a positive number: a 0 for each binary digit but the first, and then the digits.
fn put_number(bits: &mut String, number: usize) {
    let highest = number.ilog2();
    bits.extend((0..highest).map(|_| ' '));
    bits.extend((0..=highest).rev().map(|place| if number >> place & 1 == 1 { '\t' } else { ' ' }));
}

fn take_number(bits: &mut &[u8]) -> Option<usize> {
    let highest = bits.iter().take(31).position(|bit| *bit == b'\t')?;
    Some(bits.split_off(..=2 * highest)?.iter().fold(0, |number, bit| number << 1 | usize::from(*bit == b'\t')))
}

/// Removes the trailers from the encoder's output, which has no other tabs.
pub(super) fn without_trailers(json: String) -> String {
    if !json.contains('\t') {
        return json;
    }
    characters(&json).filter(|(c, is_quoted)| *is_quoted || !matches!(c, ' ' | '\t')).map(|(c, _)| c).collect()
}

/// Appends compact JSON with indentation, starting at nesting depth `level`.
pub(super) fn indent(out: &mut Vec<u8>, compact: &str, mut level: usize) {
    let mut is_first = false;
    for (c, is_quoted) in characters(compact.trim_ascii_end()) {
        let closes = !is_quoted && matches!(c, '}' | ']');
        level -= usize::from(closes);
        if is_first != closes {
            new_line(out, level);
        }
        out.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes());
        is_first = !is_quoted && matches!(c, '{' | '[');
        level += usize::from(is_first);
        match c {
            ',' if !is_quoted => new_line(out, level),
            ':' if !is_quoted => out.push(b' '),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*, sample::select};

    use super::*;
    use crate::json::{encode, encode_pretty, encode_text};

    fn stored(value: &Value) -> String {
        String::from_utf8(encode(value)).expect("UTF-8")
    }

    fn kept(text: &str) -> Value {
        let value = decode(text.as_bytes()).expect(text);
        Value::Object(keep(value.as_object().expect(text).clone(), text.as_bytes()))
    }

    #[test]
    fn json_is_compact_and_in_order() {
        let value = kept(r#"{"b": 1.0, "a": ["< \" ", 18446744073709551615]}"#);
        assert_eq!(encode_text(&value), r#"{"b":1.0,"a":["\u003c \" ",18446744073709551615]}"#);
        let pretty = "{\n  \"b\": {},\n  \"a\": [\n    \"{,:\",\n    1e3\n  ]\n}";
        assert_eq!(encode_pretty(&kept(pretty)), pretty.as_bytes());
    }

    #[test]
    fn the_trailer_format_is_fixed() {
        let bits = stored(&kept("{\"a\": 1}\n")).replace(' ', "0").replace('\t', "1");
        assert_eq!(bits, concat!(r#"{"a":1}"#, "10110", "00110", "1", "011", "010"));
    }

    #[test]
    fn unpaired_surrogates_are_not_kept() {
        assert_eq!(encode_text(&kept(r#"{"a":"\ud800"}"#)), "{\"a\":\"\u{fffd}\"}");
    }

    proptest! {
        #[test]
        fn stored_text_gives_the_sent_text(
            gaps in vec("[ \t\r\n]{0,3}", 7),
            parts in vec(select(vec!["<", "&", "\u{2028}", "\\u003e", "\\\\", "\\\"", " ", "é"]), 0..8),
        ) {
            let string = format!("\"{}\"", parts.concat());
            let tokens = ["{", &string, ":", "[1.50", "]", "}", ""];
            let sent: String = gaps.iter().zip(tokens).map(|(gap, token)| format!("{gap}{token}")).collect();
            let stored = stored(&kept(&sent)) + ",";
            prop_assert!(!stored.contains(['\n', '\r', '<']));
            let len = stored.rfind('}').expect("an object") + 1;
            let plain = decode(&stored.as_bytes()[..len]).expect("JSON");
            let read = keep_from(plain.as_object().expect("an object"), stored.as_bytes(), len);
            prop_assert_eq!(read.as_ref().and_then(Map::sent_text), Some(&*sent));
        }

        #[test]
        fn any_trailer_keeps_the_value(bits in "[ \t]{0,40}") {
            let text = r#"{"a b":"\u0022\u0041","c":10}"#;
            let (plain, document) = (decode(text.as_bytes()).expect("JSON"), [text.as_bytes(), MARK, bits.as_bytes()]);
            let read = keep_from(plain.as_object().expect("an object"), &document.concat(), text.len());
            prop_assert_eq!(decode(&encode(&read.expect("kept").into())), Ok(plain));
        }
    }
}
