//! Computes the next status update of a CRD: accepted names and conditions.

use std::collections::{BTreeSet, HashMap, HashSet};

use apimachinery::{
    Str, Value,
    codec::{json, scan},
    go_text::quote,
    meta::field_error::{FieldError, aggregate, is_full},
    schema::structural,
    value::Path,
};
use parking_lot::{Mutex, MutexGuard};
use storage::cache::{Cache, CacheEntry, Snapshot};

use super::name_of;
use crate::definition::{
    API_APPROVED, Approval, Condition, Definition, ESTABLISHED, NAMES_ACCEPTED, NON_STRUCTURAL, Names, approval_of,
    approval_problem, condition, has_bad_ca_bundle, is_true, set_condition,
};

/// A change to a definition's status.
pub(super) type Edit = Box<dyn Fn(&mut Value) + Send + Sync>;

/// The next action.
pub(super) enum Step {
    Write(Edit),
    Done,
}

/// Name ownership. A name is held by the CRD that has claimed it here, and by the one that has it in its stored status.
/// The two differ until each CRD that another server or a restore has changed is synced, in whatever order.
#[derive(Default)]
pub(super) struct NameClaims {
    groups: Mutex<HashMap<Str, Group>>,
    /// The state that the stored names are from.
    followed: Mutex<Option<Snapshot>>,
}

/// The names held in one group.
#[derive(Default)]
struct Group {
    /// The claimed names, by CRD name.
    accepted: HashMap<Str, Names>,
    /// The accepted names in the store, by CRD name.
    stored: HashMap<Str, Names>,
    /// How often each plural, singular and short name is among them.
    resources: HashMap<Str, usize>,
    /// How often each kind and list kind is among them.
    kinds: HashMap<Str, usize>,
    /// The CRDs that request a name that another holds.
    wanting: BTreeSet<Str>,
}

impl Group {
    /// Records the names of a CRD that has none.
    fn insert(&mut self, name: &str, names: Names) {
        self.count(&names, 1);
        self.accepted.insert(name.into(), names);
    }

    fn remove(&mut self, name: &str) -> Option<Names> {
        self.wanting.remove(name);
        self.accepted.remove(name).inspect(|names| self.count(names, -1))
    }

    /// Sets a CRD's stored names, and returns the previous ones.
    fn store(&mut self, name: &str, names: Option<Names>) -> Option<Names> {
        let before = self.stored.remove(name).inspect(|names| self.count(names, -1));
        if let Some(names) = names {
            self.count(&names, 1);
            self.stored.insert(name.into(), names);
        }
        before
    }

    fn is_empty(&self) -> bool {
        self.accepted.is_empty() && self.stored.is_empty()
    }

    fn count(&mut self, names: &Names, by: isize) {
        let count = |counts: &mut HashMap<Str, usize>, name: &Str| {
            match counts.get(name).unwrap_or(&0).saturating_add_signed(by) {
                0 => counts.remove(name),
                count => counts.insert(name.clone(), count),
            };
        };
        for name in [&names.plural, &names.singular].into_iter().chain(&names.short_names) {
            count(&mut self.resources, name);
        }
        for name in [&names.kind, &names.list_kind] {
            count(&mut self.kinds, name);
        }
    }
}

/// The names accepted for a CRD, and those that conflict.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Decision {
    pub(super) accepted: Names,
    /// Reason and message of the last conflict.
    pub(super) conflict: Option<(&'static str, String)>,
}

/// The outcome of a claim.
pub(super) struct Claimed {
    pub(super) names: Decision,
    /// The CRDs that requested a name that is now free.
    pub(super) released: Vec<Str>,
}

