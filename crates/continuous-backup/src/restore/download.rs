//! Downloads and verifies one chain, and then applies its segments to its base.

use std::{
    fmt,
    fs::{self, File},
    io::{self, BufReader, Seek as _, Write as _},
    os::unix::fs::FileExt as _,
    path::Path,
    thread,
};

use anyhow::{Context as _, Result, anyhow, bail};
use storage::embedded::{self, LogVisitor};

use super::{Fetched, Observer};
use crate::{
    catalog::Chain,
    destination::Destination,
    encryption::Identities,
    file::private_directory,
    names::{Base, Hash, Moment, Name, Parent, Segment},
    segment::Decoder,
    time::Time,
};

/// The number of segments that are downloaded at a time.
const CONCURRENCY: usize = 16;
/// The largest segment that is read, in bytes. A server's are less than half of it.
const MAX_SEGMENT: u64 = 32 << 20;

/// A fault of the chain itself, as opposed to one of the network, the keys or this machine.
#[derive(Debug)]
pub(super) struct Damage {
    pub(super) what: String,
    /// The last time that the chain has without it.
    pub(super) intact_to: Option<Time>,
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.what)
    }
}

impl std::error::Error for Damage {}

/// Makes the backup file of a time that the chain spans, or of its end. The error may be a [`Damage`].
pub(super) fn fetch(
    destination: &(dyn Destination + 'static),
    identities: &Identities,
    chain: &Chain,
    at: Option<Time>,
    observe: Observer<'_>,
) -> Result<Fetched> {
    let missing = |intact_to| Damage { what: chain.missing().unwrap_or_default(), intact_to };
    let (base, size) = chain.base.ok_or_else(|| missing(None))?;
    let dir = private_directory()?;
    let [original, snapshot, file] = ["base.tar", "store.snapshot", "backup.tar"].map(|name| dir.path().join(name));
    let (spool, last) = (tempfile::tempfile()?, Name::Base(chain.id, base));
    let mut download = Download { destination, identities, chain, spool, spooled: Vec::new(), last, end: base.moment };

    observe("downloading the base", 0)?;
    download.base(base, size, &original)?;
    let (mut reached, is_short) = (base.moment.time, |reached: Time| at.is_none_or(|at| reached < at));
    let is_needed = |(segment, _): &(Segment, u64)| is_short(std::mem::replace(&mut reached, segment.moment.time));
    for batch in chain.unbroken().take_while(is_needed).collect::<Vec<_>>().chunks(CONCURRENCY) {
        observe("downloading segments", batch.iter().map(|(_, size)| size).sum())?;
        download.segments(batch)?;
    }
    if is_short(download.end.time) && chain.missing().is_some() {
        bail!(missing(Some(download.end.time)));
    }

    observe("applying the writes", 0)?;
    let (time, mut out) = (at.unwrap_or(download.end.time), File::create(&snapshot)?);
    let revision = match time < base.moment.time {
        true => embedded::roll_back(&original, time.0, &mut out)?,
        false => embedded::roll_forward(&original, &|visit| download.replay(time, visit), &mut out)?,
    };
    backup::replace_snapshot(&original, &snapshot, time.timestamp(), &mut File::create(&file)?)?;
    [original, snapshot].iter().try_for_each(fs::remove_file)?;
    // The rest of a commit that was uploaded in part is no fork.
    let moment = if at.is_some() { Moment { revision, time } } else { download.end };
    Ok(Fetched { file, parent: Parent { generation: chain.id.generation, moment }, warnings: Vec::new(), _dir: dir })
}

struct Download<'a> {
    destination: &'a (dyn Destination + 'static),
    identities: &'a Identities,
    chain: &'a Chain,
    /// The decrypted segments, one after the other, and for each its size and the object before it.
    spool: File,
    spooled: Vec<(usize, Name)>,
    /// The last object so far.
    last: Name,
    end: Moment,
}

impl Download<'_> {
    fn base(&self, base: Base, size: u64, path: &Path) -> Result<()> {
        let (name, mut encrypted) = (Name::Base(self.chain.id, base), tempfile::tempfile()?);
        check(&name, self.destination.download(&name.to_string(), size, &mut encrypted)?, base.hash, None)?;
        encrypted.rewind()?;
        let decrypted = self.identities.decrypt(&mut BufReader::new(encrypted), &mut File::create(path)?);
        decrypted.context("cannot decrypt the base")
    }

    fn segments(&mut self, batch: &[(Segment, u64)]) -> Result<()> {
        let (destination, chain) = (self.destination, self.chain.id);
        let get = |(segment, size): (Segment, u64)| {
            let (name, mut encrypted) = (Name::Segment(chain, segment), Vec::new());
            let hash = destination.download(&name.to_string(), size.min(MAX_SEGMENT), &mut encrypted)?;
            anyhow::Ok((segment, name, hash, encrypted))
        };
        let downloads: Vec<_> = thread::scope(|scope| {
            let threads: Vec<_> = batch.iter().map(|segment| scope.spawn(move || get(*segment))).collect();
            threads.into_iter().map(|thread| thread.join()).collect()
        });
        for download in downloads {
            let (segment, name, hash, encrypted) = download.map_err(|_| anyhow!("a download panicked"))??;
            let (intact_to, mut content) = (Some(self.end.time), Vec::new());
            check(&name, hash, segment.hash, intact_to)?;
            let decrypted = self.identities.decrypt(&mut &encrypted[..], &mut content);
            let linked = decrypted.and_then(|()| Ok(Decoder::new(&content, &self.last).map(drop)?));
            linked.map_err(|why| Damage { what: format!("{name} is invalid: {why}"), intact_to })?;
            self.spool.write_all(&content).context("cannot write a temporary file")?;
            self.spooled.push((content.len(), self.last));
            (self.last, self.end) = (name, segment.moment);
        }
        Ok(())
    }

    /// Passes on the writes up to a time.
    fn replay(&self, until: Time, visit: LogVisitor<'_>) -> Result<(), storage::Error> {
        let (mut offset, mut content) = (0, Vec::new());
        for (size, previous) in &self.spooled {
            let invalid = |error: io::Error| storage::Error::Corrupt(format!("the segment after {previous}: {error}"));
            content.resize(*size, 0);
            self.spool.read_exact_at(&mut content, offset).map_err(invalid)?;
            offset += *size as u64;
            let mut decoder = Decoder::new(&content, previous).map_err(invalid)?;
            while let Some(entry) = decoder.next_entry().map_err(invalid)? {
                if entry.time > until.0 {
                    return Ok(());
                }
                visit(entry)?;
            }
        }
        Ok(())
    }
}

fn check(name: &Name, found: Option<Hash>, expected: Hash, intact_to: Option<Time>) -> Result<(), Damage> {
    match found {
        Some(hash) if hash == expected => Ok(()),
        Some(_) => Err(Damage { what: format!("{name} is damaged"), intact_to }),
        None => Err(Damage { what: format!("{name} is missing"), intact_to }),
    }
}
