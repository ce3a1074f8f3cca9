//! Strict decoding errors: duplicate and unknown fields, in input order, as sigs.k8s.io/json reports them.

use std::{collections::HashSet, fmt};

use crate::{Str, go_text::quote};

/// The maximum number of errors collected, as in upstream.
const MAX_FINDINGS: usize = 100;

/// Differs: upstream examines repeats of the same error without limit, although their paths may be long.
const MAX_LOOKS: usize = 1000;

/// A path counts as one more look for each multiple of this length, which bounds the total size of all paths.
const BYTES_PER_LOOK: usize = 1024;

/// A strict decoding error.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Finding {
    /// The path of a duplicate member: `metadata.name`.
    Duplicate(String),
    /// The path of an unknown member: `spec.containers[0].port`.
    Unknown(String),
}

impl fmt::Display for Finding {
    /// Formats upstream's message.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Finding::Duplicate(path) => write!(f, "duplicate field {}", quote(path)),
            Finding::Unknown(path) => write!(f, "unknown field {}", quote(path)),
        }
    }
}

/// The state of the strict decoding pass.
pub(super) struct Strict<'s> {
    root: Expect<'s>,
    /// The expected type of each open container, and the names seen in it.
    open: Vec<(Expect<'s>, HashSet<Str>)>,
    noted: HashSet<Finding>,
    looks: usize,
    /// Whether types with their own decoders are followed too.
    follows_all: bool,
    pub(super) findings: Vec<Finding>,
}

/// A type that describes the container structure of its values.
pub trait Typed {
    /// Returns the container shape of this type.
    fn container(&self) -> Container<'_>;

    /// Like [`Typed::container`], but also for a type whose own decoder reports nothing.
    fn decoded_container(&self) -> Container<'_> {
        self.container()
    }
}

/// The fields of an object's type.
pub trait Fields {
    /// Returns a field's type; `None` if there is no such field.
    fn field(&self, name: &str) -> Option<&dyn Typed>;

    /// Returns whether decoding `null` into a field leaves its value as it is.
    fn ignores_null(&self, _name: &str) -> bool {
        false
    }
}

/// The container structure that a type expects.
#[derive(Clone, Copy)]
pub enum Container<'s> {
    /// An object with these fields.
    Object(&'s dyn Fields),
    /// A map or a list of these.
    Each(&'s dyn Typed),
    /// An unchecked value: not a container, or read by a custom, non-strict decoder.
    Other,
}

/// The expected type of a container.
#[derive(Clone, Copy)]
enum Expect<'s> {
    /// No type; only duplicates are reported.
    Anything,
    Known(Container<'s>),
}

impl<'s> Strict<'s> {
    /// Creates the state. Without a type, all duplicates are reported and no member is unknown.
    pub(super) fn new(of: Option<&'s dyn Typed>) -> Self {
        let root = of.map_or(Expect::Anything, |of| Expect::Known(of.container()));
        Strict { root, open: Vec::new(), noted: HashSet::new(), looks: 0, follows_all: false, findings: Vec::new() }
    }

    /// Creates the state of a pass that needs only the type of each container.
    pub(super) fn for_types(of: Option<&'s dyn Typed>) -> Self {
        Strict { follows_all: true, ..Strict::new(of) }
    }

    /// Enters a container; `name` is its name in the parent object.
    pub(super) fn enter(&mut self, name: Option<&Str>) {
        let of = |typed: &'s dyn Typed| {
            Expect::Known(if self.follows_all { typed.decoded_container() } else { typed.container() })
        };
        let expect = match self.open.last() {
            None => self.root,
            Some((Expect::Known(Container::Each(items)), _)) => of(*items),
            Some((Expect::Known(Container::Object(fields)), _)) => {
                name.and_then(|n| fields.field(n)).map_or(Expect::Known(Container::Other), of)
            }
            Some((same, _)) => *same,
        };
        self.open.push((expect, HashSet::new()));
    }

    /// Returns the type of the innermost container, if the document has one.
    pub(super) fn container(&self) -> Option<Container<'s>> {
        match self.open.last()?.0 {
            Expect::Known(container) => Some(container),
            Expect::Anything => None,
        }
    }

    /// Leaves the innermost container.
    pub(super) fn leave(&mut self) {
        self.open.pop();
    }

    /// Checks the member name just read at `path`.
    pub(super) fn member(&mut self, name: &Str, path: impl FnOnce() -> String) {
        let Some((expect, seen)) = self.open.last_mut() else { return };
        let finding: fn(String) -> Finding = match expect {
            Expect::Known(Container::Other) => return,
            Expect::Known(Container::Object(fields)) if fields.field(name).is_none() => Finding::Unknown,
            _ if seen.insert(name.clone()) => return,
            _ => Finding::Duplicate,
        };
        if self.findings.len() >= MAX_FINDINGS || self.looks >= MAX_LOOKS {
            return;
        }
        let path = path();
        self.looks += 1 + path.len() / BYTES_PER_LOOK;
        let finding = finding(path);
        if self.noted.insert(finding.clone()) {
            self.findings.push(finding);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_total_size_of_paths_is_bounded() {
        let mut strict = Strict::new(None);
        strict.enter(None);
        for i in 0..50 {
            strict.member(&Str::from("a"), || "k".repeat(600_000 + i));
        }
        assert_eq!(strict.findings.len(), 2);
    }
}
