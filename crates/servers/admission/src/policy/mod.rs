//! The plugins ValidatingAdmissionPolicy and MutatingAdmissionPolicy.

pub(crate) mod metrics;
pub(crate) mod mutating;
pub(crate) mod validating;
