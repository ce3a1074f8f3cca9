//! The RBAC policy as an immutable index of all roles and bindings. Updates are incremental: a new index shares
//! structure with the old one, and only changed objects are parsed again.

use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    sync::Arc,
};

use apimachinery::{Str, Value, go_text::quote, request::RequestInfo};
use auth::User;
use imbl::HashMap;
use registry::Lister;
use storage::cache::{CacheEntry, Snapshot};

use super::rule::{Asked, Role, Rule};

/// A role granted by a binding to one of its subjects.
#[derive(Clone)]
pub(crate) struct Grant {
    /// The binding's key, by which a subject's grants are sorted.
    binding: Arc<str>,
    role: RoleId,
    /// The start of the reason if it is too long to copy for every subject, and otherwise empty.
    shared_reason: Str,
    /// The rest of the reason.
    own_reason: Str,
}

/// The longest start of a reason that is copied for every subject, so that decisions need not allocate.
const MAX_COPIED_REASON: usize = 256;

/// Duplicates among a user's first groups are not worth detecting.
const FEW_GROUPS: usize = 16;

/// A role is listed once per binding, as upstream does, until the list has this many bytes.
const MAX_REPEATED_BYTES: usize = 1 << 20;

impl Grant {
    /// `start` is the part of the reason that precedes the subject.
    fn new(binding: Arc<str>, role: RoleId, start: &Str, subject: &str) -> Self {
        let (shared_reason, own_reason) = match start.len() > MAX_COPIED_REASON {
            true => (start.clone(), Str::from(subject)),
            false => (Str::default(), Str::from(format!("{start}{subject}"))),
        };
        Grant { binding, role, shared_reason, own_reason }
    }

    /// The reason for an allow decision, in upstream's format.
    pub(crate) fn reason(&self) -> Str {
        match self.shared_reason.is_empty() {
            true => self.own_reason.clone(),
            false => format!("{}{}", self.shared_reason, self.own_reason).into(),
        }
    }
}

/// A reference to a Role, or to a ClusterRole if the namespace is `None`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct RoleRef {
    pub(crate) namespace: Option<Str>,
    pub(crate) name: Str,
}

impl RoleRef {
    /// Returns the role that a binding in `namespace` references.
    pub(crate) fn of_binding(binding: &Value, namespace: &str) -> Self {
        let name = Str::from(binding.str_at(&["roleRef", "name"]).unwrap_or_default());
        let of_namespace = binding.str_at(&["roleRef", "kind"]) == Some("Role");
        RoleRef { namespace: of_namespace.then(|| namespace.into()), name }
    }

    /// Returns the error message for a missing role.
    pub(super) fn missing(&self) -> String {
        let kind = if self.namespace.is_some() { "role" } else { "clusterrole" };
        format!("{kind}.rbac.authorization.k8s.io {} not found", quote(&self.name))
    }
}

/// A role's slot index.
type RoleId = usize;

/// A role that exists or is referenced by a binding.
#[derive(Clone)]
struct Known {
    name: Arc<RoleRef>,
    role: Option<Arc<Role>>,
}

/// Roles, in slots that grants reference by index, so resolving a grant needs no search.
#[derive(Clone, Default)]
struct Roles {
    places: HashMap<Arc<RoleRef>, RoleId>,
    /// Chunks are shared between indexes. A persistent vector would be too, but a lookup in it costs more than the check.
    chunks: Vec<Arc<Vec<Known>>>,
    /// Number of existing roles. The other slots hold roles that are only referenced.
    present: usize,
}

/// Roles per chunk.
const CHUNK: usize = 128;

impl Roles {
    fn at(&self, place: RoleId) -> &Known {
        &self.chunks[place / CHUNK][place % CHUNK]
    }

    fn place(&mut self, name: RoleRef) -> RoleId {
        if let Some(place) = self.places.get(&name) {
            return *place;
        }
        let (name, place) = (Arc::new(name), self.places.len());
        self.chunks.resize_with(place / CHUNK + 1, Arc::default);
        Arc::make_mut(&mut self.chunks[place / CHUNK]).push(Known { name: name.clone(), role: None });
        self.places.insert(name, place);
        place
    }

    fn set(&mut self, name: RoleRef, role: Option<Role>) {
        let place = self.place(name);
        let known = &mut Arc::make_mut(&mut self.chunks[place / CHUNK])[place % CHUNK];
        self.present -= usize::from(known.role.is_some());
        self.present += usize::from(role.is_some());
        known.role = role.map(Arc::new);
    }

