//! The ownership graph: a pure state machine that receives object updates and returns the objects to check. It stores
//! only objects that have owners or wait for dependents, so most objects cost nothing.

use std::collections::{BTreeSet, HashMap, HashSet, VecDeque};

use apimachinery::{
    Str,
    meta::{GrRef, GroupResource},
};

use super::facts::{Facts, Reference};
use crate::kinds::names_kind;

/// The most owners that are remembered to have waited in the foreground.
const MAX_WAITED: usize = 10_000;

/// The kind of an object in the graph.
pub(super) trait Kind {
    /// Returns the group and resource.
    fn name(&self) -> GrRef<'_>;

    /// Returns whether an aggregated server keeps its objects.
    fn is_aggregated(&self) -> bool;
}

/// The location of an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Place<K> {
    pub(super) kind: K,
    pub(super) namespace: Str,
    pub(super) name: Str,
}

/// An object in the graph.
#[derive(Clone, Debug)]
pub(super) struct Node<K> {
    pub(super) place: Place<K>,
    pub(super) facts: Facts,
}

/// An object to process, by UID.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Work {
    /// Check whether it should be deleted or can stop waiting.
    Delete(Str),
    /// Orphan its dependents.
    Orphan(Str),
}

/// The ownership graph.
pub(super) struct Graph<K> {
    nodes: HashMap<Str, Node<K>>,
    /// Dependents by owner UID, whether or not the owner is known.
    dependents: HashMap<Str, Dependents>,
    /// The waiting objects that are known to block no cycle of waiting owners. With an object, it holds all waiting
    /// owners that the object blocks.
    acyclic: HashSet<Str>,
    /// The plural names of the nodes, so that a kind without nodes is forgotten without a search.
    plurals: Counts,
    /// The kinds that owner references name, likewise.
    owner_kinds: Counts,
    waited: Waited,
}

/// The latest owners that have waited in the foreground. Their aggregated dependents may come into the graph only after
/// their release, since no owner waits for a server that is down.
#[derive(Default)]
struct Waited {
    uids: HashSet<Str>,
    oldest_first: VecDeque<Str>,
}

impl Waited {
    fn add(&mut self, uid: &Str) {
        if self.uids.insert(uid.clone()) {
            self.oldest_first.push_back(uid.clone());
        }
        if self.oldest_first.len() > MAX_WAITED
            && let Some(oldest) = self.oldest_first.pop_front()
        {
            self.uids.remove(&oldest);
        }
    }
}

/// How often each name occurs.
#[derive(Default)]
struct Counts(HashMap<Str, usize>);

impl Counts {
    fn add(&mut self, name: &str) {
        *self.0.entry(name.into()).or_default() += 1;
    }

    fn remove(&mut self, name: &str) {
        match self.0.get_mut(name) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(self.0.remove(name)),
        }
    }

    fn has(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }
}

/// The dependents of one owner.
#[derive(Default)]
struct Dependents {
    uids: BTreeSet<Str>,
    /// Number of dependents that block the owner's deletion.
    blocking: usize,
    /// The aggregated ones that have come into the graph since the owner was last seen undeleted.
    latecomers: BTreeSet<Str>,
    /// The aggregated resource in which the owner was last seen, if it was.
    aggregated_resource: Option<Box<GroupResource>>,
}

impl<K> Default for Graph<K> {
    fn default() -> Self {
        Graph {
            nodes: HashMap::new(),
            dependents: HashMap::new(),
            acyclic: HashSet::new(),
            plurals: Counts::default(),
            owner_kinds: Counts::default(),
            waited: Waited::default(),
        }
    }
}

impl<K: Kind> Graph<K> {
    /// Returns an object's node.
    pub(super) fn node(&self, uid: &str) -> Option<&Node<K>> {
        self.nodes.get(uid)
    }

    /// Returns the number of nodes.
    #[cfg(test)]
    fn len(&self) -> usize {
        self.nodes.len()
    }

