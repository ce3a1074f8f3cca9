//! Remembers which objects the directory has applied, and which of them it created.
//!
//! A mark is a key of the store with the object's UID, and no part of the object. So no client can copy or forge it, it
//! differs from no manifest, and a backup or a restore takes it along with its object.

use std::sync::Arc;

use apimachinery::{
    Value,
    codec::json,
    fields::text,
    meta::{Meta, Status, TimeForm, Timestamp, kind_of},
    object,
};
use registry::Backing;
use storage::{Error, Expect, KeyValue, Range, Revision, Store, growth::Purpose};

use crate::{key::Key, ownership};

/// The number of marks that are read at once.
const PAGE: usize = 1000;

/// The marks in a store.
pub struct Marks {
    store: Arc<dyn Store>,
    prefix: String,
}

#[derive(Clone, PartialEq)]
pub(crate) struct Mark {
    /// The object's `apiVersion`, kind and name, and its namespace if its kind has them.
    pub(crate) reference: Value,
    /// The file of its manifest, relative to the directory.
    pub(crate) file: String,
    /// Empty until the object has been seen.
    pub(crate) uid: String,
    /// Whether the directory created the object with that UID.
    pub(crate) is_created: bool,
    /// The second in which a create was about to be sent, until its outcome is known.
    pub(crate) announced: Option<i64>,
}

