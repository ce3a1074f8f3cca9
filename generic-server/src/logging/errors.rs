//! Keeps each server's recent errors for `status`.
//!
//! An error may quote a file, an object or a peer's response, and any of those may hold credentials. So a field is kept
//! only if it is known to hold none.

use std::{
    fmt,
    time::{Duration, Instant},
};

use histograms::recent::Outcomes;
use server_local::ServerLocal;
use tracing::{
    Event, Level, Subscriber,
    field::{Field, Visit},
};
use tracing_subscriber::layer::{Context, Layer};

use super::{CURRENT, PROTOCOLS};

/// The fields that name what has failed.
const NAMES: [&str; 6] = ["issuer", "kind", "location", "name", "plugin", "task"];
/// The modules whose `error` field comes from the disk, or from a request without credentials.
const QUOTED: [&str; 3] = ["storage::embedded", "authn::oidc::provider", "authn::oidc::keys"];
/// The modules whose state `status` reads, so that their problems end with the repair.
const TRACKED: [&str; 2] = ["auth::reload", "backup::schedule"];
/// The least time between two lines of [`recurring_error`] with one message.
const LOG_INTERVAL: Duration = Duration::from_secs(1);

static ERRORS: ServerLocal<Outcomes> = ServerLocal::new(Outcomes::default);

/// Returns the errors that this server has logged, or `None` if the program does its own logging.
pub fn recent_errors() -> Option<Outcomes> {
    CURRENT.get().map(|_| ERRORS.get().clone())
}

/// Logs an error that any number of requests may run into, at most once a second. It must not quote credentials.
pub fn recurring_error(message: &str) {
    if ERRORS.get().last_failure(message).is_none_or(|last| last.elapsed() >= LOG_INTERVAL) {
        tracing::error!("{message}");
    }
}

pub(super) struct KeepErrors;

impl<S: Subscriber> Layer<S> for KeepErrors {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let metadata = event.metadata();
        let is_from = |modules: &[&str]| modules.iter().any(|module| metadata.target().starts_with(module));
        if *metadata.level() != Level::ERROR || is_from(&TRACKED) || is_from(&PROTOCOLS) {
            return;
        }
        let mut line = Line::default();
        event.record(&mut line);
        // The message of a panic may have any value in it.
        let message = if metadata.fields().field("backtrace").is_some() { "panicked" } else { &line.message };
        let text =
            if line.names.is_empty() { message.to_owned() } else { format!("{message} ({})", line.names.join(", ")) };
        let error = if is_from(&QUOTED) || line.is_of_audit_file { line.error.as_str() } else { "" };
        ERRORS.get().failed(Instant::now(), &text, error);
    }
}

#[derive(Default)]
struct Line {
    message: String,
    names: Vec<String>,
    error: String,
    is_of_audit_file: bool,
}

impl Visit for Line {
    fn record_str(&mut self, field: &Field, value: &str) {
        self.is_of_audit_file |= (field.name(), value) == ("plugin", "log");
        self.record_debug(field, &format_args!("{value}"));
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        match field.name() {
            "message" => self.message = format!("{value:?}"),
            "error" => self.error = format!("{value:?}"),
            name if NAMES.contains(&name) => self.names.push(format!("{name}={value:?}")),
            _ => {}
        }
    }
}
