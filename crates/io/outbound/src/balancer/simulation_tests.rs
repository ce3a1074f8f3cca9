//! Compares the rules with round-robin, in virtual time, on replicas of finite capacity. Times are in milliseconds.

use std::{
    collections::BTreeMap,
    ops::Range,
    time::{Duration, Instant},
};

use super::rules::{Health, Outcome, choose};

const SEEDS: u64 = 1400;
/// The time after a fault's end from which no request may fail.
const RECOVERY: u64 = 30_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Fault {
    Hang,
    Refuse,
    FailFast,
    /// A third of the requests fail fast.
    Flaky,
    /// One request in twenty hangs.
    Lossy,
    Slow,
}

const FAULTS: [Fault; 6] = [Fault::Hang, Fault::Refuse, Fault::FailFast, Fault::Flaky, Fault::Lossy, Fault::Slow];

struct Random(u64);

impl Random {
    fn within(&mut self, range: Range<u64>) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        range.start + (self.0 >> 33) % (range.end - range.start)
    }

    fn one_of<T: Copy>(&mut self, items: &[T]) -> T {
        items[self.within(0..items.len() as u64) as usize]
    }
}

#[derive(Debug)]
struct Scenario {
    seed: u64,
    /// `None` gives each faulty replica a fault of its own.
    kind: Option<Fault>,
    replicas: u64,
    /// The faults of the first replicas.
    faults: Vec<(Fault, Range<u64>)>,
    workers: u64,
    service_time: u64,
    slowdown: u64,
    timeout: u64,
    /// The load, in percent of what all replicas can serve.
    utilization: u64,
}

