//! Active spans and tracking of the current span.

use std::{
    borrow::Cow,
    cell::RefCell,
    future::poll_fn,
    pin::Pin,
    sync::Arc,
    time::{SystemTime, UNIX_EPOCH},
};

use http::HeaderMap;
use parking_lot::{Mutex, MutexGuard};

use crate::{
    context::{Carried, Context, Remote},
    otlp::{self, Any, KeyValue},
    queue::{COMPONENT, Ended, HTTP, Instrument, Queue},
};

/// Maximum number of attributes, and of events, per span (OpenTelemetry's limits).
const MAX_COUNT: usize = 128;
/// Maximum attribute value length in bytes, which bounds client-supplied data in the queue. Differs: upstream keeps any
/// length.
const MAX_TEXT: usize = 1024;

/// The role of a span in a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SpanKind {
    /// Neither server nor client.
    Internal = 1,
    /// The side that handles a request.
    Server = 2,
    /// The side that sends a request.
    Client = 3,
}

thread_local! {
    /// The thread's current span.
    static CURRENT: RefCell<Option<Arc<Active>>> = const { RefCell::new(None) };
}

/// An active span, which ends when dropped. It is empty if the trace is not sampled.
#[derive(Default)]
#[must_use]
pub struct Span(Option<Arc<Active>>);

/// A span as seen by the code running within it.
pub(crate) struct Active {
    pub(crate) context: Context,
    pub(crate) carried: Carried,
    /// The recorded data, or `None` if the span is not recorded.
    recording: Option<Recording>,
}

struct Recording {
    queue: Queue,
    instrument: &'static Instrument,
    /// `None` once the span has ended.
    span: Mutex<Option<otlp::Span>>,
}

/// The attributes of a span or event.
#[derive(Default)]
pub struct Attributes(Vec<KeyValue>);

impl Attributes {
    /// Adds a string attribute.
    pub fn text(&mut self, key: &str, value: impl AsRef<str>) {
        let value = value.as_ref();
        let mut end = value.len().min(MAX_TEXT);
        while !value.is_char_boundary(end) {
            end -= 1;
        }
        self.add(key, Any::Text(value[..end].to_owned()));
    }

    /// Adds a string attribute unless it is empty.
    pub fn text_if(&mut self, key: &str, value: impl AsRef<str>) {
        if !value.as_ref().is_empty() {
            self.text(key, value);
        }
    }

    /// Adds an integer attribute.
    pub fn int(&mut self, key: &str, value: impl TryInto<i64>) {
        self.add(key, Any::Int(value.try_into().unwrap_or(i64::MAX)));
    }

    /// Adds a boolean attribute.
    pub fn bool(&mut self, key: &str, value: bool) {
        self.add(key, Any::Bool(value));
    }

    fn add(&mut self, key: &str, value: Any) {
        if self.0.len() < MAX_COUNT {
            self.0.push(KeyValue::new(key, value));
        }
    }
}

fn attributes(describe: impl FnOnce(&mut Attributes)) -> Vec<KeyValue> {
    let mut all = Attributes::default();
    describe(&mut all);
    all.0
}

/// Parameters for starting a span.
pub(crate) struct Beginning {
    pub(crate) instrument: &'static Instrument,
    pub(crate) name: Cow<'static, str>,
    pub(crate) kind: SpanKind,
    pub(crate) started: SystemTime,
    pub(crate) parent: Option<Context>,
    /// Whether the parent is in another process.
    pub(crate) is_remote: bool,
    pub(crate) link: Option<Remote>,
}

/// Returns the span flags: the trace flags, whether the parent's location is known, and whether it is remote.
fn flags(context: &Context, is_remote: bool) -> u32 {
    u32::from(context.sampled) | 0x100 | if is_remote { 0x200 } else { 0 }
}

fn nanos(time: SystemTime) -> u64 {
    let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_nanos()).unwrap_or(u64::MAX)
}

impl Span {
    /// No span. Work within it belongs to the enclosing span.
    pub const NONE: Span = Span(None);