    /// Returns an object's dependents.
    pub(super) fn dependents<'a>(&'a self, uid: &str) -> impl Iterator<Item = (&'a Str, &'a Node<K>)> + use<'a, K> {
        let uids = self.dependents.get(uid).map(|dependents| dependents.uids.iter()).into_iter().flatten();
        uids.filter_map(|uid| self.nodes.get_key_value(uid))
    }

    /// Returns the dependents that block an object's deletion.
    pub(super) fn blocking<'a>(&'a self, uid: &'a str) -> impl Iterator<Item = (&'a Str, &'a Node<K>)> + use<'a, K> {
        self.dependents(uid).filter(move |(_, node)| node.facts.owners.iter().any(|o| o.uid == uid && o.blocks))
    }

    /// Returns whether an owner's absence may cost a dependent its reference or its life. For an aggregated dependent,
    /// the owner must have been seen undeleted while it was in the graph, or have waited in the foreground.
    pub(super) fn is_bound(&self, dependent: &str, owner: &str) -> bool {
        let is_early = |all: &Dependents| all.uids.contains(dependent) && !all.latecomers.contains(dependent);
        self.dependents.get(owner).is_some_and(is_early)
    }

    /// Binds an owner's present dependents. As far as the graph has been told, the owner was undeleted until now.
    pub(super) fn bind_all(&mut self, owner: &str) {
        if let Some(dependents) = self.dependents.get_mut(owner) {
            dependents.latecomers.clear();
        }
    }

    /// Binds a dependent whose owner has been read, and found undeleted or waiting in the foreground.
    pub(super) fn bind(&mut self, dependent: &str, owner: &str) {
        if let Some(dependents) = self.dependents.get_mut(owner) {
            dependents.latecomers.remove(dependent);
        }
    }

    /// Records in which aggregated resource an owner was seen, or with `None`, that it was seen in this server's store.
    pub(super) fn locate(&mut self, owner: &str, aggregated_resource: Option<GrRef<'_>>) {
        if let Some(dependents) = self.dependents.get_mut(owner) {
            dependents.aggregated_resource = aggregated_resource.map(|resource| Box::new(resource.to_owned()));
        }
    }

    /// Returns the plural name of the aggregated resource in which an owner was last seen, if that resource is in the
    /// group that the reference names.
    pub(super) fn aggregated_plural(&self, owner: &Reference) -> Option<Str> {
        let seen_in = self.dependents.get(&owner.uid)?.aggregated_resource.as_ref()?;
        let (group, _) = owner.group_version();
        (seen_in.group == group).then(|| seen_in.resource.clone())
    }

    /// Returns whether an object blocks its own deletion, directly or through owners that all wait for dependents.
    /// Owners that an earlier search found to lead to no cycle are not searched again, so a chain takes linear time.
    pub(super) fn blocks_itself(&mut self, uid: &Str) -> bool {
        let Graph { nodes, acyclic, .. } = self;
        let waits = |uid: &Str| nodes.get(uid).is_some_and(|node| node.facts.waits());
        let blocked = |uid: &Str| {
            let owners = nodes.get(uid).into_iter().flat_map(|node| &node.facts.owners);
            owners.filter(|owner| owner.blocks && waits(&owner.uid)).map(|owner| &owner.uid).collect::<Vec<_>>()
        };
        // A depth-first search, in which each object is pending twice: before its owners and after them.
        let (mut seen, mut pending, mut is_reached) = (HashSet::new(), vec![(uid, false)], false);
        while let Some((next, is_done)) = pending.pop() {
            if is_done && blocked(next).into_iter().all(|owner| acyclic.contains(owner)) {
                acyclic.insert(next.clone());
            } else if waits(next) && !acyclic.contains(next) && seen.insert(next) {
                let owners = blocked(next);
                is_reached |= owners.contains(&uid);
                pending.push((next, true));
                pending.extend(owners.into_iter().map(|owner| (owner, false)));
            }
        }
        is_reached
    }

    /// Forgets that an object and those below it lead to no cycle.
    fn doubt(&mut self, uid: &Str) {
        self.acyclic.remove(uid);
        let mut pending = vec![uid];
        while let Some(next) = pending.pop() {
            let dependents = self.dependents.get(next).into_iter().flat_map(|dependents| &dependents.uids);
            pending.extend(dependents.filter(|dependent| self.acyclic.remove(*dependent)));
        }
    }

    /// Removes an object's node, but not its edges.
    fn take(&mut self, uid: &str) -> Option<Node<K>> {
        self.nodes.remove(uid).inspect(|node| self.plurals.remove(node.place.kind.name().resource))
    }

    /// Removes an object's node and the edges to its owners.
    fn forget(&mut self, uid: &str, work: &mut Vec<Work>) {
        if let Some(node) = self.take(uid) {
            self.acyclic.remove(uid);
            self.change_owners(&node.facts.uid, &node.facts.owners, &[], work);
        }
    }

    /// Records an added or updated object. `is_known` returns whether an owner definitely exists; other owners are
    /// looked up.
    pub(super) fn observe(
        &mut self,
        place: Place<K>,
        facts: Facts,
        is_known: impl Fn(&Reference, &Place<K>) -> bool,
        work: &mut Vec<Work>,
    ) {
        let uid = facts.uid.clone();
        let before = self.take(&uid);
        let (old_orphans, old_waits) = before.as_ref().map_or((false, false), |n| (n.facts.orphans(), n.facts.waits()));
        let old_owners = before.map(|node| node.facts.owners).unwrap_or_default();
        let mut late_for: Vec<&Str> = Vec::new();
        if place.kind.is_aggregated() {
            let is_new = |owner: &&Str| self.dependents.get(*owner).is_none_or(|all| !all.uids.contains(&uid));
            late_for.extend(facts.owners.iter().map(|owner| &owner.uid).filter(is_new));
        }
        self.change_owners(&uid, &old_owners, &facts.owners, work);
        for owner in late_for.into_iter().filter(|owner| !self.waited.uids.contains(*owner)) {
            self.dependents.entry(owner.clone()).or_default().latecomers.insert(uid.clone());
        }
        if facts.orphans() {
            self.waited.uids.remove(&uid);
        } else if facts.waits() {
            self.waited.add(&uid);
        }
        if !facts.deleting || facts.waits() {
            self.bind_all(&uid);
        }
        if facts.waits() && (!old_waits || old_owners != facts.owners) {
            self.doubt(&uid);
        } else if old_waits && !facts.waits() {
            self.acyclic.remove(&uid);
        }
        let old_owners: HashSet<&Reference> = old_owners.iter().collect();
        let waited_for = |owner: &Reference| self.nodes.get(&owner.uid).is_some_and(|node| node.facts.waits());
        let mut new_owners = facts.owners.iter().filter(|owner| !old_owners.contains(owner));
        if new_owners.any(|owner| !is_known(owner, &place) || waited_for(owner)) {
            work.push(Work::Delete(uid.clone()));
        }
        let (orphans, waits) = (facts.orphans(), facts.waits());
        if !facts.owners.is_empty() || orphans || waits {
            self.plurals.add(place.kind.name().resource);
            self.nodes.insert(uid.clone(), Node { place, facts });
        }
        if orphans {
            if !old_orphans {
                work.push(Work::Orphan(uid));
            }
        } else if waits && !old_waits {
            work.extend(self.dependents(&uid).map(|(dependent, _)| Work::Delete(dependent.clone())));
            work.push(Work::Delete(uid));
        }
    }

    /// Registers an object as a dependent of its owners, and queues the owners that are no longer blocked.
    fn change_owners(&mut self, uid: &Str, old: &[Reference], new: &[Reference], work: &mut Vec<Work>) {
        if old == new {
            return;
        }
        old.iter().for_each(|owner| self.owner_kinds.remove(&owner.kind));
        new.iter().for_each(|owner| self.owner_kinds.add(&owner.kind));
        let (old, new) = (blocks_by_owner(old), blocks_by_owner(new));
        for (owner, blocked) in &old {
            let blocks = new.get(owner);
            let Some(dependents) = self.dependents.get_mut(*owner) else { continue };
            if blocks.is_none() {
                dependents.uids.remove(uid);
                dependents.latecomers.remove(uid);
            }
            let unblocks = *blocked && blocks != Some(&true);
            dependents.blocking -= usize::from(unblocks);
            let (is_free, is_empty) = (dependents.blocking == 0, dependents.uids.is_empty());
            if is_empty {
                self.dependents.remove(*owner);
            }
            // An owner still blocked by others is processed when the last of them is gone.
            if unblocks && is_free && self.nodes.get(*owner).is_some_and(|owner| owner.facts.waits()) {
                work.push(Work::Delete((*owner).clone()));
            }
        }
        for (owner, blocks) in new {
            let dependents = self.dependents.entry(owner.clone()).or_default();
            dependents.uids.insert(uid.clone());
            dependents.blocking += usize::from(blocks && old.get(owner) != Some(&true));
        }
    }

    /// Records an object's deletion, whether or not it was in the graph.
    pub(super) fn remove(&mut self, uid: &str, work: &mut Vec<Work>) {
        self.forget(uid, work);
        work.extend(self.dependents(uid).map(|(dependent, _)| Work::Delete(dependent.clone())));
    }

    /// Forgets the objects of a kind that is no longer served.
    pub(super) fn forget_kind(&mut self, kind: &K, work: &mut Vec<Work>) {
        self.retain_kind(kind, |_| false, work);
    }

    /// Forgets the objects of a kind for which `keep` returns false. `keep` may update a place, within that kind. A
    /// stored kind and an aggregated one of the same name are different kinds.
    pub(super) fn retain_kind(&mut self, kind: &K, keep: impl Fn(&mut Place<K>) -> bool, work: &mut Vec<Work>) {
        if !self.plurals.has(kind.name().resource) {
            return;
        }
        let is_same = |other: &K| other.name() == kind.name() && other.is_aggregated() == kind.is_aggregated();
        let of_kind = self.nodes.iter_mut().filter(|(_, node)| is_same(&node.place.kind));
        for uid in of_kind.filter_map(|(uid, node)| (!keep(&mut node.place)).then(|| uid.clone())).collect::<Vec<_>>() {
            self.forget(&uid, work);
        }
    }

    /// Queues the objects with unknown owners of a kind, after its changes were missed.
    pub(super) fn recheck(&self, kind: &str, is_known: impl Fn(&Reference, &Place<K>) -> bool, work: &mut Vec<Work>) {
        if !self.owner_kinds.has(kind) && !self.owner_kinds.has(&kind.to_ascii_lowercase()) {
            return;
        }
        let unsure = |node: &Node<K>| {
            node.facts.owners.iter().any(|owner| names_kind(&owner.kind, kind) && !is_known(owner, &node.place))
        };
        work.extend(self.nodes.iter().filter(|(_, node)| unsure(node)).map(|(uid, _)| Work::Delete(uid.clone())));
    }
}

