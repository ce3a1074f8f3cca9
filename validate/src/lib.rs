//! Finds what a cluster would say to manifests, by applying them to a control plane in memory.

mod document;
mod outcome;

pub use document::{Document, Origin};
pub use outcome::{Finding, Identity, Outcome, Rule, Severity, Totals, Verdict};
