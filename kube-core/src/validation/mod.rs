//! Building blocks for per-kind validation.
//!
//! A rule is a function of a [`Field`] (a value and its path) and [`Errors`] (the errors so far). Rules run on the
//! defaulted storage version, after metadata validation. Clients see errors in the order they are found, which matches
//! upstream. Traversal does not allocate; strings are built only for errors.

mod addresses;
mod conditions;
mod errors;
mod field;
mod metadata;
mod rules;

pub(crate) mod declared;
mod go_format;
mod quantities;
mod selector;

pub(crate) use apimachinery::value::{Content, Seen, repeated};
pub(crate) use errors::Errors;
pub(crate) use field::Field;
pub(crate) use go_format::{Go, Member, not_an_int64, shown, shown_of, shown_selector};
pub(crate) use metadata::metadata_revalidation;
pub(crate) use quantities::{
    amount, container_resource_name, is_extended_resource, is_huge_pages, is_native, is_quota_resource,
    may_be_overcommitted, quota_resource_name, resource_amount, resource_name,
};
pub(crate) use selector::{MISMATCH, selects};
