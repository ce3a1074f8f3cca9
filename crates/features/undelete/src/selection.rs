//! Reads the objects that a deletion has taken, as they were at a revision.

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};

use apimachinery::{
    Str,
    meta::{GrRef, Status},
};
use storage::Revision;

use crate::{
    failed,
    moment::too_short,
    object::{Content, DEFINITIONS, NAMESPACES, Object, PODS, Place, SERVICES},
    order::{Kind, Order},
    values::{Past, Read},
};

const EVENTS: GrRef<'static> = GrRef::new("", "events");
const ENDPOINTS: GrRef<'static> = GrRef::new("", "endpoints");
const SLICES: GrRef<'static> = GrRef::new("discovery.k8s.io", "endpointslices");
const SLICE_CONTROLLERS: [&str; 2] = ["endpointslice-controller.k8s.io", "endpointslicemirroring-controller.k8s.io"];
/// How long before the moment a deletion may be part of the same mistake, in microseconds.
const SHORTLY: u64 = 60_000_000;
const MAINTAINED: &str = "endpoints that a controller maintains";

/// What a source has for an order.
#[derive(Default)]
pub(crate) struct Selection {
    /// The objects that may come back, in the order of their last writes.
    pub(crate) objects: Vec<Object>,
    /// See [`Plan::omitted`](crate::Plan::omitted).
    pub(crate) omitted: BTreeMap<String, usize>,
    /// See [`Plan::left_out`](crate::Plan::left_out).
    pub(crate) left_out: Vec<String>,
    /// See [`Plan::deleted_before`](crate::Plan::deleted_before).
    pub(crate) deleted_before: Option<(usize, Revision)>,
    /// The UIDs of `kube-system` and of the objects' namespaces.
    pub(crate) namespaces: HashMap<Str, Str>,
    /// The objects' CRDs, by name.
    pub(crate) definitions: HashMap<Str, Content>,
}

/// The last write of each object up to a revision, in order.
type State<'a> = Vec<(Revision, &'a Place)>;

/// Reads what `target` had at a revision.
pub(crate) fn select(past: &Past, order: &Order, target: &Place, revision: Revision) -> Result<Selection, Status> {
    let (places, mut deleted) = places_at(past, target, revision)?;
    let all: State<'_> = places.iter().map(|(revision, place)| (*revision, place)).collect();
    let is_part = |place: &Place| is_part_of(place, order, target);
    // A namespace's objects can own nothing outside it, and other namespaces stay as they are.
    let may_be_taken = |place: &Place| order.kind == Kind::Definition || place.namespace.is_empty() || is_part(place);
    let candidates = all.iter().copied().filter(|(_, place)| may_be_taken(place)).collect();
    let taken = with_dependents(past, &candidates, &is_part)?;
    let oldest = past.history.oldest().map_err(failed)?;
    deleted.retain(|(at, place)| *at > oldest && is_part(place) && !place.is(EVENTS) && !place.is(PODS));
    let deleted_before = deleted.first().map(|(first, _)| (deleted.len(), first - 1));
    let mut selection = Selection { deleted_before, ..Selection::default() };
    past.values(&taken, &mut |at, read| selection.add(taken[at].1, read))?;
    selection.omit_maintained_endpoints();
    selection.read_context(past, &all)?;
    // A running store may have been compacted meanwhile.
    if past.history.oldest().map_err(failed)? > revision {
        return Err(too_short());
    }
    Ok(selection)
}

/// Writes, in order.
type Writes = Vec<(Revision, Place)>;

/// Returns the last write of each object that exists at a revision, and the deletions shortly before it.
fn places_at(past: &Past, target: &Place, revision: Revision) -> Result<(Writes, Writes), Status> {
    let (mut last, mut deleted) = (HashMap::<Box<str>, Revision>::new(), VecDeque::<(u64, Revision, Box<str>)>::new());
    let read = past.history.writes(&mut |write| {
        if write.revision > revision {
            return;
        }
        while deleted.front().is_some_and(|(time, ..)| time.saturating_add(SHORTLY) < write.time) {
            deleted.pop_front();
        }
        if write.is_deletion {
            deleted.extend(last.remove_entry(write.key).map(|(key, _)| (write.time, write.revision, key)));
        } else {
            last.insert(write.key.into(), write.revision);
        }
        // Those belonged to an earlier deletion of the target.
        if write.is_deletion && *write.key == *target.key {
            deleted.clear();
        }
    });
    read.map_err(failed)?;
    let placed = |(key, revision): (Box<str>, Revision)| Some((revision, past.layout.place(&key)?));
    let deleted = deleted.into_iter().map(|(_, at, key)| (key, at)).filter(|(key, _)| !last.contains_key(key));
    let deleted = deleted.filter_map(placed).collect();
    let mut places: Writes = last.into_iter().filter_map(placed).collect();
    places.sort_unstable_by_key(|(revision, _)| *revision);
    Ok((places, deleted))
}