    fn get(&self, name: &RoleRef) -> Option<&Role> {
        self.at(*self.places.get(name)?).role.as_deref()
    }
}

/// The grants of the bindings in one scope, by subject.
#[derive(Clone, Default)]
struct Grants {
    users: HashMap<Str, Arc<Vec<Grant>>>,
    groups: HashMap<Str, Arc<Vec<Grant>>>,
}

/// The subject of a grant.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Subject {
    User(Str),
    Group(Str),
}

impl Grants {
    fn of(&mut self, subject: Subject) -> (&mut HashMap<Str, Arc<Vec<Grant>>>, Str) {
        match subject {
            Subject::User(name) => (&mut self.users, name),
            Subject::Group(name) => (&mut self.groups, name),
        }
    }

    fn add(&mut self, subject: Subject, grant: Grant) {
        let (map, name) = self.of(subject);
        let grants = Arc::make_mut(map.entry(name).or_default());
        let at = grants.partition_point(|known| known.binding <= grant.binding);
        grants.insert(at, grant);
    }

    /// Removes a binding's grants to a subject.
    fn remove(&mut self, subject: Subject, binding: &str) {
        let (map, name) = self.of(subject);
        let Some(grants) = map.get_mut(&name) else { return };
        Arc::make_mut(grants).retain(|grant| &*grant.binding != binding);
        if grants.is_empty() {
            map.remove(&name);
        }
    }

    fn is_empty(&self) -> bool {
        self.users.is_empty() && self.groups.is_empty()
    }

    /// Returns a user's direct grants, then those of the user's groups.
    fn held_by<'a, 'u>(&'a self, user: &'u User) -> impl Iterator<Item = &'a Grant> + use<'a, 'u> {
        let own = self.users.get(&user.name).map_or(&[][..], |grants| grants.as_slice());
        let mut seen: BTreeSet<&'u Str> = BTreeSet::new();
        let groups = user.groups.iter().enumerate().filter_map(move |(at, group)| {
            // Most of an identity provider's groups have no binding, and need not be remembered.
            let grants = self.groups.get(group)?;
            (at < FEW_GROUPS || seen.insert(group)).then_some(grants.as_slice())
        });
        own.iter().chain(groups.flatten())
    }
}

/// Snapshots of the four indexed resources: cluster roles, cluster role bindings, roles and role bindings.
pub(crate) type States = [Snapshot; 4];

/// An index and the snapshots it was built from.
#[derive(Clone)]
pub(crate) struct Policy {
    states: States,
    roles: Roles,
    cluster: Grants,
    namespaced: HashMap<Str, Grants>,
    /// The objects that cannot be decrypted or decoded, by key.
    unreadable: HashMap<Arc<str>, Unreadable>,
}

/// What the key of an unreadable role or binding reveals.
#[derive(Clone)]
struct Unreadable {
    is_binding: bool,
    namespace: Option<Str>,
}

/// Slots of deleted roles are kept until they outnumber existing roles by this much.
const SPARE_PLACES: usize = 1024;

impl Policy {
    /// Returns whether the index reflects these snapshots.
    pub(crate) fn shows(&self, states: &States) -> bool {
        self.states.iter().zip(states).all(|(own, other)| own.shares(other))
    }

    /// Returns the snapshots that the index reflects.
    pub(super) fn states(&self) -> &States {
        &self.states
    }

    /// Indexes the snapshots. Objects that cannot be decoded grant nothing.
    pub(crate) fn new(registries: &[Arc<Lister>; 4], states: States) -> Self {
        let mut policy = Policy {
            states: states.clone(),
            roles: Roles::default(),
            cluster: Grants::default(),
            namespaced: HashMap::default(),
            unreadable: HashMap::default(),
        };
        for (registry, state) in registries.iter().zip(&states) {
            for entry in state.range(registry.prefix(), None) {
                policy.change(registry, None, Some(entry));
            }
        }
        policy
    }

    /// Returns the index updated to the given snapshots.
    pub(crate) fn mended(&self, registries: &[Arc<Lister>; 4], states: States) -> Self {
        let mut policy = self.clone();
        for (at, registry) in registries.iter().enumerate() {
            self.states[at].changes(&states[at], |old, new| policy.change(registry, old, new));
        }
        if policy.roles.places.len() > 2 * policy.roles.present + SPARE_PLACES {
            return Policy::new(registries, states);
        }
        Policy { states, ..policy }
    }

