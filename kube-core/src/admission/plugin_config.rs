//! Errors of admission plugin configurations.

use apimachinery::meta::{GoDuration, field_error::FieldError};
use outbound::KubeconfigError;

/// An invalid plugin configuration. Messages match upstream's where an equivalent exists.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum PluginConfigError {
    /// The configuration has the wrong kind.
    #[error("{api_version} {kind} is no {expected}")]
    OtherKind {
        /// The declared API version.
        api_version: String,
        /// The declared kind.
        kind: String,
        /// The expected kind.
        expected: &'static str,
    },
    /// A member has the wrong type.
    #[error("{member} is no {expected}")]
    Type {
        /// The member's path.
        member: String,
        /// The expected type.
        expected: &'static str,
    },
    /// A member or one of its nested values has the wrong type.
    #[error("{member}: must be {expected}")]
    Shape {
        /// The member's path.
        member: &'static str,
        /// The expected shape.
        expected: &'static str,
    },
    /// Field validation errors.
    #[error("{}", super::aggregated(.0.iter().map(ToString::to_string).collect()))]
    Invalid(Vec<FieldError>),
    /// A duration is out of range.
    #[error("valid value is between {min} and {max}, got {found}")]
    Duration {
        /// The minimum allowed.
        min: GoDuration,
        /// The maximum allowed.
        max: GoDuration,
        /// The configured value.
        found: GoDuration,
    },
    /// The referenced kubeconfig file is invalid.
    #[error(transparent)]
    Kubeconfig(#[from] KubeconfigError),
}
