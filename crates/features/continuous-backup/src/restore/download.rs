//! Downloads and verifies the objects that a moment needs, and then applies the segments to the base.

use std::{
    fmt,
    fs::File,
    io::{self, BufReader, Seek as _, Write},
    os::unix::fs::FileExt as _,
    thread,
};

use anyhow::{Context as _, Result, anyhow, bail};
use backup::ScratchFile;
use storage::embedded::{self, LogVisitor};

use super::{
    Observer,
    choice::{self, Target},
};
use crate::{
    catalog::{Catalog, Object},
    destination::{Destination, Unreadable},
    encryption::Identities,
    names::{Moment, Name},
    segment::{self, Decoder},
    time::Time,
    timeline::{Span, Timeline},
};

/// The number of segments that are downloaded at a time.
const CONCURRENCY: usize = 16;
/// The largest segment that is read, in bytes. A server's are less than half of it.
const MAX_SEGMENT: u64 = 32 << 20;

/// A fault of the chain itself, as opposed to one of the identity or of this machine.
#[derive(Debug)]
pub(super) struct Damage {
    pub(super) what: String,
    /// The last moment that the chain has without it.
    pub(super) intact_to: Option<Moment>,
    /// Whether the destination did not hand out an object, which may also be an outage.
    pub(super) may_pass: bool,
}

impl Damage {
    fn new(what: String, intact_to: Option<Moment>) -> Self {
        Damage { what, intact_to, may_pass: false }
    }
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.what)
    }
}

impl std::error::Error for Damage {}

pub(super) struct Download<'a> {
    pub(super) destination: &'a (dyn Destination + 'static),
    pub(super) identities: &'a Identities,
    pub(super) catalog: &'a Catalog,
    pub(super) timeline: &'a Timeline<'a>,
    pub(super) keeps_history: bool,
}

