//! What depends on how Go holds a quantity, and not only on its value.

use super::{MILLI, Quantity};
use crate::compatibility::Change;

const NANO: i32 = -9;

impl Quantity {
    /// Like [`Quantity::scaled`], but an amount beyond 64 bits gives what upstream's `ScaledValue` does: its low bits,
    /// or zero, until that saturates in 1.38. Only validation that must reach upstream's verdict should use this.
    pub fn wrapping_scaled(&self, scale: i32) -> i64 {
        let low_bits = |scale: i32| {
            let rounded = self.amount.rounded_up(scale).0;
            (rounded.mantissa as i64).wrapping_mul(10_i64.wrapping_pow(rounded.scale.abs_diff(scale)))
        };
        match self.scaled(scale) {
            exact if exact != i64::MIN && exact != i64::MAX => exact,
            saturated if Change::ExactQuantities.applies() => saturated,
            // Go multiplies by these powers at once. For others it notices the overflow.
            _ if self.fast && !matches!(self.amount.scale.saturating_sub(scale), 0..=3 | 6 | 9) => 0,
            _ if self.fast || self.sign() > 0 => low_bits(scale),
            // A big negative number is cut to 64 bits before it is divided.
            _ => {
                let (nanos, unit) = (low_bits(NANO), 10_i64.saturating_pow(scale.abs_diff(NANO)));
                nanos / unit + i64::from(nanos % unit != 0)
            }
        }
    }

    /// Returns whether upstream finds a fraction of a byte in this amount.
    #[doc(hidden)]
    pub fn has_fractional_bytes(&self) -> bool {
        if Change::ExactQuantities.applies() { !self.is_whole() } else { self.wrapping_scaled(MILLI) % 1000 != 0 }
    }

    /// Returns whether upstream finds this amount divisible by a positive size.
    #[doc(hidden)]
    pub fn is_multiple_of(&self, size: i64) -> bool {
        let units =
            if Change::ExactQuantities.applies() { self.checked_scaled(0) } else { Some(self.wrapping_scaled(0)) };
        units.is_some_and(|units| units % size == 0)
    }

    /// Returns whether Go holds this quantity exactly as it holds the one that it reads back from storage.
    pub(crate) fn is_as_stored(&self) -> bool {
        if self.text.is_some() {
            return true;
        }
        let Ok(stored) = Quantity::parse(&self.text()) else { return false };

        // With this change, every parsed quantity holds its text, and a big number keeps its scale.
        let is_same = if Change::ExactQuantities.applies() {
            stored.amount.scale == self.amount.scale
        } else {
            stored.text.is_none() && (!self.fast || stored.amount.scale == self.amount.scale)
        };
        is_same && stored.format == self.format && stored.fast == self.fast
    }
}
