//! Visits a CRD's stored objects for a request, off the reactor and for a limited time.

use std::time::Duration;

use apimachinery::{Value, meta::status::Status};
use generic_server::offload;
use registry::Lister;
use storage::KeyValue;
use tokio::time::{Instant, timeout_at};

use crate::impact::{Checks, CrdChange, Impact, StoredPages, Webhooks, decode_stored};

/// How long a scan keeps a CPU before other requests get their turn.
const TURN: Duration = Duration::from_millis(50);
/// A batch for a webhook then has about 1 MiB at most.
const BATCHES_PER_PAGE: usize = 8;

/// When the passes over the objects must end.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Deadline {
    at: Instant,
    limit: Duration,
}

impl Deadline {
    pub(super) fn after(limit: Duration) -> Self {
        Deadline { at: Instant::now() + limit, limit }
    }

    async fn run(self, pass: impl Future<Output = Result<(), Status>>) -> Result<(), Status> {
        let late = |_| Status::service_unavailable(format!("it may take at most {} seconds", self.limit.as_secs()));
        timeout_at(self.at, pass).await.map_err(late)?
    }
}

/// What a change does to the objects.
pub(super) struct Judgment {
    pub(super) impact: Impact,
    /// The part of it that is refused by default. It stays empty if webhooks are called.
    pub(super) proven_losses: Impact,
}

/// Shows each object to `visit`, or `None` if it is unreadable.
///
/// # Errors
/// The store failed, the server is too busy, or the time is up.
pub(super) async fn scan(
    lister: &Lister,
    user: &str,
    limit: Duration,
    visit: &mut (dyn FnMut(Option<Value>) + Send),
) -> Result<(), Status> {
    let all = async {
        let mut pages = StoredPages::new(lister);
        while let Some(page) = pages.next_page().await.map_err(unavailable)? {
            visit_all(&page, user, visit).await?;
        }
        Ok(())
    };
    Deadline::after(limit).run(all).await
}

/// Makes one pass of `checks` over the objects. With `webhooks`, that includes the versions which only they reach.
pub(super) async fn judge(
    lister: &Lister,
    user: &str,
    deadline: Deadline,
    change: &CrdChange,
    checks: Checks,
    webhooks: Option<&Webhooks>,
) -> Judgment {
    let mut impact = Impact::default();
    let mut proven_losses = Impact::default();
    let all = async {
        let mut pages = StoredPages::new(lister);
        while let Some(page) = pages.next_page().await.map_err(unavailable)? {
            for batch in page.chunks(page.len().div_ceil(BATCHES_PER_PAGE)) {
                let mut judged = Vec::new();
                let mut visit = |stored: Option<Value>| match stored {
                    Some(stored) if webhooks.is_some() => {
                        judged.push((stored.clone(), change.checked_effects(&stored, checks)))
                    }
                    Some(stored) => {
                        let effects = change.checked_effects(&stored, checks);
                        proven_losses.add(&stored, change.proven_losses(&stored, &effects));
                        impact.add(&stored, effects);
                    }
                    None => impact.add_unreadable(),
                };
                visit_all(batch, user, &mut visit).await?;
                if let Some(webhooks) = webhooks {
                    change.ask_webhook(webhooks, &mut judged).await?;
                    judged.into_iter().for_each(|(stored, effects)| impact.add(&stored, effects));
                }
            }
        }
        Ok(())
    };
    if let Err(status) = deadline.run(all).await {
        impact.stop(&status.message);
    }
    Judgment { impact, proven_losses }
}

async fn visit_all(
    values: &[KeyValue],
    user: &str,
    visit: &mut (dyn FnMut(Option<Value>) + Send),
) -> Result<(), Status> {
    let mut rest = values.iter();
    while !rest.as_slice().is_empty() {
        // The request may hold a turn already, which it passes on only here. So can the timeout fire.
        tokio::task::yield_now().await;
        let turn = || {
            let begun = Instant::now();
            for stored in rest.by_ref() {
                visit(decode_stored(&stored.value));
                if begun.elapsed() >= TURN {
                    break;
                }
            }
        };
        // CEL rules can make the smallest object slow.
        offload::sized(user, usize::MAX, turn).await?;
    }
    Ok(())
}

fn unavailable(error: storage::Error) -> Status {
    Status::service_unavailable(error.to_string())
}
