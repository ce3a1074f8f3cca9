//! Request tracing: components create spans, which are exported to an OpenTelemetry collector (OTLP over gRPC).
//!
//! A [`Tracer`] creates a request's span and decides whether its trace is sampled: by the client's parent span if the
//! client is trusted, otherwise at random. While [`Span::within`] polls a future, that span is the thread's current
//! span, and the future can create child spans ([`span`]), record events and propagate the context ([`inject`]).
//! Without a current span, or in an unsampled trace, all this costs one thread-local read.
//!
//! Ended spans wait for the [`Exporter`] in a bounded queue. Spans that do not fit or that the collector does not
//! accept are dropped and counted, so nothing blocks on a collector.
//!
//! ```
//! use std::time::SystemTime;
//!
//! use traces::{Losses, Parent, Tracer};
//!
//! // Of a million traces, all are kept.
//! let (tracer, _exporter) = Tracer::new(1_000_000, Losses::default(), Default::default());
//! let request = tracer.request(Parent::None, ("GET", "an audit ID"), SystemTime::now(), |a| a.bool("watch", false));
//! assert!(request.is_kept());
//! assert!(!traces::span("no span is current here", |_| {}).is_kept());
//! ```
//!
//! The OTLP messages are defined here ([`otlp`]) and sent with the gRPC client used for etcd. The OpenTelemetry crates
//! would add a second pipeline of attributes, processors and resources, plus eight more crates, to replace two hundred
//! lines.

mod context;
mod export;
mod options;
pub mod otlp;
mod queue;
mod span;
mod tracer;

pub use context::{Carried, Context, Remote};
pub use export::Exporter;
pub use options::{Destination, ExportOptions};
pub use queue::{Instrument, Losses};
pub use span::{Attributes, Nested, Span, audit_id, client_span, event, inject, is_recording, span};
pub use tracer::{Parent, Tracer};
