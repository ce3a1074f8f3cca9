//! Checks that our server and real etcd respond identically to the same requests.

use etcd_client::{
    Client, Compare, CompareOp, DeleteOptions, Error, GetOptions, LeaseGrantOptions, LeaseTimeToLiveOptions,
    PutOptions, SortOrder, SortTarget, Txn, TxnOp, WatchFilterType, WatchOptions,
};
use proptest::{prelude::*, strategy::ValueTree as _, test_runner::TestRunner};

use crate::support::{Own, Process, config};

/// The number of requests per history, and the number of histories.
const LENGTH: usize = 120;
const HISTORIES: usize = 12;

/// A range: one key, a few keys, or open-ended.
#[derive(Clone, Debug)]
enum Keys {
    One(u8),
    Some(u8, u8),
    From(u8),
}

#[derive(Clone, Debug)]
struct Read {
    keys: Keys,
    limit: i64,
    /// The number of revisions to go back; `None` reads the current one.
    back: Option<i64>,
    order: u8,
    target: u8,
    only: u8,
    least: [Option<i64>; 2],
    most: [Option<i64>; 2],
}

#[derive(Clone, Debug)]
enum Op {
    Read(Read),
    Put { key: u8, value: u8, lease: i64, previous: bool, ignore: u8 },
    Delete { keys: Keys, previous: bool },
    Txn(Transaction),
}

#[derive(Clone, Debug)]
struct Transaction {
    compare: Vec<(Keys, u8, u8, i64)>,
    success: Vec<Op>,
    failure: Vec<Op>,
}

#[derive(Clone, Debug)]
enum Step {
    Op(Op),
    Grant { id: i64, ttl: i64 },
    Revoke { id: i64 },
    Attached { id: i64 },
    Leases,
    Compact { back: i64 },
    Watch { from: u8, back: i64, previous: bool, filter: u8 },
}

fn keys() -> impl Strategy<Value = Keys> {
    prop_oneof![
        4 => (0u8..8).prop_map(Keys::One),
        3 => (0u8..8, 0u8..9).prop_map(|(start, end)| Keys::Some(start, end)),
        1 => (0u8..8).prop_map(Keys::From),
    ]
}

fn read() -> impl Strategy<Value = Read> {
    let bound = || prop::array::uniform2(prop::option::weighted(0.15, 0i64..30));
    let shape = (0i64..4, prop::option::weighted(0.3, -1i64..12), 0u8..3, 0u8..5, 0u8..6);
    (keys(), shape, bound(), bound()).prop_map(|(keys, (limit, back, order, target, only), least, most)| Read {
        keys,
        limit,
        back,
        order,
        target,
        only,
        least,
        most,
    })
}

fn op(depth: u32) -> BoxedStrategy<Op> {
    let put = (0u8..8, 0u8..5, prop_oneof![4 => Just(0i64), 2 => 1i64..4], any::<bool>(), 0u8..12)
        .prop_map(|(key, value, lease, previous, ignore)| Op::Put { key, value, lease, previous, ignore });
    let delete = (keys(), any::<bool>()).prop_map(|(keys, previous)| Op::Delete { keys, previous });
    let simple = prop_oneof![3 => read().prop_map(Op::Read), 6 => put, 2 => delete];
    if depth == 0 {
        return simple.boxed();
    }
    prop_oneof![6 => simple, 3 => transaction(depth).prop_map(Op::Txn)].boxed()
}

fn transaction(depth: u32) -> impl Strategy<Value = Transaction> {
    let compare = prop::collection::vec((keys(), 0u8..5, 0u8..4, 0i64..20), 0..3);
    let ops = || prop::collection::vec(op(depth - 1), 0..4);
    (compare, ops(), ops()).prop_map(|(compare, success, failure)| Transaction { compare, success, failure })
}

