//! Searches older backups for what was already lost when the newest was taken.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::File,
    ops::ControlFlow,
};

use anyhow::{Error, Result};
use pki::RootKey;
use storage::{
    Revision,
    embedded::{self, MissingValues},
};

use crate::{
    Observer, ScratchFile,
    archive::{self, Contents},
    keys::KeyPair,
};

/// An earlier state of the store under repair, which is fetched only if it may help.
pub trait OlderBackup {
    /// Returns its last revision.
    fn revision(&self) -> Revision;

    /// Returns a number that is the same for backups with the same root keys.
    fn keys(&self) -> u32;

    /// Returns it as a backup file. Blocks.
    fn fetch(&self, observe: Observer<'_>) -> Result<ScratchFile>;
}

pub(super) struct Search<'a> {
    /// The most promising first.
    pub(super) backups: &'a [&'a dyn OlderBackup],
    pub(super) observe: Observer<'a>,
    /// The report's lines on unreadable backups that may have something which is still missing.
    pub(super) unread: BTreeSet<String>,
}

impl Search<'_> {
    pub(super) fn values(&mut self, missing: &mut MissingValues) {
        let mut failures = Vec::new();
        for backup in self.backups {
            if missing.since().is_some_and(|since| since <= backup.revision())
                && let Err(error) = self.offer(*backup, missing)
            {
                failures.push(error);
            }
        }
        if missing.since().is_some() {
            self.report(failures);
        }
    }

    fn offer(&mut self, backup: &dyn OlderBackup, missing: &mut MissingValues) -> Result<()> {
        let (file, contents) = self.read(backup)?;
        embedded::salvage_snapshot(file.path(), contents.snapshot, &mut |stored| {
            missing.offer(stored);
            ControlFlow::Continue(())
        })?;
        Ok(())
    }

    /// Returns the files of a backup that has the key with this fingerprint.
    pub(super) fn key(&mut self, key: &'static RootKey, fingerprint: &str) -> Option<BTreeMap<String, Vec<u8>>> {
        let (mut seen, mut failures) = (BTreeSet::new(), Vec::new());
        for backup in self.backups {
            if seen.contains(&backup.keys()) {
                continue;
            }
            match self.read(*backup) {
                Ok((_, Contents { files, .. })) => {
                    if KeyPair::of(key, &files).private.fingerprint() == Some(fingerprint) {
                        return Some(files);
                    }
                    seen.insert(backup.keys());
                }
                Err(error) => failures.push(error),
            }
        }
        self.report(failures);
        None
    }

    fn read(&mut self, backup: &dyn OlderBackup) -> Result<(ScratchFile, Contents)> {
        (self.observe)("searching an older chain", 0)?;
        let file = backup.fetch(self.observe)?;
        let contents = archive::read(File::open(file.path())?, self.observe)?;
        Ok((file, contents))
    }

    fn report(&mut self, failures: Vec<Error>) {
        let line = |error| format!("Not searched: an older chain may have what is lost, but cannot be read: {error:#}");
        self.unread.extend(failures.into_iter().map(line));
    }
}
