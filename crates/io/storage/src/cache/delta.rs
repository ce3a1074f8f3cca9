//! Describes bytes by their difference from similar ones.
//!
//! A delta is the target's length, and then literals and copies in turn. A literal is a length and that many bytes. A
//! copy is a length and an offset in the base. All numbers are varints.

use apimachinery::codec::protobuf::wire::put_varint;

/// The number of bytes that are hashed to find a match. JSON repeats shorter runs too often.
const GRAM: usize = 16;
/// The distance between the positions of the base that are hashed.
const STRIDE: usize = 8;
/// The shortest match that is worth a copy.
const MIN_COPY: usize = 8;

/// Returns the delta that turns `base` into `target`, unless it is longer than `limit`. The time is linear in both,
/// whatever they hold: a hash has one candidate, so collisions only cost matches.
pub(super) fn encode(base: &[u8], target: &[u8], limit: usize) -> Option<Box<[u8]>> {
    let positions = Positions::of(base)?;
    let mut delta = Vec::with_capacity(limit.min(1024));
    put_varint(&mut delta, target.len() as u64);
    // Where the last copy ended, in the target and in the base.
    let (mut done, mut resume) = (0, 0);
    let mut at = 0;
    while at < target.len() {
        let (rest, literal) = (&target[at..], at - done);
        let matching = |from: usize, least: usize| {
            let len = common_prefix(base.get(from..)?, rest);
            (len >= least).then_some((from, len))
        };
        // Most differences replace a value by one of the same length.
        let found = matching(resume + literal, MIN_COPY).or_else(|| matching(positions.find(rest)?, GRAM));
        let Some((from, len)) = found else {
            // Unrelated text is crossed in growing steps. An odd step still meets the positions that are hashed.
            at += (literal / 64) | 1;
            continue;
        };
        let back = common_suffix(&base[..from], &target[done..at]);
        if delta.len() + literal - back > limit {
            return None;
        }
        put_literal(&mut delta, &target[done..at - back]);
        put_varint(&mut delta, (back + len) as u64);
        put_varint(&mut delta, (from - back) as u64);
        at += len;
        (done, resume) = (at, from + len);
    }
    if delta.len() + target.len() - done > limit {
        return None;
    }
    put_literal(&mut delta, &target[done..]);
    (delta.len() <= limit).then(|| delta.as_slice().into())
}

/// Returns the target of a delta.
pub(super) fn decode(base: &[u8], delta: &[u8]) -> Vec<u8> {
    let mut target = Vec::with_capacity(take_varint(&mut &*delta));
    append(base, delta, 0, &mut target);
    target
}

/// Appends the target of a delta, without its first `skip` bytes.
pub(super) fn append(base: &[u8], mut delta: &[u8], mut skip: usize, out: &mut Vec<u8>) {
    take_varint(&mut delta);
    let mut put = |part: &[u8]| {
        let skipped = skip.min(part.len());
        skip -= skipped;
        out.extend_from_slice(&part[skipped..]);
    };
    loop {
        let len = take_varint(&mut delta);
        put(&delta[..len]);
        delta = &delta[len..];
        if delta.is_empty() {
            return;
        }
        let (len, from) = (take_varint(&mut delta), take_varint(&mut delta));
        put(&base[from..from + len]);
    }
}

/// Positions in a base, by the hash of the bytes there.
struct Positions {
    slots: Vec<u32>,
    shift: u32,
}

impl Positions {
    /// Returns `None` for a base of 4 GiB or more.
    fn of(base: &[u8]) -> Option<Self> {
        let len = u32::try_from(base.len()).ok()?;
        let count = (2 * base.len() / STRIDE).max(2).next_power_of_two();
        let mut positions = Positions { slots: vec![0; count], shift: u64::BITS - count.ilog2() };
        let mut at = 0;
        while let Some(slot) = positions.slot(&base[at as usize..]) {
            positions.slots[slot] = at;
            at = len.min(at + STRIDE as u32);
        }
        Some(positions)
    }

