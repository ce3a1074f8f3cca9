//! Finds the objects whose manifests are gone, and with `--manifests-prune` deletes those that are safe to delete.

use std::{
    collections::{HashMap, HashSet},
    fmt,
    path::Path,
    time::Duration,
};

use apimachinery::{
    Value,
    meta::{Meta, Status},
};
use futures_util::{StreamExt as _, stream};
use storage::Revision;
use tokio::{task::spawn_blocking, time::Instant};

use crate::{
    applier::Applier,
    client::Client,
    contents::{self, Contents},
    doubts::Doubts,
    keep_annotations,
    key::Key,
    marks::{Mark, Marks},
    ownership,
    protected::{self, Owners, is_protected, named},
};

/// How long a manifest must have been gone.
const DELAY: Duration = Duration::from_secs(60);
/// Replaces [`DELAY`] in a debug build, for the tests.
const DELAY_VARIABLE: &str = "KUBE_APISERVER_TEST_PRUNE_SECONDS";
/// For how long a look at the files and the owners justifies deletions.
const FRESH: Duration = Duration::from_secs(1);
/// How many objects are looked up at once.
const CONCURRENCY: usize = 8;

/// An object that the directory has applied, and no longer describes.
#[derive(Clone)]
pub struct Leftover {
    /// Its kind, namespace and name.
    pub object: String,
    /// Why it has not been pruned.
    pub reason: String,
}

enum Reason {
    Adopted,
    Protected,
    /// With the field manager.
    AppliedBy(String),
    /// With the annotation's name.
    Annotated(&'static str),
    Aggregated,
    Finalizer,
    Terminating,
    Off,
    Unapplied,
    Empty,
    Doubt(String),
    Owns(String),
    Waiting,
    /// With the status code. The message may quote a Secret.
    Unknown(u16),
    Refused(u16),
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Reason::Adopted => f.write_str("the directory is not known to have created it"),
            Reason::Protected => f.write_str("its kind is never pruned"),
            Reason::AppliedBy(manager) => write!(f, "the field manager {manager:?} applies it"),
            Reason::Annotated(annotation) => write!(f, "{annotation} asks to keep it"),
            Reason::Aggregated => f.write_str("an aggregated server keeps it"),
            Reason::Finalizer => f.write_str("it has a finalizer"),
            Reason::Terminating => f.write_str("it is being deleted"),
            Reason::Off => f.write_str("--manifests-prune is off"),
            Reason::Unapplied => f.write_str("nothing is pruned until every manifest is applied"),
            Reason::Empty => f.write_str("nothing is pruned while the directory has no manifests"),
            Reason::Doubt(doubt) => f.write_str(doubt),
            Reason::Owns(object) => write!(f, "it owns {object}"),
            Reason::Waiting => f.write_str("it will be pruned once its manifest has been gone for a minute"),
            Reason::Unknown(code) => write!(f, "it or its dependents cannot be checked now (status {code})"),
            Reason::Refused(code) => write!(f, "its deletion was refused with status {code}, and is retried"),
        }
    }
}

pub(crate) struct Pruner<'a> {
    client: &'a Client,
    marks: &'a Marks,
    directory: &'a Path,
    prunes: bool,
    delay: Duration,
    /// Since when each manifest has been gone beyond doubt. A start and a restore begin anew.
    absent: HashMap<Key, Instant>,
    /// The owners of protected objects, and when they were found.
    owners: Option<(Result<Owners, Status>, Instant)>,
}

/// A mark without a manifest.
struct Orphan {
    mark: Mark,
    revision: Revision,
    doubt: Option<String>,
}

impl<'a> Pruner<'a> {
    pub(crate) fn new(client: &'a Client, marks: &'a Marks, directory: &'a Path, prunes: bool) -> Self {
        let shortened = std::env::var(DELAY_VARIABLE).ok().and_then(|seconds| seconds.parse().ok());
        let delay = if cfg!(debug_assertions) { shortened.map_or(DELAY, Duration::from_secs) } else { DELAY };
        Pruner { client, marks, directory, prunes, delay, absent: HashMap::new(), owners: None }
    }

    /// Returns the time between surveys while something is left over.
    pub(crate) fn interval(&self) -> Duration {
        self.delay / 4
    }

    /// Ends the absences that new contents interrupt, even if they change again before the next survey.
    pub(crate) fn update(&mut self, contents: &Contents) {
        let files = contents.files();
        self.absent.retain(|key, _| contents.is_whole() && !files.is_empty() && !files.contains_key(key));
    }

