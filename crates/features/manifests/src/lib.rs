//! Applies manifests to the server that it runs in.
//!
//! [`Client`] applies one object through the pipeline, for `--manifests-dir` and for a test's control plane.
//! [`ManifestsDir`] follows a directory: `contents` reads it as `validate` does, and `applier` works off what changed.
//! It leaves [`Marks`] in the store, by which `pruner` finds the objects whose manifests are gone.

mod applier;
mod client;
mod contents;
mod directory;
mod doubts;
mod keep_annotations;
mod key;
mod kustomizations;
mod marks;
mod obstacles;
mod ownership;
mod protected;
mod pruner;
mod summaries;

pub use client::{Client, STOPPED};
pub use directory::{ManifestsDir, OpenError, Problems};
pub use marks::Marks;
pub use pruner::Leftover;
