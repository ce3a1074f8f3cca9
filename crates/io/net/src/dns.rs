//! Resolves host names for the whole process.
//!
//! The C library's resolver blocks until the name servers answer, and cannot be cancelled. It therefore runs on threads
//! of its own, and not on those that storage and auditing need. As in Go, all who ask for a name share one lookup, and
//! nothing is cached.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use dns_lookup::LookupErrorKind;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit, watch};

/// The concurrent lookups of names that resolved last time, and as many of other names. Names that never resolve thus
/// cannot hold up those of etcd or of a working webhook. With one silent name server, each lookup takes five seconds,
/// and this many resolve 5,000 nodes within [`TIMEOUT`].
const MAX_THREADS: usize = 1024;
/// The names that are remembered for that.
const MAX_KNOWN: usize = 10_000;
/// The time that a caller waits, as with Go's default dialer.
const TIMEOUT: Duration = Duration::from_secs(30);

static RESOLVER: Resolver = Resolver::new(query);

/// Returns the addresses of a host name or an IP address.
///
/// # Errors
/// The error wraps a [`LookupError`].
#[boxed::future]
pub async fn lookup(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    if let Ok(ip) = host.parse::<IpAddr>() {
        return Ok(vec![(ip, port).into()]);
    }
    let answer = tokio::time::timeout(TIMEOUT, RESOLVER.resolve(host)).await.unwrap_or(Err(Cause::Timeout));
    let mut addresses = answer.map_err(|cause| io::Error::other(LookupError { host: host.to_owned(), cause }))?;
    addresses.iter_mut().for_each(|address| address.set_port(port));
    Ok(addresses)
}

/// A failed lookup. It displays Go's message.
#[derive(Debug, thiserror::Error)]
#[error("lookup {host}: {cause}")]
pub struct LookupError {
    host: String,
    cause: Cause,
}

#[derive(Clone, Debug, PartialEq, thiserror::Error)]
enum Cause {
    #[error("no such host")]
    NotFound,
    /// The name servers are silent, unreachable or failing.
    #[error("Temporary failure in name resolution")]
    NameServers,
    #[error("i/o timeout")]
    Timeout,
    #[error("{0}")]
    Other(String),
}

/// Socket addresses keep the zone of a link-local address.
type Answer = Result<Vec<SocketAddr>, Cause>;
type Lookup = watch::Receiver<Option<Answer>>;

struct Resolver {
    query: fn(&str) -> Answer,
    running: Mutex<BTreeMap<String, Lookup>>,
    /// The names whose last lookup has succeeded.
    known: Mutex<BTreeSet<String>>,
    known_threads: Semaphore,
    other_threads: Semaphore,
}

impl Resolver {
    const fn new(query: fn(&str) -> Answer) -> Self {
        Resolver {
            query,
            running: Mutex::new(BTreeMap::new()),
            known: Mutex::new(BTreeSet::new()),
            known_threads: Semaphore::const_new(MAX_THREADS),
            other_threads: Semaphore::const_new(MAX_THREADS),
        }
    }

    async fn resolve(&'static self, host: &str) -> Answer {
        let threads = if self.known.lock().contains(host) { &self.known_threads } else { &self.other_threads };
        // Unlike Go, glibc does not find a name with a trailing dot in this file. Nor need its names wait for a thread.
        if host.ends_with('.') || threads.available_permits() == 0 {
            let file = tokio::fs::read("/etc/hosts").await.unwrap_or_default();
            let listed = listed(&String::from_utf8_lossy(&file), host);
            if !listed.is_empty() {
                return Ok(listed);
            }
        }
        let running = self.running.lock().get(host).cloned();
        let mut lookup = match running {
            Some(lookup) => lookup,
            None => self.start(host, threads.acquire().await.expect("it is never closed"))?,
        };
        let answer = lookup.wait_for(Option::is_some).await.map_err(|error| Cause::Other(error.to_string()))?;
        answer.clone().expect("it was waited for")
    }

    /// Starts a lookup, unless another caller has done so meanwhile.
    fn start(&'static self, host: &str, permit: SemaphorePermit<'static>) -> Result<Lookup, Cause> {
        let mut running = self.running.lock();
        if let Some(lookup) = running.get(host) {
            return Ok(lookup.clone());
        }
        let (sender, lookup) = watch::channel(None);
        let name = host.to_owned();
        let work = move || {
            let answer = (self.query)(&name);
            self.remember(&name, &answer);
            self.running.lock().remove(&name);
            drop(permit);
            sender.send_replace(Some(answer));
        };
        // The thread belongs to no server, so no shutdown waits for it. Detaching a thread as it ends can crash in glibc,
        // but this one cannot end while the lock is held.
        std::thread::Builder::new()
            .name("dns".to_owned())
            .spawn(work)
            .map_err(|error| Cause::Other(error.to_string()))?;
        running.insert(host.to_owned(), lookup.clone());
        Ok(lookup)
    }

