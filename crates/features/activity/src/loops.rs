//! Finds loops that rewrite no object: creating and deleting, rejected writes, and polling.

use std::collections::{BTreeMap, VecDeque};

use apimachinery::{
    Value,
    fields::items,
    fnv::fnv1a,
    meta::{Meta, Status},
    request::RequestInfo,
};
use registry::admission::Attributes;

use crate::{
    names::object_name,
    report::Count,
    tally::{MAX_FIELDS, Tally},
};

/// The number of repetitions that make a loop of writes, and one of reads. Retries and short waits take fewer.
const WRITE_TURNS: u64 = 10;
const READ_TURNS: u64 = 20;
/// The number of a series' newest objects that are remembered.
const MAX_FRESH: usize = 32;
/// A generated name has at most this many bytes of its prefix, and then this many random ones.
const PREFIX_LENGTH: usize = 58;
const SUFFIX_LENGTH: usize = 5;

#[derive(Clone, Default)]
pub(crate) struct Loops {
    series: Tally<Series>,
    /// The uses of `generateName`.
    prefixes: Tally,
    /// By object, and then by cause.
    rejections: Tally<Tally<(), MAX_FIELDS>>,
    reads: Tally<Reads>,
}

/// The objects with one owner and one name or `generateName`. A turn ends when an object that was created in it is
/// deleted, so a batch or a rolling replacement is one turn, whatever its size.
#[derive(Clone, Default)]
struct Series {
    fresh: VecDeque<u64>,
    turns: u64,
}

/// An object as a member of a [`Series`].
pub(crate) struct Member {
    series: String,
    uid: u64,
}

#[derive(Clone, Default)]
struct Reads {
    /// By selector, since the last change.
    unchanged: Tally<(), MAX_FIELDS>,
    longest: u64,
}

impl Member {
    pub(crate) fn new(a: &Attributes<'_>, object: &Value) -> Self {
        let hash = |uid: Option<&str>| fnv1a::<u64>(uid.unwrap_or_default().as_bytes());
        let name = match pattern(a, object) {
            // Suites generate a namespace for each test.
            Some(pattern) if !a.is_of("", "namespaces") => pattern,
            _ => object_name(&a.row.group, &a.row.plural, a.namespace, Meta::of(object).name()),
        };
        // Tests reuse names, but each has a new owner.
        let owner = items(object, &["metadata", "ownerReferences"]).first().and_then(|owner| owner.str_at(&["uid"]));
        Member { series: format!("{:x} {name}", hash(owner)), uid: hash(object.str_at(&["metadata", "uid"])) }
    }
}

/// Returns a name such as `pods default/web-*`, if the object has a `generateName`.
fn pattern(a: &Attributes<'_>, object: &Value) -> Option<String> {
    let prefix = Meta::of(object).generate_name();
    let prefix = &prefix[..prefix.floor_char_boundary(PREFIX_LENGTH)];
    (!prefix.is_empty()).then(|| object_name(&a.row.group, &a.row.plural, a.namespace, prefix) + "*")
}

impl Loops {
    /// Notes an object before its validation, since a rejection has only its generated name.
    pub(crate) fn submit(&mut self, a: &Attributes<'_>, object: &Value) {
        if let Some(pattern) = pattern(a, object) {
            self.prefixes.add(&pattern);
        }
    }

    pub(crate) fn create(&mut self, member: &Member) {
        let fresh = &mut self.series.add(&member.series).fresh;
        fresh.truncate(MAX_FRESH - 1);
        fresh.push_front(member.uid);
    }

    /// Notes a deletion by anyone.
    pub(crate) fn delete(&mut self, member: &Member) {
        if let Some(series) = self.series.get_mut(&member.series).filter(|series| series.fresh.contains(&member.uid)) {
            series.fresh.clear();
            series.turns += 1;
        }
    }

    pub(crate) fn reject(&mut self, info: &RequestInfo, code: u16, status: Option<&Status>) {
        let details = status.and_then(|status| status.details.as_deref());
        let named = |name: &str| object_name(&info.group, &info.resource, &info.namespace, name);
        let object = match details {
            // A create's path has no name, and its 404 is about another object.
            Some(details) if info.name.is_empty() && code != 404 => {
                let prefix = details.name.get(..details.name.len().saturating_sub(SUFFIX_LENGTH));
                let pattern = named(prefix.unwrap_or_default()) + "*";
                if self.prefixes.count(&pattern) > 0 { pattern } else { named(&details.name) }
            }
            _ => named(&info.name),
        };
        // A message may quote values, so only the field is kept.
        let field = details.and_then(|details| details.causes.first()).map_or("", |cause| &cause.field);
        self.rejections.add(&object).add(format!("{}: {code} {field}", info.verb_name()).trim_end());
    }

    pub(crate) fn read(&mut self, target: &str, selector: &str) {
        let (reads, selector) = (self.reads.add(target), fnv1a::<u64>(selector.as_bytes()).to_string());
        reads.unchanged.add(&selector);
        reads.longest = reads.longest.max(reads.unchanged.count(&selector));
    }

    /// Notes a change by anyone, which is a reason to read an object or collection again.
    pub(crate) fn change(&mut self, target: &str) {
        if let Some(reads) = self.reads.get_mut(target) {
            reads.unchanged = Tally::default();
        }
    }

    pub(crate) fn recreated(&self) -> Vec<Count> {
        let mut turns: BTreeMap<&str, u64> = BTreeMap::new();
        for (key, _, series) in self.series.iter().filter(|(_, _, series)| series.turns >= WRITE_TURNS) {
            *turns.entry(key.split_once(' ').map_or(key, |(_, name)| name)).or_default() += series.turns;
        }
        turns.into_iter().map(|(name, count)| Count::new(name, count)).collect()
    }

    /// Returns objects with the causes of their rejections.
    pub(crate) fn rejected(&self) -> Vec<(Count, Vec<Count>)> {
        let all =
            self.rejections.iter().map(|(name, count, causes)| (Count::new(name, count), causes.top(WRITE_TURNS)));
        all.filter(|(_, causes)| !causes.is_empty()).collect()
    }

    pub(crate) fn polled(&self) -> Vec<Count> {
        let polled = self.reads.iter().filter(|(_, _, reads)| reads.longest >= READ_TURNS);
        polled.map(|(name, count, _)| Count::new(name, count)).collect()
    }
}