impl Download<'_> {
    /// Makes the backup file of a target that a span has, and returns it with its moment. The error may be a [`Damage`].
    pub(super) fn fetch(
        &self,
        span: &Span<'_>,
        target: Target,
        observe: Observer<'_>,
    ) -> Result<(ScratchFile, Moment)> {
        let objects = &span.chain.objects;
        let last = objects.iter().find(|(_, object)| !target.is_after(object.moment)).or(objects.last_key_value());
        let (path, missing) = self.catalog.path(span.chain.id, last.map_or(0, |(number, _)| *number));
        let Some((first, rest)) = path.split_first() else { bail!(Damage::new(missing.unwrap_or_default(), None)) };
        observe("downloading the base", 0)?;
        let base = self.base(first)?;
        if span.chain.base().is_some() && target.is_before(first.moment) {
            return self.roll_back(span, &base, target, observe);
        }

        let mut log = Log::after(*first)?;
        for batch in rest.chunks(CONCURRENCY) {
            observe("downloading segments", batch.iter().map(|object| object.size).sum())?;
            self.append(&mut log, batch)?;
        }
        if let Some(missing) = missing {
            bail!(Damage::new(missing, Some(log.last.moment)));
        }
        observe("applying the writes", 0)?;
        let (snapshot, end) = (ScratchFile::new()?, log.last.moment);
        let until = if target == Target::Newest { Target::Time(end.time) } else { target };
        let replay = |visit: LogVisitor<'_>| log.replay(until, visit).map(drop);
        let write = if self.keeps_history { embedded::append_log } else { embedded::roll_forward };
        let revision = write(base.path(), &replay, &mut File::create(snapshot.path())?)?;
        let moment = match until {
            Target::Time(time) if time != end.time => Moment { revision, time },
            Target::Revision(_) => log.replay(until, &mut |_| Ok(()))?,
            // The rest of a commit that was uploaded in part is no branch.
            _ => end,
        };
        Ok((assemble(&base, log.manifest.as_deref(), &snapshot, moment)?, moment))
    }

    /// Returns the last write of a span up to a time, or its start. It downloads at most one segment.
    pub(super) fn moment_at(&self, span: &Span<'_>, time: Time) -> Moment {
        let objects = &span.chain.objects;
        let Some((number, before)) = objects.iter().rfind(|(_, it)| it.moment.time <= time) else { return span.start };
        let within = |next: &Object| {
            let mut log = Log::after(*before).ok()?;
            self.append(&mut log, &[*next]).ok()?;
            log.replay(Target::Time(time), &mut |_| Ok(())).ok()
        };
        objects.get(&number.saturating_add(1)).and_then(within).unwrap_or(before.moment).min(span.end)
    }

    /// Takes a target from the history in a base.
    fn roll_back(
        &self,
        span: &Span<'_>,
        base: &ScratchFile,
        target: Target,
        observe: Observer<'_>,
    ) -> Result<(ScratchFile, Moment)> {
        observe("going back in the base's history", 0)?;
        let history = embedded::write_times(base.path())?
            .into_iter()
            .map(|(revision, time)| Moment { revision, time: Time(time) });
        let history: Vec<_> = history.take_while(|write| write.revision <= span.end.revision).collect();
        let found = match target {
            Target::Time(time) => match choice::candidates(&history, time)[..] {
                [] => None,
                [write] => Some(Moment { time, ..write }),
                ref several => return Err(choice::ambiguous(time, several)),
            },
            _ => history.iter().find(|write| target == Target::Revision(write.revision)).copied(),
        };
        let lacks = |what| Damage::new(format!("the base of {} lacks {what}", span.chain.id.directory()), None);
        let (moment, snapshot) = (found.ok_or_else(|| lacks("that moment"))?, ScratchFile::new()?);
        embedded::roll_back(base.path(), moment.revision, &mut File::create(snapshot.path())?)?;

        // The keys may have changed between the moment and this base. Those of the chain before then fit.
        let earlier = self.timeline.retained().take_while(|it| it.chain.id != span.chain.id);
        let previous = earlier.filter(|it| it.chain.base().is_some()).last();
        let known =
            [Some(*span), previous].iter().flatten().filter_map(|it| it.chain.root).map(|it| it.unreadable).max();
        let mut with_keys_of = |base: &ScratchFile| {
            let file = assemble(base, None, &snapshot, moment)?;
            let unreadable = backup::verify(file.path(), None, &mut *observe)?.findings.unreadable;
            anyhow::Ok((unreadable, file))
        };
        let (mut unreadable, mut file) = with_keys_of(base)?;
        if unreadable > 0
            && let Some(previous) = previous
            && let Ok(other) = self.base(&previous.chain.objects[&0]).and_then(|base| with_keys_of(&base))
            && other.0 < unreadable
        {
            (unreadable, file) = other;
        }
        if Some(unreadable) > known && matches!(target, Target::Time(_)) {
            bail!(
                "no base has the keys of {}, so {unreadable} objects would be unreadable. Pass {} for the next base, or \
                 --revision={} if you have those keys",
                moment.time,
                self.timeline.flag(span.start),
                moment.revision
            );
        }
        Ok((file, moment))
    }

    pub(super) fn base(&self, object: &Object) -> Result<ScratchFile> {
        let (plain, mut encrypted) = (ScratchFile::new()?, tempfile::tempfile()?);
        get(self.destination, object, &mut encrypted)?;
        encrypted.rewind()?;
        let decrypted = self.identities.decrypt(&mut BufReader::new(encrypted), &mut File::create(plain.path())?);
        decrypted.context("cannot decrypt the base").map(|()| plain)
    }

    fn append(&self, log: &mut Log, batch: &[Object]) -> Result<()> {
        let destination = self.destination;
        let download = |object: Object| {
            let mut encrypted = Vec::new();
            get(destination, &Object { size: object.size.min(MAX_SEGMENT), ..object }, &mut encrypted)
                .map(|()| encrypted)
        };
        let downloads: Vec<_> = thread::scope(|scope| {
            let threads: Vec<_> = batch.iter().map(|object| scope.spawn(move || download(*object))).collect();
            threads.into_iter().map(|thread| thread.join()).collect()
        });
        for (object, download) in batch.iter().zip(downloads) {
            let (intact_to, mut content) = (Some(log.last.moment), Vec::new());
            let encrypted = match download.map_err(|_| anyhow!("a download panicked"))? {
                Ok(encrypted) => encrypted,
                Err(error) => bail!(Damage { intact_to, ..error.downcast()? }),
            };
            let invalid = |why: &dyn fmt::Display| Damage::new(format!("{} is invalid: {why}", object.name), intact_to);
            self.identities.decrypt(&mut &encrypted[..], &mut content).map_err(|why| invalid(&why))?;
            if let Name::After(..) = object.name {
                let manifest = content.strip_prefix(segment::first_line(&log.last.name).as_bytes());
                log.manifest =
                    Some(manifest.ok_or_else(|| invalid(&"it does not follow the previous object"))?.to_vec());
                if object.moment != log.last.moment {
                    log.untimed = log.spooled.len();
                }
            } else {
                Decoder::new(&content, &log.last.name).map_err(|why| invalid(&why))?;
                log.spool.write_all(&content).context("cannot write a temporary file")?;
                log.spooled.push((content.len(), log.last.name));
            }
            log.last = *object;
        }
        Ok(())
    }
}

