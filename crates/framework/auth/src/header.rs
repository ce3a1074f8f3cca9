//! Converts header values to strings.

use std::borrow::Cow;

use http::HeaderValue;

/// Converts a header value to a string, accepting any bytes as Go does. Invalid UTF-8 is replaced, never dropped,
/// because a dropped group could bypass a denial.
pub fn header_text(value: &HeaderValue) -> Cow<'_, str> {
    String::from_utf8_lossy(value.as_bytes())
}
