//! Temporary files for keys and objects in the clear, which not even a killed process leaves behind.

use std::{
    fs::File,
    os::fd::AsRawFd as _,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result};
use tempfile::{NamedTempFile, TempPath};

use super::cannot;

/// An empty file that is in no directory, and that this process can still open by a path.
///
/// That needs `/proc`. Without it, this is a private file that is removed on drop.
pub struct ScratchFile {
    path: PathBuf,
    _file: File,
    _name: Option<TempPath>,
}

impl ScratchFile {
    /// Creates one on the disk of `$TMPDIR`.
    pub fn new() -> Result<Self> {
        Self::new_in(&std::env::temp_dir()).context("set TMPDIR")
    }

    pub(super) fn new_in(dir: &Path) -> Result<Self> {
        let failed = cannot("create a temporary file in", dir);
        let file = tempfile::tempfile_in(dir).map_err(failed)?;
        let path = PathBuf::from(format!("/proc/self/fd/{}", file.as_raw_fd()));
        if File::options().read(true).write(true).open(&path).is_ok() {
            return Ok(ScratchFile { path, _file: file, _name: None });
        }
        let (file, name) = NamedTempFile::with_prefix_in("kube-apiserver-", dir).map_err(failed)?.into_parts();
        Ok(ScratchFile { path: name.to_path_buf(), _file: file, _name: Some(name) })
    }

    /// Returns a path that opens the file for as long as this value lasts. It cannot be renamed or removed.
    pub fn path(&self) -> &Path {
        &self.path
    }
}
