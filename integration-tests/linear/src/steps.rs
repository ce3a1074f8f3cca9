//! Counts executed steps: edges between basic blocks in crates built with LLVM's coverage callbacks (`tools/counted`),
//! including generic code instantiated from other crates.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

static TAKEN: AtomicU64 = AtomicU64::new(0);
static LIMIT: AtomicU64 = AtomicU64::new(u64::MAX);

/// Counts one edge; called by instrumented code. Counting is single-threaded, so calls never race.
#[allow(unsafe_code, reason = "the name is the compiler's, and nothing else has it")]
#[unsafe(no_mangle)]
pub extern "C" fn __sanitizer_cov_trace_pc() {
    let taken = TAKEN.load(Relaxed) + 1;
    TAKEN.store(taken, Relaxed);
    if taken > LIMIT.load(Relaxed) {
        over();
    }
}

/// Exits the process, since a quadratic case would run for hours and a callback must not unwind.
#[cold]
fn over() {
    LIMIT.store(u64::MAX, Relaxed);
    println!("over");
    std::process::exit(OVER);
}

/// The exit status of a process that exceeds its step limit.
pub const OVER: i32 = 7;

/// Returns whether the build is instrumented.
pub fn are_counted() -> bool {
    TAKEN.load(Relaxed) > 0
}

/// Calls a function under a step limit and returns the steps it took.
pub fn within(limit: u64, work: impl FnOnce()) -> u64 {
    let before = TAKEN.load(Relaxed);
    LIMIT.store(before.saturating_add(limit), Relaxed);
    work();
    LIMIT.store(u64::MAX, Relaxed);
    TAKEN.load(Relaxed) - before
}
