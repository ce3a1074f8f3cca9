//! Dates and times.

use crate::meta::Timestamp;

pub(super) fn is_date(text: &str) -> bool {
    Timestamp::parse_date(text).is_ok()
}

/// Returns whether this matches `date t hh:mm:ss[.fraction](z|±hh:mm)`, ignoring case.
pub(super) fn is_date_time(text: &str) -> bool {
    let text = text.to_ascii_lowercase();
    let mut parts = text.split('t');
    let (Some(date), Some(time)) = (parts.next(), parts.next()) else { return false };
    is_date(date) && is_time(time)
}

fn is_time(time: &str) -> bool {
    let (Some(clock), Some(rest)) = (time.get(..8), time.get(8..)) else { return false };
    let bytes = clock.as_bytes();
    let formed = bytes.iter().enumerate().all(|(i, b)| if i == 2 || i == 5 { *b == b':' } else { b.is_ascii_digit() });
    if !formed || clock[..2] > *"23" || clock[3..5] > *"59" || clock[6..] > *"59" {
        return false;
    }
    is_zone(rest) || fraction(rest).is_some_and(is_zone)
}

/// Skips a fraction (any one character, then digits) and returns the rest.
fn fraction(text: &str) -> Option<&str> {
    let mut chars = text.chars();
    chars.next().filter(|c| *c != '\n')?;
    let digits = chars.as_str();
    let rest = digits.trim_start_matches(|c: char| c.is_ascii_digit());
    (rest.len() < digits.len()).then_some(rest)
}

fn is_zone(text: &str) -> bool {
    text == "z"
        || matches!(text.as_bytes(), [b'+' | b'-', a, b, b':', c, d] if [a, b, c, d].iter().all(|x| x.is_ascii_digit()))
}
