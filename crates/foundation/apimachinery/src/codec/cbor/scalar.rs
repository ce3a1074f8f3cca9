//! Decodes numbers and strings.

use base64::{
    Engine as _,
    engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD},
};
use data_encoding::HEXLOWER;

use super::{error::CborError, head::*};
use crate::{Str, json};

/// Decodes an integer, which must fit Go's int64.
pub(super) fn integer(head: Head) -> Result<i64, CborError> {
    match i64::try_from(head.argument) {
        Ok(size) if head.major == POSITIVE => Ok(size),
        Ok(size) => Ok(-1 - size),
        Err(_) => Err(overflow(head, "int64", "Go's int64")),
    }
}

/// Builds the error for an integer that does not fit `wanted`. `holder` is the overflowed type as named in the message.
pub(super) fn overflow(head: Head, wanted: &str, holder: &str) -> CborError {
    CborError::detailed(name(head.major), wanted, format!("{} overflows {holder}", value(head)))
}

/// Decodes an integer of any size.
pub(super) fn value(head: Head) -> i128 {
    let size = i128::from(head.argument);
    if head.major == POSITIVE { size } else { -1 - size }
}

/// Converts a byte string to a string, in the encoding a tag requested. Invalid UTF-8 becomes U+FFFD, as in JSON.
pub(super) fn text(bytes: &[u8], later: Option<u64>) -> Str {
    match later {
        Some(TAG_BASE64URL) => URL_SAFE_NO_PAD.encode(bytes).into(),
        Some(TAG_BASE64) => STANDARD.encode(bytes).into(),
        Some(_) => HEXLOWER.encode(bytes).into(),
        None => match std::str::from_utf8(bytes) {
            Ok(text) => text.into(),
            Err(_) => json::mend_utf8(bytes).into(),
        },
    }
}
