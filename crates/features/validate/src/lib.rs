//! Finds what a cluster would say to manifests, by applying them to a control plane in memory.

mod boundary;
mod catalogue;
mod check;
mod cluster_flags;
mod document;
mod earlier;
pub mod engine;
mod error;
mod export;
mod git;
pub mod input;
mod kustomization;
mod outcome;
pub mod output;
mod program;
mod render;
mod revise;
mod sandbox;
mod settings;
mod threads;
mod variables;

pub use boundary::check_links;
pub use catalogue::Catalogue;
pub use check::{Plan, Starting, check};
pub use cluster_flags::{ClusterFlag, cluster_flags};
pub use document::{ApplyMode, Document};
pub use error::CheckError;
pub use export::export_context;
pub use outcome::{Finding, Identity, Origin, Outcome, Rule, Severity, Totals, Verdict};
pub use settings::{Settings, SettingsSource};
