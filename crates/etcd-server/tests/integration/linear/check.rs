//! A linearizability checker for concurrent operations on registers.
//!
//! Every response carries a revision, and a watch from the start shows what each revision wrote, so the order is known.
//! It remains to check that the order explains every response, respects real time (an operation never follows one that
//! started after it completed), and includes every acknowledged operation.

use std::collections::BTreeMap;

/// An operation on a register, with its result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Did {
    /// A read, with the value and the revision that wrote it.
    Read(Option<(String, i64)>),
    /// An unconditional write. Values are unique.
    Put(String),
    /// A delete, and whether the register existed.
    Delete(bool),
    /// A write conditional on the last write's revision (0 for absent), and whether it succeeded.
    Swap { expected: i64, value: String, done: bool },
}

/// One operation.
#[derive(Clone, Debug)]
pub(crate) struct Operation {
    pub(crate) register: String,
    pub(crate) did: Did,
    /// The request and response times, on a clock shared by all clients.
    pub(crate) asked: u64,
    pub(crate) answered: u64,
    /// The revision in the response.
    pub(crate) revision: i64,
}

/// One revision's effect on a register: a new value or a deletion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Written {
    pub(crate) register: String,
    pub(crate) value: Option<String>,
}

/// The events of a watch from the start, by revision.
pub(crate) type History = BTreeMap<i64, Written>;

/// Checks completed operations against the history. `attempted` lists every value ever sent, to detect values that no
/// client wrote.
pub(crate) fn check(history: &History, operations: &[Operation], attempted: &[String]) -> Result<(), String> {
    check_revisions(history, attempted)?;
    let registers = registers(history);
    for operation in operations {
        check_answer(history, &registers, operation)?;
    }
    check_real_time(operations)
}

/// Checks that every revision appears once, and that every value is unique and came from a client.
fn check_revisions(history: &History, attempted: &[String]) -> Result<(), String> {
    if let (Some((first, _)), Some((last, _))) = (history.first_key_value(), history.last_key_value())
        && last - first + 1 != history.len() as i64
    {
        return Err(format!("{} revisions from {first} to {last}", history.len()));
    }
    let mut sent: BTreeMap<&str, usize> = attempted.iter().map(|value| (value.as_str(), 1)).collect();
    for (revision, written) in history {
        let Some(value) = &written.value else { continue };
        match sent.get_mut(value.as_str()) {
            Some(left @ 1) => *left = 0,
            Some(_) => return Err(format!("{value} was written twice, the second time at {revision}")),
            None => return Err(format!("{value} at {revision} was written by nobody")),
        }
    }
    Ok(())
}

/// Returns each register's revisions and values, in order.
fn registers(history: &History) -> BTreeMap<&str, BTreeMap<i64, Option<&str>>> {
    let mut all: BTreeMap<&str, BTreeMap<i64, Option<&str>>> = BTreeMap::new();
    for (revision, written) in history {
        all.entry(&written.register).or_default().insert(*revision, written.value.as_deref());
    }
    all
}

fn check_answer(
    history: &History,
    registers: &BTreeMap<&str, BTreeMap<i64, Option<&str>>>,
    operation: &Operation,
) -> Result<(), String> {
    // The register's state at a revision: its value, and the revision that wrote it.
    let at = |revision: i64| -> Option<(String, i64)> {
        let (wrote, value) = registers.get(&*operation.register)?.range(..=revision).next_back()?;
        value.map(|value| (value.to_owned(), *wrote))
    };
    let wrote = |value: Option<&str>| {
        let expect = Written { register: operation.register.clone(), value: value.map(str::to_owned) };
        history.get(&operation.revision) == Some(&expect)
    };
    let before = at(operation.revision - 1);
    let holds = match &operation.did {
        Did::Read(found) => *found == at(operation.revision),
        Did::Put(value) => wrote(Some(value)),
        Did::Delete(true) => wrote(None) && before.is_some(),
        Did::Delete(false) => at(operation.revision).is_none(),
        Did::Swap { expected, value, done: true } => {
            wrote(Some(value)) && before.map_or(0, |(_, revision)| revision) == *expected
        }
        Did::Swap { expected, done: false, .. } => at(operation.revision).map_or(0, |(_, wrote)| wrote) != *expected,
    };
    if holds {
        Ok(())
    } else {
        Err(format!("nothing explains {operation:?}; before it there was {:?}", at(operation.revision)))
    }
}