    /// Creates a recording span.
    pub(crate) fn kept(
        queue: &Queue,
        (context, carried): (Context, Carried),
        beginning: Beginning,
        describe: impl FnOnce(&mut Attributes),
    ) -> Self {
        let Beginning { instrument, name, kind, started, parent, is_remote, link } = beginning;
        let link = link.map(|link| otlp::Link {
            trace_id: link.context.trace.to_vec(),
            span_id: link.context.span.to_vec(),
            trace_state: link.carried.state(),
            flags: flags(&link.context, true),
        });
        let span = otlp::Span {
            trace_id: context.trace.to_vec(),
            span_id: context.span.to_vec(),
            trace_state: carried.state(),
            parent_span_id: parent.map(|parent| parent.span.to_vec()).unwrap_or_default(),
            name: name.into_owned(),
            kind: kind as i32,
            start_time_unix_nano: nanos(started),
            attributes: attributes(describe),
            links: link.into_iter().collect(),
            flags: flags(&context, is_remote),
            ..otlp::Span::default()
        };
        let recording = Recording { queue: queue.clone(), instrument, span: Mutex::new(Some(span)) };
        Span(Some(Arc::new(Active { context, carried, recording: Some(recording) })))
    }

    /// Creates a span that is not recorded but still propagated.
    pub fn unkept(context: Context, carried: Carried) -> Self {
        Span(Some(Arc::new(Active { context, carried, recording: None })))
    }

    /// Returns the span's context.
    pub fn context(&self) -> Option<Context> {
        self.0.as_ref().map(|active| active.context)
    }

    /// Starts a child span in another instrumentation scope.
    pub fn child(
        &self,
        instrument: &'static Instrument,
        name: impl Into<Cow<'static, str>>,
        describe: impl FnOnce(&mut Attributes),
    ) -> Self {
        let parent = self.0.as_ref();
        parent.map_or(Span::NONE, |parent| parent.child(instrument, name.into(), SpanKind::Internal, describe))
    }

    fn recording(&self) -> Option<&Recording> {
        self.0.as_ref()?.recording.as_ref()
    }

    /// Returns whether the span is recorded.
    pub fn is_kept(&self) -> bool {
        self.recording().is_some()
    }

    /// Adds attributes.
    pub fn describe(&self, describe: impl FnOnce(&mut Attributes)) {
        let Some(recording) = self.recording() else { return };
        let more = attributes(describe);
        if let Some(span) = &mut *recording.lock() {
            let room = MAX_COUNT.saturating_sub(span.attributes.len());
            span.attributes.extend(more.into_iter().take(room));
        }
    }

    /// Marks the span as failed, with a message.
    pub fn failed(&self, why: &str) {
        let Some(recording) = self.recording() else { return };
        if let Some(span) = &mut *recording.lock() {
            span.status = Some(otlp::Status { message: why.to_owned(), code: 2 });
        }
    }

    /// Records an event.
    pub fn event(&self, name: &'static str, describe: impl FnOnce(&mut Attributes)) {
        if let Some(active) = &self.0 {
            active.event(name, describe);
        }
    }

    /// Polls a future within this span, or within the enclosing span if this one is empty.
    pub async fn within<F: Future>(&self, mut future: Pin<&mut F>) -> F::Output {
        if self.0.is_none() {
            return future.await;
        }
        poll_fn(|cx| {
            let _entered = self.enter();
            future.as_mut().poll(cx)
        })
        .await
    }

    /// Makes this the thread's current span until the guard is dropped. Never hold the guard across an await.
    pub fn enter(&self) -> Entered {
        Entered(self.0.as_ref().map(|active| CURRENT.replace(Some(active.clone()))))
    }
}

/// Nested spans that start as a request is processed and end together with the response.
#[derive(Default)]
pub struct Nested(Mutex<Vec<Span>>);

impl Nested {
    fn spans(&self) -> MutexGuard<'_, Vec<Span>> {
        // The span list is always consistent, so poisoning is harmless.
        self.0.lock()
    }

    /// Pushes the next span. It becomes the current span if the caller is polled by [`Nested::within`].
    pub fn push(&self, span: Span) {
        if let Some(active) = &span.0 {
            CURRENT.set(Some(active.clone()));
            self.spans().push(span);
        }
    }

    /// Calls `with` on the last span, if any.
    pub fn last<T>(&self, with: impl FnOnce(&Span) -> T) -> Option<T> {
        self.spans().last().map(with)
    }

    /// Calls `with` on the span whose context is `which`.
    pub fn find(&self, which: Context, with: impl FnOnce(&Span)) {
        if let Some(span) = self.spans().iter().find(|span| span.context() == Some(which)) {
            with(span);
        }
    }

    /// Polls a future within whichever span is last at each poll.
    pub async fn within<F: Future>(&self, mut future: Pin<&mut F>) -> F::Output {
        poll_fn(|cx| {
            let last = self.last(|span| span.0.clone()).flatten();
            let _entered = Entered(Some(CURRENT.replace(last)));
            future.as_mut().poll(cx)
        })
        .await
    }
}