/// Avoids transactions that delete a key and then put it while keeping its value or lease, which crash etcd.
fn harmless(mut op: Op) -> Op {
    fn deletes(op: &Op) -> bool {
        match op {
            Op::Delete { .. } => true,
            Op::Txn(transaction) => transaction.success.iter().chain(&transaction.failure).any(deletes),
            Op::Read(_) | Op::Put { .. } => false,
        }
    }
    fn keep_nothing(op: &mut Op) {
        match op {
            Op::Put { ignore, .. } => *ignore = u8::MAX,
            Op::Txn(transaction) => {
                transaction.success.iter_mut().chain(&mut transaction.failure).for_each(keep_nothing);
            }
            Op::Read(_) | Op::Delete { .. } => {}
        }
    }
    if matches!(op, Op::Txn(_)) && deletes(&op) {
        keep_nothing(&mut op);
    }
    op
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        30 => op(2).prop_map(harmless).prop_map(Step::Op),
        2 => (0i64..4, -1i64..9_000).prop_map(|(id, ttl)| Step::Grant { id: id.max(1), ttl: 100 + ttl }),
        1 => Just(Step::Grant { id: 9, ttl: i64::MAX }),
        2 => (1i64..5).prop_map(|id| Step::Revoke { id }),
        2 => (1i64..5).prop_map(|id| Step::Attached { id }),
        1 => Just(Step::Leases),
        2 => (-1i64..20).prop_map(|back| Step::Compact { back }),
        2 => (0u8..8, 0i64..30, any::<bool>(), 0u8..4)
            .prop_map(|(from, back, previous, filter)| Step::Watch { from, back, previous, filter }),
    ]
}

fn key(n: u8) -> Vec<u8> {
    // One is not UTF-8, and one contains a zero byte.
    match n {
        3 => vec![b'c', 0, 1],
        5 => vec![b'e', 0xff],
        n => vec![b'a' + n],
    }
}

fn range(keys: &Keys) -> (Vec<u8>, Vec<u8>) {
    match keys {
        Keys::One(one) => (key(*one), Vec::new()),
        Keys::Some(start, end) => (key(*start), key(*end)),
        Keys::From(start) => (key(*start), vec![0]),
    }
}

fn get_options(read: &Read, now: i64) -> GetOptions {
    let mut options = GetOptions::new().with_limit(read.limit);
    let (_, end) = range(&read.keys);
    options = options.with_range(end);
    if let Some(back) = read.back {
        options = options.with_revision((now - back).max(0));
    }
    let order = [SortOrder::None, SortOrder::Ascend, SortOrder::Descend][usize::from(read.order)];
    let targets = [SortTarget::Key, SortTarget::Version, SortTarget::Create, SortTarget::Mod, SortTarget::Value];
    // When no order is given, etcd 3.4 applies the limit before sorting; later releases do not.
    let target = if order == SortOrder::None { SortTarget::Key } else { targets[usize::from(read.target)] };
    options = options.with_sort(target, order);
    match read.only {
        0 => options = options.with_count_only(),
        1 => options = options.with_keys_only(),
        _ => {}
    }
    if let Some(revision) = read.least[0] {
        options = options.with_min_mod_revision(revision);
    }
    if let Some(revision) = read.least[1] {
        options = options.with_min_create_revision(revision);
    }
    if let Some(revision) = read.most[0] {
        options = options.with_max_mod_revision(revision);
    }
    if let Some(revision) = read.most[1] {
        options = options.with_max_create_revision(revision);
    }
    options
}

fn put_options(lease: i64, previous: bool, ignore: u8) -> PutOptions {
    let mut options = PutOptions::new();
    if lease != 0 {
        options = options.with_lease(lease);
    }
    if previous {
        options = options.with_prev_key();
    }
    match ignore {
        0 => options.with_ignore_value(),
        1 => options.with_ignore_lease(),
        _ => options,
    }
}

fn value(value: u8, ignore: u8) -> Vec<u8> {
    // Most ignored values are left empty, as required.
    if ignore == 0 && value > 0 { Vec::new() } else { vec![b'v', b'0' + value] }
}

fn delete_options(keys: &Keys, previous: bool) -> DeleteOptions {
    let options = DeleteOptions::new().with_range(range(keys).1);
    if previous { options.with_prev_key() } else { options }
}

fn txn(transaction: &Transaction, now: i64) -> Txn {
    let compare = transaction.compare.iter().map(|(keys, target, result, number)| {
        let result = [CompareOp::Equal, CompareOp::Greater, CompareOp::Less, CompareOp::NotEqual][usize::from(*result)];
        let (start, end) = range(keys);
        let compare = match target {
            0 => Compare::version(start, result, number % 4),
            1 => Compare::create_revision(start, result, *number),
            2 => Compare::mod_revision(start, result, *number),
            3 => Compare::value(start, result, value((number % 5) as u8, 2)),
            _ => Compare::lease(start, result, number % 4),
        };
        if end.is_empty() { compare } else { compare.with_range(end) }
    });
    let ops = |ops: &[Op]| ops.iter().map(|op| txn_op(op, now)).collect::<Vec<_>>();
    Txn::new().when(compare.collect::<Vec<_>>()).and_then(ops(&transaction.success)).or_else(ops(&transaction.failure))
}

