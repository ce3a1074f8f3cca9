//! Errors of admission manifests.

use std::{io, path::PathBuf};

use apimachinery::{
    Str,
    config::ConfigError,
    go_text::quote,
    meta::{field_error, field_error::FieldError},
};

use super::SUFFIX;

/// An error loading manifests. Displays upstream's message.
#[derive(Debug, thiserror::Error)]
#[error("failed to load static {of} manifests from {}: {fault}", quote(&.directory.to_string_lossy()))]
pub struct ManifestError {
    /// `policy` or `webhook`.
    pub of: &'static str,
    /// The manifest directory.
    pub directory: PathBuf,
    /// The first error found.
    pub fault: Box<ManifestFault>,
}

/// The cause of a manifest error.
#[derive(Debug, thiserror::Error)]
pub enum ManifestFault {
    /// An error reading the manifests.
    #[error("{0}")]
    Read(io::Error),
    /// Unexpected content on a document separator line.
    #[error("failed to split YAML documents in file {}: invalid Yaml document separator: {separator}", quote(.file))]
    Separator {
        /// The file.
        file: String,
        /// The unexpected content.
        separator: String,
    },
    /// An invalid document, or an invalid object in one.
    #[error("error loading {file}: {fault}")]
    Object {
        /// The file.
        file: String,
        /// The error.
        fault: ObjectFault,
    },
    /// A binding to a policy that no file defines.
    #[error(
        "binding {} references policy {} which does not exist in the manifest directory",
        quote(.binding),
        quote(.policy)
    )]
    NoPolicy {
        /// The binding.
        binding: String,
        /// The policy.
        policy: String,
    },
}

/// An error in one object of a manifest.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum ObjectFault {
    /// A decoding error.
    #[error(transparent)]
    Form(#[from] ConfigError),
    /// An error in a list item.
    #[error("failed to decode list item: {0}")]
    Item(Box<ObjectFault>),
    /// A known but unsupported type, by its Go name.
    #[error("unsupported resource type *{0}")]
    Unsupported(String),
    /// An object with invalid fields.
    #[error("{kind} {}: {}", quote(.name), field_error::aggregate(.errors).unwrap_or_default())]
    Invalid {
        /// Its kind.
        kind: Str,
        /// Its name.
        name: String,
        /// The validation errors.
        errors: Vec<FieldError>,
    },
    /// An object without a name.
    #[error("resource in file {} must have a name", quote(.file))]
    NoName {
        /// Its file.
        file: String,
    },
    /// A name without the suffix required in manifests.
    #[error("{} in file {} must have a name ending with {SUFFIX:?}", quote(.name), quote(.file))]
    NameSuffix {
        /// Its name.
        name: String,
        /// Its file.
        file: String,
    },
    /// A name already used by another object of the same kind.
    #[error("duplicate name {} found in file {} (previously seen in {})", quote(.name), quote(.file), quote(.before))]
    Duplicate {
        /// Its name.
        name: String,
        /// Its file.
        file: String,
        /// The other object's file.
        before: String,
    },
    /// A policy with parameters, which would depend on cluster state.
    #[error("{kind} {}: spec.paramKind is not supported for static manifests", quote(.name))]
    ParamKind {
        /// Its kind.
        kind: Str,
        /// Its name.
        name: String,
    },
    /// A binding with parameters, which would depend on cluster state.
    #[error("binding {}: spec.paramRef is not supported for static manifests", quote(.0))]
    ParamRef(String),
    /// A binding without a policy name.
    #[error("binding {} must reference a policy (spec.policyName)", quote(.0))]
    NoPolicyName(String),
    /// A binding whose policy name lacks the manifest suffix.
    #[error("binding {}: spec.policyName {} must end with {SUFFIX:?}", quote(.binding), quote(.policy))]
    PolicySuffix {
        /// The binding.
        binding: String,
        /// The policy.
        policy: String,
    },
    /// A webhook that cannot be located without cluster state.
    #[error("webhook {} in {} (file {}): {fault}", quote(.webhook), quote(.configuration), quote(.file))]
    Client {
        /// The webhook.
        webhook: String,
        /// Its configuration.
        configuration: String,
        /// Its file.
        file: String,
        /// The reason.
        fault: ClientFault,
    },
}

/// The reason a webhook's address cannot be resolved without cluster state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ClientFault {
    /// A service reference.
    #[error("clientConfig.service is not supported for static manifests; use clientConfig.url instead")]
    Service,
    /// A missing URL.
    #[error("clientConfig.url is required for static manifests")]
    NoUrl,
}
