//! Converts timestamps and durations to and from strings and numbers.

use apimachinery::meta::{TimeForm, Timestamp};

use super::{Error, Result, Value};

const SECOND: i128 = 1_000_000_000;
/// The bounds of the years 1 to 9999, in Unix seconds.
const FIRST: i64 = -62_135_596_800;
const LAST: i64 = 253_402_300_799;

pub(crate) fn overflow() -> Error {
    Error::new("timestamp overflow")
}

/// Returns nanoseconds since the Unix epoch.
pub(crate) fn nanoseconds(at: Timestamp) -> i128 {
    i128::from(at.seconds()) * SECOND + i128::from(at.nanos())
}

/// Returns the timestamp at a number of seconds since the Unix epoch.
pub(crate) fn from_seconds(seconds: i64) -> Result {
    shifted(Timestamp::new(0, 0), i128::from(seconds) * SECOND)
}

/// Adds nanoseconds to a timestamp.
pub(crate) fn shifted(at: Timestamp, by: i128) -> Result {
    let total = nanoseconds(at) + by;
    let seconds = i64::try_from(total.div_euclid(SECOND)).map_err(|_| overflow())?;
    if !(FIRST..=LAST).contains(&seconds) {
        return Err(overflow());
    }
    Ok(Value::Timestamp(Timestamp::new(seconds, total.rem_euclid(SECOND) as u32)))
}

/// Parses RFC 3339, including fractional seconds.
pub(crate) fn parse(text: &str) -> Option<Timestamp> {
    let bytes = text.as_bytes();
    let shape = b"dddd-dd-ddTdd:dd:dd";
    let fits = bytes.len() > shape.len()
        && shape.iter().zip(bytes).all(|(s, b)| if *s == b'd' { b.is_ascii_digit() } else { s == b });
    let zone = text.get(shape.len()..)?.trim_start_matches(|c: char| c == '.' || c.is_ascii_digit());
    let zoned = zone == "Z" || (zone.len() == 6 && zone.starts_with(['+', '-']) && zone.as_bytes()[3] == b':');
    if !fits || !zoned || bytes[17] > b'5' {
        return None;
    }
    let seconds = Timestamp::parse(text, TimeForm::Seconds).ok()?.seconds();
    let digits = text[shape.len()..text.len() - zone.len()].trim_start_matches('.');
    let nanos = format!("{digits:0<9}").get(..9)?.parse().ok()?;
    (FIRST..=LAST).contains(&seconds).then(|| Timestamp::new(seconds, nanos))
}

/// Formats as RFC 3339 in UTC, without trailing zeros in the fraction.
pub(crate) fn text(at: Timestamp) -> String {
    let whole = Timestamp::new(at.seconds(), 0).text(TimeForm::Seconds);
    if at.nanos() == 0 {
        return whole;
    }
    let fraction = format!("{:09}", at.nanos());
    format!("{}.{}Z", whole.trim_end_matches('Z'), fraction.trim_end_matches('0'))
}

/// Formats a duration in seconds, as precisely as a double holds them: `5400s`, `1.5s`.
pub(crate) fn seconds_text(nanoseconds: i64) -> String {
    format!("{}s", (nanoseconds / 1_000_000_000) as f64 + (nanoseconds % 1_000_000_000) as f64 / 1e9)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_and_written() {
        let check =
            |text: &str, expect: Option<&str>| assert_eq!(parse(text).map(super::text).as_deref(), expect, "{text}");
        check("2024-02-29T23:59:58.500Z", Some("2024-02-29T23:59:58.5Z"));
        check("2024-02-29T23:59:58+01:00", Some("2024-02-29T22:59:58Z"));
        check("0001-01-01T00:00:00Z", Some("0001-01-01T00:00:00Z"));
        check("2023-02-29T00:00:00Z", None);
        check("2024-02-29 23:59:58Z", None);
        check("2024-02-29T23:59:60Z", None);
        check("2024-02-29T23:59:58", None);
        check("today", None);
    }
}
