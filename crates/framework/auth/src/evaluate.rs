//! Evaluates configuration file expressions on client input: inline while they are cheap, off the reactor threads
//! otherwise.

use cel::{Program, Value};
use tokio::runtime::{Handle, RuntimeFlavor};

/// The cost limit of one evaluation (upstream's per-call limit).
const COST_LIMIT: u64 = 1_000_000;
/// The cost limit for inline evaluation. About a thousand steps take a few hundred microseconds.
const INLINE: u64 = 10_000;

/// Evaluates an expression with one variable.
///
/// # Errors
/// Evaluation fails.
pub fn evaluate(program: &Program, variable: &Value) -> cel::Result {
    let variables = std::slice::from_ref(variable);
    let (value, cost) = program.evaluate(variables, INLINE);
    if cost <= INLINE {
        return value;
    }
    // Start over, since little work is lost.
    blocking(|| program.evaluate(variables, COST_LIMIT).0)
}

/// Runs a slow function off the reactor threads, except on a single-threaded runtime (in tests).
fn blocking<T>(work: impl FnOnce() -> T) -> T {
    let several = |handle: Handle| handle.runtime_flavor() == RuntimeFlavor::MultiThread;
    if Handle::try_current().is_ok_and(several) { tokio::task::block_in_place(work) } else { work() }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use cel::{Decl, Env};

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn what_costs_much_is_evaluated_to_its_end_and_what_costs_too_much_is_not() {
        let list = Arc::new(Decl::list_of(Decl::dynamic()));
        let value = |length: usize| {
            let items: Vec<apimachinery::Value> = (0..length).map(|_| apimachinery::Value::from("x")).collect();
            cel::from_json(&apimachinery::Value::from(items), &list).expect("a list")
        };
        let program = Env::new().variable_with("l", &list).compile("l.all(a, l.all(b, a == b))").expect("valid");
        // The runtime has a single worker, which evaluation would block.
        for (length, expect) in [(3, true), (100, true), (2000, false)] {
            let variable = value(length);
            let found = tokio::spawn({
                let program = program.clone();
                async move { matches!(evaluate(&program, &variable), Ok(Value::Bool(true))) }
            });
            assert_eq!(found.await.expect("no panic"), expect, "{length}");
        }
    }
}
