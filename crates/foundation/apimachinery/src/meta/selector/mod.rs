//! Label and field selectors: string syntax, the JSON form of label selectors, and fast matching.

mod field;
mod json;
mod label;
mod parse;

pub use field::{FieldSelector, Term};
pub use json::{LabelSelectorRules, validate_label_selector, validate_labels};
pub use label::{LabelSelector, Operator, Requirement};

/// A selector parse error, with upstream's message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct SelectorError(pub String);
