//! Extends a chain with segments from the store's log. The log is the only queue: one segment is held in memory.

use std::{
    io::{self, Write as _},
    time::{Duration, Instant},
};

use anyhow::{Result, bail};
use backup::FilesDigest;
use storage::{Error, Revision, embedded::LogEntry};

use super::generation::Generation;
use crate::{
    catalog::Catalog,
    names::{Base, ChainId, Hash, Moment, Name, Segment},
    segment::{self, Encoder},
    time::Time,
};

/// The compressed size at which a segment ends, in bytes.
const FULL: usize = 4 << 20;
/// Segments outweigh a base when they are larger than it and than this, in bytes.
const LIGHT: u64 = 16 << 20;
/// The number of segments that outweighs any base, since each costs a restore a request.
const MAX_SEGMENTS: u32 = 4000;
/// The number of keys whose heartbeats are held back.
const MAX_HEARTBEATS: usize = 8;
/// The keys that a server renews by itself begin like this, after `--etcd-prefix`.
const HEARTBEATS: [&str; 3] = ["/masterleases/", "/peerserverleases/", "/leases/kube-system/apiserver-"];
/// The number of intervals after which an upload is followed by a listing of the chain.
const AUDIT_INTERVALS: u32 = 60;
/// How far the clock may go back within a chain.
const MAX_CLOCK_STEP: Duration = Duration::from_secs(5);

/// A chain that this server is writing.
pub(super) struct OpenChain {
    id: ChainId,
    files: FilesDigest,
    base: (Base, u64),
    /// The last object, and its content until that has been read back.
    last: Name,
    moment: Moment,
    unsent: Option<Vec<u8>>,
    /// The number and size of the segments.
    segments: u32,
    size: u64,
    cursor: Cursor,
    audited: Instant,
    /// The chain has every write before this, once its base is uploaded.
    pub(super) complete: Instant,
    /// Why it cannot be extended.
    pub(super) ended: Option<&'static str>,
}

/// How far the log has been read.
#[derive(Clone)]
struct Cursor {
    revision: Revision,
    /// Later entries get later times than this.
    time: Time,
    /// The last heartbeat of each key since the last segment, encoded and in order. They wait for another write.
    heartbeats: Vec<(String, Vec<u8>)>,
}

impl OpenChain {
    pub(super) fn new(id: ChainId, base: (Base, u64), files: FilesDigest, started: Instant) -> Self {
        let moment = base.0.moment;
        OpenChain {
            id,
            files,
            base,
            last: Name::Base(id, base.0),
            moment,
            unsent: None,
            segments: 0,
            size: 0,
            cursor: Cursor { revision: moment.revision, time: moment.time, heartbeats: Vec::new() },
            audited: started,
            complete: started,
            ended: None,
        }
    }