impl Drop for Nested {
    fn drop(&mut self) {
        let mut spans = std::mem::take(&mut *self.spans());
        while spans.pop().is_some() {}
    }
}

/// A guard that restores the previously current span.
#[must_use]
pub struct Entered(Option<Option<Arc<Active>>>);

impl Drop for Entered {
    fn drop(&mut self) {
        if let Some(before) = self.0.take() {
            CURRENT.set(before);
        }
    }
}

impl Drop for Span {
    fn drop(&mut self) {
        let Some(recording) = self.recording() else { return };
        if let Some(mut span) = recording.lock().take() {
            span.end_time_unix_nano = nanos(SystemTime::now());
            recording.queue.put(Ended { instrument: recording.instrument, span });
        }
    }
}

impl Recording {
    fn lock(&self) -> MutexGuard<'_, Option<otlp::Span>> {
        // The guarded data is always consistent, so poisoning is harmless.
        self.span.lock()
    }
}

impl Active {
    fn child(
        self: &Arc<Self>,
        instrument: &'static Instrument,
        name: Cow<'static, str>,
        kind: SpanKind,
        describe: impl FnOnce(&mut Attributes),
    ) -> Span {
        let Some(recording) = &self.recording else {
            // In an unsampled trace, the parent stands in for all its descendants.
            return Span(None);
        };
        let beginning = Beginning {
            instrument,
            name,
            kind,
            started: SystemTime::now(),
            parent: Some(self.context),
            is_remote: false,
            link: None,
        };
        let identity = (self.context.child(), self.carried.clone());
        Span::kept(&recording.queue, identity, beginning, describe)
    }

    fn event(&self, name: &'static str, describe: impl FnOnce(&mut Attributes)) {
        let Some(recording) = &self.recording else { return };
        let attributes = attributes(describe);
        let event = otlp::Event { time_unix_nano: nanos(SystemTime::now()), name: name.to_owned(), attributes };
        if let Some(span) = recording.lock().as_mut().filter(|span| span.events.len() < MAX_COUNT) {
            span.events.push(event);
        }
    }
}

fn current() -> Option<Arc<Active>> {
    CURRENT.with_borrow(Clone::clone)
}

/// Starts a child of the current span.
pub fn span(name: impl Into<Cow<'static, str>>, describe: impl FnOnce(&mut Attributes)) -> Span {
    begin(&COMPONENT, name, SpanKind::Internal, describe)
}

/// Starts a child of the current span for an outgoing HTTP request.
pub fn client_span(name: impl Into<Cow<'static, str>>, describe: impl FnOnce(&mut Attributes)) -> Span {
    begin(&HTTP, name, SpanKind::Client, describe)
}

/// Starts a child of the current span in another instrumentation scope.
pub(crate) fn begin(
    instrument: &'static Instrument,
    name: impl Into<Cow<'static, str>>,
    kind: SpanKind,
    describe: impl FnOnce(&mut Attributes),
) -> Span {
    current().map_or(Span::NONE, |current| current.child(instrument, name.into(), kind, describe))
}

impl Instrument {
    /// Starts a child of the current span for a call to another process.
    pub fn call(&'static self, name: impl Into<Cow<'static, str>>, describe: impl FnOnce(&mut Attributes)) -> Span {
        begin(self, name, SpanKind::Client, describe)
    }
}

/// Returns whether the current span is being recorded.
pub fn is_recording() -> bool {
    CURRENT.with_borrow(|current| current.as_ref().is_some_and(|active| active.recording.is_some()))
}

/// Adds an event to the current span.
pub fn event(name: &'static str, describe: impl FnOnce(&mut Attributes)) {
    if let Some(current) = current() {
        current.event(name, describe);
    }
}

/// Returns the audit ID of the current span's request.
pub fn audit_id() -> Option<Arc<str>> {
    current()?.carried.audit_id.clone()
}

/// Injects the current trace context into the headers.
pub fn inject(headers: &mut HeaderMap) {
    if let Some(current) = current() {
        current.carried.write(&current.context, headers);
    }
}
