//! Runs concurrent clients against a repeatedly killed server, checking that acknowledged operations are durable and
//! linearizable. The checker is that of `make chaos`, in Python.
//!
//! With `SOAK` set in the environment (`make soak`), the server is killed 100 times instead of 6.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    process::{Command, Stdio},
    sync::{
        Arc, Mutex,
        atomic::{AtomicI64, AtomicU64, Ordering},
    },
};

use etcd_client::{Client, Compare, CompareOp, Error, EventType, ResponseHeader, Txn, TxnOp, WatchOptions};
use serde_json::{Value, json};
use tokio::sync::mpsc;

use crate::support::Process;

const CHECKER: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../../../integration-tests/faults/chaos/linearizability.py");
const CLIENTS: usize = 8;
const REGISTERS: usize = 3;
/// The number of responses required before each kill.
const BETWEEN: usize = 60;
const ACTIONS: [Action; 5] = [Action::Put, Action::Read, Action::Swap, Action::Swap, Action::Delete];

/// By revision, the register that was written and its value, or `None` for a deletion.
type Writes = BTreeMap<i64, (String, Option<String>)>;

#[derive(Clone, Copy)]
enum Action {
    Put,
    Read,
    Swap,
    Delete,
}

/// What all clients have seen.
#[derive(Default)]
struct Record {
    clock: AtomicU64,
    revision: AtomicI64,
    /// Each register's operations, as the checker reads them.
    histories: Mutex<BTreeMap<String, Vec<Value>>>,
    acknowledged: Mutex<Writes>,
}

/// One client.
struct Session {
    client: Client,
    record: Arc<Record>,
    /// The value last seen in each register, and the revision that wrote it.
    known: HashMap<String, Option<(String, i64)>>,
}

impl Session {
    async fn connect(server: &Process, record: &Arc<Record>) -> Session {
        let client = Client::connect([server.url()], None).await.unwrap();
        Session { client, record: record.clone(), known: HashMap::new() }
    }

    /// Runs and records an operation. One that fails has no end, because it may or may not have taken effect.
    async fn run(&mut self, action: Action, register: &str) -> Result<(), Error> {
        let mut operation = json!({"start": self.record.clock.fetch_add(1, Ordering::SeqCst)});
        let earlier = self.record.revision.load(Ordering::SeqCst);
        let outcome = self.send(action, register, &mut operation).await;
        if let Ok((revision, wrote)) = outcome {
            operation["end"] = json!(self.record.clock.fetch_add(1, Ordering::SeqCst));
            assert!(revision >= earlier + i64::from(wrote), "revision {revision} after {earlier}: {operation}");
            self.record.revision.fetch_max(revision, Ordering::SeqCst);
            if wrote {
                let value = operation["value"].as_str().map(str::to_owned);
                self.known.insert(register.into(), value.clone().zip(Some(revision)));
                assert_eq!(self.record.acknowledged.lock().unwrap().insert(revision, (register.into(), value)), None);
            }
        }
        self.record.histories.lock().unwrap().entry(register.into()).or_default().push(operation);
        outcome.map(drop)
    }

    /// Describes the request, and then its response, in `operation`. Returns the revision, and whether it wrote.
    async fn send(&mut self, action: Action, register: &str, operation: &mut Value) -> Result<(i64, bool), Error> {
        let value = operation["start"].to_string();
        let (expected, written_at) = self.known.get(register).cloned().flatten().unzip();
        operation["expected"] = json!(expected);
        let mut describe = |action: &str, value: Option<&str>| {
            operation["action"] = json!(action);
            operation["value"] = json!(value);
        };
        match action {
            Action::Put => {
                describe("put", Some(&value));
                Ok((revision(self.client.put(register, value, None).await?.header()), true))
            }
            Action::Read => {
                describe("read", None);
                let answer = self.client.get(register, None).await?;
                let found = answer.kvs().first().map(|kv| (text(kv.value()), kv.mod_revision()));
                describe("read", found.as_ref().map(|(value, _)| value.as_str()));
                self.known.insert(register.into(), found);
                Ok((revision(answer.header()), false))
            }
            Action::Swap => {
                describe("swap", Some(&value));
                let unchanged = Compare::mod_revision(register, CompareOp::Equal, written_at.unwrap_or(0));
                let swap = Txn::new().when([unchanged]).and_then([TxnOp::put(register, value, None)]);
                let answer = self.client.txn(swap).await?;
                if !answer.succeeded() {
                    describe("differs", None);
                }
                Ok((revision(answer.header()), answer.succeeded()))
            }
            Action::Delete => {
                describe("write", None);
                let answer = self.client.delete(register, None).await?;
                if answer.deleted() == 0 {
                    describe("read", None);
                }
                Ok((revision(answer.header()), answer.deleted() > 0))
            }
        }
    }
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8(bytes.to_vec()).unwrap()
}

