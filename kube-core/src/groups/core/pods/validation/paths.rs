//! Validates file paths in volumes and containers.

use crate::validation::{Errors, Field};

/// Validates that a path is relative and has no `..` component.
pub(super) fn descending(path: &Field<'_>, errors: &mut Errors) {
    if path.text().starts_with('/') {
        path.invalid("must be a relative path", errors);
    }
    no_backsteps(path, errors);
}

/// Validates that a path has no `..` component.
pub(super) fn no_backsteps(path: &Field<'_>, errors: &mut Errors) {
    if climbs(path.text()) {
        path.invalid("must not contain '..'", errors);
    }
}

/// Returns whether a path has a `..` component.
pub(super) fn climbs(path: &str) -> bool {
    path.split('/').any(|step| step == "..")
}

/// Validates that a path is relative, has no `..` component, and does not start with a name reserved by volume plugins.
pub(super) fn local(path: &Field<'_>, errors: &mut Errors) {
    descending(path, errors);
    if is_reserved(path.text()) {
        path.invalid("must not start with '..'", errors);
    }
}

fn is_reserved(path: &str) -> bool {
    path.starts_with("..") && !path.starts_with("../")
}

/// Returns whether the path passes [`local`].
pub(super) fn is_local(path: &str) -> bool {
    !path.starts_with('/') && !climbs(path) && !is_reserved(path)
}
