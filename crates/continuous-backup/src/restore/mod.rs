//! Turns a moment of a continuous backup into a backup file, which is then restored like any other.

mod choice;
mod download;
mod listing;
#[cfg(test)]
mod tests;

use std::{
    io,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, bail, ensure};
use configuration::owner::Owner;
use tempfile::TempDir;

use self::{choice::Choice, download::Damage};
use crate::{
    catalog::Catalog,
    destination::{self, Destination},
    encryption::Identities,
    names::{FORMAT, GenerationId, Parent},
    position::{self, Position},
    time::Time,
};

/// Receives the current phase and the bytes processed since the last call.
type Observer<'a> = &'a mut dyn FnMut(&'static str, u64) -> io::Result<()>;

/// A continuous backup, as it was listed. Nothing here writes to it, and all of it blocks.
pub struct Remote {
    destination: Box<dyn Destination>,
    catalog: Catalog,
}

/// A backup file in a private temporary directory.
pub struct Fetched {
    file: PathBuf,
    parent: Parent,
    warnings: Vec<String>,
    _dir: TempDir,
}

impl Remote {
    /// Lists a destination. Fails if it has no backup.
    pub fn open(url: &str) -> Result<Self> {
        let destination = destination::open(url)?;
        let catalog = Catalog::read(&*destination, "").with_context(|| url.to_owned())?;
        let format = catalog.format;
        ensure!(
            format <= FORMAT,
            "a newer version wrote to {url} (format {format}, this version reads up to {FORMAT}); upgrade kube-apiserver"
        );
        ensure!(!catalog.heads().is_empty(), "{url} holds no backup; pass the server's --backup-url");
        Ok(Remote { destination, catalog })
    }

    /// Describes the generations, their sizes, and the times that can be restored.
    pub fn describe(&self) -> Vec<String> {
        listing::lines(&self.catalog)
    }

    /// Fetches the state `at` a time, or the newest, with the keys in the files `identities`. It never settles for
    /// another moment: the error then names the loss, and the flags for the last good one.
    pub fn fetch(
        &self,
        identities: &[String],
        generation: Option<&str>,
        at: Option<&str>,
        observe: Observer<'_>,
    ) -> Result<Fetched> {
        let identities = Identities::read(identities)?;
        let at = at.map(Time::parse).transpose().context("--at")?;
        let known = |text| GenerationId::parse(text).filter(|id| self.catalog.generations.contains_key(id));
        let generation = generation.map(|text| known(text).context("--generation: there is no such one; see --list"));
        let Choice { head, at, time, chains, mut fallback, mut warnings } =
            choice::choose(&self.catalog, generation.transpose()?, at)?;
        let mut damages = Vec::new();
        for chain in chains {
            match download::fetch(&*self.destination, &identities, chain, at, observe) {
                Ok(fetched) => {
                    warnings.extend(damages.iter().map(|what| format!("{what}; another chain had the same state")));
                    return Ok(Fetched { warnings, ..fetched });
                }
                Err(error) => {
                    let Damage { what, intact_to } = error.downcast()?;
                    fallback = fallback.max(intact_to);
                    damages.push(what);
                }
            }
        }
        let damages = damages.join(", and ");
        let Some(good) = fallback else { bail!("{damages}. No earlier moment can be restored; see --list") };
        let fork = if self.catalog.heads() == [head] { String::new() } else { format!("--generation={head} ") };
        bail!(
            "{damages}. The writes after {good} up to {time} are lost. To restore the last good moment, pass \
             {fork}--at={good}"
        )
    }
}

impl Fetched {
    /// Returns the backup file, which lasts as long as this value.
    pub fn file(&self) -> &Path {
        &self.file
    }

    /// Says which moment it has.
    pub fn describe(&self) -> String {
        format!("generation {} as of {}", self.parent.generation, self.parent.moment.time)
    }

    /// Returns what an operator must know about it.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// Notes in the restored data directory where it comes from, so that its backups continue these.
    pub fn note_origin(&self, data_dir: &Path) -> Result<()> {
        let path = position::path(data_dir);
        let saved = Position { parent: self.parent, is_restored: true }.save(data_dir);
        let given = saved.and_then(|()| Owner::of(data_dir).map_or(Ok(()), |owner| owner.give_entry(&path)));
        given.with_context(|| format!("cannot write {}", path.display()))
    }
}
