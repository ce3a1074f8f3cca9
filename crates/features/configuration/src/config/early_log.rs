//! Holds the warnings that are logged while the configuration is read, since logging depends on it and starts later.

use std::{
    fmt::{self, Write as _},
    sync::mpsc,
};

use tracing::{Event, Level, Subscriber, field::Field};
use tracing_subscriber::{
    Layer,
    layer::{Context, SubscriberExt as _},
};

/// Runs `work`, and returns its result with the warnings that it logged on this thread.
pub fn collect<T>(work: impl FnOnce() -> T) -> (T, Vec<String>) {
    let (sender, warnings) = mpsc::channel();
    let result = tracing::subscriber::with_default(tracing_subscriber::registry().with(Collector(sender)), work);
    (result, warnings.try_iter().collect())
}

struct Collector(mpsc::Sender<String>);

impl<S: Subscriber> Layer<S> for Collector {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        if *event.metadata().level() > Level::WARN {
            return;
        }
        let mut line = String::new();
        event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
            let _ = match field.name() {
                "message" => write!(line, "{value:?}"),
                name => write!(line, " {name}={value:?}"),
            };
        });
        let _ = self.0.send(line);
    }
}
