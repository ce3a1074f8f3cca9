//! `/healthz`, `/livez`, and `/readyz`: serves health checks together and individually.

mod slis;

use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, Instant},
};

use apimachinery::meta::{go_text::quote, status::Status};
use async_trait::async_trait;
use http::StatusCode;
pub use slis::Slis;
use storage::encrypt::KmsError;

use crate::{
    endpoint::Endpoint,
    request::Request,
    response::{Response, text, unknown_path},
    tasks::{State, TaskStatus, Tasks},
    transport::Lifecycle,
};

/// A health check.
#[async_trait]
pub trait Check: Send + Sync {
    /// Runs the health check.
    ///
    /// # Errors
    /// Returns the reason, which is logged and shown to clients that query this check individually.
    async fn check(&self) -> Result<(), Unhealthy>;

    /// Returns whether the check is named in listings and metrics. If not, a listing has it only while it fails.
    fn is_listed(&self) -> bool {
        true
    }
}

/// The reason a health check failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Unhealthy {
    /// A task is still starting.
    #[error("not finished")]
    Starting,
    /// A task has failed, for this reason.
    #[error("{0}")]
    Task(String),
    /// The shutdown has begun.
    #[error("process is shutting down")]
    ShuttingDown,
    /// The store did not respond within this time.
    #[error("storage health check timed out after {0:?}")]
    StoreTimeout(Duration),
    /// The store reported an error.
    #[error(transparent)]
    Store(#[from] storage::Error),
    /// KMS providers are unhealthy. They are named if the check covers all of them.
    #[error("{}", kms_failures(.0))]
    Kms(Vec<(String, KmsError)>),
    /// The watch cache for this key prefix has not synced.
    #[error("the watch cache of {0} has not synced")]
    CacheNotFilled(String),
}

fn kms_failures(failed: &[(String, KmsError)]) -> String {
    let named =
        |(name, why): &(String, KmsError)| if name.is_empty() { why.to_string() } else { format!("{name}: {why}") };
    let all = failed.iter().map(named).collect::<Vec<_>>().join(", ");
    if failed.len() > 1 { format!("[{all}]") } else { all }
}

/// The health checks served at one path.
pub struct Health {
    path: &'static str,
    checks: Vec<(String, Arc<dyn Check>)>,
    /// The names of those that are not listed.
    unlisted: Vec<String>,
    tasks: Option<Tasks>,
    /// Tasks that have checks under other names.
    known: Vec<&'static str>,
    last: Vec<(String, Arc<dyn Check>)>,
    slis: Option<Arc<Slis>>,
    /// The time until which starting tasks count as healthy.
    grace: Option<Instant>,
    /// The caches after whose initial sync starting and failed tasks count as healthy.
    loaded: Option<Vec<Arc<storage::cache::Cache>>>,
}

impl Health {
    /// Creates the checks under `path` (`livez`), starting with those that every server has.
    pub fn new(path: &'static str) -> Self {
        let always: [(String, Arc<dyn Check>); 2] =
            [("ping".into(), Arc::new(Always)), ("log".into(), Arc::new(Always))];
        Health {
            path,
            checks: always.into(),
            unlisted: Vec::new(),
            tasks: None,
            known: Vec::new(),
            last: Vec::new(),
            slis: None,
            grace: None,
            loaded: None,
        }
    }

    /// Adds a check.
    #[must_use]
    pub fn with(mut self, name: impl Into<String>, check: Arc<dyn Check>) -> Self {
        let name = name.into();
        if !check.is_listed() {
            self.unlisted.push(name.clone());
        }
        self.checks.push((name, check));
        self
    }

    /// Adds upstream's loopback certificate check, which cannot fail here because there are no loopback requests.
    #[must_use]
    pub fn alive(self) -> Self {
        self.with("loopback-serving-certificate", Arc::new(Always))
    }

    /// Adds a check for each task except these, which other checks cover.
    #[must_use]
    pub fn tasks(mut self, tasks: Tasks, known: Vec<&'static str>) -> Self {
        self.tasks = Some(tasks);
        self.known = known;
        self
    }

    /// Ignores tasks that are not ready until `grace` has passed (`--livez-grace-period`).
    #[must_use]
    pub fn lenient_for(mut self, grace: Duration) -> Self {
        self.grace = Some(Instant::now() + grace);
        self
    }

    /// Ignores tasks that are not ready once these caches have synced. What keeps a task back after that is a write that
    /// is refused or slow, which restarting the server does not cure.
    #[must_use]
    pub fn lenient_once_synced(mut self, caches: Vec<Arc<storage::cache::Cache>>) -> Self {
        self.loaded = Some(caches);
        self
    }

    /// Returns whether every check passes, without counting the results in metrics.
    pub async fn passes(&self) -> bool {
        self.results(|_| true).await.iter().all(|(_, result)| result.is_ok())
    }