/// Maps each owner UID to whether these references block its deletion.
fn blocks_by_owner(references: &[Reference]) -> HashMap<&Str, bool> {
    let mut owners = HashMap::new();
    for reference in references {
        *owners.entry(&reference.uid).or_default() |= reference.blocks;
    }
    owners
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A graph with strings as kinds, and the work it has emitted.
    #[derive(Default)]
    struct Fixture {
        graph: Graph<&'static str>,
        work: Vec<Work>,
    }

    impl Kind for &'static str {
        fn name(&self) -> GrRef<'_> {
            GrRef::new("", self)
        }

        fn is_aggregated(&self) -> bool {
            *self == "boxes"
        }
    }

    fn owner(uid: &str, blocks: bool) -> Reference {
        Reference { uid: uid.into(), name: uid.into(), kind: "Map".into(), api_version: "v1".into(), blocks }
    }

    impl Fixture {
        fn observe(&mut self, uid: &str, owners: &[Reference], finalizer: &str, known: bool) -> String {
            let facts = Facts {
                uid: uid.into(),
                owners: owners.to_vec(),
                deleting: !finalizer.is_empty(),
                orphan: finalizer == "orphan",
                foreground: finalizer == "foreground",
            };
            let kind = if uid.starts_with("box") { "boxes" } else { "maps" };
            let place = Place { kind, namespace: "ns".into(), name: uid.into() };
            self.graph.observe(place, facts, |_, _| known, &mut self.work);
            self.said()
        }

        fn remove(&mut self, uid: &str) -> String {
            self.graph.remove(uid, &mut self.work);
            self.said()
        }

        fn blocks_itself(&mut self, uid: &str) -> bool {
            self.graph.blocks_itself(&uid.into())
        }

        fn said(&mut self) -> String {
            let word = |work| match work {
                Work::Delete(uid) => format!("delete {uid}"),
                Work::Orphan(uid) => format!("orphan {uid}"),
            };
            self.work.drain(..).map(word).collect::<Vec<_>>().join(", ")
        }
    }

    #[test]
    fn what_has_no_owners_is_not_held() {
        let mut t = Fixture::default();
        assert_eq!(t.observe("a", &[], "", true), "");
        assert_eq!(t.observe("b", &[], "other", true), "");
        assert_eq!((t.graph.len(), t.remove("a").as_str()), (0, ""));
    }

    #[test]
    fn dependents_are_looked_at_when_an_owner_goes_or_is_not_there() {
        let mut t = Fixture::default();
        assert_eq!(t.observe("d1", &[owner("o", false)], "", true), "");
        assert_eq!(t.observe("d2", &[owner("o", false), owner("p", false)], "", true), "");
        assert_eq!(t.observe("d3", &[owner("gone", false)], "", false), "delete d3");
        assert_eq!(t.observe("d3", &[owner("gone", false)], "", false), "", "once");
        assert_eq!(t.remove("o"), "delete d1, delete d2");
        t.graph.recheck("Other", |_, _| panic!("no owner is of that kind"), &mut t.work);
        t.graph.recheck("Map", |reference, _| reference.uid != "p", &mut t.work);
        assert_eq!(t.said(), "delete d2");
    }

    #[test]
    fn an_owner_waits_for_those_that_block_it() {
        let mut t = Fixture::default();
        t.observe("d1", &[owner("o", true)], "", true);
        t.observe("d2", &[owner("o", false)], "", true);
        assert_eq!(t.observe("o", &[], "foreground", true), "delete d1, delete d2, delete o");
        assert_eq!(t.observe("o", &[], "foreground", true), "");
        assert_eq!(t.graph.blocking("o").map(|(uid, _)| uid.as_str()).collect::<Vec<_>>(), ["d1"]);
        assert_eq!(t.observe("d3", &[owner("o", true)], "", true), "delete d3", "late, and not left behind");
        assert_eq!(t.observe("d3", &[owner("o", false)], "", true), "delete d3", "d1 blocks it still");
        assert_eq!(t.remove("d1"), "delete o");
        assert_eq!(t.graph.blocking("o").count(), 0);
        assert_eq!(t.observe("d2", &[], "", true), "", "it did not block");
        t.remove("d3");
        t.remove("o");
        assert_eq!((t.graph.len(), t.graph.dependents.len()), (0, 0));
    }

    #[test]
    fn a_cycle_blocks_itself_once_all_its_members_wait() {
        let mut t = Fixture::default();
        t.observe("a", &[owner("b", true)], "foreground", true);
        t.observe("b", &[owner("a", true)], "", true);
        assert!(!t.blocks_itself("a"));
        t.observe("b", &[owner("a", true)], "foreground", true);
        t.observe("outside", &[owner("a", true)], "foreground", true);
        assert!(t.blocks_itself("a") && !t.blocks_itself("outside"));
    }

    #[test]
    fn chain_is_searched_once_until_it_changes() {
        let mut t = Fixture::default();
        t.observe("0", &[], "foreground", true);
        for n in 1..100 {
            t.observe(&n.to_string(), &[owner(&(n - 1).to_string(), true)], "foreground", true);
            assert_eq!(t.graph.acyclic.len(), if n == 1 { 0 } else { n }, "a search stops at these");
            assert!(!t.blocks_itself(&n.to_string()));
        }
        t.observe("0", &[owner("closer", true)], "foreground", true);
        t.observe("closer", &[owner("99", true)], "", true);
        assert!(!t.blocks_itself("99"));
        t.observe("closer", &[owner("99", true)], "foreground", true);
        assert!(t.blocks_itself("closer") && t.blocks_itself("50") && t.blocks_itself("0"));
        t.remove("closer");
        assert!(!t.blocks_itself("99"));
        for n in 0..100 {
            t.remove(&n.to_string());
        }
        assert!(t.graph.acyclic.is_empty() && t.graph.plurals.0.is_empty() && t.graph.owner_kinds.0.is_empty());
    }

    #[test]
    fn orphaning_comes_before_waiting() {
        let mut t = Fixture::default();
        t.observe("d", &[owner("o", true)], "", true);
        assert_eq!(t.observe("o", &[], "orphan", true), "orphan o");
        assert_eq!(t.observe("o", &[], "orphan", true), "");
        assert_eq!(t.graph.dependents("o").map(|(uid, _)| uid.as_str()).collect::<Vec<_>>(), ["d"]);
    }

    #[test]
    fn aggregated_dependent_is_bound_only_before_deletion() {
        // The owner's finalizers in turn, where `-` is its removal. The dependent arrives at `+`.
        for (history, is_bound) in [
            (&["+", "", "-"][..], true),
            (&["+", "", "other", "+", "-"], true),
            (&["+"], false),
            (&["", "-", "+"], false),
            (&["orphan", "other", "+", "other", "-"], false),
            (&["+", "foreground"], true),
            (&["foreground", "-", "+"], true),
            (&["foreground", "orphan", "-", "+"], false),
        ] {
            let mut t = Fixture::default();
            for step in history {
                match *step {
                    "+" => {
                        t.observe("box", &[owner("o", false)], "", true)
                            + &t.observe("map", &[owner("o", false)], "", true)
                    }
                    "-" => t.remove("o"),
                    finalizer => t.observe("o", &[], finalizer, true),
                };
            }
            assert_eq!((t.graph.is_bound("box", "o"), t.graph.is_bound("map", "o")), (is_bound, true), "{history:?}");
        }
    }

    #[test]
    fn objects_of_a_kind_that_is_gone_are_forgotten() {
        let mut t = Fixture::default();
        t.observe("d", &[owner("o", true)], "", true);
        t.graph.forget_kind(&"maps", &mut t.work);
        assert_eq!((t.graph.len(), t.graph.dependents.len(), t.remove("o").as_str()), (0, 0, ""));
    }
}
