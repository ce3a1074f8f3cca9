//! Finds what a cluster would say to manifests, by applying them to a control plane in memory.

mod document;
mod outcome;

pub use document::Document;
pub use outcome::{Finding, Identity, Origin, Outcome, Rule, Severity, Totals, Verdict};
