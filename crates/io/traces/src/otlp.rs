//! The subset of OTLP messages (`opentelemetry.proto.collector.trace.v1`) needed to export spans.

use prost::Message;

/// The collector's gRPC method for receiving spans.
pub const EXPORT: &str = "/opentelemetry.proto.collector.trace.v1.TraceService/Export";

/// An export request to a collector.
#[derive(Clone, PartialEq, Message)]
pub struct ExportRequest {
    /// Spans grouped by resource.
    #[prost(message, repeated, tag = "1")]
    pub resource_spans: Vec<ResourceSpans>,
}

/// The collector's response. Rejected spans are ignored.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct ExportResponse {}

/// The spans of one process.
#[derive(Clone, PartialEq, Message)]
pub struct ResourceSpans {
    /// The process.
    #[prost(message, optional, tag = "1")]
    pub resource: Option<Resource>,
    /// Its spans, grouped by instrumentation scope.
    #[prost(message, repeated, tag = "2")]
    pub scope_spans: Vec<ScopeSpans>,
    /// The schema URL for attribute names.
    #[prost(string, tag = "3")]
    pub schema_url: String,
}

/// The attributes that identify a process.
#[derive(Clone, PartialEq, Message)]
pub struct Resource {
    /// The resource's attributes.
    #[prost(message, repeated, tag = "1")]
    pub attributes: Vec<KeyValue>,
}

/// The spans from one instrumentation scope.
#[derive(Clone, PartialEq, Message)]
pub struct ScopeSpans {
    /// The instrumentation scope.
    #[prost(message, optional, tag = "1")]
    pub scope: Option<Scope>,
    /// The scope's spans.
    #[prost(message, repeated, tag = "2")]
    pub spans: Vec<Span>,
}

/// An instrumentation scope.
#[derive(Clone, PartialEq, Message)]
pub struct Scope {
    /// The scope's name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The scope's version.
    #[prost(string, tag = "2")]
    pub version: String,
}

/// One span.
#[derive(Clone, PartialEq, Message)]
pub struct Span {
    /// The 16-byte trace ID.
    #[prost(bytes = "vec", tag = "1")]
    pub trace_id: Vec<u8>,
    /// The 8-byte span ID.
    #[prost(bytes = "vec", tag = "2")]
    pub span_id: Vec<u8>,
    /// The propagated tracestate.
    #[prost(string, tag = "3")]
    pub trace_state: String,
    /// The 8-byte parent span ID, or empty.
    #[prost(bytes = "vec", tag = "4")]
    pub parent_span_id: Vec<u8>,
    /// The operation name.
    #[prost(string, tag = "5")]
    pub name: String,
    /// `SPAN_KIND_…`
    #[prost(int32, tag = "6")]
    pub kind: i32,
    /// Start time in nanoseconds since the Unix epoch.
    #[prost(fixed64, tag = "7")]
    pub start_time_unix_nano: u64,
    /// End time in nanoseconds since the Unix epoch.
    #[prost(fixed64, tag = "8")]
    pub end_time_unix_nano: u64,
    /// The span's attributes.
    #[prost(message, repeated, tag = "9")]
    pub attributes: Vec<KeyValue>,
    /// Events recorded during the span.
    #[prost(message, repeated, tag = "11")]
    pub events: Vec<Event>,
    /// Related spans in other traces.
    #[prost(message, repeated, tag = "13")]
    pub links: Vec<Link>,
    /// The span's outcome.
    #[prost(message, optional, tag = "15")]
    pub status: Option<Status>,
    /// The trace flags, and whether the parent is remote.
    #[prost(fixed32, tag = "16")]
    pub flags: u32,
}

/// A timestamped event within a span.
#[derive(Clone, PartialEq, Message)]
pub struct Event {
    /// Nanoseconds since the Unix epoch.
    #[prost(fixed64, tag = "1")]
    pub time_unix_nano: u64,
    /// The event name.
    #[prost(string, tag = "2")]
    pub name: String,
    /// The event's attributes.
    #[prost(message, repeated, tag = "3")]
    pub attributes: Vec<KeyValue>,
}

/// A link to a span in another trace.
#[derive(Clone, PartialEq, Message)]
pub struct Link {
    /// The 16-byte trace ID.
    #[prost(bytes = "vec", tag = "1")]
    pub trace_id: Vec<u8>,
    /// The 8-byte span ID.
    #[prost(bytes = "vec", tag = "2")]
    pub span_id: Vec<u8>,
    /// The linked trace's tracestate.
    #[prost(string, tag = "3")]
    pub trace_state: String,
    /// Flags, as for a span.
    #[prost(fixed32, tag = "6")]
    pub flags: u32,
}

/// The outcome of a span.
#[derive(Clone, PartialEq, Message)]
pub struct Status {
    /// The error message.
    #[prost(string, tag = "2")]
    pub message: String,
    /// 0 for unset, 2 for error.
    #[prost(int32, tag = "3")]
    pub code: i32,
}

/// An attribute.
#[derive(Clone, PartialEq, Message)]
pub struct KeyValue {
    /// The attribute name.
    #[prost(string, tag = "1")]
    pub key: String,
    /// The attribute value.
    #[prost(message, optional, tag = "2")]
    pub value: Option<AnyValue>,
}

/// A value.
#[derive(Clone, PartialEq, Message)]
pub struct AnyValue {
    /// The typed value.
    #[prost(oneof = "Any", tags = "1, 2, 3")]
    pub value: Option<Any>,
}

/// The types of values.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum Any {
    /// A string.
    #[prost(string, tag = "1")]
    Text(String),
    /// A boolean.
    #[prost(bool, tag = "2")]
    Bool(bool),
    /// An integer.
    #[prost(int64, tag = "3")]
    Int(i64),
}

impl KeyValue {
    /// Creates an attribute.
    pub fn new(key: &str, value: Any) -> Self {
        KeyValue { key: key.to_owned(), value: Some(AnyValue { value: Some(value) }) }
    }
}
