//! `Quantity`: a resource amount, written as a decimal number with a suffix (`100m`, `1.5Gi`, `2e3`).
//!
//! A number is a mantissa and a power of ten. Differs: upstream has arbitrary precision; this keeps 38 digits and
//! rounds the rest away from zero, so that parsing is linear in the input length.

mod amount;
mod parse;
mod representation;

use std::{cmp::Ordering, fmt};

use amount::{Amount, pow10};
use parse::Parts;

use crate::{Str, Value, compatibility::Change};

/// The notation of a quantity, preserved from parsing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Format {
    /// `2e3`
    DecimalExponent,
    /// `2Ki`
    BinarySI,
    /// `2k`
    #[default]
    DecimalSI,
}

/// A quantity parse error, with upstream's message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum QuantityError {
    /// Not a number followed by a suffix.
    #[error("quantities must match the regular expression '^([+-]?[0-9.]+)([eEinumkKMGTP]*[-+]?[0-9]*)$'")]
    Format,
    /// An invalid number.
    #[error("unable to parse numeric part of quantity")]
    Numeric,
    /// An unknown suffix.
    #[error("unable to parse quantity's suffix")]
    Suffix,
}

/// The decimal exponent of milli-units, for [`Quantity::round_up`] and [`Quantity::scaled`].
pub const MILLI: i32 = -3;

/// A quantity. Equality and ordering are numeric, regardless of the suffix.
#[derive(Clone, Debug, Default)]
pub struct Quantity {
    amount: Amount,
    format: Format,
    fast: bool,        // upstream holds it as an int64
    text: Option<Str>, // the original string, where upstream preserves it
}

impl Quantity {
    /// Creates a quantity from an integer.
    pub fn new(value: i64, format: Format) -> Self {
        Self { amount: Amount { mantissa: value.into(), scale: 0 }, format, fast: true, text: None }
    }

    /// Creates a quantity from thousandths.
    pub fn from_milli(value: i64, format: Format) -> Self {
        Self { amount: Amount { mantissa: value.into(), scale: MILLI }, format, fast: true, text: None }
    }

    /// Parses a string.
    pub fn parse(text: &str) -> Result<Self, QuantityError> {
        if text.is_empty() {
            return Err(QuantityError::Format);
        }
        let parts = Parts::split(text)?;
        let (unit, format) = parts.unit().ok_or(QuantityError::Suffix)?;
        match parts.fast(text, unit, format) {
            Some(quantity) => Ok(quantity),
            None => parts.slow(unit, format),
        }
    }

    /// Parses a JSON number or string, ignoring surrounding whitespace; `null` is zero.
    pub fn from_value(value: &Value) -> Result<Self, QuantityError> {
        match value {
            Value::Null => Ok(Self::default()),
            Value::String(text) => Self::parse(text.trim()),
            Value::Int(i) => Self::parse(itoa::Buffer::new().format(*i)),
            Value::Float(_) => Self::parse(&crate::json::encode_text(value)),
            Value::Bool(_) | Value::Array(_) | Value::Object(_) => Err(QuantityError::Format),
        }
    }

    /// Returns the format.
    pub fn format(&self) -> Format {
        self.format
    }

    /// Returns whether the quantity is zero.
    pub fn is_zero(&self) -> bool {
        self.amount.mantissa == 0
    }

