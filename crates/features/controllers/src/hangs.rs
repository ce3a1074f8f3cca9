//! A circuit breaker for aggregated servers, so that one that hangs does not occupy a controller's workers.

use std::{collections::HashMap, time::Duration};

use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

/// The time after a timeout within which no further call is made.
const PAUSE: Duration = Duration::from_secs(30);

/// The targets whose last call has timed out, with the time of the next attempt.
#[derive(Default)]
pub(crate) struct Hangs(Mutex<HashMap<String, Instant>>);

impl Hangs {
    /// Returns `None` if the call outlasts `limit`, or is not made because another to this target just has.
    pub(crate) async fn guard<T>(&self, target: &str, limit: Duration, call: impl Future<Output = T>) -> Option<T> {
        if let Some(next) = self.0.lock().get_mut(target) {
            if Instant::now() < *next {
                return None;
            }
            // Only this call tries again.
            *next = Instant::now() + PAUSE;
        }
        let result = timeout(limit, call).await.ok();
        let (mut targets, now) = (self.0.lock(), Instant::now());
        targets.retain(|name, next| name != target && now < *next + PAUSE);
        if result.is_none() {
            targets.insert(target.to_owned(), now + PAUSE);
        }
        result
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(5);

    #[tokio::test(start_paused = true)]
    async fn hung_target_costs_one_timeout() {
        let (hangs, start) = (Hangs::default(), Instant::now());
        for _ in 0..60 {
            assert_eq!(hangs.guard("hung", TIMEOUT, pending::<()>()).await, None);
        }
        assert_eq!(start.elapsed(), TIMEOUT);
        assert_eq!(hangs.guard("other", TIMEOUT, ready(1)).await, Some(1));
        tokio::time::advance(PAUSE).await;
        for number in 0..2 {
            assert_eq!(hangs.guard("hung", TIMEOUT, ready(number)).await, Some(number));
        }
    }
}
