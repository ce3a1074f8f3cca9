//! API timestamps: `Time` with second precision and `MicroTime` with microsecond precision, both RFC 3339 in UTC.
//! The parser has Go's grammar and messages, and is on the path of every write.

use std::{
    fmt,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

/// A timestamp parse error, with the message of Go's time.Parse.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("parsing time {0}")]
pub struct TimeError(String);

/// A point in time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Timestamp {
    seconds: i64, // since 1970, negative before
    nanos: u32,   // after that second
}

/// The precision of a timestamp field.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum TimeForm {
    /// metav1.Time: whole seconds are written; fractions are read and dropped.
    Seconds,
    /// metav1.MicroTime: six fractional digits are written, and required when parsing.
    Micros,
}

/// Go's layouts.
const DATE: &str = "2006-01-02";
const LOCAL: &str = "2006-01-02T15:04:05";
const SECONDS: &str = "2006-01-02T15:04:05Z07:00";
const MICROS: &str = "2006-01-02T15:04:05.000000Z07:00";

impl TimeForm {
    /// Returns Go's layout, as shown in errors.
    fn layout(self) -> &'static str {
        match self {
            TimeForm::Seconds => SECONDS,
            TimeForm::Micros => MICROS,
        }
    }
}

impl Timestamp {
    /// The zero time of Go, 0001-01-01T00:00:00Z, which the API writes as `null`.
    pub const ZERO: Timestamp = Timestamp { seconds: -62_135_596_800, nanos: 0 };

    /// The first time that RFC 3339 can express, the start of the year 0.
    pub const MIN: Timestamp = Timestamp { seconds: -62_167_219_200, nanos: 0 };

    /// The last time that RFC 3339 can express, the end of the year 9999.
    pub const MAX: Timestamp = Timestamp { seconds: 253_402_300_799, nanos: 999_999_999 };

    /// Creates a timestamp from Unix seconds and subsecond nanoseconds (below 1e9).
    pub fn new(seconds: i64, nanos: u32) -> Self {
        Self { seconds, nanos: nanos.min(999_999_999) }
    }

    /// Returns the current time.
    pub fn now() -> Self {
        SystemTime::now().into()
    }

    /// Returns the seconds since the Unix epoch.
    pub fn seconds(self) -> i64 {
        self.seconds
    }

    /// Returns the subsecond nanoseconds.
    pub fn nanos(self) -> u32 {
        self.nanos
    }

    /// Returns the time this many seconds later.
    pub fn plus_seconds(self, seconds: i64) -> Self {
        Self { seconds: self.seconds.saturating_add(seconds), ..self }
    }

    /// Truncates to whole seconds.
    pub fn truncated(self) -> Self {
        Self { nanos: 0, ..self }
    }

    /// Parses a string in the given form.
    pub fn parse(text: &str, form: TimeForm) -> Result<Self, TimeError> {
        Self::parse_canonical(text.as_bytes(), form).map_or_else(|| Reader::parse(text, form.layout()), Ok)
    }

    /// Parses the schema format `date`, as midnight in UTC.
    pub fn parse_date(text: &str) -> Result<Self, TimeError> {
        Reader::parse(text, DATE)
    }

    /// Reads a string of the schema format `date-time` as upstream does, which is not how it validates one. A time
    /// without a zone is in UTC, and the empty string is the Unix epoch.
    pub fn parse_date_time(text: &str) -> Result<Self, TimeError> {
        if text.is_empty() {
            return Ok(Self::new(0, 0));
        }
        Self::parse(text, TimeForm::Seconds).or_else(|_| Reader::parse(text, LOCAL))
    }

