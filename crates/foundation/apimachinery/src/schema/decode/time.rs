//! Times as metav1.Time and metav1.MicroTime read and write them.

use crate::meta::{TimeForm, Timestamp};

/// Normalizes a timestamp to UTC. Returns `None` for the zero time, and Go's error for invalid input.
pub(super) fn normalise(text: &str, form: TimeForm) -> Result<Option<String>, String> {
    let time = Timestamp::parse(text, form).map_err(|e| e.to_string())?;
    Ok((time != Timestamp::ZERO).then(|| time.text(form)))
}

/// Returns whether the format alone shows that [`normalise`] would change nothing, as for most timestamps.
pub(super) fn is_normal(text: &str, form: TimeForm) -> bool {
    let bytes = text.as_bytes();
    let formed = match form {
        TimeForm::Seconds => is_between(bytes, b"0000-00-00T00:00:00Z", b"9999-99-99T99:99:99Z"),
        TimeForm::Micros => is_between(bytes, b"0000-00-00T00:00:00.000000Z", b"9999-99-99T99:99:99.999999Z"),
    };
    if !formed {
        return false;
    }
    let two = |i: usize| (bytes[i] - b'0') * 10 + (bytes[i + 1] - b'0');
    // Every month has 28 days; later days and the zero time's year take the slow path.
    &bytes[..4] > b"0001".as_slice()
        && (1..=12).contains(&two(5))
        && (1..=28).contains(&two(8))
        && two(11) < 24
        && two(14) < 60
        && two(17) < 60
}

/// Returns whether each byte is within its bounds. Without branches, many are compared at once.
#[inline]
fn is_between<const N: usize>(bytes: &[u8], low: &[u8; N], high: &[u8; N]) -> bool {
    bytes.len() == N && (0..N).fold(true, |all, i| all & (bytes[i].wrapping_sub(low[i]) <= high[i] - low[i]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_short_way_agrees_with_the_long_one() {
        let check = |text: &str, form, want: &str| {
            let got = normalise(text, form).map_or_else(|e| e, |t| t.unwrap_or_else(|| "zero".into()));
            assert_eq!(got, want);
            assert!(!is_normal(text, form) || got == text);
        };
        check("2024-03-01T10:00:00Z", TimeForm::Seconds, "2024-03-01T10:00:00Z");
        check("2024-03-01T00:30:00.999+01:00", TimeForm::Seconds, "2024-02-29T23:30:00Z");
        check("0001-01-01T00:00:00Z", TimeForm::Seconds, "zero");
        check("2023-02-29T00:00:00Z", TimeForm::Seconds, r#"parsing time "2023-02-29T00:00:00Z": day out of range"#);
        check("2024-03-01T12:00:00.500000+02:00", TimeForm::Micros, "2024-03-01T10:00:00.500000Z");
        assert!(is_normal("2024-03-01T12:00:00.000000Z", TimeForm::Micros));
    }
}
