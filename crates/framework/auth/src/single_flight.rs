//! Single flight: concurrent callers share one remote call, with a minimum interval between calls.

use std::{future::Future, sync::Arc, time::Duration};

use parking_lot::Mutex;
use supervisor::TokenBucket;
use tokio::{sync::watch, time::Instant};

type Landing<T> = watch::Receiver<Option<T>>;

/// A call that runs at most once at a time. Callers that arrive while it is in flight share its result.
pub struct Flight<T>(Arc<Mutex<Option<Landing<T>>>>);

impl<T> Default for Flight<T> {
    fn default() -> Self {
        Flight(Arc::default())
    }
}

impl<T: Clone + Send + Sync + 'static> Flight<T> {
    /// Returns the call's result. `begin` starts the call, which continues even if its caller is canceled.
    ///
    /// # Errors
    /// Propagates the error if `begin` does not start the call. `None` means that the call panicked.
    pub async fn join<F, E>(&self, begin: impl FnOnce() -> Result<F, E>) -> Result<Option<T>, E>
    where
        F: Future<Output = T> + Send + 'static,
    {
        let mut landing = self.landing(begin)?;
        let landed = landing.wait_for(Option::is_some).await.map(|answer| answer.clone());
        Ok(landed.ok().flatten())
    }

    fn landing<F, E>(&self, begin: impl FnOnce() -> Result<F, E>) -> Result<Landing<T>, E>
    where
        F: Future<Output = T> + Send + 'static,
    {
        let mut current = self.0.lock();
        // A call whose sender was dropped without a result has panicked.
        if let Some(landing) = current.as_ref().filter(|landing| landing.has_changed().is_ok()) {
            return Ok(landing.clone());
        }
        let asking = begin()?;
        let (sender, landing) = watch::channel(None);
        *current = Some(landing.clone());
        let slot = self.0.clone();
        tokio::spawn(async move {
            let answer = asking.await;
            *slot.lock() = None;
            sender.send_replace(Some(answer));
        });
        Ok(landing)
    }
}

/// The number of calls allowed in a burst; after that, one per [`INTERVAL`].
const BURST: u32 = 10;
const INTERVAL: Duration = Duration::from_secs(1);

/// A rate limit for calls.
pub struct Budget(Mutex<TokenBucket>);

impl Default for Budget {
    fn default() -> Self {
        Budget(Mutex::new(TokenBucket::new(1.0 / INTERVAL.as_secs_f64(), BURST.into(), Instant::now().into_std())))
    }
}

impl Budget {
    /// Returns whether a call is allowed now, and if so charges it to the budget.
    pub fn take(&self) -> bool {
        self.0.lock().take(Instant::now().into_std()).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn no_more_is_asked_than_the_budget_allows() {
        let budget = Budget::default();
        let taken = || (0..1000).filter(|_| budget.take()).count();
        assert_eq!(taken(), BURST as usize);
        tokio::time::advance(INTERVAL * 3).await;
        assert_eq!(taken(), 3);
        tokio::time::advance(INTERVAL * 1000).await;
        assert_eq!(taken(), BURST as usize);
    }

    #[tokio::test(start_paused = true)]
    async fn all_who_wait_get_one_answer_and_nobody_takes_it_away() {
        let (flight, asked) = (Arc::new(Flight::default()), Arc::new(AtomicUsize::new(0)));
        let ask = || {
            let (flight, asked) = (flight.clone(), asked.clone());
            tokio::spawn(async move {
                let begin = || {
                    Ok::<_, !>(async move {
                        tokio::time::sleep(Duration::from_secs(1)).await;
                        asked.fetch_add(1, Ordering::SeqCst)
                    })
                };
                flight.join(begin).await
            })
        };
        let (first, second, third) = (ask(), ask(), ask());
        tokio::time::sleep(Duration::from_millis(1)).await;
        first.abort();
        for waiting in [second, third] {
            assert_eq!(waiting.await.expect("it ends"), Ok(Some(0)));
        }
        assert_eq!(ask().await.expect("it ends"), Ok(Some(1)), "asked again");
    }

    #[tokio::test]
    async fn a_question_that_panicked_is_asked_again() {
        let flight = Flight::<u8>::default();
        let begin = || Ok::<_, !>(async { panic!("on purpose") });
        assert_eq!(flight.join(begin).await, Ok(None));
        assert_eq!(flight.join(|| Ok::<_, !>(async { 1 })).await, Ok(Some(1)));
        assert_eq!(Flight::<u8>::default().join(|| Err::<std::future::Ready<u8>, _>("no")).await, Err("no"));
    }
}