    /// Parses what [`Timestamp::text`] writes, which is nearly every timestamp.
    fn parse_canonical(text: &[u8], form: TimeForm) -> Option<Self> {
        let number = |digits: &[u8]| {
            digits
                .iter()
                .try_fold(0, |number, digit| digit.is_ascii_digit().then(|| number * 10 + u32::from(digit - b'0')))
        };
        let (text, rest) = text.split_first_chunk::<19>()?;
        let nanos = match (form, rest) {
            (TimeForm::Seconds, b"Z") => 0,
            (TimeForm::Micros, [b'.', micros @ .., b'Z']) if micros.len() == 6 => number(micros)? * 1000,
            _ => return None,
        };
        let part = |at: usize, len: usize| number(&text[at..at + len]).map(i64::from);
        let (year, month, day) = (part(0, 4)?, part(5, 2)?, part(8, 2)?);
        let (hour, minute, second) = (part(11, 2)?, part(14, 2)?, part(17, 2)?);
        let is_valid = [text[4], text[7], text[10], text[13], text[16]] == *b"--T::"
            && (1..=12).contains(&month)
            && (1..=days_in(year, month)).contains(&day)
            && hour < 24
            && minute < 60
            && second < 60;
        is_valid.then(|| Self { seconds: days(year, month, day) * 86_400 + hour * 3600 + minute * 60 + second, nanos })
    }

    /// Formats the time in the given form.
    ///
    /// Differs: a time beyond [`Timestamp::MIN`] or [`Timestamp::MAX`] is written as that limit. Upstream writes a year
    /// that no client can parse.
    pub fn text(self, form: TimeForm) -> String {
        let time = self.clamp(Self::MIN, Self::MAX);
        let days = time.seconds.div_euclid(86_400);
        let of_day = time.seconds.rem_euclid(86_400);
        let (year, month, day) = civil(days);
        let (hour, minute, second) = (of_day / 3600, of_day / 60 % 60, of_day % 60);
        // Formatted by hand because every object has several timestamps.
        let mut text = *b"0000-00-00T00:00:00.000000Z";
        put_digits(&mut text[..4], year);
        for (at, number) in [(5, month), (8, day), (11, hour), (14, minute), (17, second)] {
            put_digits(&mut text[at..at + 2], number);
        }
        put_digits(&mut text[20..26], i64::from(time.nanos / 1000));
        let zone = if form == TimeForm::Micros { 26 } else { 19 };
        text[zone] = b'Z';
        String::from_utf8(text[..=zone].to_vec()).expect("digits are ASCII")
    }
}

/// Fills `place` with the last decimal digits of a number.
fn put_digits(place: &mut [u8], number: i64) {
    let mut number = number.unsigned_abs();
    for digit in place.iter_mut().rev() {
        *digit = b'0' + (number % 10) as u8;
        number /= 10;
    }
}

impl fmt::Display for Timestamp {
    /// Formats as [`TimeForm::Seconds`].
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text(TimeForm::Seconds))
    }
}

impl From<SystemTime> for Timestamp {
    fn from(time: SystemTime) -> Self {
        match time.duration_since(UNIX_EPOCH) {
            Ok(after) => Self { seconds: after.as_secs() as i64, nanos: after.subsec_nanos() },
            Err(before) => {
                let before = before.duration();
                let borrow = u32::from(before.subsec_nanos() > 0);
                let seconds = -(before.as_secs() as i64) - i64::from(borrow);
                Self { seconds, nanos: borrow * 1_000_000_000 - before.subsec_nanos() }
            }
        }
    }
}

impl From<Timestamp> for SystemTime {
    fn from(time: Timestamp) -> Self {
        let fraction = Duration::from_nanos(time.nanos.into());
        match u64::try_from(time.seconds) {
            Ok(after) => UNIX_EPOCH + Duration::from_secs(after) + fraction,
            Err(_) => UNIX_EPOCH - Duration::from_secs(time.seconds.unsigned_abs()) + fraction,
        }
    }
}

/// Converts a Gregorian date to days since 1970.
fn days(year: i64, month: i64, day: i64) -> i64 {
    let year = year - i64::from(month <= 2); // years start in March, so the leap day comes last
    let era = year.div_euclid(400);
    let of_era = year.rem_euclid(400);
    let of_year = (153 * ((month + 9) % 12) + 2) / 5 + day - 1;
    era * 146_097 + of_era * 365 + of_era / 4 - of_era / 100 + of_year - 719_468
}

