//! The etcd backend: one client for all resources, and one connection per member unless its watches need more.
//!
//! Keys are stored exactly as given, so that this server and the Go one can share an etcd. Requests have the forms that
//! the Go server uses, which SQL gateways such as kine understand, and all but the compactor's stay under the prefix.
//!
//! Each member has a `monitor` that connects to it, checks its `history` and probes it. Requests take turns among the
//! `members` whose probes succeed, and whose cluster has won the `vote`.

mod address;
mod coalesce;
mod compactor;
mod convert;
mod dial;
mod history;
mod lease;
mod members;
mod migration;
mod monitor;
mod own_writes;
mod progress;
mod range_stream;
mod tls;
mod traced;
mod vote;
mod watch;
mod watch_slots;
mod watch_stream;
mod write;

use std::{
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use etcd_client::{GetOptions, GetResponse, SortOrder, SortTarget};
use net::Dial;
use parking_lot::Mutex;
use supervisor::supervise;
use tokio::sync::OnceCell;
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use self::{
    address::Security,
    convert::{Failure, key_value, keys_of, keys_request, prefix_end},
    dial::Dialer,
    lease::Leases,
    members::{Link, Members},
    monitor::Monitor,
    progress::Prompts,
    tls::Tls,
    write::Write,
};
pub use self::{
    address::{Address, AddressError},
    migration::Export,
};
use crate::{
    Epoch, Error, Expect, KeyValue, Progress, Range, RangeResult, RangeSummary, Revision, Sink, Store, StoreStatus,
    Watch, limits,
};

/// The number of keys in a range's first request, and the most in later ones. All are read at a single revision.
const PAGE: (usize, usize) = (500, 2500);
/// The size that later pages aim for, in bytes. gRPC cannot carry more than 2 GiB.
const PAGE_BYTES: usize = 64 << 20;
/// The default time between two comparisons of a watch cache with etcd (same as upstream).
const CACHE_CHECK_INTERVAL: Duration = Duration::from_secs(300);

/// Connection settings for etcd.
#[derive(Clone)]
pub struct EtcdOptions {
    /// The members' addresses (`--etcd-servers`), in the forms of [`Address`].
    pub servers: Vec<String>,
    /// The PEM file of the CA that signed the members' certificates. `None` trusts the system's roots.
    pub ca: Option<PathBuf>,
    /// The client's certificate and key, as PEM files.
    pub identity: Option<(PathBuf, PathBuf)>,
    /// The key prefix (`--etcd-prefix`). Health checks read a key under it.
    pub prefix: String,
    /// Keys that are never deleted. They show that etcd was restored even if it has compacted all that the client saw.
    #[doc(hidden)]
    pub permanent_keys: Vec<String>,
    /// The request timeout, across all attempts. Callers with an earlier deadline drop the request. A write that fails
    /// with [`Error::Timeout`] has an unknown outcome.
    pub timeout: Duration,
    /// The health check timeout (`--etcd-healthcheck-timeout`).
    pub health_timeout: Duration,
    /// How often history is compacted to the revision of one interval ago (`--etcd-compaction-interval`). Zero means
    /// never. Only one of several API servers compacts.
    pub compaction_interval: Duration,
    /// How long a lease accepts new keys (`--lease-reuse-duration-seconds`). They may expire this much later than
    /// requested.
    pub lease_reuse: Duration,
    /// A custom dialer, or `None` for the default.
    pub dial: Option<Dial>,
    /// Whether requests propagate their trace context.
    pub traced: bool,
}

impl std::fmt::Debug for EtcdOptions {
    /// Omits the addresses, which may hold passwords.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("EtcdOptions").field("prefix", &self.prefix).finish_non_exhaustive()
    }
}

impl Default for EtcdOptions {
    fn default() -> Self {
        EtcdOptions {
            servers: vec!["http://127.0.0.1:2379".into()],
            ca: None,
            identity: None,
            prefix: "/registry".into(),
            permanent_keys: Vec::new(),
            timeout: Duration::from_secs(60),
            health_timeout: Duration::from_secs(2),
            compaction_interval: Duration::from_secs(300),
            lease_reuse: Duration::from_secs(60),
            dial: None,
            traced: false,
        }
    }
}

/// A store backed by etcd.
pub struct Etcd {
    shared: Arc<Shared>,
    streams_ranges: AtomicBool,
    cache_check_interval: Mutex<Duration>,
}

