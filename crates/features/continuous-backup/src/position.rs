//! The file in which a store remembers its backup: which generation it continues, what has been uploaded, and when.
//!
//! It is in the store's directory, and is written before each upload. So a generation has revisions beyond this note
//! only if the directory was copied or set back, which is a branch. Without the note, a start begins a new lineage.
//!
//! It has two words. The second is the parent. The first has a checksum and the other fields as groups of hexadecimal
//! numbers; earlier releases wrote `wrote` or `restored` there, and take any other word for the latter.

use std::{
    fs::{self, File, Metadata},
    io,
    os::unix::fs::{FileExt as _, MetadataExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
    time::{Duration, UNIX_EPOCH},
};

use storage::Revision;

use crate::{
    clock::Reading,
    names::{ChainId, GenerationId, Jump, Moment, Parent, fingerprint},
    time::Time,
};

/// What a store knows of its backup.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Position {
    /// What it has in common with a generation.
    pub(crate) parent: Option<Parent>,
    pub(crate) origin: Origin,
    /// Where its history is, once it has one.
    pub(crate) home: Option<Home>,
    pub(crate) tip: Option<Tip>,
    /// The last reading, at which the next two held.
    pub(crate) clock: Reading,
    /// The destination has every write that is older than this.
    pub(crate) lag: Duration,
    /// The time since the backup was turned on.
    pub(crate) age: Duration,
    pub(crate) step: Option<Step>,
}

/// How a store relates to its parent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Origin {
    #[default]
    Wrote = 0,
    Restored = 1,
    /// It is a copy of the store that wrote the parent, which may still run.
    Copied = 2,
}

/// Identifies a destination.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Home {
    url: u64,
    /// Tells a directory that was emptied from the bare mount point of its disk. It is 0 if it is unknown.
    pub(crate) directory: u64,
}

/// The end of what has been uploaded and read back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Tip {
    pub(crate) chain: ChainId,
    pub(crate) segments: u32,
    /// The size of all objects that its restore needs.
    pub(crate) size: u64,
    /// Up to here, the log has nothing more but heartbeats.
    pub(crate) read: Moment,
    /// Identifies the recipients, keys and files of its base.
    pub(crate) keys: u64,
    /// What [`Position::clock_set`] was when the chain began.
    pub(crate) clock_set: Time,
}

/// The last time that the clock was set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Step {
    /// When it was noticed, by the new clock.
    pub(crate) moment: Moment,
    pub(crate) jump: Jump,
}

pub(crate) fn path(data_dir: &Path) -> PathBuf {
    data_dir.join("store/backup-position")
}

impl Home {
    pub(crate) fn of(url: &str, directory: Option<&Path>) -> Self {
        let directory = directory.and_then(|dir| dir.metadata().ok()).map_or(0, |found| identity(&found));
        Home { url: fingerprint(url.trim_end_matches('/').as_bytes()), directory }
    }
}

/// Returns a number that stays when a file is written or renamed, and differs in a copy or on another machine.
fn identity(file: &Metadata) -> u64 {
    let created = file.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok()).unwrap_or_default();
    let machine = fs::read_to_string("/etc/machine-id").unwrap_or_default();
    fingerprint(format!("{} {} {machine}", file.ino(), created.as_nanos()).as_bytes())
}

impl Position {
    /// Returns the position of a store of which only the parent is known.
    pub(crate) fn after(parent: Parent, origin: Origin, url: &str) -> Self {
        let clock = Reading { wall: parent.moment.time, ..Reading::default() };
        Position { parent: Some(parent), origin, home: Some(Home::of(url, None)), clock, ..Position::default() }
    }

    /// Returns whether a URL should have the store's history.
    pub(crate) fn is_home(&self, url: &str) -> bool {
        self.home.is_some_and(|home| home.url == Home::of(url, None).url)
    }

