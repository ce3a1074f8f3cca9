//! Sets of completion indexes, written as `1,3-5,7`.

use std::{fmt, ops::Range};

/// A set of indexes, as ascending ranges that do not touch.
#[derive(Clone, Debug, Default)]
pub(super) struct Indexes(Vec<Range<i64>>);

impl Indexes {
    /// Reads the indexes below `end`. What is malformed is skipped.
    pub(super) fn parse(text: &str, end: i64) -> Self {
        let range = |part: &str| {
            let (first, last) = part.split_once('-').unwrap_or((part, part));
            Some(first.parse().ok()?..last.parse::<i64>().ok()?.saturating_add(1).min(end))
        };
        Indexes::default().with(text.split(',').filter_map(range))
    }

    /// Returns the union with further ranges.
    pub(super) fn with(&self, more: impl IntoIterator<Item = Range<i64>>) -> Self {
        let mut ranges: Vec<_> = self.ranges().chain(more).filter(|range| !range.is_empty()).collect();
        ranges.sort_by_key(|range| range.start);
        ranges.dedup_by(|next, last| {
            let touches = next.start <= last.end;
            if touches {
                last.end = last.end.max(next.end);
            }
            touches
        });
        Indexes(ranges)
    }

    pub(super) fn ranges(&self) -> impl Iterator<Item = Range<i64>> {
        self.0.iter().cloned()
    }

    pub(super) fn count(&self) -> i64 {
        self.ranges().map(|range| range.end - range.start).sum()
    }

    pub(super) fn contains(&self, index: i64) -> bool {
        self.0.get(self.0.partition_point(|range| range.end <= index)).is_some_and(|range| range.contains(&index))
    }

    /// Returns the indexes below `end` that are not in the set.
    pub(super) fn missing(&self, end: i64) -> impl Iterator<Item = i64> {
        let starts = std::iter::once(0).chain(self.ranges().map(|range| range.end));
        starts.zip(self.ranges().map(|range| range.start).chain([end])).flat_map(move |(from, to)| from..to.min(end))
    }
}

impl fmt::Display for Indexes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts = self.ranges().map(|Range { start, end }| match end - start {
            1 => start.to_string(),
            2 => format!("{start},{}", end - 1),
            _ => format!("{start}-{}", end - 1),
        });
        f.write_str(&parts.collect::<Vec<_>>().join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sets_behave_like_bits() {
        for bits in 0..256_u32 {
            let has = |index: &i64| bits & (1 << index) != 0;
            let set = Indexes::default().with((0..8).rev().filter(has).map(|index| index..index + 1));
            let set = Indexes::parse(&set.to_string(), 8);
            assert_eq!(set.count(), i64::from(bits.count_ones()));
            assert!((0..8).all(|index| set.contains(index) == has(&index)), "{set}");
            assert!(set.missing(8).eq((0..8).filter(|index| !has(index))), "{set}");
        }
        assert_eq!(Indexes::parse("0,1,3,4,5,x,7-2000000000", 10).to_string(), "0,1,3-5,7-9");
    }
}
