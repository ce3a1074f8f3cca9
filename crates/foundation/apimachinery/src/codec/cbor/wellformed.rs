//! Checks that the input is one well-formed item that upstream's decoder accepts. Not recursive: nesting uses the heap,
//! not the stack.

use super::{error::CborError, head::*};
use crate::value::{Size, TooLarge};

/// The maximum nesting depth of arrays, maps and nested tags.
const MAX_DEPTH: usize = 10_000;
/// The maximum number of members in a map.
const MAX_PAIRS: u64 = 2_097_152;
/// The maximum number of items in an array.
const MAX_ITEMS: u64 = 2_147_483_647;

/// An open container, with its remaining item count if known.
struct Open {
    left: Left,
    depth: usize,
}

enum Left {
    Known(u64),
    /// An indefinite-length array or map, with the number of keys and values so far.
    Unknown {
        is_map: bool,
        come: u64,
    },
    /// A chunked string.
    Pieces(u8),
}

/// Checks that all heads and lengths are in bounds and every container is closed.
pub(super) fn check(bytes: &[u8]) -> Result<(), CborError> {
    let end = match bytes.is_empty() {
        true => return Err(CborError::Other("EOF".into())),
        false => item(bytes, &mut 0)?,
    };
    match bytes.len() - end {
        0 => Ok(()),
        extra => Err(CborError::Other(format!("cbor: {extra} bytes of extraneous data starting at index {end}"))),
    }
}

/// Checks, without decoding it, that a document's tree is no larger than that of 3 MiB of JSON. A list in a list takes
/// only one byte in CBOR.
///
/// # Errors
/// The document holds more than the largest object.
pub fn check_size(bytes: &[u8]) -> Result<(), TooLarge> {
    const MAX_PARTS: usize = 3 * Size::LIMIT.values;
    let mut parts = 0;
    if bytes.len() > MAX_PARTS / 2 {
        _ = item(bytes, &mut parts); // the decoder reports malformed input
    }
    if parts > MAX_PARTS { Err(TooLarge) } else { Ok(()) }
}

/// Returns the end offset of the first item. Counts its items into `parts`, containers twice.
fn item(bytes: &[u8], parts: &mut usize) -> Result<usize, CborError> {
    let mut open: Vec<Open> = Vec::new();
    let mut at = 0;
    loop {
        // Close completed containers.
        while let Some(last) = open.last_mut() {
            match &mut last.left {
                Left::Known(0) => {}
                Left::Known(left) => {
                    *left -= 1;
                    break;
                }
                Left::Unknown { is_map, come } => {
                    if bytes.get(at) != Some(&BREAK) {
                        *come += 1;
                        check_count(*is_map, if *is_map { *come / 2 } else { *come })?;
                        break;
                    }
                    if *is_map && *come % 2 == 1 {
                        return Err(CborError::Other("cbor: unexpected \"break\" code".into()));
                    }
                    at += 1;
                }
                Left::Pieces(major) => {
                    let Some(&next) = bytes.get(at) else { return Err(unexpected_end()) };
                    if next != BREAK {
                        check_piece(*major, next)?;
                        break;
                    }
                    at += 1;
                }
            }
            open.pop();
        }
        if open.is_empty() && at > 0 {
            return Ok(at);
        }
        let depth = open.last().map_or(0, |open| open.depth);
        let (head, depth) = tagged(bytes, &mut at, depth)?;
        *parts += 1;
        if let Some(opened) = opens(bytes, &mut at, head, depth)? {
            *parts += 1;
            open.push(opened);
        } else if open.is_empty() {
            return Ok(at);
        }
    }
}

/// Returns the head of the next item after its tags, and its depth. Each nested tag adds a level.
fn tagged(bytes: &[u8], at: &mut usize, mut depth: usize) -> Result<(Head, usize), CborError> {
    let mut head = next(bytes, at)?;
    let mut is_first = true;
    while head.major == TAG {
        if !is_first {
            depth += 1;
            check_depth(depth)?;
        }
        is_first = false;
        if *at == bytes.len() {
            return Err(unexpected_end());
        }
        if matches!(head.argument, TAG_BIGNUM | TAG_NEGATIVE_BIGNUM) {
            return Err(CborError::unacceptable(name(TAG), "bignum"));
        }
        head = next(bytes, at)?;
    }
    Ok((head, depth))
}