struct Shared {
    members: Arc<Members>,
    options: EtcdOptions,
    /// The key that is read to learn the revision. It need not exist.
    health_key: String,
    leases: Leases,
    /// The answer to the next request for the revision, which has not been sent yet.
    next_revision: Mutex<Arc<OnceCell<Result<Revision, Error>>>>,
    /// The notifiers for requesting progress from watches.
    progress: Prompts,
    closed: CancellationToken,
    tasks: TaskTracker,
}

impl Etcd {
    /// Starts connecting to etcd. Requests wait for a member that serves. Fails with [`Error::Unavailable`] for invalid
    /// options.
    #[boxed::future]
    pub async fn connect(options: EtcdOptions) -> Result<Arc<Etcd>, Error> {
        let dialers = dialers(&options)?;
        let shared = Arc::new(Shared {
            members: Arc::new(Members::new(
                dialers.iter().map(|dialer| dialer.address.clone()).collect(),
                options.permanent_keys.clone(),
            )),
            health_key: format!("/{}/health", options.prefix.trim_matches('/')),
            leases: Leases::default(),
            next_revision: Mutex::default(),
            progress: Prompts::default(),
            closed: CancellationToken::new(),
            tasks: TaskTracker::new(),
            options,
        });
        for (member, dialer) in dialers.into_iter().map(Arc::new).enumerate() {
            let name = format!("etcd-monitor {}", dialer.address);
            let key = shared.health_key.clone();
            let monitor = Monitor { members: shared.members.clone(), member, dialer, key, answers: Arc::default() };
            shared.spawn(async move { supervise(name, || monitor.run()).await });
        }
        let members = shared.members.clone();
        shared.spawn(async move { supervise("etcd-outages", || members.report_outages()).await });
        let (compacting, interval) = (shared.clone(), shared.options.compaction_interval);
        if !interval.is_zero() {
            shared.spawn(async move {
                tokio::join!(
                    supervise("etcd-compactor", || compactor::run(&compacting, interval)),
                    supervise("etcd-compaction-follower", || compactor::follow(&compacting, interval)),
                );
            });
        }
        Ok(Arc::new(Etcd { shared, streams_ranges: false.into(), cache_check_interval: CACHE_CHECK_INTERVAL.into() }))
    }

    /// Reads ranges with `RangeStream` from the members that have it (the EtcdRangeStream feature gate).
    pub fn enable_range_stream(&self) {
        self.streams_ranges.store(true, Relaxed);
    }

    /// Sets [`Store::cache_check_interval`], before any cache starts. Zero means never.
    pub fn set_cache_check_interval(&self, interval: Duration) {
        *self.cache_check_interval.lock() = interval;
    }

    /// Waits until every member refuses connections or requests.
    #[boxed::future]
    pub async fn unreachable(&self) {
        self.shared.members.all_failing().await;
    }

    /// Reads a range in pages. With `max_bytes`, it reads one page of at most that size.
    async fn read_range(&self, range: Range, max_bytes: Option<usize>) -> Result<RangeResult, Error> {
        let Range { prefix, start, limit, mut at } = range;
        let end = prefix_end(&prefix);
        let mut from = start.filter(|start| *start > prefix).unwrap_or_else(|| prefix.clone()).into_bytes();
        let mut found = RangeResult::default();
        if from.is_empty() {
            from.push(0);
        }
        if !end.is_empty() && end != [0] && from >= end {
            found.revision = self.revision().await?;
            return Ok(found);
        }
        let mut page = if max_bytes.is_some() { PAGE.1.max(limit) } else { PAGE.0 };
        let epoch = self.epoch();
        loop {
            if limit > 0 {
                page = page.min(limit - found.items.len());
            }
            let options = GetOptions::new().with_range(end.clone()).with_limit(page as i64);
            let options = options.with_revision(at.unwrap_or(0) as i64);
            let (key, options, streams) = (from.as_slice(), &options, self.streams_ranges.load(Relaxed));
            let most = if page > 1 { max_bytes.unwrap_or(usize::MAX) } else { usize::MAX };
            let read = self
                .shared
                .call(|link| async move { range_stream::read_page(&link, key, options, most, streams).await });
            let ((kvs, answer), link) = match read.await {
                Ok(_) if at.is_some() && epoch.is_over() => return Err(Error::Compacted { oldest: 0 }),
                Ok(answered) => answered,
                Err(Failure::TooLarge) if page > 1 => {
                    page = page.div_ceil(4);
                    continue;
                }
                Err(failed) => return Err(self.shared.explain(failed, at.unwrap_or(0)).await),
            };
            let revision = link.history.saw(answer.header());
            if found.revision == 0 {
                // Later pages report a later revision, although they are read at this one.
                found.revision = revision;
            }
            if at.is_none() {
                at = Some(revision);
                // If no key follows `from`, kine before v0.16.0 starts over, except in a read at a revision.
                let has_started_over = kvs.first().is_some_and(|first| first.key() < from.as_slice());
                // kine counts the remaining keys in a later query, and reports the revision of that one.
                if has_started_over || answer.more() && !link.guarantees.complete_reads {
                    continue;
                }
            }
            found.remaining = (answer.count() as usize).saturating_sub(kvs.len());
            let Some(last) = kvs.last() else { return Ok(found) };
            from = last.key().to_vec();
            from.push(0);
            let average = kvs.iter().map(|kv| kv.value().len()).sum::<usize>() / kvs.len();
            page = (PAGE_BYTES / average.max(1)).clamp(1, PAGE.1);
            let known = found.items.len();
            for kv in kvs {
                found.items.push(key_value(kv)?);
            }
            link.history.saw_values(&found.items[known..]);
            if found.remaining == 0 || max_bytes.is_some() || (limit > 0 && found.items.len() >= limit) {
                return Ok(found);
            }
        }
    }
}

