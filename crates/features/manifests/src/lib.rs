//! Applies manifests to the server that it runs in.
//!
//! [`Client`] applies one object through the pipeline, for `--manifests-dir` and for a test's control plane.
//! [`ManifestsDir`] follows a directory: `contents` reads it as `validate` does, and `applier` works off what changed.

mod applier;
mod client;
mod contents;
mod directory;
mod kustomizations;
mod obstacles;
mod ownership;

pub use client::{Client, STOPPED};
pub use directory::{ManifestsDir, OpenError, Problems};
