//! The recent outcomes of each API, so that the failures of a quiet one do not vanish among the other requests.

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use apimachinery::Str;
use histograms::recent::{Outcomes, RETENTION};
use parking_lot::RwLock;

/// The number of entries beyond which a name that only the client vouches for counts toward its group version.
const MAX_ENTRIES: usize = 4096;
/// The length of a resource and a subresource together, beyond which the same holds.
const MAX_NAMES: usize = 128;
/// The least time between two removals of the entries without recent requests.
const SWEEP_INTERVAL: Duration = Duration::from_secs(60);

/// What a request asks for.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ApiOperation {
    /// The API group.
    pub group: Str,
    /// Its version.
    pub version: Str,
    /// The resource. It is empty for discovery, and for names that are not kept.
    pub resource: Str,
    /// The subresource, if any.
    pub subresource: Str,
    /// The verb, as in authorization. It is empty for discovery.
    pub verb: &'static str,
}

/// An operation whose group version is served.
pub(super) struct Routed {
    pub(super) operation: ApiOperation,
    /// Whether the resource is known to exist too. An aggregated server is asked for any name.
    pub(super) is_known: bool,
}

#[derive(Default)]
pub(super) struct Apis(RwLock<State>);

#[derive(Default)]
struct State {
    entries: HashMap<ApiOperation, Outcomes>,
    swept: Option<Instant>,
}

impl Apis {
    pub(super) fn record(&self, routed: &Routed, now: Instant, error: Option<&str>) {
        let record = |outcomes: &Outcomes| match error {
            // As a detail, only the latest error takes memory.
            Some(error) => outcomes.failed(now, "", error),
            None => outcomes.succeeded(now),
        };
        if let Some(outcomes) = self.0.read().entries.get(&routed.operation) {
            return record(outcomes);
        }
        let mut state = self.0.write();
        if state.swept.is_none_or(|swept| swept + SWEEP_INTERVAL <= now) {
            state.entries.retain(|_, outcomes| outcomes.summary(now, RETENTION).calls > 0);
            state.swept = Some(now);
        }
        let mut key = routed.operation.clone();
        let has_room = state.entries.len() < MAX_ENTRIES && key.resource.len() + key.subresource.len() <= MAX_NAMES;
        if !routed.is_known && !has_room {
            key = ApiOperation { resource: Str::default(), subresource: Str::default(), ..key };
        }
        record(state.entries.entry(key).or_default());
    }

    pub(super) fn list(&self) -> Vec<(ApiOperation, Outcomes)> {
        self.0.read().entries.clone().into_iter().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invented_names_hide_no_failure() {
        let (apis, start) = (Apis::default(), Instant::now());
        let fail = |resource: &str, is_known, now| {
            let operation = ApiOperation { resource: resource.into(), ..ApiOperation::default() };
            apis.record(&Routed { operation, is_known }, now, Some("500"));
        };
        (0..5000).for_each(|number| fail(&number.to_string(), false, start));
        fail("pods", true, start);
        let listed = apis.list();
        assert_eq!(listed.len(), MAX_ENTRIES + 2);
        assert_eq!(listed.iter().map(|(_, it)| it.summary(start, RETENTION).failures).sum::<u64>(), 5001);
        assert!(listed.iter().any(|(operation, _)| operation.resource == "pods"));
        fail("later", false, start + 2 * RETENTION);
        assert_eq!(apis.list().len(), 1);
    }
}