fn txn_op(op: &Op, now: i64) -> TxnOp {
    match op {
        Op::Read(read) => TxnOp::get(range(&read.keys).0, Some(get_options(read, now))),
        Op::Put { key: n, value: v, lease, previous, ignore } => {
            TxnOp::put(key(*n), value(*v, *ignore), Some(put_options(*lease, *previous, *ignore)))
        }
        Op::Delete { keys, previous } => TxnOp::delete(range(keys).0, Some(delete_options(keys, *previous))),
        Op::Txn(transaction) => TxnOp::txn(txn(transaction, now)),
    }
}

/// Formats a response without its cluster-specific fields.
fn told<T: std::fmt::Debug>(answer: Result<T, Error>) -> String {
    let mut text = match answer {
        Ok(answer) => format!("{answer:?}"),
        Err(Error::GRpcStatus(status)) => format!("{:?}: {}", status.code(), status.message()),
        Err(error) => error.to_string(),
    };
    for name in ["cluster_id: ", "member_id: ", "raft_term: "] {
        let mut scrubbed = String::new();
        let mut rest = &*text;
        while let Some((before, after)) = rest.split_once(name) {
            scrubbed += before;
            rest = after.trim_start_matches(|c: char| c.is_ascii_digit());
        }
        text = scrubbed + rest;
    }
    text
}

async fn revision(client: &mut Client) -> i64 {
    let options = GetOptions::new().with_count_only();
    client.get("a", Some(options)).await.unwrap().header().unwrap().revision()
}

async fn act(client: &mut Client, step: &Step, now: i64) -> String {
    match step {
        Step::Op(Op::Read(read)) => told(client.get(range(&read.keys).0, Some(get_options(read, now))).await),
        Step::Op(Op::Put { key: n, value: v, lease, previous, ignore }) => {
            told(client.put(key(*n), value(*v, *ignore), Some(put_options(*lease, *previous, *ignore))).await)
        }
        Step::Op(Op::Delete { keys, previous }) => {
            told(client.delete(range(keys).0, Some(delete_options(keys, *previous))).await)
        }
        Step::Op(Op::Txn(transaction)) => told(client.txn(txn(transaction, now)).await),
        Step::Grant { id, ttl } => told(client.lease_grant(*ttl, Some(LeaseGrantOptions::new().with_id(*id))).await),
        Step::Revoke { id } => told(client.lease_revoke(*id).await),
        Step::Attached { id } => {
            let options = LeaseTimeToLiveOptions::new().with_keys();
            let left = client.lease_time_to_live(*id, Some(options)).await.unwrap();
            let mut keys: Vec<_> = left.keys().to_vec();
            keys.sort();
            format!("{} {keys:?} {}", left.granted_ttl(), left.ttl() < 0)
        }
        Step::Leases => {
            let leases = client.leases().await.unwrap();
            let mut ids: Vec<_> = leases.leases().iter().map(|lease| lease.id()).collect();
            ids.sort_unstable();
            format!("{ids:?}")
        }
        Step::Compact { back } => told(client.compact((now - back).max(0), None).await),
        Step::Watch { from, back, previous, filter } => {
            watch(client, *from, (now - back).max(1), *previous, *filter).await
        }
    }
}

/// Returns the events of a watch on an open-ended range, from a revision up to a sentinel change.
async fn watch(client: &mut Client, from: u8, revision: i64, previous: bool, filter: u8) -> String {
    let mut options = WatchOptions::new().with_range(vec![0]).with_start_revision(revision);
    if previous {
        options = options.with_prev_key();
    }
    match filter {
        0 => options = options.with_filters([WatchFilterType::NoPut]),
        1 => options = options.with_filters([WatchFilterType::NoDelete]),
        _ => {}
    }
    let mut stream = client.watch(key(from), Some(options)).await.unwrap();
    let put = client.put("mark", "", None).await.unwrap().header().unwrap().revision();
    client.delete("mark", None).await.unwrap();
    // The later of the two events that passes the filter.
    let last = if filter == 1 { put } else { put + 1 };
    let mut seen = Vec::new();
    while let Some(message) = stream.message().await.unwrap() {
        for event in message.events() {
            seen.push(format!("{event:?}"));
            if event.kv().unwrap().mod_revision() == last {
                return seen.join("\n");
            }
        }
        if message.canceled() || message.compact_revision() > 0 {
            seen.push(format!("canceled: {} {}", message.compact_revision(), message.cancel_reason()));
            break;
        }
    }
    seen.join("\n")
}

