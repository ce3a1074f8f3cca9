//! CustomResourceDefinition objects: their row, strategy, validation and accessors.

mod conditions;
mod crd_lister;
mod row;
mod strategy;
mod upgrade;
mod validate;
mod view;

pub(crate) use conditions::{
    API_APPROVED, Condition, ESTABLISHED, NAMES_ACCEPTED, TERMINATING, condition, is_true, set_condition,
};
pub(crate) use crd_lister::CrdLister;
pub use row::row;
pub(crate) use validate::{Approval, approval_of, approval_problem};
pub(crate) use view::{Definition, Names, Version, storage_hash};

/// The finalizer of a CRD whose objects have not been cleaned up yet.
pub(crate) const CLEANUP: &str = "customresourcecleanup.apiextensions.k8s.io";
