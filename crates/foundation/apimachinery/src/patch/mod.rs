//! Patches: JSON Patch, JSON Merge Patch, Strategic Merge Patch, server-side apply.
//!
//! All functions are pure: they take a document and a patch, and return a patched document that shares the unchanged
//! parts. The caller decodes the request and checks the result (unknown fields, validation).

mod budget;
mod gofmt;
mod operations;
mod status;
#[cfg(test)]
mod testing;

pub mod apply;
pub mod json_patch;
pub mod merge;
pub mod strategic;
pub mod text;

pub use gofmt::go_format;
pub use operations::json_patch_findings;

use crate::go_text::quote;

/// A patch error, classified by the Status that upstream returns.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PatchError {
    /// 400 `BadRequest` with this message.
    #[error("{0}")]
    BadRequest(String),
    /// 422 `Invalid` with a generic message and empty details, since upstream hides the cause. The string is for logs.
    #[error("{0}")]
    Unprocessable(String),
    /// 413 `RequestEntityTooLarge`; the message is the text after `Request entity too large: `.
    #[error("{0}")]
    TooLarge(String),
    /// 422 `Invalid` for the field `patch`, without a kind or name.
    #[error("patch: Invalid value: {}: {detail}", quote(.value))]
    Invalid {
        /// The patch as it is shown to the client.
        value: String,
        /// The error detail.
        detail: String,
    },
    /// 500 with this message and no reason: upstream's response to many malformed strategic merge patches.
    #[error("{0}")]
    Internal(String),
}

#[cfg(test)]
impl PatchError {
    /// Returns the HTTP status code.
    pub(crate) fn code(&self) -> u16 {
        match self {
            PatchError::BadRequest(_) => 400,
            PatchError::TooLarge(_) => 413,
            PatchError::Unprocessable(_) | PatchError::Invalid { .. } => 422,
            PatchError::Internal(_) => 500,
        }
    }
}
