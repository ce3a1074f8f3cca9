//! Configuration of what the server does about changes of CRDs.

use flags::Parsed;

/// The settings for custom resources.
#[derive(Clone, Debug)]
pub struct CustomResources {
    /// `--crd-change-warnings`.
    pub warns_of_changes: bool,
    /// `--protect-custom-resources`.
    pub protects_all: bool,
    /// `--migrate-custom-resources`.
    pub migrates: bool,
}

impl CustomResources {
    pub(crate) fn from_flags(flags: &Parsed) -> Self {
        Self {
            warns_of_changes: flags.bool("crd-change-warnings"),
            protects_all: flags.bool("protect-custom-resources"),
            migrates: flags.bool("migrate-custom-resources"),
        }
    }
}