/// The objects after a base.
struct Log {
    start: Moment,
    /// The decrypted segments, one after the other, and for each its size and the object before it.
    spool: File,
    spooled: Vec<(usize, Name)>,
    /// The number of segments before the clock was last set. Their times say nothing about later ones.
    untimed: usize,
    /// The flags of the last start.
    manifest: Option<Vec<u8>>,
    last: Object,
}

impl Log {
    fn after(last: Object) -> Result<Self> {
        Ok(Log {
            start: last.moment,
            spool: tempfile::tempfile()?,
            spooled: Vec::new(),
            untimed: 0,
            manifest: None,
            last,
        })
    }

    /// Passes on the writes up to a target, and returns the moment of the last.
    fn replay(&self, until: Target, visit: LogVisitor<'_>) -> Result<Moment, storage::Error> {
        let (mut offset, mut content, mut reached) = (0, Vec::new(), self.start);
        for (index, (size, previous)) in self.spooled.iter().enumerate() {
            let invalid = |error: io::Error| storage::Error::Corrupt(format!("the segment after {previous}: {error}"));
            content.resize(*size, 0);
            self.spool.read_exact_at(&mut content, offset).map_err(invalid)?;
            offset += *size as u64;
            let mut decoder = Decoder::new(&content, previous).map_err(invalid)?;
            while let Some(entry) = decoder.next_entry().map_err(invalid)? {
                let moment = Moment { revision: entry.revision, time: Time(entry.time) };
                if index >= self.untimed && until.is_before(moment) {
                    return Ok(reached);
                }
                reached = moment;
                visit(entry)?;
            }
        }
        Ok(reached)
    }
}

/// Copies an object, and checks its hash.
fn get(destination: &(dyn Destination + 'static), object: &Object, out: &mut dyn Write) -> Result<()> {
    let name = object.name.to_string();
    match destination.download(&name, object.size, out) {
        Ok(Some(hash)) if hash == object.hash => Ok(()),
        Ok(Some(_)) => bail!(Damage::new(format!("{name} is damaged"), None)),
        Ok(None) => bail!(Damage::new(format!("{name} is missing"), None)),
        Err(error) if error.is::<Unreadable>() => {
            bail!(Damage { what: format!("{error:#}"), intact_to: None, may_pass: true })
        }
        Err(error) => Err(error),
    }
}

/// Makes a backup file from the keys and files of a base, and a snapshot.
fn assemble(
    base: &ScratchFile,
    manifest: Option<&[u8]>,
    snapshot: &ScratchFile,
    moment: Moment,
) -> Result<ScratchFile> {
    let (file, created) = (ScratchFile::new()?, moment.time.timestamp());
    backup::replace_parts(base.path(), manifest, snapshot.path(), created, &mut File::create(file.path())?)?;
    Ok(file)
}
