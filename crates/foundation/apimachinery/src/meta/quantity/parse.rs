//! Parses quantities.

use std::cmp::Ordering;

use super::{Format, Quantity, QuantityError, amount::Amount};
use crate::compatibility::Change;

const NANO: i32 = -9; // the finest precision kept
const FAST_DIGITS: usize = 18; // upstream's int64 fast path, the only one that keeps the original string
const INT64_DIGITS: usize = 19; // some numbers of this length fit too

#[derive(Clone, Copy)]
pub(super) enum Unit {
    /// `10^n`
    Ten(i32),
    /// `2^n`
    Two(u32),
}

impl Unit {
    /// Looks up a suffix other than an exponent.
    fn named(suffix: &str) -> Option<(Unit, Format)> {
        let decimal = |n| Some((Unit::Ten(n), Format::DecimalSI));
        let binary = |n| Some((Unit::Two(n), Format::BinarySI));
        match suffix {
            "" => decimal(0),
            "n" => decimal(-9),
            "u" => decimal(-6),
            "m" => decimal(-3),
            "k" => decimal(3),
            "M" => decimal(6),
            "G" => decimal(9),
            "T" => decimal(12),
            "P" => decimal(15),
            "E" => decimal(18),
            "Ki" => binary(10),
            "Mi" => binary(20),
            "Gi" => binary(30),
            "Ti" => binary(40),
            "Pi" => binary(50),
            "Ei" => binary(60),
            _ => None,
        }
    }
}

/// The parts of a quantity string: sign, integer digits without leading zeros, fraction digits and suffix.
pub(super) struct Parts<'a> {
    negative: bool,
    whole: &'a str,
    fraction: &'a str,
    has_digits: bool,
    suffix: &'a str,
}

fn digits_from(text: &str, start: usize) -> usize {
    text.as_bytes()[start..].iter().take_while(|c| c.is_ascii_digit()).count()
}

impl<'a> Parts<'a> {
    pub(super) fn split(text: &'a str) -> Result<Self, QuantityError> {
        let bytes = text.as_bytes();
        let negative = bytes[0] == b'-';
        let mut pos = usize::from(matches!(bytes[0], b'-' | b'+'));
        let zeros = bytes[pos..].iter().take_while(|c| **c == b'0').count();
        let whole_start = pos + zeros;
        let whole_end = whole_start + digits_from(text, whole_start);
        pos = whole_end;
        let mut fraction = "";
        if bytes.get(pos) == Some(&b'.') {
            let end = pos + 1 + digits_from(text, pos + 1);
            fraction = &text[pos + 1..end];
            pos = end;
        }
        let suffix_start = pos;
        pos += bytes[pos..].iter().take_while(|c| b"eEinumkKMGTP".contains(c)).count();
        if matches!(bytes.get(pos), Some(b'-' | b'+')) {
            pos += 1;
        }
        pos += digits_from(text, pos);
        if pos < bytes.len() {
            return Err(QuantityError::Format);
        }
        Ok(Self {
            negative,
            whole: &text[whole_start..whole_end],
            fraction,
            has_digits: zeros + (whole_end - whole_start) + fraction.len() > 0,
            suffix: &text[suffix_start..],
        })
    }

    /// Interprets the suffix.
    pub(super) fn unit(&self) -> Option<(Unit, Format)> {
        Unit::named(self.suffix).or_else(|| Some((Unit::Ten(self.exponent()?), Format::DecimalExponent)))
    }

    /// Parses a suffix such as `e3`. An exponent beyond 32 bits saturates, or wraps in earlier releases.
    fn exponent(&self) -> Option<i32> {
        let exponent: i64 = self.suffix.strip_prefix(['e', 'E'])?.parse().ok()?;
        let wrapped = exponent as i32;
        let is_ordinary = i64::from(wrapped) == exponent && wrapped != i32::MIN;
        if is_ordinary || !Change::ExactQuantities.applies() || self.significand() == Some(0) {
            return Some(wrapped);
        }

        // Upstream refuses an exponent that wraps to the least one, except behind a short number with a fraction.
        let is_short = self.digits() <= INT64_DIGITS && self.significand().is_some();
        if wrapped == i32::MIN && (self.fraction.is_empty() || !is_short) {
            return None;
        }
        Some(i32::try_from(exponent).unwrap_or(if exponent < 0 { i32::MIN } else { i32::MAX }))
    }

