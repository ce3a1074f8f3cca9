//! What each kind of store guarantees. A shortcut that relies on one of these properties asks for it here.
//!
//! Every store gives these: a conditional write is atomic and returns its own revision, a read has every write that was
//! acknowledged before it began, and a watch's events are in order.

/// The properties in which stores differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Guarantees {
    /// How progress reports are ordered. Consistent lists, bookmarks and cache checks all use the cache's revision,
    /// which a report advances only once it is certain.
    pub progress: Progress,
    /// Whether every read reports a revision that covers all acknowledged writes. Only then can gets share a request,
    /// and only then does a revision that is too low prove a restore.
    pub current_revisions: bool,
    /// Whether a read has every write up to the revision that it reports. Otherwise a list, or the backlog of a new
    /// watch, can miss a write for good, so a cache is verified after each.
    pub complete_reads: bool,
    /// Whether each member has its own copy of the data, which can be damaged alone. A cache check then asks them all.
    pub separate_copies: bool,
    /// Whether a range can end at any key, and not only at the end of a directory. A cache check then gives each page
    /// an end.
    pub any_ranges: bool,
}

/// How a store orders a watch's progress reports and its events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// A report follows all earlier events.
    Exact,
    /// A requested report may overtake events at random, so it takes several responses to confirm the first.
    Loose,
    /// Any report may overtake the events that the store is just passing on, so it takes a later one to confirm it.
    Early,
}

impl Guarantees {
    /// A store in this process.
    pub const LOCAL: Self = Guarantees {
        progress: Progress::Exact,
        current_revisions: true,
        complete_reads: true,
        separate_copies: false,
        any_ranges: true,
    };

    /// etcd 3.4.31, 3.5.13 and later.
    pub const ETCD: Self = Guarantees { separate_copies: true, ..Self::LOCAL };

    /// Earlier versions of etcd.
    pub const OLD_ETCD: Self = Guarantees { progress: Progress::Loose, ..Self::ETCD };

    /// kine, which is recognized by having no cluster ID. A read that finds nothing reports the last revision that this
    /// kine has noticed. Any other reports the highest committed row, while lower ones may have yet to commit.
    pub const KINE: Self = Guarantees {
        progress: Progress::Early,
        current_revisions: false,
        complete_reads: false,
        separate_copies: false,
        any_ranges: false,
    };
}