    /// Returns a position at which the base may continue like `text`.
    fn find(&self, text: &[u8]) -> Option<usize> {
        Some(self.slots[self.slot(text)?] as usize)
    }

    #[inline]
    fn slot(&self, text: &[u8]) -> Option<usize> {
        let gram = u128::from_le_bytes(*text.first_chunk::<GRAM>()?);
        let folded = gram as u64 ^ ((gram >> 64) as u64).wrapping_mul(0xc2b2_ae3d_27d4_eb4f);
        Some((folded.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> self.shift) as usize)
    }
}

#[inline]
fn common_prefix(a: &[u8], b: &[u8]) -> usize {
    let mut len = 0;
    while let (Some(x), Some(y)) = (a[len..].first_chunk(), b[len..].first_chunk()) {
        let different = u64::from_le_bytes(*x) ^ u64::from_le_bytes(*y);
        if different != 0 {
            return len + different.trailing_zeros() as usize / 8;
        }
        len += 8;
    }
    len + a[len..].iter().zip(&b[len..]).take_while(|(x, y)| x == y).count()
}

fn common_suffix(a: &[u8], b: &[u8]) -> usize {
    a.iter().rev().zip(b.iter().rev()).take_while(|(x, y)| x == y).count()
}

fn put_literal(delta: &mut Vec<u8>, literal: &[u8]) {
    put_varint(delta, literal.len() as u64);
    delta.extend_from_slice(literal);
}

#[inline]
fn take_varint(bytes: &mut &[u8]) -> usize {
    let (mut number, mut shift) = (0, 0);
    while let Some((byte, rest)) = bytes.split_first() {
        *bytes = rest;
        number |= usize::from(byte & 0x7f) << shift;
        if *byte < 0x80 {
            break;
        }
        shift += 7;
    }
    number
}

#[cfg(test)]
pub(super) mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    /// Returns hexadecimal digits that have nothing in common with those of another seed.
    pub(in crate::cache) fn noise(seed: usize, len: usize) -> String {
        let word = |i: usize| format!("{:032x}", twox_hash::XxHash3_128::oneshot(format!("{seed} {i}").as_bytes()));
        (0..len.div_ceil(32)).map(word).collect::<String>()[..len].to_owned()
    }

    #[test]
    fn delta_holds_only_differences() {
        let base = noise(0, 4000);
        let (a, b, c) = (&base[..1000], &base[1000..3000], &base[3000..]);
        for (target, most) in [
            (base.clone(), 8),
            (format!("{a}xyz{}{c}", &b[3..]), 16),
            (format!("{a}xyz{b}{c}"), 16),
            (format!("{a}{c}"), 16),
            (format!("{c}{b}{a}"), 20),
            (format!("{}{b}", noise(1, 500)), 512),
        ] {
            let delta = encode(base.as_bytes(), target.as_bytes(), most).expect("the delta is short");
            assert_eq!(decode(base.as_bytes(), &delta), target.as_bytes());
        }
        assert_eq!(encode(base.as_bytes(), noise(1, 4000).as_bytes(), 3999), None);
    }

    proptest! {
        #[test]
        fn delta_restores_its_target(
            base in prop_oneof![vec(any::<u8>(), 0..600), vec(0..2u8, 0..600)],
            edits in vec((0..600usize, 0..300usize, vec(0..3u8, 0..40)), 0..8),
            skip in 0..100usize,
            limit in 0..300usize,
        ) {
            let mut target = Vec::new();
            for (from, len, literal) in edits {
                target.extend(base.iter().skip(from).take(len).chain(&literal));
            }
            let delta = encode(&base, &target, usize::MAX).unwrap();
            prop_assert_eq!(&decode(&base, &delta), &target);
            let mut out = vec![7];
            append(&base, &delta, skip, &mut out);
            prop_assert_eq!(&out[1..], target.get(skip..).unwrap_or_default());
            prop_assert_eq!(encode(&base, &target, limit), Some(delta).filter(|delta| delta.len() <= limit));
        }
    }
}