    /// Applies a change to one object.
    fn change(&mut self, registry: &Lister, old: Option<&CacheEntry>, new: Option<&CacheEntry>) {
        let read = |entry: Option<&CacheEntry>| {
            let object = entry?.object()?;
            let namespace = registry.row.namespaced.then(|| Str::from(object.namespace().unwrap_or_default()));
            Some((object.key().clone(), namespace, Str::from(object.name()), registry.decode(&object.json()).ok()?))
        };
        let is_binding = registry.row.kind.ends_with("Binding");
        if let Some(CacheEntry::Broken(broken)) = old {
            self.unreadable.remove(&broken.key);
        }
        if let Some(CacheEntry::Broken(broken)) = new {
            let place = broken.key.strip_prefix(registry.prefix()).and_then(|place| place.split_once('/'));
            let namespace = place.filter(|_| registry.row.namespaced).map(|(namespace, _)| namespace.into());
            self.unreadable.insert(broken.key.clone(), Unreadable { is_binding, namespace });
        }
        let (old, new) = (read(old), read(new));
        if is_binding {
            if let Some((key, namespace, _, binding)) = old {
                self.remove_binding(&key, namespace, &binding);
            }
            if let Some((key, namespace, _, binding)) = new {
                self.add_binding(&key, namespace, &binding);
            }
            return;
        }
        if let Some((_, namespace, name, _)) = old.filter(|_| new.is_none()) {
            self.roles.set(RoleRef { namespace, name }, None);
        }
        if let Some((_, namespace, name, role)) = new {
            self.roles.set(RoleRef { namespace, name }, Some(Role::new(Rule::all_of(&role))));
        }
    }

    fn add_binding(&mut self, key: &Arc<str>, namespace: Option<Str>, binding: &Value) {
        let own = namespace.clone().unwrap_or_default();
        let name = RoleRef::of_binding(binding, &own);
        let start = reason_start(binding, namespace.as_deref(), &name);
        let role = self.roles.place(name);
        let grants = match namespace {
            None => &mut self.cluster,
            Some(namespace) => self.namespaced.entry(namespace).or_default(),
        };
        for (subject, shown) in subjects_of(binding, &own) {
            grants.add(subject, Grant::new(key.clone(), role, &start, &shown));
        }
    }

    fn remove_binding(&mut self, key: &str, namespace: Option<Str>, binding: &Value) {
        let own = namespace.clone().unwrap_or_default();
        let grants = match &namespace {
            None => Some(&mut self.cluster),
            Some(namespace) => self.namespaced.get_mut(namespace),
        };
        let Some(grants) = grants else { return };
        for (subject, _) in subjects_of(binding, &own) {
            grants.remove(subject, key);
        }
        if let Some(namespace) = namespace.filter(|_| grants.is_empty()) {
            self.namespaced.remove(&namespace);
        }
    }