    /// Prunes what is due, and returns the rest.
    ///
    /// # Errors
    /// The marks cannot be read or written.
    pub(crate) async fn survey(&mut self, contents: &Contents, applier: &Applier) -> Result<Vec<Leftover>, Status> {
        let hold = || {
            if !contents.is_whole() || !applier.is_done() {
                Some(Reason::Unapplied)
            } else {
                contents.described.is_empty().then_some(Reason::Empty)
            }
        };
        if hold().is_some() {
            self.absent.clear();
        }
        self.owners = None;
        let orphans = self.orphans(contents, applier).await?;
        let lookups: Vec<_> = orphans.iter().map(|orphan| self.client.find(&orphan.mark.reference)).collect();
        let found: Vec<_> = stream::iter(lookups).buffered(CONCURRENCY).collect().await;
        let mut leftovers = Vec::new();
        for (Orphan { mark, revision, doubt }, live) in orphans.into_iter().zip(found) {
            let (key, hold) = (mark.key(), hold().or(doubt.map(Reason::Doubt)));
            let object = named(&key.0.kind, &key.1, &key.2);
            if hold.is_some() {
                self.absent.remove(&key);
            } else {
                self.absent.entry(key.clone()).or_insert_with(Instant::now);
            }
            let outcome = match live {
                Ok(Some(live)) => self.prune(&mark, &live, hold, contents).await,
                Ok(None) => Ok(()),
                Err(status) => Err(Reason::Unknown(status.code)),
            };
            match outcome {
                Ok(()) => {
                    self.absent.remove(&key);
                    self.marks.remove(&mark, revision).await?;
                }
                Err(reason) => leftovers.push(Leftover { object, reason: reason.to_string() }),
            }
        }
        Ok(leftovers)
    }

    /// Returns the marks without a manifest, and lets the others follow their manifests to other files.
    async fn orphans(&self, contents: &Contents, applier: &Applier) -> Result<Vec<Orphan>, Status> {
        if !contents.kustomizations.is_empty() {
            return Ok(Vec::new());
        }
        let (files, mut orphans) = (contents.files(), Vec::new());
        // An object may have two names, as an Event has in two groups.
        let applied: HashSet<&str> = applier.uids().collect();
        for (mark, revision) in self.marks.all().await? {
            match files.get(&mark.key()) {
                Some(file) if **file == mark.file => {}
                Some(file) => self.marks.replace(&Mark { file: (*file).to_owned(), ..mark }, revision).await?,
                None if applied.contains(mark.uid.as_str()) || contents.is_broken(&mark.file) => {}
                None => orphans.push(Orphan { mark, revision, doubt: None }),
            }
        }
        if orphans.is_empty() {
            return Ok(orphans);
        }
        // The others' deletion may need the webhooks, and should pass the policies.
        orphans.sort_by_cached_key(|orphan| orphan.mark.key().0.group == "admissionregistration.k8s.io");
        let (directory, skipped) = (self.directory.to_owned(), contents.skipped.clone());
        let populated = contents.populated_directories();
        let doubted = spawn_blocking(move || {
            let doubts = Doubts::new(directory, populated, skipped);
            for Orphan { mark, doubt, .. } in &mut orphans {
                *doubt = doubts.about(Meta::of(&mark.reference).name(), &mark.file);
            }
            orphans
        });
        doubted.await.map_err(Status::internal_error)
    }

    /// Deletes a mark's object. Succeeds if it is gone.
    async fn prune(
        &mut self,
        mark: &Mark,
        live: &Value,
        hold: Option<Reason>,
        contents: &Contents,
    ) -> Result<(), Reason> {
        let (key, meta) = (mark.key(), Meta::of(live));
        match mark.has_created(live, self.client.name()) {
            None => return Ok(()),
            Some(false) => return Err(Reason::Adopted),
            Some(true) if is_protected(&key.0) => return Err(Reason::Protected),
            Some(true) if meta.finalizers().len() > 0 => return Err(Reason::Finalizer),
            Some(true) if meta.is_terminating() => return Err(Reason::Terminating),
            Some(true) => {}
        }
        if let Some(manager) = ownership::other_applier(live, self.client.name()) {
            return Err(Reason::AppliedBy(manager.to_owned()));
        }
        if let Some(annotation) = keep_annotations::find(meta) {
            return Err(Reason::Annotated(annotation));
        }

        // This store may be a restored copy, while the aggregated server is the live one.
        let stored = self.client.stored(&key.0).map_err(|status| Reason::Unknown(status.code))?;
        let (api_version, _) = stored.ok_or(Reason::Aggregated)?;
        if !self.prunes {
            return Err(Reason::Off);
        }
        if let Some(reason) = hold {
            return Err(reason);
        }
        if let Some(protected) = self.owners(contents).await?.get(meta.uid()) {
            return Err(Reason::Owns(protected.clone()));
        }
        if self.absent.get(&key).is_none_or(|since| since.elapsed() < self.delay) {
            return Err(Reason::Waiting);
        }
        let mut reference = mark.reference.clone();
        reference.set(&["apiVersion"], api_version);
        self.client.delete(&reference, meta).await.map_err(|status| Reason::Refused(status.code))?;
        tracing::info!(object = named(&key.0.kind, &key.1, &key.2), file = mark.file, "pruned an object");
        Ok(())
    }

    /// Returns the owners of protected objects, provided that the files are still those of `contents`.
    async fn owners(&mut self, contents: &Contents) -> Result<&Owners, Reason> {
        let known = match self.owners.take().filter(|(_, found)| found.elapsed() < FRESH) {
            Some(known) => known,
            None => {
                let (owners, directory) = (protected::owners(self.client).await, self.directory.to_owned());
                if !spawn_blocking(move || contents::stamp(&directory)).await.is_ok_and(|now| now == contents.stamp) {
                    return Err(Reason::Unapplied);
                }
                (owners, Instant::now())
            }
        };
        self.owners.insert(known).0.as_ref().map_err(|status| Reason::Unknown(status.code))
    }
}