    /// Returns the time since which the clock has not been set.
    pub(crate) fn clock_set(&self) -> Time {
        self.step.map_or(Time(0), |step| step.moment.time)
    }

    /// Returns the jump that a new chain has to announce.
    pub(crate) fn unsent_jump(&self) -> Option<Jump> {
        let step = self.step?;
        self.tip.is_none_or(|tip| tip.clock_set != step.moment.time).then_some(step.jump)
    }

    /// Moves on to a later reading, at which the store has a revision.
    pub(crate) fn advance(&mut self, now: Reading, revision: Revision) {
        if let Some(mut jump) = now.jump_since(self.clock) {
            if let Some(earlier) = self.unsent_jump() {
                jump = Jump { from: jump.from.max(earlier.from), to: jump.to.min(earlier.to) };
            }
            self.step = Some(Step { moment: Moment { revision, time: now.wall }, jump });
        }
        let passed = now.since(self.clock);
        (self.clock, self.lag, self.age) = (now, self.lag + passed, self.age + passed);
    }

    /// Reads the file. One of an earlier release names no destination, and is taken to be about `url`.
    pub(crate) fn load(data_dir: &Path, url: &str) -> io::Result<Option<Self>> {
        let file = match File::open(path(data_dir)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            opened => opened?,
        };
        let text = io::read_to_string(&file)?;
        let position = match text.trim_end().split_once(' ') {
            Some(("wrote", parent)) => Parent::parse(parent).map(|it| Self::after(it, Origin::Wrote, url)),
            Some(("restored", parent)) => Parent::parse(parent).map(|it| Self::after(it, Origin::Restored, url)),
            _ => Self::decode(text.trim_end(), identity(&file.metadata()?)),
        };
        position.map(Some).ok_or_else(|| io::Error::other("it is damaged"))
    }

    /// Overwrites one sector, which is atomic and works on a full disk. The caller may sync the file.
    pub(crate) fn write(&self, data_dir: &Path) -> io::Result<File> {
        let file = File::options().write(true).create(true).truncate(false).mode(0o600).open(path(data_dir))?;
        let metadata = file.metadata()?;
        let bytes = format!("{:511}\n", self.encode(identity(&metadata)));
        file.write_all_at(bytes.as_bytes(), 0)?;
        if metadata.len() > bytes.len() as u64 {
            file.set_len(bytes.len() as u64)?;
        }
        Ok(file)
    }

    fn encode(&self, file: u64) -> String {
        let [uptime, lag, age] = [self.clock.uptime, self.lag, self.age].map(|it| it.as_micros() as u64);
        let groups = [
            Some(vec![file, self.origin as u64, self.clock.wall.0, self.clock.boot, uptime, lag, age]),
            self.home.map(|home| vec![home.url, home.directory]),
            self.step.map(|Step { moment, jump }| vec![moment.revision, moment.time.0, jump.from.0, jump.to.0]),
            self.tip.map(|Tip { chain: ChainId { generation: id, number }, segments, .. }| {
                [id.store, id.number, id.nonce, number, segments].map(u64::from).to_vec()
            }),
            self.tip.map(|tip| vec![tip.size, tip.read.revision, tip.read.time.0, tip.keys, tip.clock_set.0]),
        ];
        let groups = groups.map(|group| group.iter().flatten().map(|n| format!("{n:x}")).collect::<Vec<_>>().join(","));
        let parent = self.parent.map_or_else(|| "none".to_owned(), |parent| parent.to_string());
        let line = format!("{} {parent}", groups.join(";"));
        format!("{:x};{line}", fingerprint(line.as_bytes()))
    }

