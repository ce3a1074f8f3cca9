//! The typed causes of refusals, for a program that sends requests to a server in its own process.
//!
//! A [`Status`](super::Status) holds only what goes on the wire, so the causes travel beside it. The code that refuses
//! gives each to the thread's [`CauseRecorder`], under the field and the message that the client gets. The message is
//! only a key, and is never parsed. Without a recorder, no cause is built.

use std::{cell::RefCell, collections::HashMap, sync::Arc};

use parking_lot::Mutex;

use super::{BadValue, FieldError, FieldErrorKind, Quantity};
use crate::Str;

/// About the most bytes that one recorder keeps. Errors that are later discarded, as in an `anyOf`, count too.
const MAX_RECORDED: usize = 64 << 20;

/// Why a write is refused, or gets a warning.
#[derive(Clone, Debug, PartialEq)]
pub enum RefusalCause {
    /// A field fails its kind's validation or its schema.
    Field(FieldErrorKind, BadValue),
    /// The value at this path fails an `allOf`, `anyOf`, `oneOf` or `not`.
    Combinator(String),
    /// A CEL rule of a schema does not hold.
    Rule {
        /// The path of the rule's `self`, which is empty for the whole object.
        scope: String,
        /// The rule's source.
        expression: Str,
        /// The kind of error that the rule asks for, or `None` if it could not be evaluated.
        kind: Option<FieldErrorKind>,
    },
    /// The CEL rules were skipped because of other errors.
    RulesSkipped,
    /// A node port or a cluster IP is taken.
    Allocated,
    /// A policy denies the write.
    Denied,
    /// An expression of a policy or a webhook could not be evaluated.
    ExpressionFailed,
    /// A policy or its binding cannot be used.
    Misconfigured,
    /// The policy of this name lacks its parameter, or the parameter's kind is not served.
    MissingParameter(Str),
    /// A service account or a class does not exist. This is its name, after `namespace/` if it has one.
    MissingReference(String),
    /// A container lacks a request or a limit that a quota counts.
    QuotaNeedsAmounts,
    /// The quota of this name has too little left.
    QuotaExceeded(Str, Vec<QuotaExcess>),
    /// Amounts are outside a limit range.
    LimitRange(Vec<LimitViolation>),
    /// A pod violates a Pod Security Standard.
    PodSecurity {
        /// The level and version, such as `restricted:latest`.
        standard: String,
        /// Whether every violation is a setting that the pod leaves out.
        is_unset: bool,
    },
}

/// A resource of which a write needs more than a quota has left.
#[derive(Clone, Debug, PartialEq)]
pub struct QuotaExcess {
    /// Its name in the quota, such as `requests.cpu`.
    pub resource: Str,
    /// What the write adds.
    pub requested: Quantity,
    /// The usage before the write.
    pub used: Quantity,
    /// The quota's limit.
    pub hard: Quantity,
}

/// A bound of a limit range that a write does not keep.
#[derive(Clone, Debug, PartialEq)]
pub struct LimitViolation {
    /// The resource, such as `cpu`.
    pub resource: Str,
    /// Whether the request or the limit is left out.
    pub is_unset: bool,
}

/// Keeps the causes of one request. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct CauseRecorder(Arc<Mutex<Recorded>>);

#[derive(Debug, Default)]
struct Recorded {
    /// By field and message. Several rules may have one message.
    causes: HashMap<(String, String), Vec<RefusalCause>>,
    bytes: usize,
}

thread_local! {
    static CURRENT: RefCell<Option<CauseRecorder>> = const { RefCell::new(None) };
}

/// Puts the thread's previous recorder back, also after a panic.
struct Restore(Option<CauseRecorder>);

impl Drop for Restore {
    fn drop(&mut self) {
        CURRENT.set(self.0.take());
    }
}

impl CauseRecorder {
    /// Returns the thread's recorder, for work that goes on in another task.
    pub fn current() -> Option<CauseRecorder> {
        CURRENT.with_borrow(Clone::clone)
    }

    /// Records the causes that `work` gives on this thread. For a future, call it around each poll.
    pub fn during<T>(&self, work: impl FnOnce() -> T) -> T {
        let _restore = Restore(CURRENT.replace(Some(self.clone())));
        work()
    }

    /// Returns the causes of an entry in a status's `details.causes`. For a status without any, and for a warning,
    /// `field` is empty.
    pub fn causes(&self, field: &str, message: &str) -> Vec<RefusalCause> {
        let recorded = self.0.lock();
        recorded.causes.get(&(field.to_owned(), message.to_owned())).cloned().unwrap_or_default()
    }

    fn add(&self, field: &str, message: String, cause: RefusalCause) {
        let mut recorded = self.0.lock();
        if recorded.bytes > MAX_RECORDED {
            return;
        }
        recorded.bytes += field.len() + message.len() + size_of::<RefusalCause>();
        let causes = recorded.causes.entry((field.to_owned(), message)).or_default();
        // Every field error gets this general cause last.
        if causes.is_empty() || !matches!(cause, RefusalCause::Field(..)) {
            causes.push(cause);
        }
    }
}

/// Gives the cause of a message that has no field.
pub fn record(message: &str, cause: impl FnOnce() -> RefusalCause) {
    if let Some(recorder) = CauseRecorder::current() {
        recorder.add("", message.to_owned(), cause());
    }
}

/// Gives the cause of a field error.
pub fn record_error(error: &FieldError, cause: impl FnOnce() -> RefusalCause) {
    if let Some(recorder) = CauseRecorder::current() {
        recorder.add(&error.field, error.body(), cause());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::meta::{GroupKind, Status};

    #[test]
    fn causes_stay_beside_the_status() {
        let refuse = || {
            let taken = FieldError::invalid("port", 1, "taken");
            record_error(&taken, || RefusalCause::Allocated);
            Status::invalid(&GroupKind::default(), "a", vec![taken, FieldError::required("name", "")])
        };
        let recorder = CauseRecorder::default();
        assert_eq!(recorder.during(refuse), refuse());
        assert_eq!(recorder.causes("port", "Invalid value: 1: taken"), [RefusalCause::Allocated]);
        let required = RefusalCause::Field(FieldErrorKind::Required, BadValue::Omitted);
        assert_eq!(recorder.causes("name", "Required value"), [required]);
        record("later", || unreachable!("nothing records"));
    }
}