/// Checks that an operation precedes any that started after it completed, and that no two writes share a revision.
fn check_real_time(operations: &[Operation]) -> Result<(), String> {
    let writes =
        |operation: &Operation| matches!(operation.did, Did::Put(_) | Did::Delete(true) | Did::Swap { done: true, .. });
    // Walk the events in time order, tracking the highest revision returned so far.
    let mut moments: Vec<(u64, bool, &Operation)> = Vec::with_capacity(2 * operations.len());
    for operation in operations {
        moments.push((operation.asked, false, operation));
        moments.push((operation.answered, true, operation));
    }
    moments.sort_by_key(|(at, ..)| *at);
    let mut greatest = 0;
    let mut least: BTreeMap<u64, i64> = BTreeMap::new();
    for (at, is_answer, operation) in moments {
        if !is_answer {
            least.insert(at, greatest);
            continue;
        }
        let known = least[&operation.asked];
        let fits = if writes(operation) { operation.revision > known } else { operation.revision >= known };
        if !fits {
            return Err(format!("revision {known} had been answered before this was asked: {operation:?}"));
        }
        greatest = greatest.max(operation.revision);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn history() -> History {
        let written = |value: Option<&str>| Written { register: "a".into(), value: value.map(str::to_owned) };
        [(2, written(Some("1"))), (3, written(Some("2"))), (4, written(None)), (5, written(Some("3")))].into()
    }

    fn operation(did: Did, asked: u64, answered: u64, revision: i64) -> Operation {
        Operation { register: "a".into(), did, asked, answered, revision }
    }

    fn attempted() -> Vec<String> {
        ["1", "2", "3", "never"].map(str::to_owned).to_vec()
    }

    fn good() -> Vec<Operation> {
        let read = |value: &str, wrote| Did::Read(Some((value.into(), wrote)));
        let swap = |expected, value: &str, done| Did::Swap { expected, value: value.into(), done };
        vec![
            operation(Did::Delete(false), 0, 1, 1),
            operation(Did::Put("1".into()), 2, 5, 2),
            operation(read("1", 2), 3, 4, 2),
            operation(swap(2, "2", true), 6, 9, 3),
            operation(swap(0, "never", false), 7, 8, 3),
            operation(Did::Delete(true), 10, 13, 4),
            operation(Did::Read(None), 12, 14, 4),
            operation(swap(0, "3", true), 15, 16, 5),
        ]
    }

    #[test]
    fn a_history_that_explains_everything_is_good() {
        assert_eq!(check(&history(), &good(), &attempted()), Ok(()));
    }

    #[test]
    fn what_nothing_explains_is_found() {
        let check_bad = |change: &dyn Fn(&mut History, &mut Vec<Operation>), expect: &str| {
            let (mut history, mut operations) = (history(), good());
            change(&mut history, &mut operations);
            let found = check(&history, &operations, &attempted()).unwrap_err();
            assert!(found.contains(expect), "{found}");
        };
        // An acknowledged write that is missing.
        check_bad(&|history, _| drop(history.remove(&5)), "nothing explains");
        check_bad(&|history, _| drop(history.remove(&3)), "3 revisions from 2 to 5");
        // A stale read, by its revision and by the clock.
        check_bad(&|_, all| all[6].did = Did::Read(Some(("2".into(), 3))), "nothing explains");
        check_bad(
            &|_, all| all.push(operation(Did::Read(Some(("2".into(), 3))), 20, 21, 3)),
            "had been answered before this was asked",
        );
        // A swap that should have failed, and one that should not.
        check_bad(&|_, all| all[3].did = Did::Swap { expected: 0, value: "2".into(), done: true }, "nothing explains");
        check_bad(
            &|_, all| all[4].did = Did::Swap { expected: 3, value: "never".into(), done: false },
            "nothing explains",
        );
        // A duplicate write, and one that no client issued.
        let again = Written { register: "b".into(), value: Some("1".into()) };
        check_bad(&|history, _| drop(history.insert(6, again.clone())), "written twice");
        let nobodys = Written { register: "b".into(), value: Some("x".into()) };
        check_bad(&|history, _| drop(history.insert(6, nobodys.clone())), "by nobody");
        // Two writes that report the same revision.
        check_bad(&|_, all| all.push(operation(Did::Put("3".into()), 17, 18, 5)), "had been answered before");
    }
}