/// Converts days since 1970 to year, month and day.
fn civil(days: i64) -> (i64, i64, i64) {
    let days = days + 719_468;
    let era = days.div_euclid(146_097);
    let of_era = days.rem_euclid(146_097);
    let year_of_era = (of_era - of_era / 1460 + of_era / 36_524 - of_era / 146_096) / 365;
    let of_year = of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    let shifted = (5 * of_year + 2) / 153;
    let day = of_year - (153 * shifted + 2) / 5 + 1;
    let month = (shifted + 2) % 12 + 1;
    (era * 400 + year_of_era + i64::from(month <= 2), month, day)
}

fn days_in(year: i64, month: i64) -> i64 {
    match month {
        2 if year % 4 == 0 && (year % 100 != 0 || year % 400 == 0) => 29,
        2 => 28,
        4 | 6 | 9 | 11 => 30,
        _ => 31,
    }
}

/// Quotes a string as Go's time package does, hex-escaping non-ASCII bytes and control characters.
fn quoted(text: &str) -> String {
    let mut out = String::from("\"");
    for c in text.bytes() {
        match c {
            b'"' | b'\\' => out.extend(['\\', c as char]),
            b' '..=0x7f => out.push(c as char),
            _ => out.push_str(&format!("\\x{c:02x}")),
        }
    }
    out.push('"');
    out
}

/// A parser that reads one element at a time, naming each in errors by its part of Go's layout.
struct Reader<'a> {
    text: &'a str,
    rest: &'a str,
    layout: &'static str,
}

impl<'a> Reader<'a> {
    fn parse(text: &'a str, layout: &'static str) -> Result<Timestamp, TimeError> {
        Reader { text, rest: text, layout }.read()
    }

    fn read(mut self) -> Result<Timestamp, TimeError> {
        let year = self.year()?;
        self.literal("-")?;
        let month = self.number("01", true, "month", 1..=12)?;
        self.literal("-")?;
        let day = self.number("02", true, "day", 0..=99)?;
        let (of_day, nanos) = if self.layout == DATE { (0, 0) } else { self.clock()? };
        let offset = if matches!(self.layout, DATE | LOCAL) { 0 } else { self.offset()? };
        if !self.rest.is_empty() {
            let extra = quoted(self.rest);
            return Err(self.plain(&format!("extra text: {extra}")));
        }
        if day < 1 || day > days_in(year, month) {
            return Err(self.plain("day out of range"));
        }
        let seconds = days(year, month, day) * 86_400 + of_day - offset;
        Ok(Timestamp { seconds, nanos })
    }

    /// Reads the time of day, as seconds and nanoseconds.
    fn clock(&mut self) -> Result<(i64, u32), TimeError> {
        self.literal("T")?;
        let hour = self.number("15", false, "hour", 0..=23)?;
        self.literal(":")?;
        let minute = self.number("04", true, "minute", 0..=59)?;
        self.literal(":")?;
        let second = self.number("05", true, "second", 0..=59)?;
        Ok((hour * 3600 + minute * 60 + second, self.fraction()?))
    }

    fn plain(&self, message: &str) -> TimeError {
        TimeError(format!("{}: {message}", quoted(self.text)))
    }

    fn bad(&self, at: &str, element: &str) -> TimeError {
        let (text, layout) = (quoted(self.text), quoted(self.layout));
        TimeError(format!("{text} as {layout}: cannot parse {} as {}", quoted(at), quoted(element)))
    }

