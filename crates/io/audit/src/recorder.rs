//! Collects audit data as a request passes through the server.

use std::{
    borrow::Cow,
    net::IpAddr,
    sync::{Arc, OnceLock},
    time::{Duration, Instant, SystemTime},
};

use apimachinery::{
    Str, Value,
    codec::json,
    meta::{Meta, status::Status},
};
use bytes::Bytes;
use parking_lot::Mutex;

use crate::{
    ack::Ack,
    attribution::{Attribution, Party},
    auditor::Auditor,
    event::{Document, Event, ObjectReference, Stage, User},
    latency::{Latencies, Layer, THRESHOLD},
    level::Level,
    policy::{Attributes, Verdict},
};

/// The largest body size encoded on the reactor, in bytes.
const INLINE: usize = 64 << 10;
/// The length in bytes beyond which a user agent is truncated and marked as such.
const MAX_USER_AGENT: usize = 1024;

/// A collector for the audit events and latencies of one request. Without a policy or a backend, it tracks only
/// latencies and who is responsible for a failure. Clones share the same state.
#[derive(Clone, Default)]
pub struct Recorder {
    record: Option<Arc<Record>>,
    tracked: Option<Arc<Tracked>>,
    deadline: Option<Instant>,
}

/// A no-op recorder for the server's internal operations.
pub static OFF: &Recorder = &Recorder { record: None, tracked: None, deadline: None };

/// What is kept even without auditing, in one allocation.
#[derive(Default)]
struct Tracked {
    latencies: Latencies,
    attribution: Attribution,
}

struct Record {
    auditor: Arc<Auditor>,
    started: Instant,
    verdict: OnceLock<Verdict>,
    event: Mutex<Event>,
    /// Annotations that appear only in the final stage.
    late: Mutex<Vec<(&'static str, Str)>>,
    /// Whether layer latencies are measured; false for watches.
    is_measured: OnceLock<bool>,
}

/// The request details in the first event.
#[derive(Debug, Default)]
pub struct Request {
    /// The path and query, as Go's URL formats them.
    pub uri: Str,
    /// The addresses of the client and any proxies.
    pub source_ips: Vec<IpAddr>,
    /// The User-Agent header.
    pub user_agent: Vec<u8>,
    /// The requesting user; empty if unknown.
    pub user: User,
    /// The arrival time.
    pub received: Option<SystemTime>,
    /// Whether layer latencies are measured.
    pub is_measured: bool,
}

impl Recorder {
    /// Creates a recorder for a request received at `started`. It is disabled without an auditor.
    pub fn new(auditor: Option<&Arc<Auditor>>, id: &Str, started: Instant) -> Self {
        let record = auditor.map(|auditor| {
            Arc::new(Record {
                auditor: auditor.clone(),
                started,
                verdict: OnceLock::new(),
                event: Mutex::new(Event { id: id.clone(), ..Event::default() }),
                late: Mutex::default(),
                is_measured: OnceLock::new(),
            })
        });
        Recorder { record, tracked: Some(Arc::default()), deadline: None }
    }

    /// Returns the record if the request is audited or the policy has not been evaluated yet.
    fn record(&self) -> Option<&Record> {
        let record = self.record.as_deref()?;
        record.verdict.get().is_none_or(|verdict| verdict.level > Level::None).then_some(record)
    }

    /// Returns whether the request is audited, as far as is known yet.
    pub fn is_on(&self) -> bool {
        self.record().is_some()
    }

    /// Returns the request's audit level, which is `None` until it is decided.
    pub fn level(&self) -> Level {
        self.record.as_ref().and_then(|record| record.verdict.get()).map_or(Level::None, |verdict| verdict.level)
    }

    /// Evaluates the policy and records what is already known.
    pub fn begin(&self, attributes: &Attributes<'_>, request: impl FnOnce() -> Request) {
        let Some(record) = self.record.as_deref() else { return };
        let verdict = *record.verdict.get_or_init(|| record.auditor.evaluate(attributes));
        if verdict.level == Level::None {
            return;
        }
        let request = request();
        record.is_measured.get_or_init(|| request.is_measured);
        let mut event = record.event.lock();
        event.level = verdict.level;
        event.verb = attributes.verb.into();
        event.uri = request.uri;
        event.source_ips = request.source_ips;
        event.user_agent = user_agent(&request.user_agent);
        event.user = request.user;
        event.received = request.received.map(Into::into);
        event.object = attributes.is_resource.then(|| ObjectReference {
            resource: attributes.resource.into(),
            namespace: attributes.namespace.into(),
            name: attributes.name.into(),
            group: attributes.group.into(),
            version: attributes.version.into(),
            subresource: attributes.subresource.into(),
            ..ObjectReference::default()
        });
    }