    /// Returns the reason for a new base, if there is one.
    pub(super) fn needs_successor(&self, retention: Duration) -> Option<&'static str> {
        let is_heavy = self.size > self.base.1.max(LIGHT) || self.segments >= MAX_SEGMENTS;
        let is_old = self.moment.time.since(self.base.0.moment.time) > retention / 3;
        self.ended.or(is_heavy.then_some("the segments outweigh the base")).or(is_old.then_some("the base is old"))
    }

    /// Returns the revision of the last object, and the last time that is known to have its state.
    pub(super) fn position(&self) -> Moment {
        Moment { time: self.cursor.time, ..self.moment }
    }

    /// Uploads the next segment, if there are new writes. Returns whether more are waiting.
    pub(super) fn extend(&mut self, generation: &Generation) -> Result<bool> {
        self.send(generation)?;
        if self.ended.is_some() {
            return Ok(false);
        }
        let (started, now) = (Instant::now(), Time::now());
        let mut draft = Draft { previous: self.last, cursor: self.cursor.clone(), encoder: None, entry: Vec::new() };
        let (mut is_full, earliest) = (Ok(false), self.cursor.time.0 + 1);
        let read = generation.source.store().read_log(self.cursor.revision, &mut |entry| {
            // A write that the last reading missed had not been acknowledged then, so the later time is true too.
            let time = entry.time.max(earliest).max(draft.cursor.time.0);
            is_full = draft.add(&LogEntry { time, ..entry }, &generation.backup.key_prefix);
            matches!(is_full, Ok(false))
        });
        self.ended = match read {
            Err(Error::Compacted { .. }) => Some("compaction overtook the upload"),
            Err(Error::Corrupt(_)) => Some("the store's log is damaged"),
            Err(error) => return Err(error.into()),
            // This follows the reading, so the base has every key that those writes were encrypted with.
            Ok(()) if generation.source.files_digest()? != self.files => Some("keys or configuration files changed"),
            Ok(()) => (self.cursor.time.since(now) > MAX_CLOCK_STEP).then_some("the clock was set back"),
        };
        if self.ended.is_some() {
            return Ok(false);
        }
        let (is_full, Draft { mut cursor, encoder, .. }) = (is_full?, draft);
        // A full segment may end within a commit, whose writes share a time. No restore may apply only some of them.
        cursor.time = if is_full { Time(cursor.time.0 - 1) } else { cursor.time.max(now) };
        if let Some(encoder) = encoder {
            self.seal(generation, encoder, Moment { revision: cursor.revision, time: cursor.time })?;
        }
        self.cursor = cursor;
        self.send(generation)?;
        if !is_full {
            self.complete = started;
        }
        Ok(is_full)
    }

    /// Ends the chain if the destination has lost a part of it, as when someone has emptied the bucket. It asks only
    /// now and then, and only after an upload.
    pub(super) fn audit(&mut self, generation: &Generation) -> Result<()> {
        let is_due = self.audited.elapsed() >= generation.backup.settings.interval * AUDIT_INTERVALS;
        if !is_due || self.ended.is_some() || self.moment.time < self.cursor.time {
            return Ok(());
        }
        self.audited = Instant::now();
        let mut catalog = Catalog::read(&*generation.backup.destination, &self.id.directory())?;
        let listed = catalog.chain(self.id);
        let size: u64 = listed.objects().map(|(_, size)| size).sum();
        if listed.unbroken_end() != Some(self.moment) || size != self.base.1 + self.size || !listed.expired.is_empty() {
            self.ended = Some("the destination lost objects");
            bail!("{} has lost objects; taking a new base", self.id.directory());
        }
        Ok(())
    }

    /// Adds an empty segment that says for how long nothing changed, unless the next base's history shows that.
    pub(super) fn close(mut self, generation: &Generation, successor: &OpenChain) -> Result<()> {
        self.send(generation)?;
        if self.moment.time < self.cursor.time.min(successor.base.0.since) {
            self.seal(generation, segment::begin(&self.last)?, self.position())?;
        }
        self.send(generation)
    }

    fn seal(&mut self, generation: &Generation, encoder: Encoder, moment: Moment) -> Result<()> {
        let content = generation.backup.recipients.encrypt(&encoder.finish()?)?;
        generation.note(moment, Duration::ZERO);
        self.segments += 1;
        self.size += content.len() as u64;
        self.last = Name::Segment(self.id, Segment { number: self.segments, moment, hash: Hash::of(&content) });
        (self.moment, self.unsent) = (moment, Some(content));
        Ok(())
    }

    /// Uploads the last segment. After a lost answer, the same name gets the same bytes again.
    fn send(&mut self, generation: &Generation) -> Result<()> {
        if let Some(content) = &self.unsent {
            generation.backup.destination.upload_bytes(&self.last.to_string(), content)?;
            generation.metrics.bytes.inc_by(content.len() as u64);
        }
        self.unsent = None;
        Ok(())
    }
}

/// A segment being read from the log.
struct Draft {
    previous: Name,
    cursor: Cursor,
    /// `None` while there have been only heartbeats.
    encoder: Option<Encoder>,
    entry: Vec<u8>,
}

impl Draft {
    /// Returns whether the segment is full.
    fn add(&mut self, entry: &LogEntry<'_>, key_prefix: &str) -> io::Result<bool> {
        (self.cursor.revision, self.cursor.time) = (entry.revision, Time(entry.time));
        self.entry.clear();
        segment::encode(entry, &mut self.entry);
        let heartbeats = &mut self.cursor.heartbeats;
        let encoder = match &mut self.encoder {
            Some(encoder) => encoder,
            None if is_heartbeat(entry, key_prefix) && heartbeats.len() < MAX_HEARTBEATS => {
                heartbeats.retain(|(key, _)| key != entry.key);
                heartbeats.push((entry.key.to_owned(), self.entry.clone()));
                return Ok(false);
            }
            none => none.insert(segment::begin(&self.previous)?),
        };
        heartbeats.drain(..).try_for_each(|(_, held)| encoder.write_all(&held))?;
        encoder.write_all(&self.entry)?;
        Ok(encoder.get_ref().len() >= FULL)
    }
}

fn is_heartbeat(entry: &LogEntry<'_>, key_prefix: &str) -> bool {
    let is_update = entry.value.is_some() && entry.create_revision != entry.revision;
    is_update && entry.key.strip_prefix(key_prefix).is_some_and(|key| HEARTBEATS.iter().any(|it| key.starts_with(it)))
}
