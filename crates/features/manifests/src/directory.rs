//! `--manifests-dir`: the task that applies a directory before the server is ready, and again when it changes.

use std::{
    collections::BTreeSet,
    io,
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
    time::Duration,
};

use futures_util::FutureExt as _;
use generic_server::{
    config_files::plain_io_error,
    tasks::{State, Task, TaskContext, TaskResult, Tasks},
};
use parking_lot::Mutex;
use registry::Lister;
use tokio::{
    sync::Notify,
    task::{JoinError, spawn_blocking},
    time::sleep,
};
use validate::{Severity, input::deploy::Remark};

use crate::{
    applier::Applier,
    client::Client,
    contents::{self, Contents},
    marks::Marks,
    pruner::{Leftover, Pruner},
    summaries::Summaries,
};

const TASK: &str = "manifests-dir";
/// How long changed files must stay the same before they count. Half of a manifest is often a valid one.
const SETTLE: Duration = Duration::from_secs(1);
const INITIAL_BACKOFF: Duration = Duration::from_millis(500);
const MAX_BACKOFF: Duration = Duration::from_secs(15);

/// A directory of manifests that a server follows.
pub struct ManifestsDir {
    path: PathBuf,
    /// `--manifests-prune`.
    prunes: bool,
    /// What the start has read, until the task takes it.
    initial: Mutex<Option<Contents>>,
    server: OnceLock<(Client, Marks, Tasks)>,
    problems: Mutex<Problems>,
    leftovers: Mutex<Vec<Leftover>>,
}

/// What keeps manifests from being in effect.
#[derive(Clone, Default)]
pub struct Problems {
    /// The files that cannot be read or parsed.
    pub files: BTreeSet<Remark>,
    /// The kustomizations. While there is one, nothing is applied.
    pub kustomizations: BTreeSet<Remark>,
    /// The objects that the server has not accepted, and that are tried again.
    pub objects: BTreeSet<Remark>,
}

/// Why a server cannot start with a directory.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The directory cannot be listed.
    #[error("{}: {}", .0.display(), plain_io_error(.1))]
    Directory(PathBuf, io::Error),
    /// The first error in its files, and the number of all.
    #[error("{0}{more}", more = if *.1 > 1 { format!(" (the first of {} errors)", .1) } else { String::new() })]
    Files(Remark, usize),
}

impl ManifestsDir {
    /// Reads a directory, and writes nothing.
    ///
    /// # Errors
    /// It is missing, has a kustomization, or a file cannot be read or parsed.
    #[boxed::future]
    pub async fn open(given: &Path, prunes: bool) -> Result<Arc<Self>, OpenError> {
        let failed = |error| OpenError::Directory(given.to_owned(), error);
        let path = given.read_dir().and_then(|_| std::path::absolute(given)).map_err(failed)?;
        let directory = Self {
            path,
            prunes,
            leftovers: Mutex::default(),
            initial: Mutex::default(),
            server: OnceLock::new(),
            problems: Mutex::default(),
        };
        let mut contents = directory
            .blocking(|path| Contents::read(path, Summaries::new()))
            .await
            .map_err(|error| failed(error.into()))?;
        if let Some(first) = contents.kustomizations.first().or(contents.errors.first()) {
            // A warning may be about the error's cause, such as a byte order mark before a key.
            warn(&contents.warnings);
            return Err(OpenError::Files(first.clone(), contents.kustomizations.len() + contents.errors.len()));
        }
        directory.report(&contents);
        contents.warnings.clear();
        *directory.initial.lock() = Some(contents);
        Ok(Arc::new(directory))
    }

    /// Returns the task, which waits for [`connect`](Self::connect). `lister` is any lister of the server's store.
    pub fn task(self: Arc<Self>, lister: Arc<Lister>) -> Task {
        let run = move |context: TaskContext| {
            let this = self.clone();
            let lister = lister.clone();
            async move {
                let following = this.follow_across_restores(&context, &lister);
                context.cancel_token().run_until_cancelled(following).await.unwrap_or(Ok(()))
            }
        };
        // A replica that is leaving must not overwrite what its successor applies.
        Task::new(TASK, run).ending_early()
    }

    /// Gives the task its server.
    pub fn connect(&self, client: Client, marks: Marks, tasks: Tasks) {
        self.server.get_or_init(|| (client, marks, tasks));
    }

    /// Returns the problems of the last attempt.
    pub fn problems(&self) -> Problems {
        self.problems.lock().clone()
    }

    /// Returns the objects whose manifests are gone.
    pub fn leftovers(&self) -> Vec<Leftover> {
        self.leftovers.lock().clone()
    }

    /// Pauses during each restore, and then applies the manifests of the restored objects again.
    async fn follow_across_restores(&self, context: &TaskContext, lister: &Lister) -> TaskResult {
        let mut applier = Applier::default();
        let mut hold = lister.hold_restores().await;
        loop {
            tokio::select! {
                ended = self.follow(context, &mut applier) => return ended,
                () = hold.interrupted() => {}
            }

            let log = hold.release();
            hold = lister.hold_restores().await;
            applier.forget(log.into_keys());
        }
    }

