//! The resources that upstream would serve without a watch cache. Here every resource has one, so this only decides
//! whether lists at resourceVersion "0" are paginated.

use std::collections::BTreeMap;

use flags::Parsed;
use registry::resource::Resource;

/// `--watch-cache` and `--watch-cache-sizes`.
#[derive(Clone, Debug)]
pub struct WatchCache {
    is_enabled: bool,
    /// Whether each named `resource.group` is uncached. Events are, by default.
    uncached: BTreeMap<String, bool>,
}

impl WatchCache {
    pub(crate) fn from_flags(flags: &Parsed) -> Self {
        let given = flags.list("watch-cache-sizes");
        let sizes =
            ["events#0"].into_iter().chain(given.iter().map(String::as_str)).filter_map(|item| item.split_once('#'));
        let uncached = sizes.map(|(name, size)| (name.to_owned(), size.parse() == Ok(0_u64))).collect();
        Self { is_enabled: flags.bool("watch-cache"), uncached }
    }

    /// Returns whether upstream would serve a resource without a watch cache.
    pub fn is_uncached(&self, row: &Resource) -> bool {
        let name = if row.group.is_empty() { row.plural.to_string() } else { format!("{}.{}", row.plural, row.group) };
        !self.is_enabled || row.built_in && self.uncached.get(&name) == Some(&true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn size_zero_means_uncached() {
        let uncached =
            |flag: &str| WatchCache::from_flags(&crate::flags::parse([flag.into()]).expect("valid")).uncached;
        assert!(uncached("--watch-cache")["events"]);
        let found = uncached("--watch-cache-sizes=jobs.batch#0,pods#100,events#5");
        assert_eq!((found["jobs.batch"], found["pods"], found["events"]), (true, false, false));
    }
}