impl Drop for Etcd {
    fn drop(&mut self) {
        self.shared.closed.cancel();
    }
}

fn dialers(options: &EtcdOptions) -> Result<Vec<Dialer>, Error> {
    let invalid = |why: &dyn std::fmt::Display| Error::Unavailable(format!("invalid etcd address: {why}"));
    let addresses: Result<Vec<Address>, _> = options.servers.iter().map(|server| server.parse()).collect();
    let addresses = addresses.map_err(|error| invalid(&error))?;
    if addresses.is_empty() {
        return Err(invalid(&"no address is given"));
    }
    let is_configured = options.ca.is_some() || options.identity.is_some();
    let is_secure = |address: &Address| match address.security {
        Security::Plain => false,
        Security::Tls => true,
        Security::AsConfigured => is_configured,
    };
    let tls = addresses.iter().any(is_secure).then(|| Tls::read(options.ca.as_deref(), options.identity.clone()));
    let tls = tls.transpose()?.map(Arc::new);
    let dialer = |address: Address| Dialer {
        tls: tls.clone().filter(|_| is_secure(&address)),
        address,
        dial: options.dial.clone(),
        traced: options.traced,
    };
    Ok(addresses.into_iter().map(dialer).collect())
}

impl Shared {
    /// Runs a task until the store is closed.
    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.tasks.spawn(self.closed.clone().run_until_cancelled_owned(task));
    }

    /// Sends a request that is safe to repeat until it is answered or times out.
    async fn call<T, F>(&self, send: impl Fn(Arc<Link>) -> F) -> Result<(T, Arc<Link>), Failure>
    where
        F: Future<Output = Result<T, etcd_client::Error>>,
    {
        let limit = self.options.timeout;
        tokio::select! {
            biased;
            () = self.closed.cancelled() => Err(Error::Closed.into()),
            called = tokio::time::timeout(limit, self.members.call(send)) => {
                called.unwrap_or_else(|_| Err(self.members.unanswered(limit).into()))
            }
        }
    }

    /// Writes or deletes a key whose last write is at `expected` (0 means absent).
    async fn write(
        &self,
        key: &str,
        expected: Revision,
        value: Option<&[u8]>,
        lease: i64,
    ) -> Result<Revision, Failure> {
        let write = Write { members: &self.members, options: &self.options, key, expected, value, lease };
        write.run(self.closed.cancelled()).await
    }

    /// Returns a read's response and revision, and the link that it came from.
    async fn get(&self, key: &[u8], options: &GetOptions) -> Result<(GetResponse, Revision, Arc<Link>), Failure> {
        let read = self.call(|link| async move { link.kv.clone().get(key, Some(options.clone())).await });
        let (answer, link) = read.await?;
        let revision = link.history.saw(answer.header());
        Ok((answer, revision, link))
    }

    async fn revision(&self) -> Result<Revision, Failure> {
        Ok(self.get(self.health_key.as_bytes(), &GetOptions::new().with_count_only()).await?.1)
    }

    async fn compact(&self, revision: Revision) -> Result<(), Failure> {
        let history = self.members.history();
        match self.call(|link| async move { link.kv.clone().compact(revision as i64, None).await }).await {
            // Another server may have compacted first.
            Ok(_) | Err(Failure::Compacted) => {
                history.saw_compaction(revision);
                Ok(())
            }
            Err(failed) => Err(failed),
        }
    }

    /// Converts a revision-related failure to its specific error.
    async fn explain(&self, failed: Failure, asked: Revision) -> Error {
        match failed {
            Failure::Compacted => Error::Compacted { oldest: watch::oldest(self).await.unwrap_or(0).max(asked + 1) },
            Failure::FutureRevision => match self.revision().await {
                Ok(current) => Error::FutureRevision { asked, current },
                Err(failed) => failed.into(),
            },
            failed => failed.into(),
        }
    }
}

