//! Tagged timestamps: RFC 3339 strings and Unix seconds. Untyped decoding turns them into strings that keep any
//! fractional seconds.

use super::{error::CborError, head::*, scalar};
use crate::meta::{TimeForm, Timestamp};

/// Decodes a time from a string, keeping its zone.
pub(super) fn of_text(text: &str) -> Result<String, CborError> {
    let time = Timestamp::parse(text, TimeForm::Seconds)
        .map_err(|error| CborError::Other(format!("cbor: cannot set {text} for time.Time: {error}")))?;
    let zone = text.len().checked_sub(6).and_then(|at| text.get(at..)).filter(|zone| zone.starts_with(['+', '-']));
    let Some((zone, seconds)) = zone.and_then(|zone| Some((zone, offset(zone)?))).filter(|(_, seconds)| *seconds != 0)
    else {
        return Ok(shown(time, "Z"));
    };
    Ok(shown(time.plus_seconds(seconds), zone))
}

/// Returns the UTC offset of a zone such as `+01:00`, in seconds.
fn offset(zone: &str) -> Option<i64> {
    let (hours, minutes) = (zone.get(1..3)?.parse::<i64>().ok()?, zone.get(4..6)?.parse::<i64>().ok()?);
    let seconds = hours * 3600 + minutes * 60;
    Some(if zone.starts_with('-') { -seconds } else { seconds })
}

/// Decodes a time from a number of seconds.
pub(super) fn of_number(head: Head) -> Result<String, CborError> {
    let (seconds, nanos) = match head.float() {
        Some(f) => {
            let nanos = (f.fract() * 1e9) as i64;
            (f.trunc() as i64 + nanos.div_euclid(1_000_000_000), nanos.rem_euclid(1_000_000_000))
        }
        None => (scalar::integer(head).map_err(of_time)?, 0),
    };
    if !(Timestamp::MIN.seconds()..=Timestamp::MAX.seconds()).contains(&seconds) {
        return Err(CborError::Other(
            "cbor: decoded time cannot be represented in RFC3339 format with sub-second precision: Time.MarshalText: \
             year outside of range [0,9999]"
                .into(),
        ));
    }
    Ok(shown(Timestamp::new(seconds, nanos as u32), "Z"))
}

/// Rewrites an error to name a time as the target type.
fn of_time(error: CborError) -> CborError {
    match error {
        CborError::Type(mut mismatch) => {
            mismatch.wanted = "time.Time".into();
            CborError::Type(mismatch)
        }
        other => other,
    }
}

fn shown(time: Timestamp, zone: &str) -> String {
    let mut text = time.truncated().text(TimeForm::Seconds);
    text.pop(); // the Z
    if time.nanos() > 0 {
        let digits = format!("{:09}", time.nanos());
        text.push('.');
        text.push_str(digits.trim_end_matches('0'));
    }
    text + zone
}
