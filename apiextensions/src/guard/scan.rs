//! Visits a CRD's stored objects for a request, off the reactor and for a limited time.

use std::time::Duration;

use apimachinery::{Value, meta::status::Status};
use generic_server::offload;
use registry::Lister;
use tokio::time::{Instant, timeout};

use crate::impact::{StoredPages, decode_stored};

/// How long a scan keeps a CPU before other requests get their turn.
const TURN: Duration = Duration::from_millis(50);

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
        while let Some(page) = pages.next_page().await.map_err(|e| Status::service_unavailable(e.to_string()))? {
            let mut rest = page.iter();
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
        }
        Ok(())
    };
    let late = |_| Status::service_unavailable(format!("it may take at most {} seconds", limit.as_secs()));
    timeout(limit, all).await.map_err(late)?
}