    fn remember(&self, host: &str, answer: &Answer) {
        let mut known = self.known.lock();
        known.remove(host);
        if answer.is_ok() {
            if known.len() == MAX_KNOWN {
                known.clear();
            }
            known.insert(host.to_owned());
        }
    }
}

/// Asks the C library. The standard library would tell the kinds of failure apart only in its message.
fn query(host: &str) -> Answer {
    let hints = dns_lookup::AddrInfoHints { socktype: dns_lookup::SockType::Stream.into(), ..Default::default() };
    match dns_lookup::getaddrinfo(Some(host), None, Some(hints)) {
        Ok(found) => Ok(found.flatten().map(|info| info.sockaddr).collect()),
        Err(error) => Err(match error.kind() {
            LookupErrorKind::NoName | LookupErrorKind::NoData => Cause::NotFound,
            LookupErrorKind::Again => Cause::NameServers,
            _ => Cause::Other(error.to_string()),
        }),
    }
}

/// Returns the addresses that a hosts file has for a name.
fn listed(file: &str, host: &str) -> Vec<SocketAddr> {
    let is_host = |name: &str| name.trim_end_matches('.').eq_ignore_ascii_case(host.strip_suffix('.').unwrap_or(host));
    let address = |line: &str| {
        let mut words = line.split('#').next()?.split_whitespace();
        let ip = words.next()?;
        if words.any(is_host) { Some(SocketAddr::new(ip.parse().ok()?, 0)) } else { None }
    };
    file.lines().filter_map(address).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::{
        Barrier, OnceLock,
        atomic::{AtomicUsize, Ordering::SeqCst},
    };

    use tokio::task::JoinSet;

    use super::*;

    #[tokio::test]
    async fn silent_names_hold_up_no_others() {
        static RECOVERED: OnceLock<()> = OnceLock::new();
        static SILENT: AtomicUsize = AtomicUsize::new(0);
        static RESOLVER: Resolver = Resolver::new(|host| {
            if !host.starts_with("silent") {
                return Ok(Vec::new());
            }
            SILENT.fetch_add(1, SeqCst);
            RECOVERED.wait();
            Err(Cause::NameServers)
        });
        let mut waiting = JoinSet::new();
        for (names, threads) in [(1, 1), (2 * MAX_THREADS, MAX_THREADS)] {
            for number in 0..2 * MAX_THREADS {
                waiting.spawn(async move { RESOLVER.resolve(&format!("silent{}.test", number % names)).await });
            }
            while SILENT.load(SeqCst) < threads {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            assert_eq!(tokio::time::timeout(TIMEOUT, RESOLVER.resolve("etcd.test")).await, Ok(Ok(Vec::new())));
            assert_eq!(SILENT.load(SeqCst), threads);
        }
        RECOVERED.get_or_init(|| ());
        assert!(waiting.join_all().await.iter().all(|answer| *answer == Err(Cause::NameServers)));
        assert!(RESOLVER.running.lock().is_empty());
    }

    #[tokio::test]
    async fn slow_lookups_of_many_nodes_overlap() {
        // A fifth of the largest cluster, since five lookups in a row fit into the timeout.
        const NODES: usize = 1_000;
        static ALL_ASKED: Barrier = Barrier::new(NODES);
        static RESOLVER: Resolver = Resolver::new(|_| {
            ALL_ASKED.wait();
            Ok(Vec::new())
        });
        let resolve = |number| async move { RESOLVER.resolve(&format!("node{number}.test")).await };
        let lookups: JoinSet<_> = (0..NODES).map(resolve).collect();
        let answers = tokio::time::timeout(4 * TIMEOUT, lookups.join_all()).await.expect("none waits for another");
        assert!(answers.iter().all(Result::is_ok));
    }

    #[test]
    fn hosts_file_has_absolute_names() {
        let file = "192.0.2.1 a A.test # b.test\n#192.0.2.2 a.test\n2001:db8::1\ta.test.\nbad a.test\n";
        for (host, expect) in [("a.test.", "[192.0.2.1:0, [2001:db8::1]:0]"), ("a", "[192.0.2.1:0]"), ("b.test.", "[]")]
        {
            assert_eq!(format!("{:?}", listed(file, host)), expect);
        }
    }
}
