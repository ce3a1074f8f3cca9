//! The exporter's settings, and the standard `OTEL_*` variables that change them.
//!
//! As upstream, the sampler and the service's name and instance come from the server's configuration alone.

use std::{collections::BTreeMap, path::PathBuf, time::Duration};

use http::{HeaderMap, HeaderName, HeaderValue};
use percent_encoding::percent_decode_str;

use crate::{
    otlp::{self, Any, KeyValue},
    queue,
};

const BATCH: usize = 512;
/// The longest queue that can be asked for, in spans.
const MAX_QUEUE: usize = 1 << 24;

/// The collector's address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Destination {
    /// `host:port`
    Tcp(String),
    /// A Unix socket, which is abstract if the path starts with a zero byte.
    Unix(PathBuf),
}

/// How spans are queued and sent. The default is that of an empty environment. It may hold credentials.
#[derive(Clone)]
pub struct ExportOptions {
    /// The collector to use if the configuration names none.
    pub destination: Option<Destination>,
    /// The file with the collector's CAs. If this or `identity` is set, the exporter's dialer has to provide TLS.
    pub authorities: Option<PathBuf>,
    /// The files with the client certificate and its key.
    pub identity: Option<(PathBuf, PathBuf)>,
    pub(crate) resource: BTreeMap<String, String>,
    pub(crate) headers: HeaderMap,
    pub(crate) gzip: bool,
    /// The timeout of one call to the collector.
    pub(crate) timeout: Duration,
    pub(crate) queue: usize,
    /// The maximum number of spans per call, and the delay after which fewer are sent.
    pub(crate) batch: usize,
    pub(crate) linger: Duration,
    pub(crate) limits: Limits,
}

/// The maximum sizes within a span. They can only lower those that apply while it is recorded.
#[derive(Clone, Copy)]
pub(crate) struct Limits {
    characters: usize,
    attributes: usize,
    events: usize,
    event_attributes: usize,
    links: usize,
}

impl Default for ExportOptions {
    fn default() -> Self {
        Self::from_variables(|_| None)
    }
}

impl ExportOptions {
    /// Reads the variables that `lookup` finds. An unusable one is logged without its value, and ignored.
    pub fn from_variables(lookup: impl Fn(&str) -> Option<String>) -> Self {
        let text = |name: &str| Some(lookup(&format!("OTEL_{name}"))?.trim().to_owned()).filter(|v| !v.is_empty());
        // The variable for traces takes precedence over that for all signals.
        let exporter = |name: &str| {
            let specific = format!("EXPORTER_OTLP_TRACES_{name}");
            if text(&specific).is_some() { specific } else { format!("EXPORTER_OTLP_{name}") }
        };
        let number = |name: &str| text(name)?.parse::<i64>().map_err(|_| ignore(name)).ok();
        let positive = |name: &str| usize::try_from(number(name)?).ok().filter(|number| *number > 0);
        let milliseconds = |name: &str, usual| Duration::from_millis(positive(name).unwrap_or(usual) as u64);
        // A negative limit means none.
        let limit = |names: &[&str]| {
            names.iter().find_map(|name| number(name)).and_then(|n| usize::try_from(n).ok()).unwrap_or(usize::MAX)
        };
        let pairs = |name: &str| text(name).map(|list| pairs(name, &list)).unwrap_or_default();
        let file = |name: &str| text(&exporter(name)).map(PathBuf::from);
        let queue = positive("BSP_MAX_QUEUE_SIZE").unwrap_or(queue::LENGTH).min(MAX_QUEUE);
        let (endpoint, header_list) = (exporter("ENDPOINT"), exporter("HEADERS"));
        ExportOptions {
            destination: text(&endpoint).and_then(|url| destination(&url).ok_or_else(|| ignore(&endpoint)).ok()),
            authorities: file("CERTIFICATE"),
            identity: file("CLIENT_CERTIFICATE").zip(file("CLIENT_KEY")),
            resource: pairs("RESOURCE_ATTRIBUTES"),
            headers: headers(&header_list, &pairs(&header_list)),
            gzip: text(&exporter("COMPRESSION")).is_some_and(|name| name == "gzip"),
            timeout: milliseconds(&exporter("TIMEOUT"), 10_000).min(milliseconds("BSP_EXPORT_TIMEOUT", 30_000)),
            queue,
            batch: positive("BSP_MAX_EXPORT_BATCH_SIZE").filter(|batch| *batch <= queue).unwrap_or(BATCH.min(queue)),
            linger: milliseconds("BSP_SCHEDULE_DELAY", 5000),
            limits: Limits {
                characters: limit(&["SPAN_ATTRIBUTE_VALUE_LENGTH_LIMIT", "ATTRIBUTE_VALUE_LENGTH_LIMIT"]),
                attributes: limit(&["SPAN_ATTRIBUTE_COUNT_LIMIT", "ATTRIBUTE_COUNT_LIMIT"]),
                events: limit(&["SPAN_EVENT_COUNT_LIMIT"]),
                event_attributes: limit(&["EVENT_ATTRIBUTE_COUNT_LIMIT"]),
                links: limit(&["SPAN_LINK_COUNT_LIMIT"]),
            },
        }
    }

