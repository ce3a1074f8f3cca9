//! The numeric value of a quantity, with 38-digit decimal arithmetic.

use std::cmp::Ordering;

use crate::{Str, compatibility::Change};

/// The significant digits that upstream keeps when it parses a decimal quantity, and the most places by which the terms
/// of a sum may differ.
const PRECISION: i32 = 29;

/// `mantissa × 10^scale`
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Amount {
    pub(super) mantissa: i128,
    pub(super) scale: i32,
}

pub(super) fn pow10(exponent: i32) -> Option<i128> {
    10i128.checked_pow(u32::try_from(exponent).ok()?)
}

impl Amount {
    pub(super) fn plus(self, other: Amount) -> Amount {
        if self.mantissa == 0 {
            return other;
        }
        if other.mantissa == 0 {
            return self;
        }
        let (high, low) = if self.scale >= other.scale { (self, other) } else { (other, self) };
        let is_far = high.scale.saturating_sub(low.scale) > PRECISION && Change::ExactQuantities.applies();
        let low = if is_far { low.rounded_up(high.scale - PRECISION).0 } else { low };

        let aligned = pow10(high.scale.saturating_sub(low.scale)).and_then(|p| high.mantissa.checked_mul(p));
        match aligned.and_then(|a| a.checked_add(low.mantissa)) {
            Some(mantissa) => Amount { mantissa, scale: low.scale },
            // More than 38 digits apart, so the smaller value has no effect.
            None if self.magnitude() >= other.magnitude() => self,
            None => other,
        }
    }

    /// Multiplies, and rounds the factors away from zero as far as their product needs to fit.
    pub(super) fn times(self, other: Amount) -> Amount {
        let mut factors = [self.mantissa, other.mantissa];
        let mut scale = self.scale.saturating_add(other.scale);
        loop {
            if let Some(mantissa) = factors[0].checked_mul(factors[1]) {
                return Amount { mantissa, scale };
            }
            factors.sort_by_key(|factor| factor.unsigned_abs());
            factors[1] = factors[1] / 10 + (factors[1] % 10).signum();
            scale = scale.saturating_add(1);
        }
    }

    /// Rounds away from zero to the significant digits that upstream's parser keeps.
    pub(super) fn within_precision(self) -> Amount {
        let digits = self.mantissa.unsigned_abs().checked_ilog10().map_or(0, |log| log.cast_signed() + 1);
        if digits > PRECISION && Change::ExactQuantities.applies() {
            self.rounded_up(self.scale.saturating_add(digits - PRECISION)).0
        } else {
            self
        }
    }

    /// Returns the power of ten just above the number, which must be nonzero.
    pub(super) fn magnitude(self) -> i64 {
        i64::from(self.scale) + i64::from(self.mantissa.unsigned_abs().ilog10()) + 1
    }

    pub(super) fn compare(self, other: Amount) -> Ordering {
        let signs = self.mantissa.signum().cmp(&other.mantissa.signum());
        if signs != Ordering::Equal || self.mantissa == 0 {
            return signs;
        }
        if self.scale == other.scale {
            return self.mantissa.cmp(&other.mantissa);
        }
        let larger = self.magnitude().cmp(&other.magnitude()).then_with(|| {
            // With equal magnitudes, the scales differ by at most a mantissa's digit count.
            let aligned = |x: Amount, y: Amount| {
                pow10(x.scale.saturating_sub(y.scale).max(0))
                    .and_then(|p| x.mantissa.unsigned_abs().checked_mul(p.unsigned_abs()))
                    .unwrap_or(u128::MAX)
            };
            aligned(self, other).cmp(&aligned(other, self))
        });
        if self.mantissa < 0 { larger.reverse() } else { larger }
    }

    /// Rounds away from zero to at least the given scale, and returns whether the result is exact.
    pub(super) fn rounded_up(self, scale: i32) -> (Amount, bool) {
        if self.scale >= scale {
            return (self, true);
        }
        if self.mantissa == 0 {
            return (Amount { mantissa: 0, scale }, true);
        }
        match pow10(scale.saturating_sub(self.scale)) {
            Some(p) => {
                let (quotient, rest) = (self.mantissa / p, self.mantissa % p);
                (Amount { mantissa: quotient + rest.signum(), scale }, rest == 0)
            }
            None => (Amount { mantissa: self.mantissa.signum(), scale }, false),
        }
    }

    /// Returns the integer mantissa for the largest possible decimal exponent that is a multiple of three.
    pub(super) fn thousands(self) -> (i128, i32) {
        let Amount { mut mantissa, mut scale } = self;
        while mantissa % 10 == 0 && mantissa != 0 {
            mantissa /= 10;
            scale = scale.saturating_add(1);
        }
        let extra = scale.rem_euclid(3);
        match mantissa.checked_mul(10i128.pow(extra.unsigned_abs())) {
            Some(m) => (m, scale - extra),
            None => (mantissa, scale), // at the 38-digit limit; the value is unchanged
        }
    }

    /// Formats with a decimal exponent, unless that is zero.
    pub(super) fn exponent_text(self) -> Str {
        match self.thousands() {
            (mantissa, 0) => smol_str::format_smolstr!("{mantissa}"),
            (mantissa, exponent) => smol_str::format_smolstr!("{mantissa}e{exponent}"),
        }
    }

    /// Formats with a power of 1024; `None` for fractions and values below 1024, which read better in decimal.
    pub(super) fn binary_text(self) -> Option<Str> {
        let (whole, exact) = self.rounded_up(0);
        let mut number = whole.mantissa.checked_mul(pow10(whole.scale)?)?;
        if !exact || number.unsigned_abs() < 1024 {
            return None;
        }
        let mut suffixes = ["", "Ki", "Mi", "Gi", "Ti", "Pi", "Ei"].into_iter();
        let mut suffix = suffixes.next()?;
        while number % 1024 == 0 {
            let Some(next) = suffixes.next() else {
                if Change::ExactQuantities.applies() {
                    return Some(self.exponent_text());
                }
                break;
            };
            suffix = next;
            number /= 1024;
        }
        Some(smol_str::format_smolstr!("{number}{suffix}"))
    }
}