impl Scenario {
    fn new(seed: u64) -> Self {
        let mut random = Random(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let kind = FAULTS.get(seed as usize % (FAULTS.len() + 1)).copied();
        let replicas = random.within(1..6);
        let length = random.one_of(&[2000, 10_000, 60_000, 120_000]);
        let spread = random.one_of(&[1, length]);
        let faults = (0..=random.within(0..replicas)).map(|_| {
            let start = 5000 + random.within(0..spread);
            (kind.unwrap_or_else(|| random.one_of(&FAULTS)), start..start + length)
        });
        let faults = faults.collect();
        let timeout = random.one_of(&[1000, 3000, 10_000, 30_000]);
        Scenario {
            seed,
            kind,
            replicas,
            faults,
            workers: random.one_of(&[1, 1, 4]),
            service_time: random.within(100..800.min(timeout / 6)),
            slowdown: random.one_of(&[2, 5, 20]),
            timeout,
            utilization: random.within(2..81),
        }
    }

    /// One replica has a lasting fault. The others have a brief one, during it or just before. Seeds take each pair of
    /// faults in turn.
    fn mixed(seed: u64) -> Self {
        let mut random = Random(seed.wrapping_mul(0xbf58_476d_1ce4_e5b9));
        let [lasting, brief] = [seed as usize, seed as usize / FAULTS.len()].map(|at| FAULTS[at % FAULTS.len()]);
        let replicas = random.one_of(&[2, 2, 3]);
        let start = random.within(5000..25_000);
        let mut faults = vec![(lasting, 10_000..50_000)];
        faults.resize(replicas as usize, (brief, start..start + random.one_of(&[500, 2000, 5000])));
        Scenario { kind: None, replicas, faults, ..Scenario::new(seed) }
    }

    /// Returns whether the replicas without a fault cannot serve the whole load.
    fn is_overload(&self) -> bool {
        self.utilization * self.replicas > 100 * (self.replicas - self.faults.len() as u64)
    }

    fn fault(&self, replica: usize, now: u64) -> Option<Fault> {
        self.faults.get(replica).filter(|(_, time)| time.contains(&now)).map(|(fault, _)| *fault)
    }
}

struct Replica {
    health: Health,
    /// When each worker is free.
    workers: Vec<u64>,
}

impl AsMut<Health> for Replica {
    fn as_mut(&mut self) -> &mut Health {
        &mut self.health
    }
}

impl Replica {
    /// Returns how and when a request ends. Workers take requests in order, and drop those that time out.
    fn serve(&mut self, scenario: &Scenario, fault: Option<Fault>, now: u64, luck: u64) -> (Outcome, u64) {
        let deadline = now + scenario.timeout;
        let work = match fault {
            Some(Fault::Refuse) => return (Outcome::Unanswered, now),
            Some(Fault::Hang) => return (Outcome::Unanswered, deadline),
            Some(Fault::Lossy) if luck < 5 => return (Outcome::Unanswered, deadline),
            Some(Fault::FailFast) => return (Outcome::Error, now + 1),
            Some(Fault::Flaky) if luck < 33 => return (Outcome::Error, now + 1),
            Some(Fault::Slow) => scenario.service_time * scenario.slowdown,
            _ => scenario.service_time,
        };
        let worker = self.workers.iter_mut().min().expect("a worker");
        *worker = deadline.min(now.max(*worker) + work);
        (if *worker < deadline { Outcome::Success } else { Outcome::Unanswered }, *worker)
    }
}

/// Chooses among candidates, which are in round-robin order.
type Policy = fn(&mut [Replica], &[usize], Instant) -> Option<usize>;

const OURS: Policy = |replicas, candidates, now| choose(replicas, candidates.iter().copied(), now);
const ROUND_ROBIN: Policy = |_, candidates, _| candidates.first().copied();

#[derive(Debug, Default)]
struct Tally {
    sent: u64,
    failed: u64,
    failed_after_recovery: u64,
}

fn run(scenario: &Scenario, policy: Policy) -> Tally {
    let origin = Instant::now();
    let instant = |time| origin + Duration::from_millis(time);
    let timeout = Duration::from_millis(scenario.timeout);
    let replica = |_| Replica { health: Health::default(), workers: vec![0; scenario.workers as usize] };
    let mut replicas: Vec<_> = (0..scenario.replicas).map(replica).collect();
    let gap = (100 * scenario.service_time).div_ceil(scenario.utilization * scenario.replicas * scenario.workers);
    let recovered = scenario.faults.iter().map(|(_, time)| time.end).max().expect("a fault") + RECOVERY;
    let mut random = Random(scenario.seed);
    let mut in_flight = BTreeMap::<(u64, u64, usize), (Outcome, u64)>::new();
    let mut tally = Tally::default();
    let (mut now, mut next) = (0, 0);
    while now < recovered + RECOVERY {
        now += random.within(0..2 * gap + 1);
        while let Some(first) = in_flight.first_entry().filter(|first| first.key().0 <= now) {
            let ((end, _, at), (outcome, begun)) = first.remove_entry();
            replicas[at].health.end(outcome, instant(begun), timeout, instant(end));
        }
        let luck = random.within(0..100);
        let mut candidates: Vec<_> = (next..replicas.len()).chain(0..next).collect();
        let mut has_failed = true;
        // With any policy, the client takes a refused request to another replica.
        while let Some(at) = policy(&mut replicas, &candidates, instant(now)) {
            next = at + 1;
            let fault = scenario.fault(at, now);
            let (outcome, end) = replicas[at].serve(scenario, fault, now, luck);
            replicas[at].health.begin();
            in_flight.insert((end, tally.sent, at), (outcome, now));
            has_failed = outcome != Outcome::Success;
            if fault != Some(Fault::Refuse) {
                break;
            }
            candidates.retain(|other| *other != at);
        }
        tally.sent += 1;
        tally.failed += u64::from(has_failed);
        tally.failed_after_recovery += u64::from(has_failed && now >= recovered);
    }
    tally
}

/// Returns the scenarios in which a policy fails noticeably more than round-robin or does not recover, and the failures
/// of both for each kind of fault, with and without overload.
fn compare(policy: Policy, seeds: u64) -> (Vec<String>, BTreeMap<String, [u64; 2]>) {
    let mut violations = Vec::new();
    let mut totals = BTreeMap::<_, [u64; 2]>::new();
    for scenario in (0..seeds).map(Scenario::new).chain((0..seeds).map(Scenario::mixed)) {
        let [tally, baseline] = [policy, ROUND_ROBIN].map(|policy| run(&scenario, policy));
        let noise = baseline.failed / 10 + tally.sent / 100 + 3;
        if tally.failed > baseline.failed + noise || tally.failed_after_recovery > 0 {
            violations.push(format!("{scenario:?}: {tally:?}, and with round-robin {baseline:?}"));
        }
        let total = totals.entry(format!("{:?}, overload: {}", scenario.kind, scenario.is_overload())).or_default();
        total[0] += tally.failed;
        total[1] += baseline.failed;
    }
    (violations, totals)
}

#[test]
#[ignore = "slow"]
fn no_fault_is_worse_than_round_robin() {
    let (violations, totals) = compare(OURS, SEEDS);
    assert!(violations.is_empty(), "{violations:#?}");
    assert!(totals.values().all(|[ours, baseline]| ours <= baseline), "{totals:?}");
}

#[test]
fn comparison_finds_piled_load() {
    let without_panic: Policy =
        |replicas, candidates, _| candidates.iter().copied().min_by_key(|at| replicas[*at].health.is_ejected());
    assert!(!compare(without_panic, 50).0.is_empty());
    assert_eq!(compare(OURS, 50).0, [""; 0]);
}
