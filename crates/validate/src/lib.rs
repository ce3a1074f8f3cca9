//! Finds what a cluster would say to manifests, by applying them to a control plane in memory.

mod document;
pub mod engine;
pub mod input;
mod outcome;
pub mod output;

pub use document::Document;
pub use outcome::{Finding, Identity, Origin, Outcome, Rule, Severity, Totals, Verdict};
