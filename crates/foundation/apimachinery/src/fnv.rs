//! The Fowler–Noll–Vo hashes, as in Go's `hash/fnv`. Unlike the standard library's hashers, they are the same in every
//! release. They do not resist chosen collisions.

use std::ops::BitXor;

/// The width of a hash: `u32`, `u64` or `u128`.
pub trait Width: Copy + From<u8> + BitXor<Output = Self> {
    /// The hash of no bytes.
    const OFFSET: Self;

    /// Multiplies by the width's prime.
    #[must_use]
    fn times_prime(self) -> Self;
}

macro_rules! width {
    ($type:ty, $offset:literal, $prime:literal) => {
        impl Width for $type {
            const OFFSET: Self = $offset;

            #[inline]
            fn times_prime(self) -> Self {
                self.wrapping_mul($prime)
            }
        }
    };
}

width!(u32, 0x811c_9dc5, 0x0100_0193);
width!(u64, 0xcbf2_9ce4_8422_2325, 0x0100_0000_01b3);
width!(u128, 0x6c62_272e_07bb_0142_62b8_2175_6295_c58d, 0x0100_0000_0000_0000_0000_013b);

/// Computes FNV-1.
pub fn fnv1<W: Width>(bytes: &[u8]) -> W {
    bytes.iter().fold(W::OFFSET, |hash, byte| hash.times_prime() ^ W::from(*byte))
}

/// Computes FNV-1a.
pub fn fnv1a<W: Width>(bytes: &[u8]) -> W {
    fnv1a_from(W::OFFSET, bytes)
}

/// Continues FNV-1a from a seed, or from the hash of earlier bytes.
pub fn fnv1a_from<W: Width>(seed: W, bytes: &[u8]) -> W {
    bytes.iter().fold(seed, |hash, byte| (hash ^ W::from(*byte)).times_prime())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn matches_published_vectors() {
        assert_eq!((fnv1::<u32>(b"a"), fnv1a::<u32>(b"a")), (0x050c_5d7e, 0xe40c_292c));
        assert_eq!((fnv1::<u64>(b"a"), fnv1a::<u64>(b"a")), (0xaf63_bd4c_8601_b7be, 0xaf63_dc4c_8601_ec8c));
        assert_eq!(fnv1a::<u128>(b"a"), 0xd228_cb69_6f1a_8caf_7891_2b70_4e4a_8964);
    }
}