    /// Returns the limit that this quantity is beyond, if any. Go clients expand the exponent when they parse or compare
    /// a quantity, which for the largest ones takes hours.
    pub(crate) fn exceeded_limit(&self) -> Option<&'static str> {
        let limit = if self.sign() < 0 { "-1e9999" } else { "1e9999" };
        (!self.is_zero() && self.amount.magnitude() > 10_000).then_some(limit)
    }

    /// Returns the sign: -1, 0 or 1.
    pub fn sign(&self) -> i32 {
        self.amount.mantissa.signum() as i32
    }

    /// Returns the value as an integer, rounded away from zero and clamped to i64.
    pub fn value(&self) -> i64 {
        self.scaled(0)
    }

    /// Returns the value in thousandths, rounded away from zero and clamped to i64.
    pub fn milli_value(&self) -> i64 {
        self.scaled(MILLI)
    }

    /// Returns the value in units of `10^scale`, rounded away from zero and clamped to i64.
    pub fn scaled(&self, scale: i32) -> i64 {
        self.checked_scaled(scale).unwrap_or(if self.amount.mantissa < 0 { i64::MIN } else { i64::MAX })
    }

    /// Like [`Quantity::scaled`], but `None` if the result does not fit.
    fn checked_scaled(&self, scale: i32) -> Option<i64> {
        if self.is_zero() {
            return Some(0);
        }
        let rounded = self.amount.rounded_up(scale).0;
        let shift = rounded.scale.saturating_sub(scale);
        let wide = pow10(shift).and_then(|p| rounded.mantissa.checked_mul(p));
        i64::try_from(wide?).ok()
    }

    /// Returns whether the value is an integer.
    #[doc(hidden)]
    pub fn is_whole(&self) -> bool {
        self.amount.rounded_up(0).1
    }

    /// Returns whether the value is greater than the product of two others.
    #[doc(hidden)]
    pub fn exceeds_product(&self, first: &Quantity, second: &Quantity) -> bool {
        self.amount.compare(first.amount.times(second.amount)).is_gt()
    }

    /// Returns the integer if upstream's AsInt64 can, losslessly and without big numbers; not for `1500m` or `8Ei`.
    pub fn as_i64(&self) -> Option<i64> {
        if !self.fast || self.amount.scale < 0 {
            return None;
        }
        i64::try_from(self.amount.mantissa.checked_mul(pow10(self.amount.scale)?)?).ok()
    }

    /// Returns the nearest float.
    pub fn as_f64(&self) -> f64 {
        // Before this change, zero times an infinite power is NaN.
        if self.is_zero() && Change::ExactQuantities.applies() {
            return 0.0;
        }
        self.amount.mantissa as f64 * 10f64.powi(self.amount.scale)
    }

    /// Rounds away from zero to units of `10^scale`, and returns whether the result is exact.
    pub fn round_up(&mut self, scale: i32) -> bool {
        if self.amount.scale >= scale {
            if !self.fast {
                self.text = None;
            }
            return true;
        }
        self.text = None;
        let (amount, exact) = self.amount.rounded_up(scale);
        self.amount = amount;
        exact
    }

    /// Adds a quantity, adopting its format if this one is zero.
    pub fn add(&mut self, other: &Quantity) {
        self.combine(other, other.amount);
    }

    /// Subtracts a quantity, adopting its format if this one is zero.
    pub fn sub(&mut self, other: &Quantity) {
        self.combine(other, Amount { mantissa: other.amount.mantissa.saturating_neg(), scale: other.amount.scale });
    }

    fn combine(&mut self, other: &Quantity, addend: Amount) {
        self.text = None;
        if self.is_zero() {
            self.format = other.format;
        }
        self.amount = self.amount.plus(addend);
        self.fast = self.fast && other.fast && i64::try_from(self.amount.mantissa).is_ok();
    }

    /// Negates the quantity.
    pub fn neg(&mut self) {
        self.text = None;
        self.amount.mantissa = self.amount.mantissa.saturating_neg();
    }

    /// Multiplies by a factor, and returns whether the result fits an i64 at its scale.
    pub fn mul(&mut self, factor: i64) -> bool {
        self.text = None;
        self.amount.mantissa = self.amount.mantissa.saturating_mul(factor.into());
        let fits = i64::try_from(self.amount.mantissa).is_ok();
        self.fast = self.fast && fits;
        fits
    }

    /// Returns the API string: the original input if upstream would keep it, otherwise the canonical form.
    pub fn text(&self) -> Str {
        self.text.clone().unwrap_or_else(|| self.canonical())
    }

    fn canonical(&self) -> Str {
        if self.is_zero() {
            return Str::new_static("0");
        }
        if self.format == Format::BinarySI
            && let Some(text) = self.amount.binary_text()
        {
            return text;
        }
        let (mantissa, exponent) = self.amount.thousands();
        let suffix = match self.format {
            Format::DecimalExponent => None,
            _ => decimal_suffix(exponent),
        };
        match suffix {
            Some(suffix) => smol_str::format_smolstr!("{mantissa}{suffix}"),
            None => self.amount.exponent_text(),
        }
    }
}

impl fmt::Display for Quantity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text())
    }
}

impl From<&Quantity> for Value {
    fn from(quantity: &Quantity) -> Self {
        Value::String(quantity.text())
    }
}

impl std::str::FromStr for Quantity {
    type Err = QuantityError;

    fn from_str(text: &str) -> Result<Self, QuantityError> {
        Self::parse(text)
    }
}