    /// Consumes the first `len` bytes, which must be ASCII.
    fn take(&mut self, len: usize) -> &'a str {
        let (taken, rest) = self.rest.split_at(len);
        self.rest = rest;
        taken
    }

    fn literal(&mut self, literal: &str) -> Result<(), TimeError> {
        self.rest = self.rest.strip_prefix(literal).ok_or_else(|| self.bad(self.rest, literal))?;
        Ok(())
    }

    fn year(&mut self) -> Result<i64, TimeError> {
        if digits(self.rest) < 4 {
            return Err(self.bad(self.rest, "2006"));
        }
        Ok(self.take(4).parse().expect("four digits"))
    }

    /// Reads two digits, or one if the width is not fixed.
    fn number(
        &mut self,
        element: &str,
        fixed: bool,
        name: &str,
        range: std::ops::RangeInclusive<i64>,
    ) -> Result<i64, TimeError> {
        let len = digits(self.rest).min(2);
        if len == 0 || (fixed && len < 2) {
            return Err(self.bad(self.rest, element));
        }
        let number = self.take(len).parse().expect("one or two digits");
        if range.contains(&number) { Ok(number) } else { Err(self.plain(&format!("{name} out of range"))) }
    }

    /// Reads the fraction as nanoseconds. It is accepted even if the layout has none, and truncated to nine digits.
    fn fraction(&mut self) -> Result<u32, TimeError> {
        let point = self.rest.starts_with(['.', ',']);
        let len = if point { digits(&self.rest[1..]) } else { 0 };
        let len = match self.layout {
            MICROS if len < 6 => return Err(self.bad(self.rest, ".000000")),
            MICROS => 6,
            _ if len == 0 => return Ok(0),
            _ => len,
        };
        let taken = self.take(1 + len);
        let number = taken[1..].bytes().chain(std::iter::repeat(b'0')).take(9);
        Ok(number.fold(0, |n, c| n * 10 + u32::from(c - b'0')))
    }

    /// Reads the zone offset, in seconds east of UTC.
    fn offset(&mut self) -> Result<i64, TimeError> {
        if let Some(rest) = self.rest.strip_prefix('Z') {
            self.rest = rest;
            return Ok(0);
        }
        let bytes = self.rest.as_bytes();
        let bad = || self.bad(self.rest, "Z07:00");
        let sign = match bytes.first() {
            Some(b'+') => 1,
            Some(b'-') => -1,
            _ => return Err(bad()),
        };
        let two = |i: usize| match bytes.get(i..i + 2)? {
            [a, b] if a.is_ascii_digit() && b.is_ascii_digit() => Some(i64::from(a - b'0') * 10 + i64::from(b - b'0')),
            _ => None,
        };
        let (Some(hours), Some(b':'), Some(minutes)) = (two(1), bytes.get(3), two(4)) else {
            return Err(bad());
        };
        if hours > 24 {
            return Err(self.plain("time zone offset hour out of range"));
        }
        if minutes > 60 {
            return Err(self.plain("time zone offset minute out of range"));
        }
        self.take(6);
        Ok(sign * (hours * 3600 + minutes * 60))
    }
}

