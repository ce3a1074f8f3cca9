//! Compares names and finds them in sorted slices. Names are short, so a call to `memcmp` would be most of the cost.

use std::cmp::Ordering;

use super::Str;

/// The size up to which linear search beats binary search.
pub(super) const FEW: usize = 16;

/// Compares two names. One of the first bytes usually decides.
#[inline(always)]
pub(crate) fn order(a: &str, b: &str) -> Ordering {
    match (a.as_bytes().first_chunk(), b.as_bytes().first_chunk()) {
        (Some(x), Some(y)) if x != y => u32::from_be_bytes(*x).cmp(&u32::from_be_bytes(*y)),
        _ => a.as_bytes().first().cmp(&b.as_bytes().first()).then_with(|| a.cmp(b)),
    }
}

/// Returns whether two names are equal.
#[inline(always)] // or the call would merely be another
pub(crate) fn is_same(a: &str, b: &str) -> bool {
    a.len() == b.len() && if a.len() <= 32 { is_same_short(a, b) } else { a == b }
}

/// Returns whether two names are equal and have at most 32 bytes.
#[inline(always)]
fn is_same_short(a: &str, b: &str) -> bool {
    let (a, b) = (a.as_bytes(), b.as_bytes());
    match a.len() {
        8..=16 => same_ends::<8>(a, b),
        4..8 => same_ends::<4>(a, b),
        17..=32 => same_ends::<16>(a, b),
        2..4 => same_ends::<2>(a, b),
        ..2 => same_ends::<1>(a, b),
        _ => false,
    }
}

#[inline(always)]
fn same_ends<const N: usize>(a: &[u8], b: &[u8]) -> bool {
    a.len() == b.len() && a.first_chunk::<N>() == b.first_chunk() && a.last_chunk::<N>() == b.last_chunk()
}

/// Returns the index of the item with a name, among items that are sorted by their names.
#[inline]
pub(crate) fn search<T>(items: &[T], name: &str, name_of: impl Fn(&T) -> &Str) -> Option<usize> {
    // The usual cases call nothing, and so save no registers.
    let mut names = items.iter().map(&name_of);
    match (items.len(), name.len()) {
        (..=FEW, len @ 4..8) => {
            names.position(|own| own.len() == len && same_ends::<4>(own.as_bytes(), name.as_bytes()))
        }
        (..=FEW, len @ 8..=16) => {
            names.position(|own| own.len() == len && same_ends::<8>(own.as_bytes(), name.as_bytes()))
        }
        _ => bisect(items, name, name_of),
    }
}

#[inline(never)]
fn bisect<T>(items: &[T], name: &str, name_of: impl Fn(&T) -> &Str) -> Option<usize> {
    let (mut start, mut rest) = (0, items);
    while rest.len() > FEW {
        let (low, high) = rest.split_at(rest.len() / 2);
        (start, rest) = if order(name, name_of(&high[0])).is_lt() { (start, low) } else { (start + low.len(), high) };
    }
    let found = rest.iter().map(name_of).position(|own| own.len() == name.len() && is_same(own, name))?;
    Some(start + found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn search_agrees_with_a_plain_scan() {
        let mut all: Vec<Str> = (0..90).map(|i| format!("{}{}", "a".repeat(i % 30), i / 30).into()).collect();
        all.sort();
        for names in (1..all.len()).flat_map(|size| all.chunks(size)) {
            for name in &all {
                assert_eq!(search(names, name, |own| own), names.iter().position(|own| own == name));
            }
        }
    }

    #[test]
    fn every_byte_of_a_name_counts() {
        for len in 0..40 {
            let name = "a".repeat(len);
            assert!(is_same(&name, &"a".repeat(len)) && !is_same(&name, &"a".repeat(len + 1)));
            for at in 0..len {
                assert!(!is_same(&name, &format!("{}b{}", &name[..at], &name[at + 1..])), "{at} of {len}");
            }
        }
    }
}