#[async_trait]
impl Store for Etcd {
    async fn put(&self, key: &str, value: Bytes, expect: Expect, ttl: Option<Duration>) -> Result<Revision, Error> {
        limits::check_key(key)?;
        let expected = match expect {
            Expect::Absent => 0,
            Expect::Revision(revision) => revision,
        };
        let mut may_renew = true;
        loop {
            let lease = match ttl {
                // The write itself is not sent yet, so it is not in doubt.
                Some(ttl) => self.shared.leases.take(&self.shared, ttl).await.map_err(|error| match error {
                    Error::Timeout(why) => Error::Unavailable(why),
                    error => error,
                })?,
                None => 0,
            };
            match self.shared.write(key, expected, Some(&value), lease).await {
                Err(Failure::LeaseNotFound) if std::mem::take(&mut may_renew) => self.shared.leases.forget(lease).await,
                Err(Failure::TooLarge) => return Err(Error::TooLarge { size: value.len(), limit: 0 }),
                written => return Ok(written?),
            }
        }
    }

    async fn delete(&self, key: &str, expected: Revision) -> Result<Revision, Error> {
        limits::check_key(key)?;
        if expected == 0 {
            return Err(Error::Conflict { current: self.get(key).await?.0.map(Box::new) });
        }
        Ok(self.shared.write(key, expected, None, 0).await?)
    }

    async fn get(&self, key: &str) -> Result<(Option<KeyValue>, Revision), Error> {
        let (mut answer, revision, link) = self.shared.get(key.as_bytes(), &GetOptions::new()).await?;
        let found = answer.take_kvs().pop().map(key_value).transpose()?;
        Ok((found.inspect(|kv| link.history.saw_if_permanent(kv)), revision))
    }

    async fn get_at(&self, key: &str, at: Revision) -> Result<Option<KeyValue>, Error> {
        let epoch = self.epoch();
        match self.shared.get(key.as_bytes(), &GetOptions::new().with_revision(at as i64)).await {
            Ok(_) if epoch.is_over() => Err(Error::Compacted { oldest: 0 }),
            Ok((mut answer, ..)) => answer.take_kvs().pop().map(key_value).transpose(),
            Err(failed) => Err(self.shared.explain(failed, at).await),
        }
    }

    async fn range(&self, range: Range) -> Result<RangeResult, Error> {
        self.read_range(range, None).await
    }

    async fn range_within(&self, range: Range, max_bytes: usize) -> Result<RangeResult, Error> {
        self.read_range(range, Some(max_bytes)).await
    }

    async fn range_keys(&self, range: Range) -> Result<RangeResult, Error> {
        self.range_keys_before(range, None).await
    }

    async fn range_keys_before(&self, range: Range, end: Option<&str>) -> Result<RangeResult, Error> {
        let (from, options) = keys_request(&range, end);
        match self.shared.get(from.as_bytes(), &options).await {
            Ok((answer, ..)) => keys_of(answer),
            Err(failed) => Err(self.shared.explain(failed, range.at.unwrap_or(0)).await),
        }
    }

    async fn count(&self, prefix: &str) -> Result<usize, Error> {
        let options = GetOptions::new().with_range(prefix_end(prefix)).with_count_only();
        let key = if prefix.is_empty() { "\0" } else { prefix };
        Ok(self.shared.get(key.as_bytes(), &options).await?.0.count() as usize)
    }

    async fn watch(&self, prefix: &str, after: Revision, sink: Arc<dyn Sink>) -> Result<Watch, Error> {
        watch::open(&self.shared, prefix, after, sink).await
    }

    /// Caches that are read together, such as the four of RBAC, share one request.
    async fn revision(&self) -> Result<Revision, Error> {
        let answer = self.shared.next_revision.lock().clone();
        let ask = || async {
            tokio::task::yield_now().await;
            // Whoever comes after this point must not get an answer that was asked for before.
            *self.shared.next_revision.lock() = Arc::default();
            Ok(self.shared.revision().await?)
        };
        answer.get_or_init(ask).await.clone()
    }