    fn decode(text: &str, file: u64) -> Option<Self> {
        let (sum, line) = text.split_once(';')?;
        if numbers(sum)? != [fingerprint(line.as_bytes())] {
            return None;
        }
        let (groups, parent) = line.split_once(' ')?;
        let [always, home, step, chain, tip, ..] = groups.split(';').collect::<Vec<_>>()[..] else { return None };
        let [written_to, origin, wall, boot, uptime, lag, age] = numbers(always)?;
        let [uptime, lag, age] = [uptime, lag, age].map(Duration::from_micros);
        let mut position = Position {
            parent: Parent::parse(parent),
            origin: [Origin::Wrote, Origin::Restored, Origin::Copied].into_iter().find(|it| *it as u64 == origin)?,
            home: numbers(home).map(|[url, directory]| Home { url, directory }),
            tip: Tip::decode(chain, tip),
            clock: Reading { wall: Time(wall), uptime, boot },
            lag,
            age,
            step: numbers(step).map(|[revision, time, from, to]| Step {
                moment: Moment { revision, time: Time(time) },
                jump: Jump { from: Time(from), to: Time(to) },
            }),
        };
        if position.origin == Origin::Wrote && written_to != file {
            (position.origin, position.tip) = (Origin::Copied, None);
        }
        Some(position)
    }
}

impl Tip {
    fn decode(chain: &str, rest: &str) -> Option<Self> {
        let [store, generation, nonce, number, segments] = numbers::<5>(chain)?.map(|number| number as u32);
        let [size, revision, time, keys, clock_set] = numbers(rest)?;
        let chain = ChainId { generation: GenerationId { store, number: generation, nonce }, number };
        Some(Tip {
            chain,
            segments,
            size,
            read: Moment { revision, time: Time(time) },
            keys,
            clock_set: Time(clock_set),
        })
    }
}

fn numbers<const N: usize>(group: &str) -> Option<[u64; N]> {
    let all: Option<Vec<_>> = group.split(',').map(|text| u64::from_str_radix(text, 16).ok()).collect();
    all?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn largest_position_fits_one_sector() {
        let (big, long) = (|less| u64::MAX - less, |less| Duration::from_micros(u64::MAX - less));
        let generation = GenerationId { store: u32::MAX, number: u32::MAX - 1, nonce: u32::MAX - 2 };
        let moment = |less| Moment { revision: big(less), time: Time((1 << 57) + less) };
        let chain = ChainId { generation, number: u32::MAX - 3 };
        let position = Position {
            parent: Some(Parent { generation, moment: moment(0) }),
            origin: Origin::Wrote,
            home: Some(Home { url: big(1), directory: big(2) }),
            tip: Some(Tip {
                chain,
                segments: 4000,
                size: big(3),
                read: moment(4),
                keys: big(5),
                clock_set: Time(big(6)),
            }),
            clock: Reading { wall: Time(big(7)), uptime: long(8), boot: big(9) },
            lag: long(10),
            age: long(11),
            step: Some(Step { moment: moment(12), jump: Jump { from: Time(big(13)), to: Time(big(14)) } }),
        };
        let text = position.encode(big(15));
        assert!(text.len() < 512, "{text}");
        assert_eq!(Position::decode(&text, big(15)), Some(position));
        assert_eq!(Position::decode(&text, 1), Some(Position { origin: Origin::Copied, tip: None, ..position }));
        assert_eq!(Position::decode(&text.replace(",fa0;", ",fa1;"), big(15)), None);
    }

    #[test]
    fn lag_ignores_clock_steps() {
        let at = |wall: u64, uptime, boot| Reading {
            wall: Time(wall * 1_000_000),
            uptime: Duration::from_secs(uptime),
            boot,
        };
        for (now, lag, is_set) in [
            (at(1010, 60, 1), 17, false),
            (at(400, 60, 1), 17, true),
            (at(9000, 60, 1), 17, true),
            (at(1100, 5, 2), 107, false),
            (at(400, 5, 2), 7, true),
        ] {
            let mut position = Position { clock: at(1000, 50, 1), lag: Duration::from_secs(7), ..Position::default() };
            position.advance(now, 1);
            assert_eq!((position.lag.as_secs(), position.unsent_jump().is_some()), (lag, is_set), "{now:?}");
        }
    }
}
