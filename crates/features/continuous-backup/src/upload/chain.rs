//! Extends a chain with segments from the store's log. The log is the only queue: one segment is held in memory.

use std::{
    collections::VecDeque,
    io::{self, Write as _},
    time::Duration,
};

use anyhow::{Context as _, Result};
use futures_util::FutureExt as _;
use storage::{Error, Revision, Store as _, embedded::LogEntry};

use super::generation::Generation;
use crate::{
    catalog::Object,
    names::{After, Base, ChainId, Hash, Moment, Name, Segment, Writer},
    position::{Position, Tip},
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

/// Why a chain cannot be extended.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum End {
    /// Another chain can continue it.
    ClockSet,
    NeedsBase(&'static str),
}

pub(super) const KEYS_CHANGED: &str = "keys or configuration files changed";

/// What an attempt to extend a chain has achieved.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Progress {
    /// It has every write before this uptime.
    Complete(Duration),
    /// More writes are waiting.
    Partial,
    Ended(End),
}

/// A chain that this server is writing.
pub(super) struct OpenChain {
    id: ChainId,
    /// See [`Tip::keys`] and [`Tip::clock_set`].
    keys: u64,
    clock_set: Time,
    /// The base, which may be in a chain that this one continues.
    pub(super) base: Object,
    weight: Weight,
    last: Object,
    /// The objects that have not been read back, in order.
    unsent: VecDeque<(Name, Vec<u8>)>,
    segments: u32,
    cursor: Cursor,
    /// The writes up to this revision may have the times of another clock, and count as made when the chain began.
    untimed: Revision,
    /// The revision at which the store's objects were last counted, and the number that the destination has.
    counted: Option<(Revision, usize)>,
    ended: Option<End>,
}

/// What a restore needs beside the base.
#[derive(Default)]
struct Weight {
    objects: u32,
    size: u64,
    /// The time that the segments span.
    age: Duration,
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
    pub(super) fn new(id: ChainId, (base, size): (Base, u64), keys: u64, position: &Position) -> Self {
        let base = Object { name: Name::Base(id, base), moment: base.moment, hash: base.hash, size };
        Self::on(id, base, keys, position)
    }

    fn on(id: ChainId, base: Object, keys: u64, position: &Position) -> Self {
        OpenChain {
            id,
            keys,
            clock_set: position.clock_set(),
            base,
            weight: Weight::default(),
            last: base,
            unsent: VecDeque::new(),
            segments: 0,
            cursor: Cursor { revision: base.moment.revision, time: base.moment.time, heartbeats: Vec::new() },
            untimed: 0,
            counted: None,
            ended: None,
        }
    }

    /// Begins a chain after `path`, which has the objects up to `tip`. It makes no request.
    pub(super) fn resume(
        generation: &Generation,
        id: ChainId,
        tip: Tip,
        path: &[Object],
        manifest: &[u8],
    ) -> Result<Self> {
        let revision = generation.source.store().delivered_revision().context("the store is being restored")?;
        let (position, recipients) = (generation.position(), &generation.backup.recipients);
        let (base, rest) = path.split_first().context("the chain has no base")?;
        let mut chain = Self::on(id, *base, tip.keys, &position);
        rest.iter().for_each(|object| chain.push(*object));
        (chain.cursor.revision, chain.cursor.time) = (tip.read.revision, tip.read.time);
        let mut moment = chain.last.moment;
        if let Some(jump) = position.unsent_jump() {
            chain.unsent.push_back((Name::Clock(id, jump), recipients.encrypt(&[])?));
            moment.time = position.clock.wall;
            (chain.untimed, chain.cursor.time) = (revision, moment.time);
        }
        let content = recipients.encrypt(&[segment::first_line(&chain.last.name).as_bytes(), manifest].concat())?;
        let hash = Hash::of(&content);
        let name = Name::After(id, After { chain: tip.chain, segments: tip.segments, moment, hash });
        chain.push(Object { name, moment, hash, size: content.len() as u64 });
        chain.unsent.push_back((name, content));
        Ok(chain)
    }