    /// Returns the user's grants in a namespace, cluster-wide grants first.
    fn grants<'a, 'u>(&'a self, user: &'u User, namespace: &str) -> impl Iterator<Item = &'a Grant> + use<'a, 'u> {
        let local = self.namespaced.get(namespace).filter(|_| !namespace.is_empty());
        self.cluster.held_by(user).chain(local.into_iter().flat_map(move |grants| grants.held_by(user)))
    }

    /// For each binding that applies to a user in a namespace, its role's rules, or the role if that is missing.
    pub(crate) fn bound_rules(&self, user: &User, namespace: &str) -> Vec<Result<&[Rule], &RoleRef>> {
        let (mut bindings, mut roles) = (HashSet::new(), HashSet::new());
        let (mut found, mut bytes) = (Vec::new(), 0);
        // The grants of one binding share its key, so the key's address identifies the binding.
        for grant in self.grants(user, namespace).filter(|grant| bindings.insert(grant.binding.as_ptr())) {
            if roles.insert(grant.role) || bytes < MAX_REPEATED_BYTES {
                let rules = self.rules(grant);
                bytes += rules.as_ref().map_or_else(String::len, |rules| rules.iter().map(Rule::size).sum());
                found.push(rules.map_err(|_| &*self.roles.at(grant.role).name));
            }
        }
        found
    }

    /// Returns the granted role's rules, or an error if the role is missing.
    fn rules(&self, grant: &Grant) -> Result<&[Rule], String> {
        match self.roles.at(grant.role) {
            Known { role: Some(role), .. } => Ok(role.rules()),
            Known { name, .. } => Err(name.missing()),
        }
    }

    /// Returns the key of a grant's binding, and its role.
    pub(crate) fn origin(&self, grant: &Grant) -> (Arc<str>, &RoleRef) {
        (grant.binding.clone(), &self.roles.at(grant.role).name)
    }

    /// Returns a role's rules, if the role exists.
    pub(crate) fn role(&self, role: &RoleRef) -> Option<&[Rule]> {
        self.roles.get(role).map(Role::rules)
    }

    /// Returns whether an unreadable object could allow a refused request in a namespace: any binding there, or a role if
    /// one of the user's bindings `lacks_role`.
    pub(crate) fn may_hide_grant(&self, namespace: &str, lacks_role: bool) -> bool {
        let mut in_scope =
            self.unreadable.values().filter(|one| one.namespace.as_ref().is_none_or(|own| own == namespace));
        in_scope.any(|one| one.is_binding || lacks_role)
    }

    /// Returns the user's first grant that allows the request or, if none does, the errors for missing roles.
    pub(crate) fn decide(&self, user: &User, info: &RequestInfo) -> Result<&Grant, Vec<String>> {
        let namespace = namespace_of(info);
        let asked = Asked::new(info);
        let mut missing = Vec::new();
        // Many grants may name the same role, which is searched only once.
        let mut searched = BTreeSet::new();
        for grant in self.grants(user, namespace) {
            let known = self.roles.at(grant.role);
            match &known.role {
                Some(role) if !role.may_allow(&asked) => continue,
                _ if searched.contains(&grant.role) => continue,
                Some(role) if role.allows(&asked) => return Ok(grant),
                Some(_) => {}
                None => missing.push(known.name.missing()),
            }
            searched.insert(grant.role);
        }
        Err(missing)
    }

    /// Returns all of the user's grants that allow the request.
    pub(super) fn allowing<'a>(&'a self, user: &'a User, info: &'a RequestInfo) -> impl Iterator<Item = &'a Grant> {
        let asked = Asked::new(info);
        let mut searched = BTreeMap::new();
        self.grants(user, namespace_of(info)).filter(move |grant| {
            let Some(role) = &self.roles.at(grant.role).role else { return false };
            role.may_allow(&asked) && *searched.entry(grant.role).or_insert_with(|| role.allows(&asked))
        })
    }
}

/// Returns the namespace whose role bindings apply to a request, or an empty string if none do.
pub(super) fn namespace_of(info: &RequestInfo) -> &str {
    if info.is_resource { info.namespace.as_str() } else { "" }
}

/// Returns whether a binding of a namespace names a user, or one of the user's groups.
pub(super) fn is_subject(user: &User, binding: &Value, namespace: &str) -> bool {
    subjects_of(binding, namespace).any(|(subject, _)| match subject {
        Subject::User(name) => name == user.name,
        Subject::Group(name) => user.in_group(&name),
    })
}

/// The distinct subjects of a binding of a namespace, and how reasons show each.
fn subjects_of<'a>(binding: &'a Value, namespace: &'a str) -> impl Iterator<Item = (Subject, String)> + 'a {
    let subjects = binding.get("subjects").and_then(Value::as_array).unwrap_or_default();
    let mut seen: HashSet<Subject> = HashSet::new();
    subjects
        .iter()
        .filter_map(move |subject| subject_of(subject, namespace))
        .filter(move |(subject, _)| seen.insert(subject.clone()))
}

/// Returns a binding subject and its description for decision reasons. A service account maps to the username of its
/// tokens.
fn subject_of(subject: &Value, namespace: &str) -> Option<(Subject, String)> {
    let kind = subject.str_at(&["kind"])?;
    let name = subject.str_at(&["name"]).unwrap_or_default();
    match kind {
        "User" => Some((Subject::User(name.into()), format!("User {}", quote(name)))),
        "Group" => Some((Subject::Group(name.into()), format!("Group {}", quote(name)))),
        "ServiceAccount" => {
            let namespace = subject.str_at(&["namespace"]).filter(|n| !n.is_empty()).unwrap_or(namespace);
            let user = Subject::User(format!("system:serviceaccount:{namespace}:{name}").into());
            let shown = format!("ServiceAccount {}", quote(&format!("{name}/{namespace}")));
            (!namespace.is_empty()).then_some((user, shown))
        }
        _ => None,
    }
}

fn reason_start(binding: &Value, namespace: Option<&str>, role: &RoleRef) -> Str {
    let name = binding.str_at(&["metadata", "name"]).unwrap_or_default();
    let binding = match namespace {
        None => format!("ClusterRoleBinding {}", quote(name)),
        Some(namespace) => format!("RoleBinding {}", quote(&format!("{name}/{namespace}"))),
    };
    let kind = if role.namespace.is_some() { "Role" } else { "ClusterRole" };
    format!("RBAC: allowed by {binding} of {kind} {} to ", quote(&role.name)).into()
}