    async fn request_progress(&self, prefix: &str) -> Result<(), Error> {
        self.shared.progress.ask(prefix);
        Ok(())
    }

    fn answers_progress(&self) -> bool {
        self.shared.members.answer_progress()
    }

    fn streams_ranges(&self) -> bool {
        self.streams_ranges.load(Relaxed) && self.shared.members.all_stream_ranges()
    }

    fn is_progress_costly(&self, after: Revision) -> bool {
        if self.guarantees().progress != Progress::Loose {
            return false;
        }
        let history = self.shared.members.history();
        history.revision() > history.own.unbroken(after)
    }

    async fn summarize(&self, prefix: &str, after: Revision) -> Result<Option<RangeSummary>, Error> {
        // etcd counts the keys before it applies the filter.
        let options = GetOptions::new().with_range(prefix_end(prefix)).with_min_mod_revision(after as i64 + 1);
        let options = options.with_sort(SortTarget::Mod, SortOrder::Descend).with_limit(1).with_keys_only();
        let key = if prefix.is_empty() { "\0" } else { prefix };
        match self.shared.get(key.as_bytes(), &options).await {
            Ok((answer, revision, _)) => {
                let newest = answer.kvs().first().map_or(0, |kv| kv.mod_revision() as Revision);
                Ok(Some(RangeSummary { keys: answer.count() as usize, newest, revision }))
            }
            // Other implementations of etcd's API may have neither filters nor sorting.
            Err(Failure::Final(Error::Unavailable(_))) if self.shared.members.is_reachable() => Ok(None),
            Err(failed) => Err(failed.into()),
        }
    }

    fn guarantees(&self) -> crate::Guarantees {
        self.shared.members.guarantees()
    }

    fn known_compaction(&self) -> Revision {
        self.shared.members.history().compacted()
    }

    fn cache_check_interval(&self) -> Option<Duration> {
        Some(*self.cache_check_interval.lock()).filter(|interval| !interval.is_zero())
    }

    fn epoch(&self) -> Epoch {
        self.shared.members.history().epoch.clone()
    }

    async fn compact(&self, revision: Revision) -> Result<(), Error> {
        match self.shared.compact(revision).await {
            Ok(()) => Ok(()),
            Err(failed) => Err(self.shared.explain(failed, revision).await),
        }
    }

    async fn compacted_revision(&self) -> Result<Revision, Error> {
        watch::oldest(&self.shared).await
    }

    async fn health(&self) -> Result<(), Error> {
        let limit = self.shared.options.health_timeout;
        match tokio::time::timeout(limit, self.shared.revision()).await {
            Ok(answer) => Ok(answer.map(drop)?),
            Err(_) => Err(self.shared.members.unanswered(limit)),
        }
    }

    fn status(&self) -> StoreStatus {
        let (members, disagreement) = (self.shared.members.health(), self.shared.members.disagreement());
        let is_failing = !members.iter().any(|(_, is_up)| *is_up);
        StoreStatus { is_failing, members, disagreement, ..StoreStatus::default() }
    }

    async fn failed(&self) -> Error {
        loop {
            let epoch = self.epoch();
            if let Err(error) = self.check_migration().await {
                return error;
            }
            epoch.ended().await;
        }
    }

    async fn unlisted_members(&self) -> Result<Option<Vec<(String, crate::MemberHealth)>>, Error> {
        self.shared.members.unlisted(&self.shared.options).await
    }

    async fn member_readers(&self) -> Result<Vec<Box<dyn crate::MemberReader>>, Error> {
        self.shared.members.readers(&self.shared.options).await
    }

    async fn quota(&self) -> Result<Option<u64>, Error> {
        let status = self.shared.call(|link| async move { link.connection.client.maintenance_client().status().await });
        Ok(u64::try_from(status.await?.0.db_size_quota()).ok().filter(|quota| *quota > 0))
    }

    async fn alarms(&self) -> Result<Vec<String>, Error> {
        let status = self.shared.call(|link| async move { link.connection.client.maintenance_client().status().await });
        Ok(status.await?.0.errors().to_vec())
    }

    async fn size(&self) -> Result<u64, Error> {
        let status = self.shared.call(|link| async move { link.connection.client.maintenance_client().status().await });
        Ok(status.await?.0.db_size() as u64)
    }

    async fn close(&self) {
        self.shared.closed.cancel();
        self.shared.tasks.close();
        self.shared.tasks.wait().await;
    }
}