async fn history(steps: &[Step], own: &mut Client, real: &mut Client, compacted: &mut i64) {
    for (at, step) in steps.iter().enumerate() {
        let now = revision(real).await;
        let mut step = step.clone();
        if let Step::Watch { back, .. } = &mut step {
            // Until 3.5.20, etcd lost a delete at exactly the compaction revision.
            *back -= i64::from((now - *back).max(1) == *compacted);
        }
        let step = &step;
        let expect = act(real, step, now).await;
        let found = act(own, step, now).await;
        if let Step::Compact { back } = step {
            *compacted = if expect.starts_with("CompactionResponse") { (now - back).max(0) } else { *compacted };
        }
        assert_eq!(found, expect, "step {at}, at {now}: {step:?}\nafter {:?}", &steps[at.saturating_sub(8)..at]);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcd"]
async fn histories_of_random_requests_are_answered_alike() {
    let mut runner = TestRunner::default();
    for _ in 0..HISTORIES {
        let folder = tempfile::tempdir().unwrap();
        let server = Own::start(config(&folder.path().join("own"))).await;
        let process = Process::real(&folder.path().join("real")).await;
        let (mut own, mut real) = (server.client().await, Client::connect([process.url()], None).await.unwrap());
        let steps = prop::collection::vec(step(), LENGTH).new_tree(&mut runner).unwrap().current();
        let mut compacted = 0;
        history(&steps, &mut own, &mut real, &mut compacted).await;
        // Check again after a restart, from the on-disk state.
        server.stop().await;
        let server = Own::start(config(&folder.path().join("own"))).await;
        let mut own = server.client().await;
        let steps = prop::collection::vec(step(), LENGTH / 3).new_tree(&mut runner).unwrap().current();
        history(&steps, &mut own, &mut real, &mut compacted).await;
        server.stop().await;
    }
}

/// Returns what the calls that take a stream of requests answer once the client has finished sending.
async fn half_closed(client: &mut Client) -> Vec<String> {
    let mut seen = Vec::new();
    client.put("k", "past", None).await.unwrap();
    for (start, value) in [(0, "first"), (1, "second")] {
        let options = WatchOptions::new().with_start_revision(start);
        let (mut requests, mut responses) = client.watch("k", Some(options)).await.unwrap().split();
        requests.watch("other", None).await.unwrap();
        drop(requests);
        let (mut created, mut values) = (0, Vec::new());
        while values.last() != Some(&value.to_owned()) {
            let response = responses.message().await.unwrap().expect("the watch goes on");
            values.extend(response.events().iter().map(|event| event.kv().unwrap().value_str().unwrap().to_owned()));
            created += usize::from(response.created());
            if response.created() && created == 2 {
                client.put("k", value, None).await.unwrap();
            }
        }
        seen.push(values.join(" "));
    }
    let lease = client.lease_grant(60, None).await.unwrap().id();
    let (mut keeper, mut responses) = client.lease_keep_alive(lease).await.unwrap();
    keeper.keep_alive().await.unwrap();
    keeper.keep_alive().await.unwrap();
    drop(keeper);
    while let Some(response) = responses.message().await.unwrap() {
        seen.push(format!("renewed for {}", response.ttl()));
    }
    seen
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcd"]
async fn half_closed_streams_are_answered_alike() {
    let folder = tempfile::tempdir().unwrap();
    let server = Own::start(config(&folder.path().join("own"))).await;
    let process = Process::real(&folder.path().join("real")).await;
    let expect = half_closed(&mut Client::connect([process.url()], None).await.unwrap()).await;
    assert_eq!(expect, ["first", "past first second", "renewed for 60", "renewed for 60"]);
    assert_eq!(half_closed(&mut server.client().await).await, expect);
    server.stop().await;
}