fn digits(text: &str) -> usize {
    text.bytes().take_while(u8::is_ascii_digit).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shortcut_agrees_with_the_parser() {
        for (time, form) in
            [("2024-02-29T23:59:59Z", TimeForm::Seconds), ("2023-12-30T10:00:09.123456Z", TimeForm::Micros)]
        {
            assert!(Timestamp::parse_canonical(time.as_bytes(), form).is_some());
            for at in 0..time.len() {
                for other in "0123456789-:.TZ/ ".chars() {
                    let text = &format!("{}{other}{}", &time[..at], &time[at + 1..]);
                    assert_eq!(Timestamp::parse(text, form), Reader::parse(text, form.layout()), "{text}");
                }
            }
        }
    }

    #[test]
    fn a_time_reads_and_writes_in_utc() {
        for (text, want) in [
            ("2024-03-01T10:00:00Z", "2024-03-01T10:00:00Z"),
            ("2024-03-01T10:00:00.999Z", "2024-03-01T10:00:00Z"),
            ("2024-03-01T00:30:00+02:00", "2024-02-29T22:30:00Z"),
            ("2024-12-31T23:30:00-01:00", "2025-01-01T00:30:00Z"),
            ("2024-03-01T1:00:00Z", "2024-03-01T01:00:00Z"),
            ("0001-01-01T00:00:00Z", "0001-01-01T00:00:00Z"),
            ("1969-12-31T23:59:59,5Z", "1969-12-31T23:59:59Z"),
            ("9999-12-31T23:59:59Z", "9999-12-31T23:59:59Z"),
            ("9999-12-31T23:59:59-08:00", "9999-12-31T23:59:59Z"),
            ("0000-01-01T00:00:00+01:00", "0000-01-01T00:00:00Z"),
        ] {
            let time = Timestamp::parse(text, TimeForm::Seconds).expect(text);
            assert_eq!(time.to_string(), want, "{text}");
            assert_eq!(Timestamp::from(SystemTime::from(time)), time, "{text}");
        }
        let micro = Timestamp::parse("2024-03-01T12:00:00.000120+02:00", TimeForm::Micros).expect("six digits");
        assert_eq!(micro.text(TimeForm::Micros), "2024-03-01T10:00:00.000120Z");
        assert_eq!(Timestamp::parse("0001-01-01T00:00:00Z", TimeForm::Seconds), Ok(Timestamp::ZERO));
    }

    #[test]
    fn days_count_both_ways() {
        for n in (-1_000_000..1_000_000).step_by(97) {
            let (year, month, day) = civil(n);
            assert!((1..=12).contains(&month) && (1..=days_in(year, month)).contains(&day), "{n}");
            assert_eq!(days(year, month, day), n);
        }
        assert_eq!((days(1970, 1, 1), days(2000, 3, 1)), (0, 11_017));
    }

    #[test]
    fn errors_are_gos() {
        let seconds = |text: &str| Timestamp::parse(text, TimeForm::Seconds).expect_err(text).to_string();
        let as_seconds = r#"as "2006-01-02T15:04:05Z07:00": cannot parse"#;
        for (text, want) in [
            ("", r#""" as "2006""#),
            ("yesterday", r#""yesterday" as "2006""#),
            ("2024", r#""" as "-""#),
            ("2024-3-01T10:00:00Z", r#""3-01T10:00:00Z" as "01""#),
            ("2024-03-01 10:00:00Z", r#"" 10:00:00Z" as "T""#),
            ("2024-03-01T10:00:00", r#""" as "Z07:00""#),
            ("2024-03-01T10:00:00+0200", r#""+0200" as "Z07:00""#),
        ] {
            assert_eq!(seconds(text), format!("parsing time \"{text}\" {as_seconds} {want}"));
        }
        for (text, want) in [
            ("2024-13-01T10:00:00Z", "month out of range"),
            ("2023-02-29T10:00:00Z", "day out of range"),
            ("2024-03-01T24:00:00Z", "hour out of range"),
            ("2024-03-01T10:60:00Z", "minute out of range"),
            ("2024-03-01T10:00:60Z", "second out of range"),
            ("2024-03-01T10:00:00+25:00", "time zone offset hour out of range"),
            ("2024-03-01T10:00:00Zz", r#"extra text: "z""#),
        ] {
            assert_eq!(seconds(text), format!("parsing time \"{text}\": {want}"));
        }
        let micros = |text: &str| Timestamp::parse(text, TimeForm::Micros).expect_err(text).to_string();
        let as_micros = r#"as "2006-01-02T15:04:05.000000Z07:00": cannot parse"#;
        for (text, want) in [
            ("2020-01-01", r#""" as "T""#),
            ("2024-03-01T10:00:00.123456789Z", r#""789Z" as "Z07:00""#),
            ("2024-03-01T10:00:00Z", r#""Z" as ".000000""#),
            ("2024-03-01T12:00:00.5+02:00", r#"".5+02:00" as ".000000""#),
        ] {
            assert_eq!(micros(text), format!("parsing time \"{text}\" {as_micros} {want}"));
        }
    }
}
