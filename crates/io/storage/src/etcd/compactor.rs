//! Compacts etcd's history, coordinating with other API servers as upstream does: all track the version of one key, and
//! only the server that increments it compacts.

use std::time::Duration;

use etcd_client::{Compare, CompareOp, GetOptions, Txn, TxnOp, TxnOpResponse};

use super::{Shared, convert::revision_of};
use crate::{Error, Revision};

/// The key holding the last compaction's revision. Its version is the logical time.
const KEY: &str = "compact_rev_key";
/// The longest time between two reads of the key (same as upstream's watch cache).
const FOLLOW_INTERVAL: Duration = Duration::from_secs(15);

/// Learns of other servers' compactions, until it is dropped.
pub(super) async fn follow(shared: &Shared, interval: Duration) {
    loop {
        tokio::time::sleep(interval.min(FOLLOW_INTERVAL)).await;
        // The compactor reports failures.
        let Ok((answer, current, link)) = shared.get(KEY.as_bytes(), &GetOptions::new()).await else { continue };
        let compacted = answer.kvs().first().and_then(|kv| kv.value_str().ok()?.parse::<Revision>().ok());
        link.history.saw_compaction(compacted.filter(|compacted| *compacted <= current).unwrap_or(0));
    }
}

/// Compacts every `interval` to the previous interval's revision, until it is dropped.
pub(super) async fn run(shared: &Shared, interval: Duration) {
    loop {
        // A revision of one history must not be compacted in the next.
        let history = shared.members.history();
        tokio::select! {
            biased;
            () = history.epoch.ended() => {}
            () = run_in_epoch(shared, interval) => return,
        }
    }
}

async fn run_in_epoch(shared: &Shared, interval: Duration) {
    let (mut time, mut revision) = (0, 0);
    loop {
        tokio::time::sleep(interval).await;
        match tick(shared, time, revision).await {
            Ok(next) => (time, revision) = next,
            Err(Error::Closed) => return,
            Err(error) => tracing::warn!(%error, "etcd compaction failed, retrying at the next interval"),
        }
    }
}

/// Advances the logical time and compacts, unless another server did first. Returns the time and etcd's revision.
pub(super) async fn tick(shared: &Shared, time: i64, revision: Revision) -> Result<(i64, Revision), Error> {
    let txn = Txn::new()
        .when([Compare::version(KEY, CompareOp::Equal, time)])
        .and_then([TxnOp::put(KEY, revision.to_string(), None)])
        .or_else([TxnOp::get(KEY, None)]);
    // A copy that is sent again finds the time advanced, as if by another server.
    let answer = shared.call(|link| {
        let txn = txn.clone();
        async move { link.kv.clone().txn(txn).await }
    });
    let (answer, _) = answer.await?;
    let now = revision_of(answer.header());
    if !answer.succeeded() {
        let version = answer.op_responses().into_iter().find_map(|response| match response {
            TxnOpResponse::Get(get) => get.kvs().first().map(etcd_client::KeyValue::version),
            _ => None,
        });
        return Ok((version.unwrap_or(0), now));
    }
    if revision > 0 {
        shared.compact(revision).await?;
        tracing::debug!(revision, "compacted etcd");
    }
    Ok((time + 1, now))
}