    fn is_listed(&self, name: &str) -> bool {
        !self.unlisted.iter().any(|known| known == name)
    }

    /// Returns the checks that fail, without counting the results in metrics.
    pub async fn failures(&self) -> Vec<(String, Unhealthy)> {
        self.results(|_| true).await.into_iter().filter_map(|(name, result)| Some((name, result.err()?))).collect()
    }

    fn is_lenient(&self) -> bool {
        // A cache that is loading again has been listed before.
        let has_loaded = |cache: &Arc<storage::cache::Cache>| cache.synced().is_ok() || cache.listed_at() > 0;
        self.grace.is_some_and(|until| Instant::now() < until)
            || self.loaded.as_ref().is_some_and(|caches| caches.iter().all(has_loaded))
    }

    /// Returns the tasks that have a check under their own name.
    fn own(&self) -> impl Iterator<Item = TaskStatus> {
        let all = self.tasks.iter().flat_map(Tasks::status);
        all.filter(|task| !self.known.iter().any(|known| task.name == *known))
    }

    /// Adds a check after the task checks.
    #[must_use]
    pub fn last(mut self, name: impl Into<String>, check: Arc<dyn Check>) -> Self {
        self.last.push((name.into(), check));
        self
    }

    /// Records the results of all checks in metrics.
    #[must_use]
    pub fn counted(mut self, slis: Arc<Slis>) -> Self {
        self.slis = Some(slis);
        self
    }

    /// Runs the `wanted` checks. The others are listed but not awaited, because one of them may hang.
    async fn results(&self, wanted: impl Fn(&str) -> bool + Send + Sync) -> Vec<(String, Result<(), Unhealthy>)> {
        let mut results = Vec::new();
        for (name, check) in &self.checks {
            let result = if wanted(name) { check.check().await } else { Ok(()) };
            results.push((name.clone(), result));
        }
        for status in self.own() {
            let result = match status.state {
                State::Ready => Ok(()),
                State::Starting => Err(Unhealthy::Starting),
                State::Failed(why) => Err(Unhealthy::Task(why)),
            };
            results.push((format!("poststarthook/{}", status.name), result));
        }
        for (name, check) in &self.last {
            results.push((name.clone(), check.check().await));
        }
        let mut of_tasks = results
            .iter_mut()
            .filter(|(_, result)| matches!(result, Err(Unhealthy::Starting | Unhealthy::Task(_))))
            .peekable();
        if of_tasks.peek().is_some() && self.is_lenient() {
            of_tasks.for_each(|(_, result)| *result = Ok(()));
        }
        results
    }

    /// Runs the `wanted` checks and counts their results.
    async fn run(&self, wanted: impl Fn(&str) -> bool + Send + Sync) -> Vec<(String, Result<(), Unhealthy>)> {
        let results = self.results(&wanted).await;
        if let Some(slis) = &self.slis {
            results
                .iter()
                .filter(|(name, _)| wanted(name) && self.is_listed(name))
                .for_each(|(name, result)| slis.note(self.path, name, result.is_ok()));
        }
        results
    }

    async fn all(&self, request: &Request) -> Response {
        let excluded: Vec<&str> = request.query.all("exclude").collect();
        let (mut report, mut failed) = (String::new(), Vec::new());
        let is_excluded = |name: &str| excluded.contains(&name) || excluded.contains(&group_of(name));
        let mut unknown: BTreeSet<&str> = excluded.iter().copied().collect();
        for (name, result) in self.run(|name| !is_excluded(name)).await {
            if is_excluded(&name) {
                let by = if excluded.contains(&name.as_str()) { &name } else { group_of(&name) };
                unknown.remove(by);
                let with = if by == name { String::new() } else { format!(" with {by}") };
                report.push_str(&format!("[+]{name} excluded{with}: ok\n"));
                continue;
            }
            match result {
                Ok(()) if !self.is_listed(&name) => {}
                Ok(()) => report.extend(["[+]", &name, " ok\n"]),
                Err(why) => {
                    report.push_str(&format!("[-]{name} failed: reason withheld\n"));
                    failed.push(format!("{name}: {why}"));
                }
            }
        }
        if !unknown.is_empty() {
            let names = unknown.into_iter().map(quote).collect::<Vec<_>>().join(",");
            report.push_str(&format!("warn: some health checks cannot be excluded: no matches for {names}\n"));
        }
        if !failed.is_empty() {
            tracing::info!(path = self.path, failed = failed.join("; "), "health check failed");
            return text(StatusCode::INTERNAL_SERVER_ERROR, format!("{report}{} check failed\n", self.path));
        }
        if request.query.has("verbose") {
            return text(StatusCode::OK, format!("{report}{} check passed\n", self.path));
        }
        text(StatusCode::OK, "ok")
    }

