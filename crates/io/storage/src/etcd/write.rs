//! Conditional writes, and what becomes of one whose answer is lost.
//!
//! Such a write may have been applied, and may still be applied much later, by a member that resumes. It ends in success
//! or in a conflict with another write if that can be proven, and otherwise in [`Error::Timeout`].
//!
//! - An update or a delete is sent again. Its condition names a revision that the key can never return to, so at most
//!   one copy is applied.
//! - A create is not sent again, since its condition holds anew once the key is deleted. It has succeeded if the key was
//!   created with its value, which holds a unique ID. Otherwise it waits for as long as a member may hold it back: a
//!   client that is told of a failure repeats the create and may delete the object, which that member would bring back.

use std::{pin::pin, sync::Arc, time::Duration};

use etcd_client::{Compare, CompareOp, GetOptions, PutOptions, Txn, TxnOp, TxnOpResponse, TxnResponse};
use futures_util::future::{self, Either};
use tokio::time::{Instant, sleep, timeout};

use super::{
    EtcdOptions,
    convert::{Failure, failure, key_value, revision_of},
    members::{BACKOFF, Link, Members},
};
use crate::{Epoch, Error, IdleWait, KeyValue, Progress, Revision, idle_waits};

/// How long a write in doubt may take to show up in a cluster that answers reads.
const GRACE: Duration = Duration::from_secs(2);
/// The pause between two reads that look for it.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The same for a create that has not shown up in that time. Many may wait at once.
const SLOW_POLL_INTERVAL: Duration = Duration::from_secs(2);
/// How many versions of a key are read back to find the one that followed the expected one.
const MAX_VERSIONS: usize = 16;

/// A write to one key.
pub(super) struct Write<'a> {
    pub(super) members: &'a Members,
    pub(super) options: &'a EtcdOptions,
    pub(super) key: &'a str,
    /// The revision of the key's last write; 0 if the key must be absent.
    pub(super) expected: Revision,
    /// The new value, or `None` to delete the key.
    pub(super) value: Option<&'a [u8]>,
    /// The lease of the new value; 0 for none.
    pub(super) lease: i64,
}

/// What etcd answered to one copy of a write.
enum Answer {
    Applied(Revision),
    Conflict(Option<KeyValue>),
}