    /// Adds an annotation. The first value for a key wins.
    pub fn annotate(&self, key: impl Into<Cow<'static, str>>, value: impl Into<Str>) {
        if let Some(record) = self.record() {
            record.event.lock().annotate(key.into(), value.into());
        }
    }

    /// Adds an annotation that appears only in the final stage.
    pub fn annotate_at_end(&self, key: &'static str, value: impl Into<Str>) {
        if let Some(record) = self.record() {
            record.late.lock().push((key, value.into()));
        }
    }

    /// Records the impersonated user and the constrained mode (empty for the unconstrained verb).
    pub fn impersonated(&self, user: impl FnOnce() -> User, constraint: &'static str) {
        if let Some(record) = self.record() {
            record.event.lock().impersonated = Some((user(), constraint));
        }
    }

    /// Records the decoded and defaulted request object.
    pub fn object(&self, object: &Value) {
        let Some(record) = self.record() else { return };
        let Some(verdict) = record.verdict.get() else { return };
        let document = (verdict.level >= Level::Request).then(|| {
            let lean = verdict.omit_managed_fields.then(|| without_managed_fields(object));
            Document::Json(vec![json::encode_document(lean.as_ref().unwrap_or(object)).into()])
        });
        let meta = Meta::of(object);
        let mut event = record.event.lock();
        let reference = event.object.get_or_insert_default();
        let fill = |own: &mut Str, sent: &str| {
            if own.is_empty() {
                *own = sent.into();
            }
        };
        fill(&mut reference.namespace, meta.namespace());
        fill(&mut reference.name, meta.name());
        fill(&mut reference.uid, meta.uid());
        fill(&mut reference.resource_version, object.str_at(&["metadata", "resourceVersion"]).unwrap_or_default());
        event.request = document;
    }

    /// Records the options sent with the request.
    pub fn options(&self, document: impl FnOnce() -> Value) {
        if self.level() >= Level::Request
            && let Some(record) = self.record()
        {
            let document = json::encode_document(&document());
            record.event.lock().request = Some(Document::Json(vec![document.into()]));
        }
    }

    /// Records the request's patch verbatim.
    pub fn patch(&self, patch: &Bytes) {
        if self.level() >= Level::Request
            && let Some(record) = self.record()
        {
            record.event.lock().request = Some(Document::Foreign(patch.clone()));
        }
    }

    /// Records the response code, and the body if it is a Status.
    pub fn answered(&self, code: u16, status: Option<Arc<Status>>) {
        if let Some(record) = self.record() {
            let mut event = record.event.lock();
            event.code = code;
            event.status = status;
        }
    }

    /// Returns whether the response object should be recorded.
    pub fn wants_response(&self) -> bool {
        self.level() == Level::RequestResponse
    }

    /// Returns whether managed fields are omitted from objects.
    pub fn omits_managed_fields(&self) -> bool {
        let verdict = self.record.as_ref().and_then(|record| record.verdict.get());
        verdict.is_some_and(|verdict| verdict.omit_managed_fields)
    }

    /// Records the response object.
    pub fn response(&self, document: Document) {
        if self.wants_response()
            && let Some(record) = self.record()
        {
            record.event.lock().response = Some(document);
        }
    }

    /// Adds to a layer's latency.
    pub fn took(&self, layer: Layer, time: Duration) {
        if let Some(latencies) = self.latencies() {
            latencies.add(layer, time);
        }
    }

    /// Returns a start time for a layer, if its latency is needed.
    pub fn clock(&self) -> Option<Instant> {
        self.is_on().then(Instant::now)
    }

    /// Adds the time elapsed since the start to a layer's latency.
    pub fn took_since(&self, layer: Layer, begun: Option<Instant>) {
        if let Some(begun) = begun {
            self.took(layer, begun.elapsed());
        }
    }

    /// Awaits a future and adds its duration to a layer's latency.
    pub async fn timed<T>(&self, layer: Layer, work: impl Future<Output = T>) -> T {
        let begun = self.clock();
        let done = work.await;
        self.took_since(layer, begun);
        done
    }

    /// Records one of a layer's concurrent operations; the longest counts.
    pub fn took_at_once(&self, layer: Layer, time: Duration) {
        if let Some(latencies) = self.latencies() {
            latencies.longest(layer, time);
        }
    }

    /// Sets the request's deadline, in this recorder and its later clones.
    pub fn set_deadline(&mut self, deadline: Option<Instant>) {
        self.deadline = deadline;
    }

    /// Returns the request's deadline, for layers that pass the remaining time on to another server.
    pub fn deadline(&self) -> Option<Instant> {
        self.deadline
    }