    async fn one(&self, request: &Request, name: &str) -> Response {
        match self.run(|known| known == name).await.into_iter().find(|(known, _)| known == name) {
            None => unknown_path(request),
            Some((_, Ok(()))) => text(StatusCode::OK, "ok"),
            Some((_, Err(why))) => text(StatusCode::INTERNAL_SERVER_ERROR, format!("internal server error: {why}\n")),
        }
    }
}

/// Returns the name that excludes a check along with others: those of the main etcd cover every override.
fn group_of(name: &str) -> &str {
    match name.strip_prefix("etcd-override-") {
        Some(rest) if rest.starts_with("readiness-") => "etcd-readiness",
        Some(_) => "etcd",
        None => name,
    }
}

#[async_trait]
impl Endpoint for Health {
    async fn serve(&self, request: Request) -> Result<Response, Status> {
        let name = request.info.path.strip_prefix('/').and_then(|p| p.strip_prefix(self.path));
        Ok(match name {
            Some("") => self.all(&request).await,
            Some(rest) => self.one(&request, rest.strip_prefix('/').unwrap_or("")).await,
            None => unknown_path(&request),
        })
    }

    fn listed(&self) -> Vec<String> {
        let tasks = self.own().map(|task| format!("poststarthook/{}", task.name));
        let checks = self.checks.iter().chain(&self.last).map(|(name, _)| name.clone());
        checks.filter(|name| self.is_listed(name)).chain(tasks).map(|name| format!("/{}/{name}", self.path)).collect()
    }
}

/// A check that never fails: a response is proof enough.
struct Always;

#[async_trait]
impl Check for Always {
    async fn check(&self) -> Result<(), Unhealthy> {
        Ok(())
    }
}

/// A check that the tasks corresponding to one upstream hook are ready.
pub struct TasksReady(pub Tasks, pub Vec<&'static str>);

#[async_trait]
impl Check for TasksReady {
    async fn check(&self) -> Result<(), Unhealthy> {
        self.1.iter().try_for_each(|task| match self.0.state(task) {
            Some(State::Ready) => Ok(()),
            Some(State::Failed(why)) => Err(Unhealthy::Task(why)),
            Some(State::Starting) | None => Err(Unhealthy::Starting),
        })
    }
}

/// Fails once the shutdown has begun.
pub struct NotShuttingDown(pub Lifecycle);

#[async_trait]
impl Check for NotShuttingDown {
    async fn check(&self) -> Result<(), Unhealthy> {
        if self.0.not_ready().is_cancelled() { Err(Unhealthy::ShuttingDown) } else { Ok(()) }
    }
}

/// A check that the store responds within the given timeout.
pub struct StoreAnswers(pub Arc<dyn storage::Store>, pub Duration);

#[async_trait]
impl Check for StoreAnswers {
    async fn check(&self) -> Result<(), Unhealthy> {
        let answer = tokio::time::timeout(self.1, self.0.health()).await;
        Ok(answer.map_err(|_| Unhealthy::StoreTimeout(self.1))??)
    }
}

/// A check that the store can be read within the given timeout, even if it is full and refuses writes.
pub struct StoreReadable(pub Arc<dyn storage::Store>, pub Duration);

#[async_trait]
impl Check for StoreReadable {
    async fn check(&self) -> Result<(), Unhealthy> {
        let read = async {
            match self.0.health().await {
                Err(error @ storage::Error::Timeout(_)) => Err(error),
                Err(error) => self.0.revision().await.map(drop).map_err(|_| error),
                Ok(()) => Ok(()),
            }
        };
        Ok(tokio::time::timeout(self.1, read).await.map_err(|_| Unhealthy::StoreTimeout(self.1))??)
    }
}

/// A health check for the encryption-at-rest KMS provider at the given index, or for all providers if `None`.
pub struct KmsProvider(pub Arc<storage::encrypt::Encryption>, pub Option<usize>);

#[async_trait]
impl Check for KmsProvider {
    async fn check(&self) -> Result<(), Unhealthy> {
        let name = |at| if self.1.is_some() { String::new() } else { format!("kms-provider-{at}") };
        let failed: Vec<_> = self.0.check_kms(self.1).await.into_iter().map(|(at, why)| (name(at), why)).collect();
        if failed.is_empty() { Ok(()) } else { Err(Unhealthy::Kms(failed)) }
    }
}

/// A check that all watch caches are populated.
pub struct CachesFilled(pub Vec<Arc<storage::cache::Cache>>);

#[async_trait]
impl Check for CachesFilled {
    async fn check(&self) -> Result<(), Unhealthy> {
        match self.0.iter().find(|cache| !cache.is_live()) {
            None => Ok(()),
            Some(cache) => Err(Unhealthy::CacheNotFilled(cache.prefix().to_string())),
        }
    }
}
