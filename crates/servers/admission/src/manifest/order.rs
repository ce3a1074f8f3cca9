//! The place of webhooks from files among those that were created through the API (KEP-5793).

/// The `staticOrder` of a plugin's configuration.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum StaticOrder {
    /// All webhooks are ordered by the names of their configurations.
    ByName,
    /// The webhooks from files come first.
    #[default]
    StaticFirst,
    /// The webhooks from files come last.
    StaticLast,
}

impl StaticOrder {
    /// All orders, as errors list them.
    pub const ALL: [StaticOrder; 3] = [StaticOrder::ByName, StaticOrder::StaticFirst, StaticOrder::StaticLast];

    /// Returns the order's name in a configuration file.
    pub fn name(self) -> &'static str {
        match self {
            StaticOrder::ByName => "ByName",
            StaticOrder::StaticFirst => "StaticFirst",
            StaticOrder::StaticLast => "StaticLast",
        }
    }

    /// Merges the webhooks of both sources. Those of one configuration keep their order.
    pub(crate) fn merge<H: Clone>(self, of_files: &[H], of_api: &[H], configuration: fn(&H) -> &str) -> Vec<H> {
        match self {
            StaticOrder::StaticFirst => [of_files, of_api].concat(),
            StaticOrder::StaticLast => [of_api, of_files].concat(),
            StaticOrder::ByName => {
                let mut hooks = [of_files, of_api].concat();
                hooks.sort_by(|one, other| configuration(one).cmp(configuration(other)));
                hooks
            }
        }
    }
}