    /// Returns the reason for a new base, if there is one.
    pub(super) fn needs_base(&self, retention: Duration) -> Option<&'static str> {
        if let Some(End::NeedsBase(reason)) = self.ended {
            Some(reason)
        } else if self.weight.size > self.base.size.max(LIGHT) || self.weight.objects >= MAX_SEGMENTS {
            Some("the segments outweigh the base")
        } else if self.weight.age > retention / 3 {
            Some("the base is old")
        } else {
            None
        }
    }

    /// Returns the moment of the last object, unless the chain has ended.
    pub(super) fn open_end(&self) -> Option<Moment> {
        self.ended.is_none().then_some(self.last.moment)
    }

    /// Notes in the data directory that the next start can continue here. All objects must have been read back.
    pub(super) fn confirm(&self, generation: &Generation) {
        // That start would trust the times of the remaining writes.
        if self.cursor.revision < self.untimed {
            return;
        }
        let OpenChain { id: chain, segments, keys, clock_set, .. } = *self;
        let read = Moment { revision: self.cursor.revision, time: self.cursor.time };
        if self.ended.is_none() {
            generation.note(Moment { time: read.time, ..self.last.moment });
        }
        generation.confirm(Tip { chain, segments, size: self.base.size + self.weight.size, read, keys, clock_set });
    }

    /// Uploads the next segment, if there are new writes up to `limit`.
    pub(super) fn extend(&mut self, generation: &Generation, limit: Option<Moment>) -> Result<Progress> {
        self.send(generation)?;
        if let Some(end) = self.ended {
            return Ok(Progress::Ended(end));
        }
        let started = generation.position().clock;
        let limit = limit.unwrap_or(Moment { revision: Revision::MAX, time: started.wall });
        let mut draft =
            Draft { previous: self.last.name, cursor: self.cursor.clone(), encoder: None, entry: Vec::new() };
        let (mut is_full, earliest) = (Ok(false), self.cursor.time.0 + 1);
        let read = generation.source.store().read_log(self.cursor.revision, &mut |entry| {
            if entry.revision > limit.revision {
                return false;
            }
            let written = if entry.revision <= self.untimed {
                earliest
            } else if entry.time > started.wall.0 {
                entry.time.min(Time::now().0)
            } else {
                entry.time
            };
            // A write that the last reading missed had not been acknowledged then, so the later time is true too.
            let time = written.max(earliest).max(draft.cursor.time.0);
            is_full = draft.add(&LogEntry { time, ..entry }, &generation.backup.key_prefix);
            matches!(is_full, Ok(false))
        });
        // This follows the reading, so the base has every key that those writes were encrypted with.
        self.ended = self.end_after(generation, read)?;
        if let Some(end) = self.ended {
            self.close(generation, self.cursor.time)?;
            return Ok(Progress::Ended(end));
        }
        let (is_full, Draft { mut cursor, encoder, .. }) = (is_full?, draft);
        // A full segment may end within a commit, whose writes share a time. No restore may apply only some of them.
        cursor.time = if is_full { Time(cursor.time.0 - 1) } else { cursor.time.max(limit.time) };
        if let Some(encoder) = encoder {
            self.seal(generation, encoder, Moment { revision: cursor.revision, time: cursor.time })?;
        }
        self.cursor = cursor;
        self.send(generation)?;
        Ok(if is_full { Progress::Partial } else { Progress::Complete(started.uptime) })
    }

    fn end_after(&self, generation: &Generation, read: Result<(), Error>) -> Result<Option<End>> {
        if let Some(reason) = lost_log(read)? {
            return Ok(Some(End::NeedsBase(reason)));
        }
        if generation.keys(&generation.source.files_digest()?) != self.keys {
            return Ok(Some(End::NeedsBase(KEYS_CHANGED)));
        }
        Ok((generation.position().clock_set() != self.clock_set).then_some(End::ClockSet))
    }

    /// Uploads the host's name and the number of objects, unless the destination has that number to within a tenth.
    pub(super) fn label(&mut self, generation: &Generation) -> Result<()> {
        let revision = self.last.moment.revision;
        // Counting visits every key, so it waits for enough writes to matter.
        if self.counted.is_some_and(|(at, known)| revision - at <= known as u64 / 20) {
            return Ok(());
        }
        let objects = generation.source.store().count("").now_or_never().context("cannot count the objects")??;
        match &mut self.counted {
            Some((at, known)) if known.abs_diff(objects) <= *known / 20 => *at = revision,
            counted => {
                let writer = Writer { revision, objects, host: platform::host::name().to_owned() };
                generation.mark(&writer.name(self.id))?;
                *counted = Some((revision, objects));
            }
        }
        Ok(())
    }

    /// Adds an empty segment that says for how long nothing changed, up to `until`. The next base's history may show
    /// that too, but it may have other keys.
    pub(super) fn close(&mut self, generation: &Generation, until: Time) -> Result<()> {
        let time = self.cursor.time.min(until);
        if self.last.moment.time < time {
            self.seal(generation, segment::begin(&self.last.name)?, Moment { time, ..self.last.moment })?;
        }
        self.send(generation)
    }

    fn seal(&mut self, generation: &Generation, encoder: Encoder, moment: Moment) -> Result<()> {
        let content = generation.backup.recipients.encrypt(&encoder.finish()?)?;
        self.segments += 1;
        let hash = Hash::of(&content);
        let name = Name::Segment(self.id, Segment { number: self.segments, moment, hash });
        self.push(Object { name, moment, hash, size: content.len() as u64 });
        self.unsent.push_back((name, content));
        Ok(())
    }

    fn push(&mut self, object: Object) {
        self.weight.objects += 1;
        self.weight.size += object.size;
        if let Name::Segment(..) = object.name {
            self.weight.age += object.moment.time.since(self.last.moment.time);
        }
        self.last = object;
    }

    /// Uploads the unsent objects. After a lost answer, the same name gets the same bytes again.
    fn send(&mut self, generation: &Generation) -> Result<()> {
        while let Some((name, content)) = self.unsent.front() {
            generation.link()?;
            generation.note(self.last.moment);
            generation.upload_bytes(&name.to_string(), content)?;
            generation.metrics.bytes.inc_by(content.len() as u64);
            self.unsent.pop_front();
        }
        Ok(())
    }
}

/// Returns the reason for a new base, if a reading of the log has failed for good.
pub(super) fn lost_log(read: Result<(), Error>) -> Result<Option<&'static str>> {
    match read {
        Ok(()) => Ok(None),
        Err(Error::Compacted { .. }) => Ok(Some("compaction overtook the upload")),
        Err(Error::Corrupt(_)) => Ok(Some("the store's log is damaged")),
        Err(error) => Err(error.into()),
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
