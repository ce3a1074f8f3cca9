//! The permissions of open streams, by what they ask, by the RBAC objects that allow them, and by their turn.

use std::{
    collections::{HashMap, HashSet},
    hash::{Hash, Hasher},
    sync::{Arc, Weak},
};

use apimachinery::request::RequestInfo;
use auth::{Attributes, User};
use generic_server::grants::{Grant, Withdrawal};

/// The number of groups among which the permissions are spread. One group has its turn each second.
const GROUPS: usize = 60;

/// What the authorizers are asked about a stream.
#[derive(PartialEq)]
pub(super) struct Question {
    pub(super) user: User,
    pub(super) info: RequestInfo,
}

impl Question {
    pub(super) fn attributes(&self) -> Attributes<'_> {
        Attributes { user: &self.user, info: &self.info }
    }
}

impl Eq for Question {}

impl Hash for Question {
    /// Covers all that a client can vary, so that it cannot make its questions collide.
    fn hash<H: Hasher>(&self, state: &mut H) {
        let Question { user, info } = self;
        (&user.name, &user.uid, &user.groups, &user.extra).hash(state);
        (&info.path, info.verb, &info.method, &info.resource, &info.subresource, &info.name).hash(state);
        for term in &info.field_selector {
            (&term.field, term.equal, &term.value).hash(state);
        }
        for requirement in &info.label_selector {
            (requirement.key(), requirement.operator(), requirement.values()).hash(state);
        }
    }
}

/// The permission that all streams with the same question share.
#[derive(Clone)]
pub(super) struct Permission {
    pub(super) question: Arc<Question>,
    pub(super) grant: Weak<Grant>,
    pub(super) withdrawal: Arc<Withdrawal>,
    /// The number of streams that have joined it. Each of them was allowed at that moment.
    pub(super) joined: u64,
}

pub(super) struct Index {
    next_id: u64,
    /// The permissions by ID, each in the group that its ID selects.
    groups: [HashMap<u64, Permission>; GROUPS],
    next_group: usize,
    ids: HashMap<Arc<Question>, u64>,
    /// The keys of each permission's binding and role. One that awaits a check, or that RBAC does not give, has none.
    keys: HashMap<u64, [Arc<str>; 2]>,
    by_key: HashMap<Arc<str>, HashSet<u64>>,
}

fn group_of(id: u64) -> usize {
    id as usize % GROUPS
}

impl Index {
    pub(super) fn new() -> Self {
        Index {
            next_id: 0,
            groups: std::array::from_fn(|_| HashMap::new()),
            next_group: 0,
            ids: HashMap::new(),
            keys: HashMap::new(),
            by_key: HashMap::new(),
        }
    }

    pub(super) fn get(&self, id: u64) -> Option<&Permission> {
        self.groups[group_of(id)].get(&id)
    }

    /// Returns the ID and the grant of the open streams with this question, if there are any.
    pub(super) fn join(&mut self, question: &Question) -> Option<(u64, Arc<Grant>)> {
        let id = *self.ids.get(question)?;
        let permission = self.groups[group_of(id)].get_mut(&id)?;
        permission.joined += 1;
        Some((id, permission.grant.upgrade()?))
    }

    pub(super) fn new_id(&mut self) -> u64 {
        self.next_id += 1;
        self.next_id
    }

    pub(super) fn insert(&mut self, id: u64, permission: Permission) {
        self.ids.insert(permission.question.clone(), id);
        self.groups[group_of(id)].insert(id, permission);
    }

    pub(super) fn remove(&mut self, id: u64) {
        self.unfile(id);
        // A new permission may have taken over the question while the last stream of this one was closing.
        if let Some(Permission { question, .. }) = self.groups[group_of(id)].remove(&id)
            && self.ids.get(&question) == Some(&id)
        {
            self.ids.remove(&question);
        }
    }

    pub(super) fn file(&mut self, id: u64, keys: [Arc<str>; 2]) {
        if self.get(id).is_some() {
            self.unfile(id);
            for key in &keys {
                self.by_key.entry(key.clone()).or_default().insert(id);
            }
            self.keys.insert(id, keys);
        }
    }

    /// Returns whether the permission was filed.
    pub(super) fn unfile(&mut self, id: u64) -> bool {
        let Some(keys) = self.keys.remove(&id) else { return false };
        for key in keys {
            if self.by_key.get_mut(&key).is_some_and(|ids| ids.remove(&id) && ids.is_empty()) {
                self.by_key.remove(&key);
            }
        }
        true
    }

    pub(super) fn is_filed(&self, id: u64) -> bool {
        self.keys.contains_key(&id)
    }

    pub(super) fn filed(&self) -> Vec<u64> {
        self.keys.keys().copied().collect()
    }

    pub(super) fn filed_under(&self, key: &str) -> Vec<u64> {
        self.by_key.get(key).into_iter().flatten().copied().collect()
    }

    /// Returns the permissions of the group whose turn it is, and passes the turn on.
    pub(super) fn take_turn(&mut self) -> Vec<u64> {
        self.next_group = (self.next_group + 1) % GROUPS;
        self.groups[self.next_group].keys().copied().collect()
    }
}
