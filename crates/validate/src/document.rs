//! One object of the input.

use apimachinery::Value;

use crate::outcome::{Finding, Origin};

/// One object of the input. Each item of a `List` is a document of its own.
#[derive(Clone, Debug)]
pub struct Document {
    /// The object, whose `apiVersion` and `kind` are strings and not empty.
    pub value: Value,
    /// Where it was read.
    pub origin: Origin,
    /// What only its text shows, such as duplicate keys.
    pub findings: Vec<Finding>,
}
