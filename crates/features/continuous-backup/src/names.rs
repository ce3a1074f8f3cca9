//! The names of a destination's objects. They hold all that a server, which cannot decrypt, needs to know.

use std::fmt;

use anyhow::{Result, anyhow};
use aws_lc_rs::digest::{Context, SHA256};
use data_encoding::HEXLOWER;
use storage::Revision;

use crate::time::Time;

/// The format that this version writes, and the newest that it reads. Format N is in the directory `vN`.
pub const FORMAT: u32 = 1;

/// Returns the format that a name belongs to.
pub(crate) fn format_of(name: &str) -> Option<u32> {
    name.split_once('/')?.0.strip_prefix('v')?.parse().ok()
}

pub(crate) fn random() -> Result<u32> {
    let mut bytes = [0; 4];
    aws_lc_rs::rand::fill(&mut bytes).map_err(|_| anyhow!("cannot generate random numbers"))?;
    Ok(u32::from_le_bytes(bytes))
}

/// Returns a short hash, which tells apart what differs by accident.
pub(crate) fn fingerprint(bytes: &[u8]) -> u64 {
    Hash::of(bytes).0.first_chunk().copied().map_or(0, u64::from_be_bytes)
}

/// One run of a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct GenerationId {
    /// Random, and new in a new, restored or copied store.
    pub(crate) store: u32,
    /// One more than the parent's.
    pub(crate) number: u32,
    /// Random, so that copies of one data directory differ.
    pub(crate) nonce: u32,
}

impl GenerationId {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let [store, number, nonce] = text.split('-').collect::<Vec<_>>()[..] else { return None };
        let hex = |text| u32::from_str_radix(text, 16).ok();
        Some(GenerationId { store: hex(store)?, number: number.parse().ok()?, nonce: hex(nonce)? })
    }

    pub(crate) fn directory(self) -> String {
        format!("{}/{self}", self.store_directory())
    }

    pub(crate) fn store_directory(self) -> String {
        format!("v{FORMAT}/{:08x}", self.store)
    }
}

impl fmt::Display for GenerationId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}-{:06}-{:08x}", self.store, self.number, self.nonce)
    }
}

/// A [`Base`] or an [`After`], with the segments that follow it. Within a store, ancestors sort first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ChainId {
    pub(crate) generation: GenerationId,
    pub(crate) number: u32,
}

impl ChainId {
    /// Splits the name of any object in a chain's directory.
    pub(crate) fn split(name: &str) -> Option<(Self, &str)> {
        let [_, _, generation, number, file] = name.split('/').collect::<Vec<_>>()[..] else { return None };
        let id = ChainId { generation: GenerationId::parse(generation)?, number: number.parse().ok()? };
        name.starts_with(&format!("{}/", id.directory())).then_some((id, file))
    }

    pub(crate) fn directory(self) -> String {
        format!("{}/{:06}", self.generation.directory(), self.number)
    }
}

/// Says that the state at a time was that of a revision, apart from the server's heartbeats.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Moment {
    pub(crate) revision: Revision,
    pub(crate) time: Time,
}

impl Moment {
    fn parse(time: &str, revision: &str) -> Option<Self> {
        Some(Moment { revision: revision.parse().ok()?, time: Time::parse(time).ok()? })
    }
}

impl fmt::Display for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}_{}", self.time.compact(), self.revision)
    }
}

/// The generation that another continues, and the last moment that both have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Parent {
    pub(crate) generation: GenerationId,
    pub(crate) moment: Moment,
}

impl Parent {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let [generation, time, revision] = text.split('_').collect::<Vec<_>>()[..] else { return None };
        Some(Parent { generation: GenerationId::parse(generation)?, moment: Moment::parse(time, revision)? })
    }
}

impl fmt::Display for Parent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}_{}", self.generation, self.moment)
    }
}

/// The SHA-256 of an object, as it is stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Hash([u8; 32]);

impl Hash {
    pub(crate) fn of(bytes: &[u8]) -> Self {
        let mut sum = Context::new(&SHA256);
        sum.update(bytes);
        Self::finish(sum)
    }

    pub(crate) fn finish(sum: Context) -> Self {
        Hash(sum.finish().as_ref().try_into().expect("SHA-256 has 32 bytes"))
    }

    /// Reads the start of a text, since a file's extension follows.
    fn parse(text: &str) -> Option<Self> {
        HEXLOWER.decode(text.as_bytes().get(..64)?).ok()?.try_into().ok().map(Hash)
    }
}

impl fmt::Display for Hash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        HEXLOWER.encode_write(&self.0, f)
    }
}

/// A whole backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Base {
    /// When the history in its snapshot begins.
    pub(crate) since: Time,
    pub(crate) moment: Moment,
    /// The number of objects that the server could not read.
    pub(crate) unreadable: u64,
    /// Identifies the set of its generated CA keys and signing keys.
    pub(crate) keys: u32,
    pub(crate) hash: Hash,
}

/// Begins a chain that needs no base, because it continues another of the same store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct After {
    pub(crate) chain: ChainId,
    /// The number of that chain's segments that come first.
    pub(crate) segments: u32,
    /// The revision that they lead to. The new chain has only later times than this.
    pub(crate) moment: Moment,
    pub(crate) hash: Hash,
}