impl Write<'_> {
    /// Performs the write, and gives up after the store's timeout or when `stop` completes.
    pub(super) async fn run(&self, stop: impl Future<Output = ()>) -> Result<Revision, Failure> {
        let limit = self.options.timeout;
        let mut is_sent = false;
        let unfinished = tokio::select! {
            biased;
            () = stop => Error::Closed,
            done = timeout(limit, self.perform(&mut is_sent)) => match done {
                Ok(Ok(Answer::Applied(revision))) => return Ok(revision),
                Ok(Ok(Answer::Conflict(current))) => Error::Conflict { current: current.map(Box::new) },
                Ok(Err(failed)) => return Err(failed),
                Err(_) => self.members.unanswered(limit),
            },
        };
        Err(match unfinished {
            error @ Error::Conflict { .. } => error.into(),
            _ if is_sent => Failure::Unknown("etcd did not answer".to_owned()),
            Error::Timeout(why) => Failure::NotApplied(why),
            error => error.into(),
        })
    }

    /// Sends the write until a member takes it. `is_sent` tells whether a copy may be applied.
    async fn perform(&self, is_sent: &mut bool) -> Result<Answer, Failure> {
        let history = self.members.history();
        loop {
            let link = self.members.pick().await?;
            if self.expected != 0 && history.epoch.is_over() {
                // The expected revision is from before a restore, and may now belong to another value.
                return Ok(Answer::Conflict(self.read(None).await?));
            }
            *is_sent = true;
            let mut has_failed = false;
            let answer = match self.attempt(&link, &mut has_failed).await {
                Err(Failure::Unknown(why)) if self.expected == 0 => {
                    Box::pin(self.wait_out(&link, has_failed)).await.ok_or(Failure::Unknown(why))
                }
                answer => answer,
            };
            if !matches!(answer, Err(Failure::NotApplied(_))) {
                return answer;
            }
            *is_sent = false;
            sleep(BACKOFF).await;
        }
    }

    /// Sends the write to one member. If it is then in doubt, tries for a short time to settle it. `has_failed` tells
    /// whether the call ended with an error, rather than being abandoned.
    async fn attempt(&self, link: &Arc<Link>, has_failed: &mut bool) -> Result<Answer, Failure> {
        let (term, used) = (self.members.term(), [link.clone()]);
        let mut first = pin!(self.send(link));
        let answer = tokio::select! {
            biased;
            answer = &mut first => Some(answer),
            _ = self.members.better_than(&used) => None,
            // A new leader may never hear of the write, and etcd would take seconds to report that.
            () = self.members.term_after(term) => None,
        };
        *has_failed = answer.is_some();
        let (first, why) = match answer {
            Some(Err(Failure::Unknown(why))) => (Either::Left(future::ready(Err(Failure::Unknown(why.clone())))), why),
            Some(answer) => return answer,
            None => (Either::Right(first), "the etcd member or its leader was lost".to_owned()),
        };
        if self.expected != 0 {
            return self.repeat(first, &link.history.epoch).await.ok_or(Failure::Unknown(why));
        }
        tokio::select! {
            biased;
            late @ (Ok(_) | Err(Failure::NotApplied(_))) = first => late,
            found = self.search() => found.ok_or(Failure::Unknown(why)),
        }
    }

    fn txn(&self) -> Txn {
        let then = match self.value {
            Some(value) => TxnOp::put(self.key, value, Some(PutOptions::new().with_lease(self.lease))),
            None => TxnOp::delete(self.key, None),
        };
        let holds = Compare::mod_revision(self.key, CompareOp::Equal, self.expected as i64);
        Txn::new().when([holds]).and_then([then]).or_else([TxnOp::get(self.key, None)])
    }

    async fn send(&self, link: &Link) -> Result<Answer, Failure> {
        answer_of(&link.kv.clone().txn(self.txn()).await.map_err(failure)?, link, self.key)
    }

    async fn read(&self, at: Option<Revision>) -> Result<Option<KeyValue>, Failure> {
        let options = GetOptions::new().with_revision(at.unwrap_or(0) as i64);
        let read = self.members.call(|link| {
            let options = options.clone();
            async move { link.kv.clone().get(self.key, Some(options)).await }
        });
        Ok(read.await?.0.take_kvs().pop().map(key_value).transpose()?)
    }

    /// Returns the answer to a create in doubt, if the key was created with its value.
    async fn find(&self) -> Result<Option<Answer>, Failure> {
        let created = match self.read(None).await? {
            Some(kv) if kv.mod_revision != kv.create_revision => self.read(Some(kv.create_revision)).await?,
            found => found,
        };
        Ok(created.filter(|kv| Some(&*kv.value) == self.value).map(|ours| Answer::Applied(ours.mod_revision)))
    }

    /// Looks for a create in doubt until the cluster has answered reads for [`GRACE`].
    async fn search(&self) -> Option<Answer> {
        let mut since = None;
        loop {
            let asked = Instant::now();
            if let Some(found) = self.find().await.ok()? {
                return Some(found);
            }
            if asked >= *since.get_or_insert_with(Instant::now) + GRACE {
                return None;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits until a create that was sent on `link` shows up, or no longer can. Its call has been cancelled, so it
    /// holds no stream to a member that serves.
    async fn wait_out(&self, link: &Link, has_failed: bool) -> Option<Answer> {
        idle_waits::begin(IdleWait::Create);
        let shown = async {
            loop {
                sleep(SLOW_POLL_INTERVAL).await;
                match self.find().await {
                    Ok(Some(found)) => return Some(found),
                    // Behind a proxy or an SQL gateway, waiting would settle nothing. Go reports such a failure too.
                    Ok(None) if has_failed && self.members.are_unnamed().await => return None,
                    _ => {}
                }
            }
        };
        let settled = async {
            // The create may be stuck in this connection, even while its member answers on another. Any outcome of a
            // later call shows that it has arrived, or that the connection has ended.
            let _ = link.kv.clone().get(self.key, Some(GetOptions::new().with_count_only().with_serializable())).await;
            self.members.all_accounted_for(self.options).await;
            self.search().await
        };
        tokio::select! {
            found = shown => found,
            found = settled => found,
        }
    }

    /// Settles an update or a delete in doubt. A conflict alone proves nothing, since the other copy may be its cause,
    /// and neither does an equal value, which may be another writer's.
    async fn repeat(&self, first: impl Future<Output = Result<Answer, Failure>>, epoch: &Epoch) -> Option<Answer> {
        let second = self.members.call(|link: Arc<Link>| async move {
            match epoch.is_over() {
                true => Ok(None),
                false => link.kv.clone().txn(self.txn()).await.map(Some),
            }
        });
        let second = async {
            let (response, link) = second.await.ok()?;
            match answer_of(&response?, &link, self.key).ok()? {
                Answer::Conflict(current) => {
                    let has_lost = self.has_lost(current.clone()).await? && !epoch.is_over();
                    has_lost.then_some(Answer::Conflict(current))
                }
                applied => Some(applied),
            }
        };
        let second = async {
            let settled = second.await;
            if settled.is_none() {
                // The first copy may be the one applied, and its member may only be slow.
                sleep(GRACE).await;
            }
            settled
        };
        let first = async { first.await.ok().filter(|answer| matches!(answer, Answer::Applied(_))) };
        tokio::select! {
            biased;
            Some(answer) = first => Some(answer),
            settled = second => settled,
        }
    }

    /// Returns whether the write that followed the expected one is another's, so that no copy of this one was applied
    /// or can be. Returns `None` if the key's history does not tell.
    async fn has_lost(&self, current: Option<KeyValue>) -> Option<bool> {
        let mut later = current?;
        for _ in 0..MAX_VERSIONS {
            let earlier = self.read(Some(later.mod_revision - 1)).await.ok()??;
            if earlier.mod_revision <= self.expected {
                return Some(earlier.mod_revision < self.expected || Some(&*later.value) != self.value);
            }
            later = earlier;
        }
        None
    }
}

fn answer_of(response: &TxnResponse, link: &Link, key: &str) -> Result<Answer, Failure> {
    // kine reports success for the delete of a key that it has no record of.
    let is_void = |done: &TxnOpResponse| matches!(done, TxnOpResponse::Delete(delete) if delete.deleted() == 0);
    let is_applied = response.succeeded() && !response.op_responses().iter().any(is_void);
    if is_applied && link.guarantees.progress != Progress::Exact {
        link.history.own.record(revision_of(response.header()), key);
    }
    let revision = link.history.saw(response.header());
    if is_applied {
        return Ok(Answer::Applied(revision));
    }
    let current = response.op_responses().into_iter().find_map(|response| match response {
        TxnOpResponse::Get(mut get) => get.take_kvs().pop(),
        _ => None,
    });
    Ok(Answer::Conflict(current.map(key_value).transpose()?))
}