fn revision(header: Option<&ResponseHeader>) -> i64 {
    header.unwrap().revision()
}

/// Kills the server while clients use the registers, and waits until each client has failed.
async fn kill_under_load(server: &mut Process, record: &Arc<Record>, registers: &[String]) {
    let (answered, mut answers) = mpsc::channel(CLIENTS * BETWEEN);
    let mut clients = tokio::task::JoinSet::new();
    for number in 0..CLIENTS {
        let mut session = Session::connect(server, record).await;
        let (registers, answered) = (registers.to_vec(), answered.clone());
        clients.spawn(async move {
            for (action, register) in ACTIONS.iter().cycle().zip(registers.iter().cycle()).skip(number) {
                if session.run(*action, register).await.is_err() || answered.send(()).await.is_err() {
                    return;
                }
            }
        });
    }
    drop(answered);
    for _ in 0..BETWEEN {
        answers.recv().await.expect("the server answers until it is killed");
    }
    server.kill();
    drop(answers);
    clients.join_all().await;
}

/// Checks that a watch from the start has every revision in order, with the acknowledged writes and no invented ones.
async fn check_watch(mut session: Session) {
    session.run(Action::Put, "end").await.unwrap();
    let last = session.record.revision.load(Ordering::SeqCst);
    let options = WatchOptions::new().with_all_keys().with_start_revision(1);
    let mut stream = session.client.watch("\0", Some(options)).await.unwrap();
    let mut watched = Writes::new();
    while !watched.contains_key(&last) {
        let message = stream.message().await.unwrap().unwrap();
        assert!(!message.canceled(), "{message:?}");
        for event in message.events() {
            let kv = event.kv().unwrap();
            assert!(watched.last_key_value().is_none_or(|(before, _)| before + 1 == kv.mod_revision()), "{event:?}");
            let value = (event.event_type() == EventType::Put).then(|| text(kv.value()));
            watched.insert(kv.mod_revision(), (text(kv.key()), value));
        }
    }
    for (revision, write) in session.record.acknowledged.lock().unwrap().iter() {
        assert_eq!(watched.get(revision), Some(write), "revision {revision}");
    }
    let (histories, mut seen) = (session.record.histories.lock().unwrap(), HashSet::new());
    for (register, value) in watched.values().filter(|(_, value)| value.is_some()) {
        assert!(histories[register].iter().any(|sent| sent["value"] == json!(value)), "nobody wrote {value:?}");
        assert!(seen.insert(value), "{value:?} was written twice");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn what_a_server_that_is_killed_has_answered_is_linearizable() {
    let kills = if std::env::var_os("SOAK").is_some() { 100 } else { 6 };
    let folder = tempfile::tempdir().unwrap();
    let mut server = Process::own(folder.path()).await;
    let record = Arc::new(Record::default());
    // The checker's work doubles with each unknown outcome, so each round retires one register and adds another.
    let registers: Vec<_> = (1..kills + REGISTERS).map(|number| format!("r{number}")).collect();
    for round in registers.windows(REGISTERS) {
        kill_under_load(&mut server, &record, round).await;
        server.restart().await;
    }
    let mut session = Session::connect(&server, &record).await;
    for register in &registers {
        session.run(Action::Read, register).await.unwrap();
    }
    check_watch(session).await;

    let mut checker = Command::new("python3").arg(CHECKER).stdin(Stdio::piped()).spawn().expect("python3 runs");
    serde_json::to_writer(checker.stdin.take().unwrap(), &*record.histories.lock().unwrap()).unwrap();
    assert!(checker.wait().unwrap().success());
}