impl NameClaims {
    fn lock(&self) -> MutexGuard<'_, HashMap<Str, Group>> {
        self.groups.lock()
    }

    /// Brings the stored names up to date with the cache of CRDs. Returns the CRDs that request a name that may have
    /// become free.
    pub(super) fn follow(&self, definitions: &Cache) -> Vec<Str> {
        let mut followed = self.followed.lock();
        let Ok(snapshot) = definitions.synced() else { return Vec::new() };
        let mut released = BTreeSet::new();
        snapshot.changes_since(followed.as_ref(), |old, new| {
            let names = match new {
                Some(CacheEntry::Broken(_)) => return, // unreadable, but not deleted
                Some(CacheEntry::Object(new)) => {
                    let json = new.json();
                    let names = scan::field(&json, &["status", "acceptedNames"]);
                    Some(Names::read(names.and_then(|raw| json::decode(raw).ok()).as_ref()))
                }
                None => None,
            };
            let name = new.or(old).map_or("", name_of);
            let Some((_, group)) = name.split_once('.') else { return };
            let mut claims = self.lock();
            let members = claims.entry(group.into()).or_default();
            let before = members.store(name, names.clone());
            if before.is_some_and(|before| before != Names::default() && Some(before) != names) {
                released.extend(members.wanting.iter().cloned());
            }
            if members.is_empty() {
                claims.remove(group);
            }
        });
        *followed = Some(snapshot);
        released.into_iter().collect()
    }

    /// Decides which names a CRD gets and reserves them.
    pub(super) fn claim(&self, name: &str, definition: &Value) -> Claimed {
        let definition = Definition(definition);
        let (has, asks) = (definition.accepted_names(), definition.asked_names());
        let mut claims = self.lock();
        let group = claims.entry(definition.group()).or_default();
        let before = group.remove(name);
        let stored = group.store(name, None);
        let decision = decide(&asks, &has, group);
        group.store(name, stored);
        let changed = before.is_some_and(|before| before != decision.accepted);
        let released = if changed { group.wanting.iter().cloned().collect() } else { Vec::new() };
        group.insert(name, decision.accepted.clone());
        if decision.conflict.is_some() {
            group.wanting.insert(name.into());
        }
        Claimed { names: decision, released }
    }

    /// Releases a deleted CRD's names and returns the CRDs waiting for them. A CRD's name ends in its group.
    pub(super) fn release(&self, name: &str) -> Vec<Str> {
        let Some((_, group)) = name.split_once('.') else { return Vec::new() };
        let mut claims = self.lock();
        let Some(members) = claims.get_mut(group) else { return Vec::new() };
        let released =
            if members.remove(name).is_some() { members.wanting.iter().cloned().collect() } else { Vec::new() };
        if members.is_empty() {
            claims.remove(group);
        }
        released
    }
}

/// Returns the names a CRD may use, given the others in its group. Each name is decided independently.
fn decide(asks: &Names, has: &Names, others: &Group) -> Decision {
    let resource = |name: &Str| others.resources.contains_key(name);
    let kind = |name: &Str| others.kinds.contains_key(name);
    let in_use = |name: &Str| format!("{name:?} is already in use");
    let mut decision = Decision { accepted: has.clone(), conflict: None };
    let mut take = |asked: &Str, had: &Str, taken: bool, reason: &'static str, place: fn(&mut Names) -> &mut Str| {
        if asked != had && taken {
            decision.conflict = Some((reason, in_use(asked)));
        } else {
            *place(&mut decision.accepted) = asked.clone();
        }
    };
    take(&asks.plural, &has.plural, resource(&asks.plural), "PluralConflict", |n| &mut n.plural);
    take(&asks.singular, &has.singular, resource(&asks.singular), "SingularConflict", |n| &mut n.singular);
    let had: HashSet<&Str> = has.short_names.iter().collect();
    let taken: Vec<String> = asks
        .short_names
        .iter()
        .filter(|name| !had.contains(name) && **name != has.plural && **name != has.singular)
        .filter(|name| resource(name))
        .map(in_use)
        .collect();
    if taken.is_empty() {
        decision.accepted.short_names = asks.short_names.clone();
    } else {
        let message = if taken.len() == 1 { taken.concat() } else { format!("[{}]", taken.join(", ")) };
        decision.conflict = Some(("ShortNamesConflict", message));
    }
    let mut take = |asked: &Str, had: &Str, taken: bool, reason: &'static str, place: fn(&mut Names) -> &mut Str| {
        if asked != had && taken {
            decision.conflict = Some((reason, in_use(asked)));
        } else {
            *place(&mut decision.accepted) = asked.clone();
        }
    };
    take(&asks.kind, &has.kind, kind(&asks.kind), "KindConflict", |n| &mut n.kind);
    take(&asks.list_kind, &has.list_kind, kind(&asks.list_kind), "ListKindConflict", |n| &mut n.list_kind);
    decision.accepted.categories = asks.categories.clone();
    decision
}

