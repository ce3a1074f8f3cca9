//! Dials again while earlier dials are unanswered. Behind a virtual address, each may lead to another machine.

use std::time::Duration;

use futures_util::{StreamExt as _, stream::FuturesUnordered};
use tokio::time::{Instant, sleep_until};

/// The pause before the second dial. It doubles for each further one.
const FIRST_PAUSE: Duration = Duration::from_millis(500);
const MAX_PAUSE: Duration = Duration::from_secs(2);
/// One dial may fail beside another that is only slow. A second failure shows that waiting is futile.
const MAX_FAILURES: usize = 2;

/// Returns the first connection of up to `dials` dials, and cancels the others.
pub(crate) async fn hedged<T, E, F>(dials: usize, mut dial: impl FnMut() -> F) -> Result<T, E>
where
    F: Future<Output = Result<T, E>>,
{
    let mut pending = FuturesUnordered::from_iter([dial()]);
    let mut failures = 0;
    let mut backoff = supervisor::Backoff::new(FIRST_PAUSE, MAX_PAUSE);
    let mut next = Instant::now() + backoff.step();
    loop {
        tokio::select! {
            biased;
            Some(outcome) = pending.next() => {
                if outcome.is_ok() || pending.is_empty() || failures + 1 == MAX_FAILURES {
                    return outcome;
                }
                failures += 1;
            }
            () = sleep_until(next), if pending.len() + failures < dials => {
                pending.push(dial());
                next = Instant::now() + backoff.step();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An outcome, and the milliseconds that it takes.
    type Timed = (Result<(), ()>, u64);

    #[tokio::test(start_paused = true)]
    async fn first_connection_wins() {
        let (quick, slow, refused, lost) = ((Ok(()), 10), (Ok(()), 1000), (Err(()), 10), (Err(()), 30_000));
        let table: [(&[Timed], Timed); 7] = [
            (&[quick], quick),
            (&[refused], refused),
            (&[lost, quick], (Ok(()), 510)),
            (&[slow, refused], slow),
            (&[lost, refused, refused], (Err(()), 1510)),
            (&[lost, lost, lost, lost, quick], (Ok(()), 5510)),
            (&[lost; 5], (Err(()), 30_500)),
        ];
        for (dials, expect) in table {
            let (mut left, begun) = (dials.iter(), Instant::now());
            let dial = || {
                let (outcome, delay) = *left.next().expect("no further dial");
                async move {
                    tokio::time::sleep(Duration::from_millis(delay)).await;
                    outcome
                }
            };
            let outcome = hedged(5, dial).await;
            assert_eq!(((outcome, begun.elapsed().as_millis() as u64), left.len()), (expect, 0), "{dials:?}");
        }
    }
}
