//! Turns a moment of a continuous backup into a backup file, which is then restored like any other.

pub(crate) mod choice;
mod download;
mod later;
pub(crate) mod listing;
mod older;

use std::{io, path::Path};

use anyhow::{Context as _, Error, Result, anyhow};
use backup::ScratchFile;
use platform::owner::Owner;

pub use self::later::{BranchOrder, OtherBranch};
use self::{
    choice::{Choice, Target},
    download::{Damage, Download},
};
use crate::{
    catalog::Catalog,
    destination::{self, Destination},
    encryption::Identities,
    names::{Base, GenerationId, Parent},
    position::{self, Origin, Position},
    time::Time,
};

/// Receives the current phase and the bytes processed since the last call.
type Observer<'a> = &'a mut dyn FnMut(&'static str, u64) -> io::Result<()>;

/// A continuous backup, as it was listed. Nothing here writes to it, and all of it blocks.
pub struct Remote {
    url: String,
    destination: Box<dyn Destination>,
    catalog: Catalog,
    /// The generation that is fetched if none is named.
    own: Option<GenerationId>,
    keeps_history: bool,
}

/// A backup file that no directory has.
pub struct Fetched {
    file: ScratchFile,
    parent: Parent,
    base: Option<Base>,
    /// Kept for older chains, since their files may be pipes.
    identities: Identities,
    warnings: Vec<String>,
    url: String,
}

impl Remote {
    /// Lists a destination. Fails if it has no backup.
    pub fn open(url: &str) -> Result<Self> {
        let destination = destination::open(url)?;
        let catalog = Catalog::of_backup(&*destination, url)?;
        Ok(Remote { url: url.to_owned(), destination, catalog, own: None, keeps_history: false })
    }

    /// Makes `Remote::generation_of` the default. Unlike a named generation, it is not followed through later
    /// restarts, whose writes this store has never had.
    pub fn for_store(self, data_dir: &Path) -> Self {
        Remote { own: self.generation_of(data_dir).as_deref().and_then(GenerationId::parse), ..self }
    }

    /// Makes a fetched file keep its chain's writes, as a history to search. No store can start from such a file.
    pub fn with_history(self) -> Self {
        Remote { keeps_history: true, ..self }
    }

    /// Returns the newest generation that has a chain of the store in a data directory, or of what it came from.
    pub(crate) fn generation_of(&self, data_dir: &Path) -> Option<String> {
        let parent = Position::load(data_dir, &self.url).ok()??.parent?;
        self.catalog.lineage(parent.generation).find(|(_, it)| it.end().is_some()).map(|(id, _)| id.to_string())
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
        let at = at.map(Time::parse).transpose().context("--at")?;
        self.fetch_target(identities, generation, at.map_or(Target::Newest, Target::Time), observe)
    }

    /// Like [`Remote::fetch`], for the state at a resourceVersion.
    pub fn fetch_revision(
        &self,
        identities: &[String],
        generation: Option<&str>,
        revision: u64,
        observe: Observer<'_>,
    ) -> Result<Fetched> {
        self.fetch_target(identities, generation, Target::Revision(revision), observe)
    }

    fn fetch_target(
        &self,
        identities: &[String],
        generation: Option<&str>,
        target: Target,
        observe: Observer<'_>,
    ) -> Result<Fetched> {
        let (catalog, identities) = (&self.catalog, Identities::read(identities)?);
        let choice = match generation {
            Some(name) => choice::choose_named(catalog, name, target)?,
            None => choice::choose(catalog, self.own, target)?,
        };
        let download = Download {
            destination: &*self.destination,
            identities: &identities,
            catalog,
            timeline: &choice.timeline,
            keeps_history: self.keeps_history,
        };
        if choice.is_ambiguous
            && let Target::Time(time) = target
        {
            let moments: Vec<_> = choice.spans.iter().map(|span| download.moment_at(span, time)).collect();
            let refusal = choice::ambiguous(time, &moments);
            let Some(other) = choice::unrelated_at(catalog, choice.head, time) else { return Err(refusal) };
            anyhow::bail!("{refusal}. Another store has that time too: --generation={}", catalog.describe(other));
        }
        let mut damages = Vec::<Damage>::new();
        for span in &choice.spans {
            match download.fetch(span, choice.target, observe) {
                Ok((file, moment)) => {
                    let parent = Parent { generation: span.chain.id.generation, moment };
                    let mut warnings = choice.warnings.clone();
                    warnings.extend(damages.iter().map(|what| format!("{what}; another chain had the same state")));
                    if generation.is_none() && self.own.is_none() {
                        warnings.extend(self.takeover(parent.generation));
                    }
                    return Ok(Fetched {
                        file,
                        parent,
                        base: span.chain.root,
                        identities,
                        warnings,
                        url: self.url.clone(),
                    });
                }
                Err(error) => damages.push(error.downcast()?),
            }
        }
        Err(self.loss(&choice, &damages))
    }

    /// Says which store a restored one has replaced. That one cannot object while it is stopped.
    fn takeover(&self, id: GenerationId) -> Option<String> {
        let (original, _) =
            self.catalog.lineage(id).find(|(other, it)| other.store != id.store && it.end().is_some())?;
        Some(format!(
            "this is the state of a restored store, {}. If that was only a drill, pass --generation={}",
            self.catalog.describe(id),
            self.catalog.describe(original)
        ))
    }

    /// Returns the refusal of a moment whose chains are all damaged.
    fn loss(&self, choice: &Choice<'_>, damages: &[Damage]) -> Error {
        // A chain that the damaged one continues may have the very same fault.
        let fallback = choice.fallback(|span| choice.spans.iter().all(|tried| tried.chain.root != span.chain.root));
        let good = damages.iter().filter_map(|damage| damage.intact_to).chain(fallback).max();
        let mut faults: Vec<_> = damages.iter().map(|damage| damage.what.as_str()).collect();
        faults.dedup();
        let faults = faults.join(", and ");
        let may_pass = damages.iter().any(|damage| damage.may_pass);
        let Some(good) = good else {
            let advice = if may_pass { "try again, or see --list" } else { "see --list" };
            return anyhow!("{faults}. No earlier moment can be restored; {advice}");
        };
        let branch = if self.catalog.heads() == [choice.head] {
            String::new()
        } else {
            format!("--generation={} ", choice.head)
        };
        let flags = format!("{branch}{}", choice.timeline.flag(good));
        if may_pass {
            return anyhow!("{faults}. Try again, or restore the last moment before it: pass {flags}");
        }
        let end = match choice.target {
            Target::Newest => choice.spans[0].end.time.to_string(),
            Target::Time(time) => time.to_string(),
            Target::Revision(revision) => format!("revision {revision}"),
        };
        anyhow!(
            "{faults}. The writes after {} up to {end} are lost. To restore the last good moment, pass {flags}",
            good.time
        )
    }
}

impl Fetched {
    /// Returns the backup file, which lasts as long as this value.
    pub fn file(&self) -> &Path {
        self.file.path()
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
        let saved =
            Position::after(self.parent, Origin::Restored, &self.url).write(data_dir).and_then(|file| file.sync_data());
        let given = saved.and_then(|()| Owner::of(data_dir).map_or(Ok(()), |owner| owner.give_entry(&path)));
        given.with_context(|| format!("cannot write {}", path.display()))
    }
}
