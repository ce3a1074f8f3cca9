//! The JSON log format of Kubernetes components: `ts` (milliseconds), `caller`, `msg`, `err`, and `v`, which errors lack.

use std::{fmt, time::UNIX_EPOCH};

use serde_json::{Map, Value};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::{
    fmt::{
        FmtContext, FormatEvent, FormatFields as _, FormattedFields,
        format::{JsonFields, Writer},
    },
    registry::LookupSpan,
};

/// Writes an event and the fields of its spans as one flat object.
pub(super) struct JsonLine;

impl<S: Subscriber + for<'a> LookupSpan<'a>> FormatEvent<S, JsonFields> for JsonLine {
    fn format_event(
        &self,
        context: &FmtContext<'_, S, JsonFields>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let mut line = Map::new();
        for span in context.event_scope().into_iter().flat_map(|scope| scope.from_root()) {
            let extensions = span.extensions();
            if let Some(formatted) = extensions.get::<FormattedFields<JsonFields>>() {
                line.extend(members(&formatted.fields));
            }
        }
        let mut fields = String::new();
        JsonFields::new().format_fields(Writer::new(&mut fields), event)?;
        line.extend(members(&fields));
        for (ours, theirs) in [("message", "msg"), ("error", "err")] {
            if let Some(value) = line.remove(ours) {
                line.insert(theirs.to_owned(), value);
            }
        }
        let metadata = event.metadata();
        let micros = UNIX_EPOCH.elapsed().unwrap_or_default().as_micros();
        line.insert("ts".to_owned(), Value::from(micros as f64 / 1000.0));
        let caller = format!("{}:{}", metadata.file().unwrap_or_default(), metadata.line().unwrap_or_default());
        line.insert("caller".to_owned(), Value::from(caller));
        if let Some(verbosity) = verbosity(*metadata.level()) {
            line.insert("v".to_owned(), Value::from(verbosity));
        }
        writeln!(writer, "{}", Value::Object(line))
    }
}

fn members(object: &str) -> Map<String, Value> {
    serde_json::from_str(object).unwrap_or_default()
}

/// The lowest `--v` that shows a level.
fn verbosity(level: Level) -> Option<u8> {
    match level {
        Level::ERROR => None,
        Level::DEBUG => Some(4),
        Level::TRACE => Some(6),
        _ => Some(0),
    }
}
