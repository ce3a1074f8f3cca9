//! The resources that upstream would serve without a watch cache. Here every resource has one, so this only decides
//! whether lists at resourceVersion "0" are paginated.

use std::collections::HashMap;

use configuration::config::Config;
use registry::resource::Resource;

/// Returns the test for such a resource.
pub(crate) fn resources(config: &Config) -> impl Fn(&Resource) -> bool + use<> {
    let flag = |name: &str| config.flags.get(name).map_or("", String::as_str);
    let (all, named) = (flag("watch-cache") == "false", by_name(flag("watch-cache-sizes")));
    move |row| {
        let name = if row.group.is_empty() { row.plural.to_string() } else { format!("{}.{}", row.plural, row.group) };
        all || row.built_in && named.get(&name) == Some(&true)
    }
}

/// Returns whether each resource in a list of `resource.group#size` is uncached. Events are, by default.
fn by_name(sizes: &str) -> HashMap<String, bool> {
    let items = ["events#0"].into_iter().chain(sizes.trim_matches(['[', ']']).split(','));
    let sizes = items.filter_map(|item| item.split_once('#'));
    sizes.map(|(name, size)| (name.to_owned(), size.parse() == Ok(0_u64))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn size_zero_means_uncached() {
        assert!(by_name("[]")["events"]);
        let found = by_name("[jobs.batch#0,pods#100,events#5]");
        assert_eq!((found["jobs.batch"], found["pods"], found["events"]), (true, false, false));
    }
}