    /// Returns the time the request spent waiting for webhooks and in the queue.
    pub fn waited(&self) -> Duration {
        self.latencies().map_or(Duration::ZERO, Latencies::waited)
    }

    fn latencies(&self) -> Option<&Latencies> {
        self.tracked.as_ref().map(|tracked| &tracked.latencies)
    }

    /// Names who is responsible if the request fails. The last call counts.
    pub fn blame(&self, party: Party) {
        if let Some(tracked) = &self.tracked {
            tracked.attribution.blame(party);
        }
    }

    /// Records that an error is the client's mistake, whatever its code, and returns it.
    pub fn client_error(&self, error: Status) -> Status {
        self.blame(Party::Client);
        error
    }

    /// Returns who is responsible if the request fails now.
    pub fn blamed(&self) -> Party {
        self.tracked.as_ref().map_or(Party::Server, |tracked| tracked.attribution.party())
    }

    /// Names the webhook, the policy or the admission plugin whose refusal the client gets.
    #[doc(hidden)]
    pub fn refused_by(&self, kind: &str, name: &str) {
        if let Some(tracked) = &self.tracked {
            tracked.attribution.set_refuser(Some(format!("{kind} {name}").into()));
        }
    }

    /// Returns what [`Recorder::refused_by`] has named.
    #[doc(hidden)]
    pub fn refuser(&self) -> Option<String> {
        self.tracked.as_ref()?.attribution.refuser()
    }

    /// Forgets who was responsible for an earlier attempt at a write.
    #[doc(hidden)]
    pub fn clear_blame(&self) {
        if let Some(tracked) = &self.tracked {
            tracked.attribution.blame(Party::Server);
            tracked.attribution.set_refuser(None);
        }
    }

    /// Records that the request's body does not arrive. Until it resumes, the client is responsible.
    pub fn upload_stalled(&self) {
        if let Some(tracked) = &self.tracked {
            tracked.attribution.upload_stalled();
        }
    }

    /// Records that more of the body has arrived after this wait.
    pub fn upload_resumed(&self, waited: Duration) {
        if let Some(tracked) = &self.tracked {
            tracked.attribution.upload_resumed(waited);
        }
    }

    /// Returns the time that the request has waited for its body.
    pub fn upload_time(&self) -> Duration {
        self.tracked.as_ref().map_or(Duration::ZERO, |tracked| tracked.attribution.upload_time())
    }

    /// Sends a stage's event to the backends.
    pub fn emit(&self, stage: Stage) -> Ack {
        let Some(record) = self.record() else { return Ack::taken(true) };
        let Some(verdict) = record.verdict.get() else { return Ack::taken(true) };
        if verdict.omit.contains(stage) {
            return Ack::taken(true);
        }
        let mut event = record.event.lock();
        event.stage = stage;
        event.staged = match stage {
            Stage::RequestReceived => event.received,
            _ => Some(SystemTime::now().into()),
        };
        if stage == Stage::ResponseComplete {
            record.conclude(&mut event, self.latencies());
        }
        if event.size_of_bodies() <= INLINE {
            return record.auditor.hand_out(&event);
        }
        // This clones only references.
        let (event, auditor) = (event.clone(), record.auditor.clone());
        match tokio::runtime::Handle::try_current() {
            Ok(runtime) => Ack::encoding(runtime.spawn_blocking(move || auditor.hand_out(&event))),
            Err(_) => auditor.hand_out(&event),
        }
    }

    /// Counts the request as rejected because auditing failed.
    pub fn refused(&self) {
        if let Some(record) = self.record() {
            record.auditor.metrics().rejected();
        }
    }
}

impl Record {
    /// Adds the annotations specific to the final event.
    fn conclude(&self, event: &mut Event, latencies: Option<&Latencies>) {
        for (key, value) in self.late.lock().drain(..) {
            event.annotate(key.into(), value);
        }
        let total = self.started.elapsed();
        if let Some(latencies) = latencies
            && total > THRESHOLD
            && self.is_measured.get() == Some(&true)
        {
            for (key, value) in latencies.annotations(total) {
                event.annotate(key.into(), value);
            }
        }
    }
}

fn without_managed_fields(object: &Value) -> Value {
    let mut object = object.clone();
    if object.at(&["metadata", "managedFields"]).is_some() {
        object.remove_at(&["metadata", "managedFields"]);
    }
    object
}

fn user_agent(text: &[u8]) -> Str {
    let cut = &text[..text.len().min(MAX_USER_AGENT)];
    let mark = if cut.len() < text.len() { "...TRUNCATED" } else { "" };
    Str::from(String::from_utf8_lossy(cut).into_owned() + mark)
}
