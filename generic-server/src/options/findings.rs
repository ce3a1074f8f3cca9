//! Collects the mistakes in the values of flags, so that a program can report them together.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use apimachinery::config::redact_urls;
use flags::Parsed;

use super::OptionsError;
use crate::{config_files::plain_io_error, transport::CertificateFiles};

/// The errors and warnings so far. Its readers return a stand-in for an invalid value.
#[derive(Debug, Default)]
pub struct Findings {
    pub(super) errors: Vec<OptionsError>,
    /// The warnings, for when logging has started.
    pub warnings: Vec<String>,
    /// Off for a library server, whose program may write the files between parsing and starting.
    checks_files: bool,
}

impl Findings {
    /// Returns findings to which a named file that cannot be opened is an error.
    pub fn checking_files() -> Self {
        Findings { checks_files: true, ..Findings::default() }
    }

    /// Returns the messages of the errors, in order.
    pub fn into_messages(self) -> Vec<String> {
        self.errors.iter().map(|error| redact_urls(&error.to_string())).collect()
    }

    /// Adds an error.
    pub fn error(&mut self, message: impl Into<String>) {
        self.errors.push(OptionsError::Value(redact_urls(&message.into())));
    }

    /// Adds a warning.
    pub fn warn(&mut self, message: impl Into<String>) {
        self.warnings.push(redact_urls(&message.into()));
    }

    /// Reads a non-negative duration.
    pub fn duration(&mut self, flags: &Parsed, name: &'static str) -> Duration {
        flags.duration(name).to_std().unwrap_or_else(|| self.negative(name))
    }

    /// Reads a non-negative integer.
    pub fn count(&mut self, flags: &Parsed, name: &'static str) -> u64 {
        u64::try_from(flags.int(name)).unwrap_or_else(|_| self.negative(name))
    }

    fn negative<T: Default>(&mut self, flag: &'static str) -> T {
        self.errors.push(OptionsError::Invalid { flag, rule: "can not be negative value" });
        T::default()
    }

    /// Reads an optional path to a file.
    pub fn file(&mut self, flags: &Parsed, name: &str) -> Option<PathBuf> {
        let path = PathBuf::from(Some(flags.text(name)).filter(|text| !text.is_empty())?);
        self.check_file(name, &path);
        Some(path)
    }

    /// Checks that a flag's file can be opened.
    pub fn check_file(&mut self, name: &str, path: &Path) {
        if !self.checks_files {
            return;
        }
        if let Err(error) = std::fs::File::open(path) {
            self.error(format!("--{name}: {}: {}", path.display(), plain_io_error(&error)));
        } else if path.is_dir() {
            self.error(format!("--{name}: {}: Is a directory", path.display()));
        }
    }

    /// Reads two file flags that must be set together.
    pub fn pair(&mut self, flags: &Parsed, certificate: &str, key: &str) -> Option<CertificateFiles> {
        match (self.file(flags, certificate), self.file(flags, key)) {
            (Some(certificate), Some(key)) => Some(CertificateFiles { certificate, key }),
            (None, None) => None,
            _ => {
                self.error(format!("--{certificate} and --{key} must be given together"));
                None
            }
        }
    }
}
