//! The roles that are bound to each user, with the names and scopes that an authorizer does not tell.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use apimachinery::{Str, Value, codec::json, fields::items, meta::Meta, request::RequestInfo};
use auth::User;
use kube_core::groups::rbac::PolicyRule as Rule;
use registry::{Lister, Listers};
use storage::cache::{CacheEntry, Snapshot};

pub(crate) const RBAC: &str = "rbac.authorization.k8s.io";
const COMMON_GROUPS: [&str; 3] = ["system:authenticated", "system:unauthenticated", "system:serviceaccounts"];

/// An index that follows the caches change by change.
pub(crate) struct Policy {
    sources: [(Arc<Lister>, Option<Snapshot>); 4],
    roles: HashMap<ObjectKey, Arc<[Rule]>>,
    bindings: HashMap<Subject, BTreeMap<ObjectKey, Binding>>,
}

/// A namespace, which may be empty, and a name.
type ObjectKey = (Str, Str);

#[derive(PartialEq, Eq, Hash)]
enum Subject {
    User(Str),
    Group(Str),
}

#[derive(Clone)]
pub(crate) struct Binding {
    /// Empty for the whole cluster.
    pub(crate) namespace: Str,
    pub(crate) role: ObjectKey,
    pub(crate) audience: Audience,
}

/// Whom a binding is for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Audience {
    /// This user or one of its own groups. Only these grants are an operator's to drop.
    Own,
    /// All users or service accounts of this cluster.
    Common,
    /// All users or service accounts of every cluster.
    Bootstrap,
}

/// What a user holds at one time.
#[derive(Clone, Default)]
pub(crate) struct Held {
    pub(crate) roles: Vec<(Binding, Arc<[Rule]>)>,
    pub(crate) is_admin: bool,
}

impl Policy {
    pub(crate) fn new(listers: &Listers) -> Self {
        let sources = ["clusterroles", "roles", "clusterrolebindings", "rolebindings"];
        let sources = sources.map(|resource| (listers.of(RBAC, resource).clone(), None));
        Policy { sources, roles: HashMap::new(), bindings: HashMap::new() }
    }

    pub(crate) fn held_by(&mut self, user: &User) -> Held {
        self.refresh();
        let groups = user.groups.iter().filter(|group| *group != User::MASTERS).cloned().map(Subject::Group);
        let subjects = groups.chain([Subject::User(user.name.clone())]);
        let bindings: BTreeMap<_, _> = subjects.filter_map(|subject| self.bindings.get(&subject)).flatten().collect();
        let with_rules = |binding: &Binding| Some((binding.clone(), self.roles.get(&binding.role)?.clone()));
        Held { roles: bindings.into_values().filter_map(with_rules).collect(), is_admin: user.in_group(User::MASTERS) }
    }

    /// Returns the rules that a binding in a namespace grants.
    pub(crate) fn granted_by(&mut self, binding: &Value, namespace: &str) -> Vec<Rule> {
        self.refresh();
        self.roles.get(&role_of(binding, namespace)).map(|rules| rules.to_vec()).unwrap_or_default()
    }

    fn refresh(&mut self) {
        let decoded = |entry: &CacheEntry| json::decode(&entry.object()?.json()).ok();
        for index in 0..self.sources.len() {
            let (lister, last) = &mut self.sources[index];
            let Ok(now) = lister.cache().synced() else { continue };
            let before = last.replace(now.clone());
            let change = if index < 2 { Self::change_role } else { Self::change_binding };
            now.changes_since(before.as_ref(), |old, new| change(self, old.and_then(decoded), new.and_then(decoded)));
        }
    }

    fn change_role(&mut self, old: Option<Value>, new: Option<Value>) {
        if let Some(old) = old {
            self.roles.remove(&key_of(&old));
        }
        if let Some(new) = new {
            self.roles.insert(key_of(&new), Rule::all_of(&new).into());
        }
    }

    fn change_binding(&mut self, old: Option<Value>, new: Option<Value>) {
        let (old, new) = (old.unwrap_or_default(), new.unwrap_or_default());
        for subject in subjects_of(&old) {
            let Some(bindings) = self.bindings.get_mut(&subject) else { continue };
            bindings.remove(&key_of(&old));
            if bindings.is_empty() {
                self.bindings.remove(&subject);
            }
        }
        let is_bootstrap = new.str_at(&["metadata", "labels", "kubernetes.io/bootstrapping"]).is_some();
        let namespace = Meta::of(&new).namespace();
        for subject in subjects_of(&new) {
            let is_common = matches!(&subject, Subject::Group(group) if COMMON_GROUPS.contains(&group.as_str()));
            let common = if is_bootstrap { Audience::Bootstrap } else { Audience::Common };
            let audience = if is_common { common } else { Audience::Own };
            let binding = Binding { namespace: namespace.into(), role: role_of(&new, namespace), audience };
            self.bindings.entry(subject).or_default().insert(key_of(&new), binding);
        }
    }
}

impl Held {
    pub(crate) fn rules(&self, audience: Audience) -> impl Iterator<Item = (&Binding, &Rule)> {
        let roles = self.roles.iter().filter(move |(binding, _)| binding.audience == audience);
        roles.flat_map(|(binding, rules)| rules.iter().map(move |rule| (binding, rule)))
    }

    pub(crate) fn allowing(&self, audience: Audience, info: &RequestInfo) -> Vec<(&Binding, &Rule)> {
        let in_scope = |binding: &Binding| binding.namespace.is_empty() || binding.namespace == info.namespace;
        self.rules(audience).filter(|(binding, rule)| in_scope(binding) && rule.allows(info)).collect()
    }

    pub(crate) fn allows(&self, audience: Audience, info: &RequestInfo) -> bool {
        !self.allowing(audience, info).is_empty()
    }
}

fn key_of(object: &Value) -> ObjectKey {
    (Meta::of(object).namespace().into(), Meta::of(object).name().into())
}

pub(crate) fn role_of(binding: &Value, namespace: &str) -> ObjectKey {
    let [kind, name] = ["kind", "name"].map(|member| binding.str_at(&["roleRef", member]).unwrap_or_default());
    (if kind == "Role" { namespace } else { "" }.into(), name.into())
}

fn subjects_of(binding: &Value) -> impl Iterator<Item = Subject> {
    items(binding, &["subjects"]).iter().map(move |subject| {
        let name = subject.str_at(&["name"]).unwrap_or_default();
        match subject.str_at(&["kind"]) {
            Some("Group") => Subject::Group(name.into()),
            Some("User") => Subject::User(name.into()),
            _ => {
                let namespace = subject.str_at(&["namespace"]).unwrap_or(Meta::of(binding).namespace());
                Subject::User(format!("system:serviceaccount:{namespace}:{name}").into())
            }
        }
    })
}