impl PartialEq for Quantity {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for Quantity {}

impl PartialOrd for Quantity {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Quantity {
    fn cmp(&self, other: &Self) -> Ordering {
        self.amount.compare(other.amount)
    }
}

fn decimal_suffix(exponent: i32) -> Option<&'static str> {
    Some(match exponent {
        -9 => "n",
        -6 => "u",
        -3 => "m",
        0 => "",
        3 => "k",
        6 => "M",
        9 => "G",
        12 => "T",
        15 => "P",
        18 => "E",
        _ => return None, // Differs: before 1.38, upstream omits the suffix, changing the value
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Quantity {
        Quantity::parse(text).expect(text)
    }

    #[test]
    fn a_text_is_written_canonically_or_as_it_was() {
        for (text, want) in [
            ("0", "0"),
            ("-0", "0"),
            ("0Gi", "0"),
            ("0.0", "0"),
            (".", "0"),
            ("k", "0"),
            ("1", "1"),
            ("+5", "+5"),
            ("005", "005"),
            ("5.", "5."),
            (".5", "500m"),
            ("1.50", "1500m"),
            ("1.500", "1.500"),
            ("12.345k", "12.345k"),
            ("1.5k", "1500"),
            ("1000", "1k"),
            ("1000000", "1M"),
            ("1000P", "1E"),
            ("1500k", "1500k"),
            ("1234567k", "1234567k"),
            ("100m", "100m"),
            ("-1m", "-1m"),
            ("1024Ki", "1Mi"),
            ("1000Mi", "1000Mi"),
            ("1023Mi", "1023Mi"),
            ("1.5Gi", "1536Mi"),
            ("0.5Ki", "512"),
            ("0.1Ki", "102400m"),
            ("00.500Gi", "512Mi"),
            ("2048Gi", "2Ti"),
            ("7Ei", "7Ei"),
            ("8Ei", "9223372036854775807"),
            ("1Pi", "1Pi"),
            ("1e3", "1e3"),
            ("1E3", "1E3"),
            ("12e6", "12e6"),
            ("1e-1", "100e-3"),
            ("1.5e2", "150"),
            ("1e0", "1e0"),
            ("123e4", "1230e3"),
            ("1E+2", "100"),
            ("1000e0", "1e3"),
            ("9223372036854775807", "9223372036854775807"),
            ("9223372036854775808", "9223372036854775808"),
            ("9223372036854775807m", "9223372036854775807m"),
            ("123456789012345678901234567890", "123456789012345678901234567890"),
            ("100E", "100E"),
            ("100000000000000000000", "100E"),
            ("1000E", "1e21"),
            ("1e100", "10e99"),
            ("0.0000000000001", "1n"),
            ("-0.0000000000001", "-1n"),
            ("1e-100", "1e-9"),
            ("1.0000000001", "1000000001n"),
            ("999999999n", "999999999n"),
        ] {
            assert_eq!(read(text).to_string(), want, "{text}");
        }
    }

    /// Returns a result as of 1.37 and as of 1.38.
    fn before_and_after<T: Send>(compute: impl Fn() -> T + Sync) -> [T; 2] {
        [37, 38].map(|release| {
            let as_release = || {
                server_local::Scope::default().enter();
                crate::compatibility::set_release(release);
                compute()
            };
            std::thread::scope(|threads| threads.spawn(as_release).join().expect("no panic"))
        })
    }

    #[test]
    fn parsing_follows_the_release() {
        let suffix = "unable to parse quantity's suffix";
        for (text, want) in [
            ("1e4294967297", ["10", "10e2147483646"]),
            ("1e-4294967295", ["10", "1e-9"]),
            ("0e4294967297", ["0", "0"]),
            ("1e2147483648", ["1e-9", suffix]),
            ("1e-2147483648", ["1e-9", suffix]),
            ("1.25e-2147483648", ["1e-9", "1e-9"]),
            ("123456789012345678901234567891", ["123456789012345678901234567891", "123456789012345678901234567900"]),
            ("-12345678901234567890123456789", ["-12345678901234567890123456789"; 2]),
            ("+1234567890123456789", ["1234567890123456789"; 2]),
            ("1000E", ["1e21"; 2]),
        ] {
            let shown = || Quantity::parse(text).map_or_else(|error| error.to_string(), |parsed| parsed.to_string());
            assert_eq!(before_and_after(shown), want, "{text}");
        }
        for (text, want) in [
            ("9223372036854775807", [None, Some(i64::MAX)]),
            ("-9223372036854775808", [None, Some(i64::MIN)]),
            ("9223372036854775808", [None, None]),
        ] {
            assert_eq!(before_and_after(|| read(text).as_i64()), want, "{text}");
        }
    }

    #[test]
    fn arithmetic_follows_the_release() {
        let sum = || {
            let mut sum = read("1e30");
            sum.add(&read("1"));
            sum.to_string()
        };
        assert_eq!(before_and_after(sum), ["1000000000000000000000000000001", "1000000000000000000000000000010"]);

        let beyond_suffixes = || {
            let mut product = read("1Ei");
            product.mul(1024);
            product.to_string()
        };
        assert_eq!(before_and_after(beyond_suffixes), ["1024Ei", "1180591620717411303424"]);
        assert_eq!(before_and_after(|| read("9223372036854775808").wrapping_scaled(0)), [i64::MIN, i64::MAX]);
        assert_eq!(before_and_after(|| read("9223372036854776").has_fractional_bytes()), [true, false]);
        assert_eq!(before_and_after(|| read("1999900u").has_fractional_bytes()), [false, true]);
        assert_eq!(before_and_after(|| read("0e400").as_f64().is_nan()), [true, false]);
    }

    #[test]
    fn products_compare_exactly() {
        for (value, first, second, want) in [
            ("3", "1500m", "2", false),
            ("3000000001n", "1500m", "2", true),
            ("1e40", "1e20", "1e20", false),
            ("1e51", "1234567890123456789012345", "1234567890123456789012345", true),
            ("1e48", "1234567890123456789012345", "1234567890123456789012345", false),
        ] {
            assert_eq!(read(value).exceeds_product(&read(first), &read(second)), want, "{value}");
        }
    }

    #[test]
    fn errors_are_upstreams() {
        for (text, want) in [
            ("", QuantityError::Format),
            ("1e3k", QuantityError::Format),
            ("1.2.3", QuantityError::Format),
            ("0x10", QuantityError::Format),
            ("1,5", QuantityError::Format),
            ("1 ", QuantityError::Format),
            ("ä", QuantityError::Format),
            ("1ki", QuantityError::Suffix),
            ("1K", QuantityError::Suffix),
            ("1e", QuantityError::Suffix),
            ("--1", QuantityError::Suffix),
            ("1e99999999999999999999", QuantityError::Suffix),
            ("Pi", QuantityError::Numeric),
        ] {
            assert_eq!(Quantity::parse(text).expect_err(text), want, "{text}");
        }
        assert!(Quantity::from_value(&Value::Bool(true)).is_err());
        assert_eq!(Quantity::from_value(&Value::from(" 1 ")).expect("trimmed").to_string(), "1");
        assert_eq!(Quantity::from_value(&Value::Float(0.1)).expect("a number").to_string(), "100m");
    }

    #[test]
    fn numbers_compare_whatever_their_suffix() {
        for (a, b, want) in [
            ("1", "1000m", Ordering::Equal),
            ("1Ki", "1024", Ordering::Equal),
            ("1k", "1Ki", Ordering::Less),
            ("-1", "1n", Ordering::Less),
            ("-2", "-1500m", Ordering::Less),
            ("0", "0n", Ordering::Equal),
            ("1e1000", "9E", Ordering::Greater),
            ("1e2000000000", "1e1000000000", Ordering::Greater),
            ("99999999999999999999999999999999999999", "1e38", Ordering::Less),
            ("1e30", "1000000000000000000000000000001", Ordering::Less),
        ] {
            assert_eq!(read(a).cmp(&read(b)), want, "{a} {b}");
            assert_eq!(read(b).cmp(&read(a)), want.reverse(), "{b} {a}");
        }
    }

    #[test]
    fn arithmetic_keeps_the_format() {
        let sum = |a: &str, b: &str| {
            let mut q = read(a);
            q.add(&read(b));
            q.to_string()
        };
        assert_eq!(sum("1.5k", "500"), "2k");
        assert_eq!(sum("1Gi", "512Mi"), "1536Mi");
        assert_eq!(sum("1Gi", "1"), "1073741825");
        assert_eq!(sum("1Gi", "1m"), "1073741824001m");
        assert_eq!(sum("0", "1Gi"), "1Gi");
        assert_eq!(sum("1", "-1"), "0");
        assert_eq!(sum("1e1000", "1"), "10e999");
        let mut q = read("1");
        q.sub(&read("1500m"));
        assert_eq!(q.to_string(), "-500m");
        assert!(read("3").mul(2) && !read("9223372036854775807").mul(2));
    }

    #[test]
    fn integers_are_rounded_away_from_zero() {
        for (text, value, milli) in [
            ("1500m", 2, 1500),
            ("-1500m", -2, -1500),
            ("1n", 1, 1),
            ("1Gi", 1 << 30, (1 << 30) * 1000),
            ("1e30", i64::MAX, i64::MAX),
            ("-1e30", i64::MIN, i64::MIN),
            ("0e30", 0, 0),
        ] {
            assert_eq!((read(text).value(), read(text).milli_value()), (value, milli), "{text}");
        }
        for (text, want) in [("1u", "1m"), ("1500u", "2m"), ("999999999n", "1"), ("1.0001", "1001m"), ("+5", "+5")] {
            let mut q = read(text);
            q.round_up(MILLI);
            assert_eq!(q.to_string(), want, "{text}");
        }
        assert_eq!((read("1.5k").as_i64(), read("1500m").as_i64(), read("8Ei").as_i64()), (Some(1500), None, None));
    }
}