/// Returns whether an object is the target itself, or in that namespace, or of that CRD.
pub(crate) fn is_part_of(place: &Place, order: &Order, target: &Place) -> bool {
    place.key == target.key
        || match order.kind {
            Kind::Namespace => place.namespace == target.name,
            Kind::Definition => {
                target.name.split_once('.').is_some_and(|(plural, group)| place.is(GrRef::new(group, plural)))
            }
        }
}

/// Returns the target's parts, and all that they own, directly or not.
fn with_dependents<'a>(past: &Past, all: &State<'a>, is_part: &dyn Fn(&Place) -> bool) -> Result<State<'a>, Status> {
    let (mut uids, mut dependents) = (vec![Str::default(); all.len()], HashMap::<Str, Vec<usize>>::new());
    let mut is_taken: Vec<_> = all.iter().map(|(_, place)| is_part(place)).collect();
    let mut unvisited: Vec<_> = (0..all.len()).filter(|at| is_taken[*at]).collect();
    past.values(all, &mut |at, read| match read {
        Ok(content) => {
            uids[at] = content.uid();
            content.owners().into_iter().for_each(|owner| dependents.entry(owner.uid).or_default().push(at));
        }
        // It may be a dependent, so the plan names it.
        Err(_) => is_taken[at] = true,
    })?;
    while let Some(owner) = unvisited.pop() {
        let found = dependents.remove(&uids[owner]).unwrap_or_default();
        unvisited.extend(found.into_iter().filter(|at| !std::mem::replace(&mut is_taken[*at], true)));
    }
    Ok(all.iter().zip(is_taken).filter_map(|(write, is_taken)| is_taken.then_some(*write)).collect())
}

impl Selection {
    fn add(&mut self, place: &Place, read: Read) {
        if place.is(EVENTS) {
            return self.omit("events");
        }
        let content = match read {
            Ok(content) => content,
            Err(why) => return self.left_out.push(format!("{place}: {why}")),
        };
        let (owners, label) = (content.owners(), |name| content.text(&["metadata", "labels", name]));
        if content.is_being_deleted() {
            self.omit("objects that were already being deleted");
        } else if place.is(PODS) && !owners.is_empty() {
            self.omit("pods that have an owner");
        } else if place.is(PODS) && !content.text(&["spec", "nodeName"]).is_empty() {
            self.left_out.push(format!("{place}: it was bound to a node, and has no owner to replace it"));
        } else if place.is(SLICES) && SLICE_CONTROLLERS.contains(&&*label("endpointslice.kubernetes.io/managed-by")) {
            self.omit(MAINTAINED);
        } else {
            self.objects.push(Object { place: place.clone(), uid: content.uid(), owners, content });
        }
    }

    fn omit(&mut self, description: &str) {
        *self.omitted.entry(description.to_owned()).or_default() += 1;
    }

    fn omit_maintained_endpoints(&mut self) {
        let name = |object: &Object| (object.place.namespace.clone(), object.place.name.clone());
        let has_selector = |service: &&Object| {
            service.content.part(&["spec", "selector"]).as_object().is_some_and(|selector| !selector.is_empty())
        };
        let services = self.objects.iter().filter(|object| object.place.is(SERVICES));
        let selecting: HashSet<_> = services.filter(has_selector).map(name).collect();
        let before = self.objects.len();
        self.objects.retain(|object| !(object.place.is(ENDPOINTS) && selecting.contains(&name(object))));
        (self.objects.len()..before).for_each(|_| self.omit(MAINTAINED));
    }

    /// Reads the namespaces and CRDs that the objects had.
    fn read_context(&mut self, past: &Past, all: &State<'_>) -> Result<(), Status> {
        let places = || self.objects.iter().map(|object| &object.place);
        let namespaces: HashSet<&str> = places().map(|place| place.namespace.as_str()).chain(["kube-system"]).collect();
        let definitions: HashSet<String> = places().map(|place| place.resource.to_string()).collect();
        let is_needed = |place: &Place| {
            place.is(NAMESPACES) && namespaces.contains(place.name.as_str())
                || place.is(DEFINITIONS) && definitions.contains(place.name.as_str())
        };
        let needed: State<'_> = all.iter().copied().filter(|(_, place)| is_needed(place)).collect();
        past.values(&needed, &mut |at, read| match (needed[at].1, read) {
            (place, Ok(content)) if place.is(NAMESPACES) => {
                drop(self.namespaces.insert(place.name.clone(), content.uid()))
            }
            (place, Ok(content)) => drop(self.definitions.insert(place.name.clone(), content)),
            (_, Err(_)) => {}
        })
    }
}
