//! The plugins ValidatingAdmissionPolicy and MutatingAdmissionPolicy.

pub(crate) mod metrics;
pub(crate) mod mutating;
mod patch;
pub(crate) mod validating;