/// Says that the server's clock was set before a chain began.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Jump {
    /// The latest time that it can have shown before.
    pub(crate) from: Time,
    /// The earliest time that it can have shown afterwards.
    pub(crate) to: Time,
}

/// What tells branches apart for a person.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Writer {
    pub(crate) revision: Revision,
    pub(crate) objects: usize,
    pub(crate) host: String,
}

impl Writer {
    pub(crate) fn parse(file: &str) -> Option<Self> {
        let parts: Vec<_> = file.strip_suffix(".age")?.split('_').collect();
        let ["writer", revision, objects, host] = parts[..] else { return None };
        Some(Writer { revision: revision.parse().ok()?, objects: objects.parse().ok()?, host: host.to_owned() })
    }

    pub(crate) fn name(&self, chain: ChainId) -> String {
        let plain = |c: char| if c.is_ascii_alphanumeric() || c == '.' { c } else { '-' };
        let host: String = self.host.chars().map(plain).take(64).collect();
        format!("{}/writer_{}_{}_{host}.age", chain.directory(), self.revision, self.objects)
    }
}

/// The writes since the previous object of a chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Segment {
    /// Its place in the chain, from 1.
    pub(crate) number: u32,
    /// Its last revision, and the time up to which the chain is complete with it.
    pub(crate) moment: Moment,
    pub(crate) hash: Hash,
}

/// The name of an object, below the destination's prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Name {
    Parent(GenerationId, Parent),
    /// Says that a generation does not take its parent's place.
    Branch(GenerationId),
    Clock(ChainId, Jump),
    Base(ChainId, Base),
    After(ChainId, After),
    Segment(ChainId, Segment),
    /// Announces that a chain will be deleted.
    Expired(ChainId, Time),
}

impl Name {
    /// Accepts only what `Display` writes.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let name = match text.split('/').collect::<Vec<_>>()[..] {
            [_, _, generation, "fork.age"] => Name::Branch(GenerationId::parse(generation)?),
            [_, _, generation, file] => {
                let parent = Parent::parse(file.strip_prefix("parent_")?.strip_suffix(".age")?)?;
                let generation = GenerationId::parse(generation)?;
                // This rules out cycles.
                (parent.generation.number < generation.number).then_some(Name::Parent(generation, parent))?
            }
            _ => {
                let (chain, file) = ChainId::split(text)?;
                Self::in_chain(chain, file.strip_suffix(".age")?)?
            }
        };
        (name.to_string() == text).then_some(name)
    }

    fn in_chain(chain: ChainId, file: &str) -> Option<Self> {
        Some(match file.split('_').collect::<Vec<_>>()[..] {
            ["base", since, time, revision, unreadable, keys, hash] => {
                let (since, moment) = (Time::parse(since).ok()?, Moment::parse(time, revision)?);
                let (unreadable, hash) = (unreadable.parse().ok()?, Hash::parse(hash)?);
                Name::Base(chain, Base { since, moment, unreadable, keys: u32::from_str_radix(keys, 16).ok()?, hash })
            }
            ["segment", number, time, revision, hash] => {
                let (number, moment) = (number.parse().ok()?, Moment::parse(time, revision)?);
                Name::Segment(chain, Segment { number, moment, hash: Hash::parse(hash)? })
            }
            ["after", generation, number, segments, time, revision, hash] => {
                let earlier = ChainId { generation: GenerationId::parse(generation)?, number: number.parse().ok()? };
                if earlier >= chain || earlier.generation.store != chain.generation.store {
                    return None;
                }
                let (segments, moment) = (segments.parse().ok()?, Moment::parse(time, revision)?);
                Name::After(chain, After { chain: earlier, segments, moment, hash: Hash::parse(hash)? })
            }
            ["clock", from, to] => {
                Name::Clock(chain, Jump { from: Time::parse(from).ok()?, to: Time::parse(to).ok()? })
            }
            ["expired", time] => Name::Expired(chain, Time::parse(time).ok()?),
            _ => return None,
        })
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Name::Parent(generation, parent) => write!(f, "{}/parent_{parent}.age", generation.directory()),
            Name::Base(chain, Base { since, moment, unreadable, keys, hash }) => {
                let (directory, since) = (chain.directory(), since.compact());
                write!(f, "{directory}/base_{since}_{moment}_{unreadable}_{keys:08x}_{hash}.tar.age")
            }
            Name::Segment(chain, Segment { number, moment, hash }) => {
                write!(f, "{}/segment_{number:06}_{moment}_{hash}.zst.age", chain.directory())
            }
            Name::After(chain, After { chain: ChainId { generation, number }, segments, moment, hash }) => {
                write!(f, "{}/after_{generation}_{number:06}_{segments:06}_{moment}_{hash}.age", chain.directory())
            }
            Name::Branch(generation) => write!(f, "{}/fork.age", generation.directory()),
            Name::Clock(chain, Jump { from, to }) => {
                write!(f, "{}/clock_{}_{}.age", chain.directory(), from.compact(), to.compact())
            }
            Name::Expired(chain, time) => write!(f, "{}/expired_{}.age", chain.directory(), time.compact()),
        }
    }
}
