//! Span identity and its propagation: W3C Trace Context and baggage.

use std::{fmt, sync::Arc};

use data_encoding::HEXLOWER;
use http::{HeaderMap, HeaderName, HeaderValue};

/// The trace context propagation headers.
const TRACEPARENT: HeaderName = HeaderName::from_static("traceparent");
const TRACESTATE: HeaderName = HeaderName::from_static("tracestate");
const BAGGAGE: HeaderName = HeaderName::from_static("baggage");

/// Longer values are not propagated (the minimum W3C requires).
const MAX_TRACESTATE: usize = 512;
const MAX_BAGGAGE: usize = 8192;

/// The identity of a span and its trace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Context {
    /// The trace ID.
    pub trace: [u8; 16],
    /// The span ID.
    pub span: [u8; 8],
    /// Whether the trace is sampled.
    pub sampled: bool,
}

/// Trace data added by other services, propagated unchanged.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Carried {
    tracestate: Option<HeaderValue>,
    baggage: Option<HeaderValue>,
    /// The request's audit ID, which is not propagated beyond this process.
    pub(crate) audit_id: Option<Arc<str>>,
}

/// A remote span referenced by a request.
#[derive(Clone, Debug, PartialEq)]
pub struct Remote {
    /// The remote span's context.
    pub context: Context,
    /// The values propagated with it.
    pub carried: Carried,
}

impl Remote {
    /// Extracts the remote context from request headers.
    pub fn of(headers: &HeaderMap) -> Option<Self> {
        let context = Context::parse(headers.get(TRACEPARENT)?.to_str().ok()?)?;
        let short = |name, most| headers.get(name).filter(|value: &&HeaderValue| value.len() <= most).cloned();
        let carried = Carried {
            tracestate: short(TRACESTATE, MAX_TRACESTATE),
            baggage: short(BAGGAGE, MAX_BAGGAGE),
            audit_id: None,
        };
        Some(Remote { context, carried })
    }
}

impl Carried {
    /// Returns these values with the given audit ID.
    pub(crate) fn of_request(self, audit_id: Option<&str>) -> Self {
        Carried { audit_id: audit_id.map(Into::into), ..self }
    }

    /// Returns a copy without the tracestate. Baggage belongs to the request, regardless of its trace.
    pub(crate) fn without_state(&self) -> Self {
        Carried { tracestate: None, ..self.clone() }
    }

    /// Returns the tracestate as a string.
    pub(crate) fn state(&self) -> String {
        let text = self.tracestate.as_ref().and_then(|state| state.to_str().ok());
        text.unwrap_or_default().to_owned()
    }

    /// Injects the headers for a request within `context`.
    pub(crate) fn write(&self, context: &Context, headers: &mut HeaderMap) {
        let parent = HeaderValue::from_str(&context.to_string());
        headers.insert(TRACEPARENT, parent.expect("digits and dashes make a header"));
        for (name, value) in [(TRACESTATE, &self.tracestate), (BAGGAGE, &self.baggage)] {
            if let Some(value) = value {
                headers.insert(name, value.clone());
            }
        }
    }
}

impl Context {
    /// Parses a `traceparent`: `00-TRACE-SPAN-FLAGS`. Newer versions may have trailing fields.
    pub fn parse(text: &str) -> Option<Self> {
        let mut parts = text.trim().split('-');
        let (version, trace, span, flags) = (parts.next()?, parts.next()?, parts.next()?, parts.next()?);
        let [version] = digits::<1>(version)?;
        let [flags] = digits::<1>(flags)?;
        if version == 0xff || (version == 0 && (parts.next().is_some() || flags > 2)) {
            return None;
        }
        let (trace, span) = (digits::<16>(trace)?, digits::<8>(span)?);
        let is_one = trace.iter().any(|byte| *byte != 0) && span.iter().any(|byte| *byte != 0);
        is_one.then_some(Context { trace, span, sampled: flags & 1 == 1 })
    }

    /// Creates a new trace, initially unsampled.
    pub(crate) fn root() -> Self {
        Context { trace: rand::random(), span: rand::random(), sampled: false }
    }

    /// Creates a context for a new span in the same trace.
    pub(crate) fn child(&self) -> Self {
        Context { span: rand::random(), ..*self }
    }
}

fn digits<const N: usize>(text: &str) -> Option<[u8; N]> {
    let mut found = [0; N];
    (text.len() == 2 * N && HEXLOWER.decode_mut(text.as_bytes(), &mut found).is_ok()).then_some(found)
}

impl fmt::Display for Context {
    /// Formats the context as a `traceparent`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("00-")?;
        HEXLOWER.encode_write(&self.trace, f)?;
        f.write_str("-")?;
        HEXLOWER.encode_write(&self.span, f)?;
        write!(f, "-{:02x}", u8::from(self.sampled))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_traceparent_is_read_and_written() {
        let text = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
        let context = Context::parse(text).expect("a traceparent");
        assert!(context.sampled);
        assert_eq!(context.to_string(), text);
        assert!(!Context::parse("00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-00").expect("one").sampled);
        assert!(Context::parse("01-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-09-more").is_some());
        for text in [
            "",
            "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01-more",
            "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-09",
            "ff-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01",
            "00-00000000000000000000000000000000-b7ad6b7169203331-01",
            "00-0af7651916cd43dd8448eb211c80319c-0000000000000000-01",
            "00-0AF7651916CD43DD8448EB211C80319C-b7ad6b7169203331-01",
            "00-0af7-b7ad6b7169203331-01",
        ] {
            assert_eq!(Context::parse(text), None, "{text:?}");
        }
    }

    #[test]
    fn a_child_is_of_the_same_trace() {
        let root = Context::root();
        let child = root.child();
        assert!(child.trace == root.trace && child.span != root.span);
    }

    #[test]
    fn what_goes_along_is_handed_on_unless_it_is_too_long() {
        let mut headers = HeaderMap::new();
        let parent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
        let long = "b=".to_owned() + &"x".repeat(MAX_BAGGAGE);
        for (name, value) in [("traceparent", parent), ("tracestate", "a=1"), ("baggage", long.as_str())] {
            headers.insert(name, HeaderValue::from_str(value).expect("a header"));
        }
        let remote = Remote::of(&headers).expect("a span");
        let mut sent = HeaderMap::new();
        remote.carried.write(&remote.context, &mut sent);
        headers.remove("baggage");
        assert_eq!(sent, headers);
        assert_eq!(Remote::of(&HeaderMap::new()), None);
    }
}