    /// Counts the digits. Upstream takes a missing integer part for one zero.
    fn digits(&self) -> usize {
        self.whole.len().max(1) + self.fraction.len()
    }

    /// Returns the signed number without its decimal point, if that fits.
    fn significand(&self) -> Option<i64> {
        let sign = if self.negative { -1 } else { 1 };
        let append = |number: i64, digit: u8| number.checked_mul(10)?.checked_add(sign * i64::from(digit - b'0'));
        self.whole.bytes().chain(self.fraction.bytes()).try_fold(0, append)
    }

    /// Parses into an int64 where upstream does, likewise keeping the input string if it is roughly canonical.
    pub(super) fn fast(&self, text: &str, unit: Unit, format: Format) -> Option<Quantity> {
        let digits = self.digits();
        let is_short = digits <= FAST_DIGITS || (digits == INT64_DIGITS && Change::ExactQuantities.applies());
        let (scale, factor) = match unit {
            Unit::Ten(exponent) if is_short => (exponent.checked_sub(i32::try_from(self.fraction.len()).ok()?)?, 1),
            Unit::Two(exponent) if self.fraction.is_empty() && digits + exponent as usize * 3 / 10 <= 14 => {
                (0, 1i64 << exponent)
            }
            _ => return None,
        };
        if scale < NANO {
            return None;
        }
        let number = self.significand()?;
        let value = number.checked_mul(factor)?;
        let kept = match unit {
            Unit::Two(_) => number % 8 != 0,
            Unit::Ten(_) => {
                let leading_zero = self.whole.is_empty(); // zeros before the point were dropped
                let thousands = number % 1000 == 0 && digits >= 3;
                scale % 3 == 0 && !thousands && !leading_zero && digits <= FAST_DIGITS
            }
        };
        Some(Quantity {
            amount: Amount { mantissa: value.into(), scale },
            format,
            fast: true,
            text: kept.then(|| text.into()),
        })
    }

    pub(super) fn slow(&self, unit: Unit, mut format: Format) -> Result<Quantity, QuantityError> {
        if !self.has_digits {
            return Err(QuantityError::Numeric);
        }
        let mut amount = self.read_digits();
        match unit {
            Unit::Ten(exponent) => {
                amount = amount.within_precision();
                amount.scale = amount.scale.saturating_add(exponent);
            }
            Unit::Two(exponent) => {
                let factor = 1i128 << exponent;
                while amount.mantissa.checked_mul(factor).is_none() {
                    amount = amount.rounded_up(amount.scale.saturating_add(1)).0;
                }
                amount.mantissa *= factor;
            }
        }
        amount = amount.rounded_up(NANO).0;
        if format == Format::BinarySI {
            let most = Amount { mantissa: i64::MAX.into(), scale: 0 };
            if amount.compare(most) == Ordering::Greater {
                amount = most;
            }
            if amount.mantissa > 0 && amount.compare(Amount { mantissa: 1, scale: 0 }) == Ordering::Less {
                format = Format::DecimalSI;
            }
        }
        if self.negative {
            amount.mantissa = -amount.mantissa;
        }
        Ok(Quantity { amount, format, fast: false, text: None })
    }

    /// Parses the digits to at most 38 digits of precision, rounding the rest up.
    fn read_digits(&self) -> Amount {
        let mut out = Amount { mantissa: 0, scale: 0 };
        let (mut full, mut lost) = (false, false);
        let whole = self.whole.bytes().map(|c| (c, false));
        for (c, behind_point) in whole.chain(self.fraction.bytes().map(|c| (c, true))) {
            let digit = i128::from(c - b'0');
            full = full || out.mantissa > (i128::MAX - 10) / 10;
            if full {
                lost = lost || digit != 0;
                out.scale = out.scale.saturating_add(i32::from(!behind_point));
            } else {
                out.mantissa = out.mantissa * 10 + digit;
                out.scale = out.scale.saturating_sub(i32::from(behind_point));
            }
        }
        out.mantissa += i128::from(lost);
        out
    }
}