/// What an apply has learned about its object.
#[derive(Clone, Copy)]
pub(crate) enum Seen<'a> {
    /// It is missing, and will now be created. The server may be killed before it learns the UID.
    Missing,
    /// It exists, and has not been written yet.
    Before(&'a Value),
    Created(&'a Value),
    /// It existed already.
    Applied(&'a Value),
}

impl Mark {
    pub(crate) fn new(manifest: &Value, namespace: &str, file: &str) -> Self {
        let reference = reference(manifest, namespace, Meta::of(manifest).name());
        Mark { reference, file: file.to_owned(), uid: String::new(), is_created: false, announced: None }
    }

    pub(crate) fn key(&self) -> Key {
        let meta = Meta::of(&self.reference);
        (kind_of(&self.reference).group_kind(), meta.namespace().to_owned(), meta.name().to_owned())
    }

    /// Returns whether the directory created this object, or `None` if the mark is about another one of its name.
    pub(crate) fn has_created(&self, live: &Value, manager: &str) -> Option<bool> {
        let meta = Meta::of(live);
        if meta.uid() == self.uid {
            return Some(self.is_created);
        }
        let created = Timestamp::parse(meta.creation_timestamp()?, TimeForm::Seconds).ok()?;
        (self.announced? <= created.seconds() && ownership::is_only_writer(live, manager)).then_some(true)
    }

    fn encode(&self) -> Vec<u8> {
        let mut value = object! {
            "object" => self.reference.clone(),
            "file" => self.file.as_str(),
            "uid" => self.uid.as_str(),
            "created" => self.is_created,
        };
        if let Some(second) = self.announced {
            value.set(&["announced"], second);
        }
        json::encode(&value)
    }

    fn decode(stored: &KeyValue) -> Option<Self> {
        let value = json::decode(&stored.value).ok()?;
        Some(Mark {
            reference: value.get("object")?.clone(),
            file: text(&value, &["file"]).to_owned(),
            uid: text(&value, &["uid"]).to_owned(),
            is_created: value.get("created")?.as_bool()?,
            announced: value.get("announced").and_then(Value::as_i64),
        })
    }
}

/// Returns what names an object, with the `apiVersion` and the kind of `typed`.
pub(crate) fn reference(typed: &Value, namespace: &str, name: &str) -> Value {
    let metadata = object! { "namespace" => namespace, "name" => name };
    object! { "apiVersion" => text(typed, &["apiVersion"]), "kind" => text(typed, &["kind"]), "metadata" => metadata }
}

impl Marks {
    /// Uses a server's store.
    pub fn new(backing: &Backing) -> Self {
        // Every release, and the Go server, knows that the keys under `ranges` are no objects.
        Marks { store: backing.store.clone(), prefix: format!("{}/ranges/manifests/", backing.root) }
    }

    /// Records what has been seen of the object that the blank mark `of` names. Writes only what is new.
    pub(crate) async fn note(&self, of: &Mark, seen: Seen<'_>, manager: &str) -> Result<(), Status> {
        let key = self.key(of);
        loop {
            let (stored, _) = self.store.get(&key).await.map_err(failed)?;
            let old = stored.as_ref().and_then(Mark::decode);
            let known = old.as_ref().unwrap_or(of);
            let settled = |live, is_created| Mark { uid: Meta::of(live).uid().to_owned(), is_created, ..of.clone() };
            let new = match seen {
                // The old UID stays, since the deletion of that object may be undone.
                Seen::Missing => {
                    Mark { announced: known.announced.or(Some(Timestamp::now().seconds())), ..known.clone() }
                }
                Seen::Before(_) if known.announced.is_none() => return Ok(()),
                Seen::Before(live) => settled(live, known.has_created(live, manager) == Some(true)),
                Seen::Created(live) => settled(live, true),
                Seen::Applied(live) => settled(live, known.is_created && known.uid == Meta::of(live).uid()),
            };
            if old.as_ref() == Some(&new) {
                return Ok(());
            }
            let expect = stored.map_or(Expect::Absent, |stored| Expect::Revision(stored.mod_revision));
            match Purpose::Server.of(self.store.put(&key, new.encode().into(), expect, None)).await {
                Err(Error::Conflict { .. }) => {}
                written => return written.map(drop).map_err(failed),
            }
        }
    }

    /// Returns all marks, each with its revision.
    pub(crate) async fn all(&self) -> Result<Vec<(Mark, Revision)>, Status> {
        let (mut marks, mut start) = (Vec::new(), None);
        loop {
            let range = Range { prefix: self.prefix.clone(), start, limit: PAGE, at: None };
            let page = self.store.range(range).await.map_err(failed)?;
            marks.extend(page.items.iter().filter_map(|stored| Some((Mark::decode(stored)?, stored.mod_revision))));
            match page.items.last() {
                Some(last) if page.remaining > 0 => start = Some(format!("{}\0", last.key)),
                _ => return Ok(marks),
            }
        }
    }

    /// Replaces a mark, unless it has changed since that revision.
    pub(crate) async fn replace(&self, mark: &Mark, revision: Revision) -> Result<(), Status> {
        let key = self.key(mark);
        let write = self.store.put(&key, mark.encode().into(), Expect::Revision(revision), None);
        Purpose::Server.of(write).await.map(drop).map_err(failed)
    }

    /// Removes a mark, unless it has changed since that revision.
    pub(crate) async fn remove(&self, mark: &Mark, revision: Revision) -> Result<(), Status> {
        self.store.delete(&self.key(mark), revision).await.map(drop).map_err(failed)
    }

    fn key(&self, mark: &Mark) -> String {
        let (kind, namespace, name) = mark.key();
        format!("{}{}.{}/{namespace}:{name}", self.prefix, kind.kind, kind.group)
    }
}

fn failed(error: Error) -> Status {
    let message = format!("cannot keep track of the directory's objects: {error}");
    match error {
        Error::Timeout(_) | Error::Unavailable(_) => Status::service_unavailable(message),
        _ => Status::internal_error(message),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interrupted_create_is_recognized() {
        let live = |created: i64, managers: &[&str]| {
            let entries = managers.iter().map(|name| object! { "manager" => *name, "operation" => "Apply" });
            object! { "metadata" => object! {
                "uid" => "new",
                "creationTimestamp" => Timestamp::new(created, 0).text(TimeForm::Seconds),
                "managedFields" => entries.collect::<Vec<_>>(),
            } }
        };
        let blank = Mark::new(&Value::object(), "", "a.yaml");
        let announced = Mark { announced: Some(100), ..blank.clone() };
        assert_eq!(announced.has_created(&live(100, &["us"]), "us"), Some(true));
        for other in [live(99, &["us"]), live(100, &[]), live(100, &["them"]), live(100, &["us", "them"])] {
            assert_eq!(announced.has_created(&other, "us"), None);
        }
        assert_eq!(blank.has_created(&live(100, &["us"]), "us"), None);
        assert_eq!(Mark { uid: "new".to_owned(), ..announced }.has_created(&live(100, &["us"]), "us"), Some(false));
    }
}
