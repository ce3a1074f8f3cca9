//! Decides what a monitor does after a check of its server.

use std::time::Duration;

/// The interval between checks of a server whose Service does not change.
pub(crate) const INTERVAL: Duration = Duration::from_secs(8);
/// The longest interval while its probes fail. With a probe's timeout, it is noticed to be back within ten seconds.
const RETRY_INTERVAL: Duration = Duration::from_secs(3);

/// What a check has found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Finding {
    Available,
    /// The server answers its probe with an error.
    Refusing,
    /// The probe gets no answer.
    Unreachable,
    /// The Service leads nowhere.
    NoEndpoints,
}

/// What was known before a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Standing {
    Available,
    /// The server was available under the APIService's previous spec.
    Inherited,
    Unavailable,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Counts the loss of the server in the metrics.
    CountLoss,
    /// Marks its resources as stale.
    ExpireDiscovery,
    RefreshDiscovery,
    RefreshOpenApi,
    /// Writes the `Available` condition.
    Report,
}

impl Finding {
    /// Returns what to do, in order.
    pub(crate) fn steps(self, before: Standing) -> &'static [Step] {
        use Step::{CountLoss, ExpireDiscovery, RefreshDiscovery, RefreshOpenApi, Report};
        match (self, before) {
            // A client that waits for the condition finds the resources in discovery.
            (Finding::Available, Standing::Available) => &[RefreshDiscovery, Report],
            (Finding::Available, _) => &[RefreshOpenApi, RefreshDiscovery, Report],
            // As upstream, discovery does not depend on the probe.
            (Finding::Refusing, Standing::Unavailable) => &[Report, RefreshDiscovery],
            (Finding::Refusing, _) => &[CountLoss, ExpireDiscovery, Report, RefreshDiscovery],
            (Finding::Unreachable | Finding::NoEndpoints, Standing::Unavailable) => &[ExpireDiscovery, Report],
            (Finding::Unreachable | Finding::NoEndpoints, _) => &[CountLoss, ExpireDiscovery, Report],
        }
    }

    pub(crate) fn standing(self) -> Standing {
        if self == Finding::Available { Standing::Available } else { Standing::Unavailable }
    }

    /// Returns the longest time until the next check. A Service's recovery triggers one, but a server's does not.
    pub(crate) fn interval(self) -> Duration {
        match self {
            Finding::Available | Finding::NoEndpoints => INTERVAL,
            Finding::Refusing | Finding::Unreachable => RETRY_INTERVAL,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Finding::*, Step::*, *};

    #[test]
    fn findings_decide_steps() {
        // One server's history, with the seconds until each next check.
        let history: [(Finding, &[Step], u64); 9] = [
            (Available, &[RefreshOpenApi, RefreshDiscovery, Report], 8),
            (Available, &[RefreshDiscovery, Report], 8),
            (Refusing, &[CountLoss, ExpireDiscovery, Report, RefreshDiscovery], 3),
            (Refusing, &[Report, RefreshDiscovery], 3),
            (Unreachable, &[ExpireDiscovery, Report], 3),
            (Available, &[RefreshOpenApi, RefreshDiscovery, Report], 8),
            (NoEndpoints, &[CountLoss, ExpireDiscovery, Report], 8),
            (NoEndpoints, &[ExpireDiscovery, Report], 8),
            (Refusing, &[Report, RefreshDiscovery], 3),
        ];
        let mut standing = Standing::Inherited;
        assert_eq!(Unreachable.steps(standing), [CountLoss, ExpireDiscovery, Report]);
        for (finding, steps, seconds) in history {
            let decided = (finding.steps(standing), finding.interval().as_secs());
            assert_eq!(decided, (steps, seconds), "{finding:?} after {standing:?}");
            standing = finding.standing();
        }
    }
}