/// Returns the next write to a CRD's status.
pub(super) fn next(definition: &Value, names: &Decision) -> Step {
    naming(definition, names)
        .or_else(|| approval(definition))
        .or_else(|| structure(definition))
        .or_else(|| establishing(definition))
        .map_or(Step::Done, Step::Write)
}

fn naming(definition: &Value, decision: &Decision) -> Option<Edit> {
    let accepted = match &decision.conflict {
        None => Condition::new(NAMES_ACCEPTED, true, "NoConflicts", "no conflicts found"),
        Some((reason, message)) => Condition::new(NAMES_ACCEPTED, false, reason, message.clone()),
    };
    if Definition(definition).accepted_names() == decision.accepted && accepted.is_in(definition) {
        return None;
    }
    let established = is_true(definition, ESTABLISHED);
    let first = condition(definition, ESTABLISHED).is_none();
    let pending = match decision.conflict {
        None if !established => {
            Some(Condition::new(ESTABLISHED, false, "Installing", "the initial names have been accepted"))
        }
        Some(_) if first => Some(Condition::new(ESTABLISHED, false, "NotAccepted", "not all names are accepted")),
        _ => None,
    };
    let names = decision.accepted.to_value();
    Some(Box::new(move |new| {
        new.set(&["status", "acceptedNames"], names.clone());
        set_condition(new, &accepted);
        if let Some(pending) = &pending {
            set_condition(new, pending);
        }
    }))
}

fn approval(definition: &Value) -> Option<Edit> {
    let approval = approval_of(definition)?;
    let wanted = match &approval {
        Approval::Approved(address) => {
            Condition::new(API_APPROVED, true, "ApprovedAnnotation", format!("approved in {address}"))
        }
        Approval::Bypassed(why) => {
            Condition::new(API_APPROVED, false, "UnapprovedAnnotation", format!("not approved: {}", quote(why)))
        }
        Approval::Invalid => {
            Condition::new(API_APPROVED, false, "InvalidAnnotation", approval_problem(&approval).unwrap_or_default())
        }
        Approval::Missing => {
            Condition::new(API_APPROVED, false, "MissingAnnotation", approval_problem(&approval).unwrap_or_default())
        }
    };
    setting(definition, wanted)
}

fn establishing(definition: &Value) -> Option<Edit> {
    if !is_true(definition, NAMES_ACCEPTED) || is_true(definition, ESTABLISHED) {
        return None;
    }
    let wanted = match has_bad_ca_bundle(definition) {
        true => Condition::new(ESTABLISHED, false, "InvalidCABundle", "The conversion webhook CABundle is invalid"),
        false => Condition::new(ESTABLISHED, true, "InitialNamesAccepted", "the initial names have been accepted"),
    };
    setting(definition, wanted)
}

/// Reports what a CRD from v1beta1 has that v1 forbids. Only one that preserves unknown fields could be stored so.
fn structure(definition: &Value) -> Option<Edit> {
    let is_reported = condition(definition, NON_STRUCTURAL).is_some();
    if !is_reported && !Definition(definition).preserves_unknown_fields() {
        return None;
    }
    match non_structural(Definition(definition)) {
        Some(wanted) => setting(definition, wanted),
        None => Some(Box::new(|new| {
            if let Some(conditions) = new.at_mut(&["status", "conditions"]).as_array_mut() {
                conditions.retain(|condition| condition.str_at(&["type"]) != Some(NON_STRUCTURAL));
            }
        })),
    }
}