/// Returns the container an item opens, if any, and skips its inline payload.
fn opens(bytes: &[u8], at: &mut usize, head: Head, depth: usize) -> Result<Option<Open>, CborError> {
    match head.major {
        BYTES | TEXT if head.is_indefinite() => Ok(Some(Open { left: Left::Pieces(head.major), depth })),
        BYTES | TEXT => {
            let Ok(length) = i64::try_from(head.argument) else {
                let (what, length) = (name(head.major), head.argument);
                return Err(CborError::Other(format!(
                    "cbor: {what} length {length} is too large, causing integer overflow"
                )));
            };
            if ((bytes.len() - *at) as u64) < length as u64 {
                return Err(unexpected_end());
            }
            *at += length as usize;
            Ok(None)
        }
        ARRAY | MAP => {
            let (is_map, depth) = (head.major == MAP, depth + 1);
            check_depth(depth)?;
            if head.is_indefinite() {
                return Ok(Some(Open { left: Left::Unknown { is_map, come: 0 }, depth }));
            }
            if i64::try_from(head.argument).is_err() {
                let (what, length) = (name(head.major), head.argument);
                return Err(CborError::Other(format!(
                    "cbor: {what} length {length} is too large, it would cause integer overflow"
                )));
            }
            check_count(is_map, head.argument)?;
            let left = Left::Known(if is_map { 2 * head.argument } else { head.argument });
            Ok(Some(Open { left, depth }))
        }
        _ => Ok(None),
    }
}

fn check_depth(depth: usize) -> Result<(), CborError> {
    if depth > MAX_DEPTH { Err(too_deep()) } else { Ok(()) }
}

/// Builds the error for exceeding upstream's nesting limit.
pub(super) fn too_deep() -> CborError {
    CborError::Other(format!("cbor: exceeded max nested level {MAX_DEPTH}"))
}

fn check_count(is_map: bool, count: u64) -> Result<(), CborError> {
    match is_map {
        true if count > MAX_PAIRS => {
            Err(CborError::Other(format!("cbor: exceeded max number of key-value pairs {MAX_PAIRS} for CBOR map")))
        }
        false if count > MAX_ITEMS => {
            Err(CborError::Other(format!("cbor: exceeded max number of elements {MAX_ITEMS} for CBOR array")))
        }
        _ => Ok(()),
    }
}

/// Checks that a string chunk is a definite-length string of the same type.
fn check_piece(of: u8, first: u8) -> Result<(), CborError> {
    let (major, info) = (first >> 5, first & 0x1f);
    let why = match (major == of, info) {
        (false, _) => format!("wrong element type {} for indefinite-length {}", name(major), name(of)),
        (true, INDEFINITE) => format!("indefinite-length {} chunk is not definite-length", name(of)),
        (true, _) => return Ok(()),
    };
    Err(CborError::Other(format!("cbor: {why}")))
}

fn unexpected_end() -> CborError {
    CborError::Other("unexpected EOF".into())
}

/// Reads and validates the next head.
fn next(bytes: &[u8], at: &mut usize) -> Result<Head, CborError> {
    let rest = bytes.get(*at..).unwrap_or_default();
    let head = Head::read(rest).ok_or_else(unexpected_end)?;
    *at += head.size;
    let what = name(head.major);
    let why = match (head.major, head.info) {
        (PRIMITIVE, 24) if head.argument < 32 => format!("invalid simple value {} for type {what}", head.argument),
        (PRIMITIVE, INDEFINITE) => "unexpected \"break\" code".to_owned(),
        (POSITIVE | NEGATIVE | TAG, INDEFINITE) | (_, 28..=30) => {
            format!("invalid additional information {} for type {what}", head.info)
        }
        _ => {
            return match head.float() {
                Some(f) if f.is_nan() => Err(CborError::unacceptable(what, "floating-point NaN")),
                Some(f) if f.is_infinite() => Err(CborError::unacceptable(what, "floating-point infinity")),
                _ => Ok(head),
            };
        }
    };
    Err(CborError::Other(format!("cbor: {why}")))
}
