//! The file that tells the next start which generation it continues.
//!
//! It is in the store's directory, and is written before each upload. So a generation has revisions beyond this note
//! only if the directory was copied or set back, which is a fork. Without the note, a start begins a new lineage.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::{FileExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
};

use crate::names::Parent;

/// What a store has in common with a generation.
#[derive(Clone, Copy)]
pub(crate) struct Position {
    pub(crate) parent: Parent,
    /// Whether the store was restored from the generation, and has not written it.
    pub(crate) is_restored: bool,
}

pub(crate) fn path(data_dir: &Path) -> PathBuf {
    data_dir.join("store/backup-position")
}

impl Position {
    pub(crate) fn load(data_dir: &Path) -> io::Result<Option<Self>> {
        let text = match fs::read_to_string(path(data_dir)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            read => read?,
        };
        let (how, parent) = text.trim_end().split_once(' ').unwrap_or_default();
        let parent = Parent::parse(parent).ok_or_else(|| io::Error::other("it is damaged"))?;
        Ok(Some(Position { parent, is_restored: how != "wrote" }))
    }

    /// Overwrites a part of one sector, which is atomic and works on a full disk.
    pub(crate) fn save(self, data_dir: &Path) -> io::Result<()> {
        let line = format!("{} {}", if self.is_restored { "restored" } else { "wrote" }, self.parent);
        let file = File::options().write(true).create(true).truncate(false).mode(0o600).open(path(data_dir))?;
        let bytes = format!("{line:127}\n");
        file.write_all_at(bytes.as_bytes(), 0)?;
        if file.metadata()?.len() > bytes.len() as u64 {
            file.set_len(bytes.len() as u64)?;
        }
        file.sync_data()
    }
}