fn non_structural(definition: Definition<'_>) -> Option<Condition> {
    let mut errors = Vec::new();
    if definition.preserves_unknown_fields() {
        errors.push(FieldError::invalid("spec.preserveUnknownFields", true, "must be false"));
    }
    let spec = Path::ROOT.field("spec");
    for (i, version) in definition.versions().enumerate() {
        let Some(props) = version.schema().filter(|_| !is_full(&errors)) else { continue };
        match structural::violations(props, &spec.field("versions").index(i).field("schema").field("openAPIV3Schema")) {
            Ok(found) => errors.extend(found),
            Err(member) => {
                let message = format!(
                    "failed to check validation schema for version {}: OpenAPIV3Schema '{member}' is not supported",
                    version.name()
                );
                return Some(Condition { kind: NON_STRUCTURAL, status: "Unknown", reason: "StructuralError", message });
            }
        }
    }
    aggregate(&errors).map(|message| Condition::new(NON_STRUCTURAL, true, "Violations", message))
}

/// Returns the edit that sets a condition, unless the CRD has it.
fn setting(definition: &Value, wanted: Condition) -> Option<Edit> {
    (!wanted.is_in(definition)).then(|| Box::new(move |new: &mut Value| set_condition(new, &wanted)) as Edit)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(plural: &str, singular: &str, kind: &str, short: &[&str]) -> Names {
        Names {
            plural: plural.into(),
            singular: singular.into(),
            kind: kind.into(),
            list_kind: format!("{kind}List").into(),
            short_names: short.iter().map(|s| Str::from(*s)).collect(),
            categories: Vec::new(),
        }
    }

    fn group_of(other: Names) -> Group {
        let mut group = Group::default();
        group.insert("other", other);
        group
    }

    #[test]
    fn shared_name_is_free_after_its_last_holder() {
        let mut group = group_of(names("foxes", "fox", "Fox", &["f"]));
        group.insert("fish", names("fishes", "fish", "Fish", &["f"]));
        let conflict =
            |group: &Group| decide(&names("frogs", "frog", "Frog", &["f"]), &Names::default(), group).conflict;
        group.remove("other");
        assert!(conflict(&group).is_some());
        group.remove("fish");
        assert!(conflict(&group).is_none() && group.resources.is_empty() && group.kinds.is_empty());
    }

    #[test]
    fn each_name_is_decided_on_alone() {
        let other = group_of(names("foxes", "fox", "Fox", &["fx"]));
        let check = |asks: Names, conflict: Option<(&'static str, &str)>, accepted: Names| {
            let decision = decide(&asks, &Names::default(), &other);
            assert_eq!(decision.conflict, conflict.map(|(r, m)| (r, m.to_owned())));
            assert_eq!(decision.accepted, accepted);
        };
        check(names("cats", "cat", "Cat", &["c"]), None, names("cats", "cat", "Cat", &["c"]));
        let mut kindless = names("vixens", "vixen", "Fox", &[]);
        kindless.list_kind = "VixenList".into();
        let mut accepted = kindless.clone();
        accepted.kind = Str::default();
        check(kindless, Some(("KindConflict", "\"Fox\" is already in use")), accepted);
        check(
            names("cats", "fx", "Cat", &["fox", "foxes", "k"]),
            Some(("ShortNamesConflict", "[\"fox\" is already in use, \"foxes\" is already in use]")),
            Names { singular: Str::default(), short_names: Vec::new(), ..names("cats", "", "Cat", &[]) },
        );
    }

    #[test]
    fn what_one_has_it_keeps() {
        let has = names("cats", "cat", "Cat", &["c"]);
        let asks = names("cats", "kitten", "Cat", &["c", "d"]);
        let other = group_of(names("dogs", "cat", "Dog", &["c"]));
        assert_eq!(decide(&asks, &has, &other).conflict, None);
        assert_eq!(decide(&asks, &has, &other).accepted, asks);
    }
}
