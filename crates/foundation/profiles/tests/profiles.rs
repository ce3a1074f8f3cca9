//! Tests profiles of a busy process by reading them as pprof does.

use std::{
    hint::black_box,
    io::Read,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    thread,
    time::Duration,
};

use flate2::read::MultiGzDecoder;
use profiles::ProfileError;
use prost::Message;

platform::use_jemalloc!();

/// The fields of pprof's messages that these tests inspect.
#[derive(Message)]
struct Profile {
    #[prost(message, repeated, tag = "2")]
    samples: Vec<Sample>,
    #[prost(message, repeated, tag = "4")]
    locations: Vec<Location>,
    #[prost(message, repeated, tag = "5")]
    functions: Vec<Function>,
    #[prost(string, repeated, tag = "6")]
    texts: Vec<String>,
    #[prost(int64, tag = "10")]
    duration_nanos: i64,
    #[prost(int64, tag = "12")]
    period: i64,
}

#[derive(Message)]
struct Sample {
    #[prost(uint64, repeated, tag = "1")]
    locations: Vec<u64>,
    #[prost(int64, repeated, tag = "2")]
    values: Vec<i64>,
    #[prost(message, repeated, tag = "3")]
    labels: Vec<Label>,
}

#[derive(Message)]
struct Label {
    #[prost(int64, tag = "1")]
    key: i64,
    #[prost(int64, tag = "2")]
    text: i64,
}

#[derive(Message)]
struct Location {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(message, repeated, tag = "4")]
    lines: Vec<Line>,
}

#[derive(Message)]
struct Line {
    #[prost(uint64, tag = "1")]
    function: u64,
}

#[derive(Message)]
struct Function {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(int64, tag = "2")]
    name: i64,
}

impl Profile {
    fn read(file: &[u8]) -> Self {
        let mut bytes = Vec::new();
        MultiGzDecoder::new(file).read_to_end(&mut bytes).expect("gzip");
        Profile::decode(bytes.as_slice()).expect("a message")
    }

    fn text(&self, place: i64) -> &str {
        &self.texts[usize::try_from(place).expect("a place")]
    }

    /// Returns a stack's function names, innermost first.
    fn stack(&self, sample: &Sample) -> Vec<&str> {
        let location = |id| self.locations.iter().find(|location| location.id == id).expect("a location");
        let function = |id| self.functions.iter().find(|function| function.id == id).expect("a function");
        let lines = sample.locations.iter().flat_map(|id| &location(*id).lines);
        lines.map(|line| self.text(function(line.function).name)).collect()
    }

    /// Sums the samples whose stack contains a matching function.
    fn sum(&self, name: &str) -> i64 {
        let within = |sample: &&Sample| self.stack(sample).iter().any(|function| function.contains(name));
        self.samples.iter().filter(within).map(|sample| sample.values[0]).sum()
    }
}

#[inline(never)]
fn burn_the_processor(end: &AtomicBool) {
    let mut number = 1_u64;
    while !end.load(Relaxed) {
        number = black_box(number.wrapping_mul(6_364_136_223_846_793_005).rotate_left(7));
    }
}

#[tokio::test]
async fn the_processors_time_is_told_by_functions_and_threads() {
    let end = Arc::new(AtomicBool::new(false));
    let seen = end.clone();
    let burner = thread::Builder::new().name("burner".to_owned()).spawn(move || burn_the_processor(&seen));
    let (first, second) = tokio::join!(profiles::cpu(Duration::from_secs(1)), profiles::cpu(Duration::from_secs(1)));
    end.store(true, Relaxed);
    burner.expect("a thread").join().expect("it ends");
    let (made, other) = if first.is_ok() { (first, second) } else { (second, first) };
    assert!(matches!(other, Err(ProfileError::Busy)), "one at a time");
    let profile = Profile::read(&made.expect("a profile"));
    assert_eq!((profile.duration_nanos, profile.period), (1_000_000_000, 10_000_000));
    let burnt = profile.sum("burn_the_processor");
    assert!(burnt > 0 && burnt % profile.period == 0, "{burnt} of {:?}", profile.texts);
    let threads: Vec<(&str, &str)> = profile
        .samples
        .iter()
        .filter(|sample| profile.stack(sample).iter().any(|name| name.contains("burn_the_processor")))
        .flat_map(|sample| &sample.labels)
        .map(|label| (profile.text(label.key), profile.text(label.text)))
        .collect();
    assert!(!threads.is_empty() && threads.iter().all(|label| *label == ("thread", "burner")), "{threads:?}");
    // Dropping the future stops the profile, so another can start.
    drop(tokio::time::timeout(Duration::from_millis(50), profiles::cpu(Duration::from_secs(300))).await);
    for _ in 0..100 {
        match profiles::cpu(Duration::from_millis(10)).await {
            Err(ProfileError::Busy) => tokio::time::sleep(Duration::from_millis(50)).await,
            done => return drop(done.expect("a profile")),
        }
    }
    panic!("the profile of nobody goes on");
}

#[inline(never)]
fn hold_memory() -> Vec<Vec<u8>> {
    (0..64).map(|_| black_box(vec![1_u8; 1024 * 1024])).collect()
}

#[tokio::test]
async fn the_memory_that_is_held_is_told_by_functions() {
    let held = hold_memory();
    let profile = Profile::read(&profiles::heap().await.expect("a profile"));
    let sum = profile.sum("hold_memory");
    drop(held);
    assert!((32 << 20..128 << 20).contains(&sum), "{sum} of 64 MiB");
    let profile = Profile::read(&profiles::heap().await.expect("a profile"));
    assert!(profile.sum("hold_memory") < 8 << 20, "what is given back is not held");
}
