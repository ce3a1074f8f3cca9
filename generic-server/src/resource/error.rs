//! Mistakes in the definition of a resource.

use apimachinery::meta::field_error::{FieldError, aggregate};

/// A mistake in a definition, which is found before the server opens anything.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[error("{resource}: {fault}")]
#[non_exhaustive]
pub struct DefinitionError {
    /// The resource, as `lamps.example.com`.
    pub resource: String,
    /// What is wrong with it.
    pub fault: DefinitionFault,
}

/// What is wrong with a definition.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum DefinitionFault {
    /// A name cannot appear in URLs or discovery.
    #[error("invalid {what} {name:?}: {reason}")]
    InvalidName {
        /// What is named: `group`, `version`, `kind`, `plural`, `short name`, `category` or `subresource`.
        what: &'static str,
        /// The name.
        name: String,
        /// The rule that it breaks.
        reason: String,
    },
    /// A name is used twice.
    #[error("the {what} {name:?} is already taken")]
    Duplicate {
        /// What is named.
        what: &'static str,
        /// The name.
        name: String,
    },
    /// The type does not serialize as a JSON object with named fields.
    #[error("the type {0} is not a struct with named fields")]
    NotAStruct(String),
    /// The type contains itself, which a structural schema cannot describe.
    #[error("the type {0} is recursive; give the recursive field `#[schemars(with = \"serde_json::Value\")]`")]
    Recursive(String),
    /// The type's schema would be refused in a CRD: for example, a default is invalid or a CEL rule does not compile.
    #[error("the schema of {name} is invalid: {}", aggregate(.errors).unwrap_or_default())]
    InvalidSchema {
        /// The type.
        name: String,
        /// The errors, with paths in the schema.
        errors: Vec<FieldError>,
    },
    /// The status subresource is enabled, but new objects would not fit the type, as they have no status.
    #[error("the status subresource needs a `status` field in {0} that is an Option or has `#[serde(default)]`")]
    NoOptionalStatus(String),
    /// A path names no field of a suitable type.
    #[error("{path:?} is not {expected} field")]
    InvalidPath {
        /// The path.
        path: String,
        /// The types that would do.
        expected: &'static str,
    },
    /// A CustomResourceDefinition is invalid, or is not that of the resource.
    #[error("in the CustomResourceDefinition, {0}")]
    InvalidCrd(String),
    /// A computed resource has something that only writes use.
    #[error("a computed resource cannot have {0}")]
    NotStored(&'static str),
    /// A resource has something that needs a function which its backend lacks.
    #[error("{what} needs a backend with {verbs}")]
    MissingVerb {
        /// What the resource has.
        what: &'static str,
        /// The functions that it needs.
        verbs: &'static str,
    },
}
