//! Reads base64 as Go does: line breaks are skipped, and the unused bits of the last digit are ignored.

use base64::{
    Engine as _, alphabet,
    engine::general_purpose::{GeneralPurpose, NO_PAD, PAD, STANDARD},
};

use crate::Str;

/// Invalid base64. Displays Go's message, which does not quote the input.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("illegal base64 data at input byte {offset}")]
pub struct Base64Error {
    /// The offset that Go reports.
    pub offset: usize,
}

/// Decodes the standard alphabet with padding, the form of bytes in JSON.
///
/// # Errors
/// The text is not base64 of this form.
pub fn decode(text: impl AsRef<[u8]>) -> Result<Vec<u8>, Base64Error> {
    PADDED.decode(text.as_ref())
}

/// Decodes the URL alphabet without padding, the form of tokens and JSON Web Keys.
///
/// # Errors
/// The text is not base64 of this form.
pub fn decode_url(text: impl AsRef<[u8]>) -> Result<Vec<u8>, Base64Error> {
    URL.decode(text.as_ref())
}

/// Returns what decoding and encoding again would give. Text that is already in that form is not copied.
pub(crate) fn normalize(text: &Str) -> Result<Str, Base64Error> {
    PADDED.check(text.as_bytes())?;
    let breaks = ['\r', '\n'];
    let text: Str = if text.contains(breaks) { text.replace(breaks, "").into() } else { text.clone() };
    if !text.ends_with('=') {
        return Ok(text);
    }
    let (head, last) = text.split_at(text.len() - 4);
    let end = STANDARD.encode(decode(last)?);
    Ok(if last == end { text } else { format!("{head}{end}").into() })
}

struct Form {
    engine: GeneralPurpose,
    /// The two digits that are neither letters nor numbers.
    symbols: [u8; 2],
    is_padded: bool,
}

static PADDED: Form = Form {
    engine: GeneralPurpose::new(&alphabet::STANDARD, PAD.with_decode_allow_trailing_bits(true)),
    symbols: *b"+/",
    is_padded: true,
};

static URL: Form = Form {
    engine: GeneralPurpose::new(&alphabet::URL_SAFE, NO_PAD.with_decode_allow_trailing_bits(true)),
    symbols: *b"-_",
    is_padded: false,
};

impl Form {
    fn decode(&self, text: &[u8]) -> Result<Vec<u8>, Base64Error> {
        self.engine.decode(text).or_else(|_| {
            self.check(text)?;
            let packed: Vec<u8> = text.iter().copied().filter(|byte| !is_break(*byte)).collect();
            self.engine.decode(packed).map_err(|_| Base64Error { offset: text.len() })
        })
    }

    fn check(&self, text: &[u8]) -> Result<(), Base64Error> {
        let [first, second] = self.symbols;
        let is_digit = |byte: u8| byte.is_ascii_alphanumeric() || byte == first || byte == second;
        let end = text.iter().position(|&byte| !is_digit(byte) && !is_break(byte)).unwrap_or(text.len());
        // The number of digits in the last, incomplete group of four.
        let left = text[..end].iter().filter(|byte| !is_break(**byte)).count() % 4;
        let mut rest = (end..).zip(text[end..].iter().copied()).filter(|(_, byte)| !is_break(*byte));
        let fault = match (left, rest.next()) {
            (0, None) => None,
            (2 | 3, None) if !self.is_padded => None,
            (_, None) => Some(text.len() - left),
            (2, Some((_, b'='))) if self.is_padded => match rest.next() {
                Some((_, b'=')) => rest.next().map(|(at, _)| at),
                Some((at, _)) => Some(at - 1),
                None => Some(text.len()),
            },
            (3, Some((_, b'='))) if self.is_padded => rest.next().map(|(at, _)| at),
            (_, Some((at, _))) => Some(at),
        };
        fault.map_or(Ok(()), |offset| Err(Base64Error { offset }))
    }
}

fn is_break(byte: u8) -> bool {
    matches!(byte, b'\r' | b'\n')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_have_go_offsets() {
        let padded = [("!!!!", 0), ("x===", 1), ("AA=A", 2), ("AAA=AAAA", 4), ("AAAAA", 4), ("AA=", 3), ("AA\n", 1)];
        for (text, offset) in padded {
            assert_eq!(decode(text), Err(Base64Error { offset }), "{text:?}");
        }
        for (text, offset) in [("AA==", 2), ("A+", 1), ("AAAAA", 4)] {
            assert_eq!(decode_url(text), Err(Base64Error { offset }), "{text:?}");
        }
    }

    /// Tries every text of up to six characters from an alphabet with one character of each class.
    #[test]
    fn agrees_with_library() {
        const CLASSES: [char; 6] = ['A', 'B', '/', '-', '=', '\n'];
        for length in 0..=6 {
            for number in 0..6_usize.pow(length) {
                let text: String = (0..length).map(|place| CLASSES[number / 6_usize.pow(place) % 6]).collect();
                for form in [&PADDED, &URL] {
                    let expected = form.engine.decode(text.replace('\n', "")).ok();
                    assert_eq!(form.check(text.as_bytes()).is_ok(), expected.is_some(), "{text:?}");
                    assert_eq!(form.decode(text.as_bytes()).ok(), expected, "{text:?}");
                }
                let encoded = decode(&text).map(|bytes| Str::from(STANDARD.encode(bytes)));
                assert_eq!(normalize(&text.as_str().into()), encoded, "{text:?}");
            }
        }
    }
}