    async fn follow(&self, context: &TaskContext, applier: &mut Applier) -> TaskResult {
        let (client, marks) = self.bootstrapped().await;
        let changed = Arc::new(Notify::new());
        let (path, notify) = (self.path.clone(), changed.clone());
        let _subscription = reload::on_change(move || contents::stamp(&path), move || notify.notify_one());
        let initial = self.initial.lock().take();
        let mut pruner = Pruner::new(client, marks, &self.path, self.prunes);
        let mut contents = match initial {
            Some(contents) => contents,
            None => self.settled(applier, Summaries::new()).await?,
        };
        loop {
            applier.update(&mut contents);
            pruner.update(&contents);
            self.report(&contents);
            // A change waits for the first attempt, unless that stalls: it may be the remedy.
            let tried = Notify::new();
            let on_tried = || {
                context.ready();
                tried.notify_one();
            };
            tokio::select! {
                never = self.work(&contents, applier, &mut pruner, &on_tried) => match never {},
                () = tried.notified().then(|()| self.change(&contents, &changed)) => {}
            }
            contents = self.settled(applier, std::mem::take(&mut contents.summaries)).await?;
        }
    }

    fn report(&self, contents: &Contents) {
        warn(&contents.warnings);
        let mut problems = self.problems.lock();
        replace(&mut problems.files, contents.errors.clone(), "cannot use a manifest; fix the file");
        replace(&mut problems.kustomizations, contents.kustomizations.clone(), "cannot use the directory of manifests");
    }

    /// Waits for the server's own objects, which a manifest may need, and which a policy or a webhook could refuse.
    async fn bootstrapped(&self) -> (&Client, &Marks) {
        loop {
            if let Some((client, marks, tasks)) = self.server.get()
                && tasks.status().iter().all(|task| task.state == State::Ready || task.name == TASK)
            {
                return (client, marks);
            }
            sleep(Duration::from_millis(10)).await;
        }
    }

    /// Applies and prunes, until nothing is left to do for these contents.
    async fn work(
        &self,
        contents: &Contents,
        applier: &mut Applier,
        pruner: &mut Pruner<'_>,
        on_tried: &(dyn Fn() + Sync),
    ) -> ! {
        let mut backoff = supervisor::Backoff::new(INITIAL_BACKOFF, MAX_BACKOFF);
        self.apply(applier, on_tried).await;
        loop {
            match pruner.survey(contents, applier).await {
                Ok(leftovers) => {
                    let is_done = leftovers.is_empty() && applier.is_done();
                    *self.leftovers.lock() = leftovers;
                    if is_done {
                        std::future::pending::<!>().await
                    }
                }
                Err(status) => {
                    tracing::warn!(error = status.message, "cannot look for leftovers of manifests, retrying")
                }
            }
            if applier.is_done() {
                sleep(pruner.interval()).await;
            } else {
                sleep(backoff.step()).await;
                self.apply(applier, on_tried).await;
            }
        }
    }

    /// Applies what can be applied now. Calls `on_tried` at the end, and also at a stall, because a backend may be
    /// waiting for the server to be ready.
    async fn apply(&self, applier: &mut Applier, on_tried: &(dyn Fn() + Sync)) {
        const REFUSED: &str = "cannot apply a manifest, retrying";
        let Some((client, marks, _)) = self.server.get() else { return };
        let is_error = |remark: &Remark| remark.severity == Severity::Error;
        let on_stall = |mut remarks: Vec<Remark>| {
            let known = &mut self.problems.lock().objects;
            if known.is_empty() {
                remarks.retain(is_error);
                replace(known, remarks, REFUSED);
            }
            on_tried();
        };
        loop {
            let pass = applier.pass(client, marks, on_stall).await;
            let (errors, warnings): (Vec<_>, Vec<_>) = pass.remarks.into_iter().partition(is_error);
            warn(&warnings);
            if pass.accepted > 0 {
                tracing::info!(objects = pass.accepted, "applied manifests");
            }
            // Otherwise, an object may have lacked only one that came after it.
            if pass.accepted == 0 || pass.waited > INITIAL_BACKOFF {
                replace(&mut self.problems.lock().objects, errors, REFUSED);
                return on_tried();
            }
        }
    }

    /// Waits until the files may differ from these contents.
    async fn change(&self, contents: &Contents, changed: &Notify) {
        // A file that could not be opened may become readable without a change.
        let is_whole = contents.errors.iter().chain(&contents.kustomizations).all(|error| error.line.is_some());
        loop {
            changed.notified().await;
            if !is_whole || !self.blocking(contents::stamp).await.is_ok_and(|now| now == contents.stamp) {
                return;
            }
        }
    }

    /// Reads the directory once nothing in it is being written.
    async fn settled(&self, applier: &Applier, mut known: Summaries) -> Result<Contents, JoinError> {
        loop {
            let before = self.blocking(contents::stamp).await?;
            sleep(SETTLE).await;
            known.retain(|_, file| applier.has_applied(file));
            let contents = self.blocking(move |path| Contents::read(path, known)).await?;
            if self.blocking(contents::stamp).await? == before {
                return Ok(contents);
            }
            known = contents.summaries;
        }
    }

    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Path) -> T + Send + 'static,
    ) -> Result<T, JoinError> {
        let path = self.path.clone();
        spawn_blocking(move || work(&path)).await
    }
}

/// Replaces some problems, and logs the new ones.
fn replace(known: &mut BTreeSet<Remark>, current: Vec<Remark>, message: &str) {
    for remark in current.iter().filter(|remark| !known.contains(remark)) {
        tracing::warn!(at = remark.place(), error = remark.message, "{message}");
    }
    *known = current.into_iter().collect();
}

fn warn(remarks: &[Remark]) {
    for remark in remarks {
        tracing::warn!("--manifests-dir: {}", generic_server::logging::escaped(&remark.to_string()));
    }
}
