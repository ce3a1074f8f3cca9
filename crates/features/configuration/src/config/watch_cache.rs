//! The length of the watch caches' history, and the resources that upstream would serve without a cache. Here every
//! resource has one, so that only decides whether lists at resourceVersion "0" are paginated.

use std::collections::BTreeMap;

use flags::Parsed;
use registry::resource::Resource;

use super::Findings;

/// The smallest `--watch-cache-max-events`, which is also the number of changes that a cache keeps regardless of age.
const MIN_EVENTS: usize = 100;

/// `--watch-cache`, `--watch-cache-sizes` and `--watch-cache-max-events`.
#[derive(Clone, Debug)]
pub struct WatchCache {
    /// The most changes that each cache keeps, if the default is replaced.
    pub max_events: Option<usize>,
    is_enabled: bool,
    /// Whether each named `resource.group` is uncached. Events are, by default.
    uncached: BTreeMap<String, bool>,
}

impl WatchCache {
    pub(crate) fn from_flags(flags: &Parsed, findings: &mut Findings) -> Self {
        let given = flags.list("watch-cache-sizes");
        let sizes =
            ["events#0"].into_iter().chain(given.iter().map(String::as_str)).filter_map(|item| item.split_once('#'));
        let uncached = sizes.map(|(name, size)| (name.to_owned(), size.parse() == Ok(0_u64))).collect();
        Self { max_events: max_events(flags, findings), is_enabled: flags.bool("watch-cache"), uncached }
    }

    /// Returns whether upstream would serve a resource without a watch cache.
    pub fn is_uncached(&self, row: &Resource) -> bool {
        let name = if row.group.is_empty() { row.plural.to_string() } else { format!("{}.{}", row.plural, row.group) };
        !self.is_enabled || row.built_in && self.uncached.get(&name) == Some(&true)
    }
}

fn max_events(flags: &Parsed, findings: &mut Findings) -> Option<usize> {
    let given = flags.int("watch-cache-max-events");
    let events = usize::try_from(given).ok().filter(|events| *events >= MIN_EVENTS);
    if events.is_none() && given != 0 {
        findings.error(format!("--watch-cache-max-events must be 0 or at least {MIN_EVENTS}, got {given}"));
    }
    events
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn size_zero_means_uncached() {
        let uncached = |flag: &str| {
            let flags = crate::flags::parse([flag.into()]).expect("valid");
            WatchCache::from_flags(&flags, &mut Findings::checking_files()).uncached
        };
        assert!(uncached("--watch-cache")["events"]);
        let found = uncached("--watch-cache-sizes=jobs.batch#0,pods#100,events#5");
        assert_eq!((found["jobs.batch"], found["pods"], found["events"]), (true, false, false));
    }
}