    /// Returns whether the collector is reached over TLS. As upstream, an `https` endpoint alone is not enough.
    pub fn uses_tls(&self) -> bool {
        self.authorities.is_some() || self.identity.is_some()
    }
}

impl Limits {
    /// Cuts a span to size. The latest events are kept.
    pub(crate) fn apply(self, span: &mut otlp::Span) {
        span.attributes.truncate(self.attributes);
        span.links.truncate(self.links);
        span.events.drain(..span.events.len().saturating_sub(self.events));
        span.events.iter_mut().for_each(|event| event.attributes.truncate(self.event_attributes));
        for KeyValue { value, .. } in &mut span.attributes {
            if let Some(Any::Text(text)) = value.as_mut().and_then(|value| value.value.as_mut())
                && text.len() > self.characters
                && let Some((end, _)) = text.char_indices().nth(self.characters)
            {
                text.truncate(end);
            }
        }
    }
}

fn ignore(name: &str) {
    tracing::warn!("ignoring a malformed entry in the environment variable OTEL_{name}");
}

/// Parses `key=value,…` with percent-encoded values.
fn pairs(name: &str, list: &str) -> BTreeMap<String, String> {
    let pair = |pair: &str| {
        let (key, value) = pair.split_once('=').filter(|(key, _)| !key.trim().is_empty())?;
        Some((key.trim().to_owned(), percent_decode_str(value.trim()).decode_utf8().ok()?.into_owned()))
    };
    list.split(',').filter_map(|text| pair(text).ok_or_else(|| ignore(name)).ok()).collect()
}

fn headers(name: &str, pairs: &BTreeMap<String, String>) -> HeaderMap {
    let header = |key: &str, value: &str| {
        let mut value = HeaderValue::from_bytes(value.trim().as_bytes()).ok()?;
        value.set_sensitive(true);
        Some((HeaderName::from_bytes(key.as_bytes()).ok()?, value))
    };
    pairs.iter().filter_map(|(key, value)| header(key, value).ok_or_else(|| ignore(name)).ok()).collect()
}

/// Parses `scheme://host:port`, `host:port` or `unix:///path`.
fn destination(url: &str) -> Option<Destination> {
    let (scheme, rest) = url.split_once("://").unwrap_or(("", url));
    if scheme == "unix" {
        return Some(Destination::Unix(rest.into()));
    }
    let address = rest.split('/').next()?.rsplit('@').next()?;
    address.parse::<http::uri::Authority>().ok().map(|_| Destination::Tcp(address.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(variables: &[(&str, &str)]) -> ExportOptions {
        let value = |name: &str| variables.iter().find(|(key, _)| name.strip_prefix("OTEL_") == Some(*key));
        ExportOptions::from_variables(|name| value(name).map(|(_, value)| (*value).to_owned()))
    }

    #[test]
    fn trace_variables_take_precedence() {
        let options = read(&[
            ("EXPORTER_OTLP_ENDPOINT", "http://all:1"),
            ("EXPORTER_OTLP_TRACES_ENDPOINT", "https://traces:2/"),
            ("EXPORTER_OTLP_HEADERS", " Api-Key = a%3Db ,broken,bad name=x"),
            ("EXPORTER_OTLP_TRACES_HEADERS", ""),
            ("EXPORTER_OTLP_TRACES_TIMEOUT", "250"),
        ]);
        assert_eq!(options.destination, Some(Destination::Tcp("traces:2".to_owned())));
        assert!(options.headers.len() == 1 && options.headers["api-key"] == "a=b");
        assert!(options.timeout == Duration::from_millis(250) && !options.uses_tls());
    }

    #[test]
    fn batch_fits_queue() {
        let sizes = |queue, batch| {
            let options = read(&[("BSP_MAX_QUEUE_SIZE", queue), ("BSP_MAX_EXPORT_BATCH_SIZE", batch)]);
            (options.queue, options.batch)
        };
        assert_eq!([sizes("x", "0"), sizes("100", ""), sizes("", "1000")], [(2048, 512), (100, 100), (2048, 1000)]);
    }

    #[test]
    fn limits_cut_spans() {
        let attribute = |text: &str| KeyValue::new("key", Any::Text(text.to_owned()));
        let event = |name: &str| otlp::Event { name: name.to_owned(), ..otlp::Event::default() };
        let (attributes, events) = (vec![attribute("été"); 2], vec![event("first"), event("last")]);
        let mut span = otlp::Span { attributes, events, ..otlp::Span::default() };
        let variables =
            [("ATTRIBUTE_VALUE_LENGTH_LIMIT", "2"), ("ATTRIBUTE_COUNT_LIMIT", "1"), ("SPAN_EVENT_COUNT_LIMIT", "1")];
        read(&variables).limits.apply(&mut span);
        assert_eq!((span.attributes, span.events), (vec![attribute("ét")], vec![event("last")]));
    }
}
