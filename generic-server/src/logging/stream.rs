//! Log output. Everything goes to standard error; in split mode only errors do, and the rest goes to standard output,
//! optionally buffered.

use std::{
    io::{self, Write},
    sync::{Arc, OnceLock},
    time::Duration,
};

use parking_lot::Mutex;
use tracing::Level;
use tracing_subscriber::fmt::MakeWriter;

use super::lossy::Lossy;

/// The log buffer, if buffering is enabled.
static KEPT: OnceLock<Buffer> = OnceLock::new();

/// A factory for log writers.
#[derive(Clone)]
pub(super) enum Streams {
    /// All lines go to standard error.
    One,
    /// Errors go to standard error, the rest to standard output.
    Two,
    /// Like `Two`, but standard output is buffered until the buffer fills or the flush interval elapses.
    Buffered(Buffer),
}

impl Streams {
    /// Creates the streams from flag values. `size` is the buffer size for non-error lines, in bytes.
    pub(super) fn new(split: bool, size: usize, flush_every: Duration) -> Self {
        match (split, size) {
            (false, _) => Streams::One,
            (true, 0) => Streams::Two,
            (true, size) => {
                let buffer = KEPT.get_or_init(|| Buffer::new(Lossy::Stdout, size)).clone();
                let flushed = buffer.clone();
                // Use a dedicated thread, because logging starts before the runtime and outlives it.
                let flush = move || loop {
                    std::thread::sleep(flush_every);
                    flushed.flush();
                };
                let flush = move || supervisor::supervise_blocking("log-flush", flush);
                if let Err(error) = std::thread::Builder::new().name("log-flush".to_owned()).spawn(flush) {
                    eprintln!(
                        "cannot start the log flush thread, so logs are flushed only when the buffer is full: {error}"
                    );
                }
                Streams::Buffered(buffer)
            }
        }
    }
}

impl<'a> MakeWriter<'a> for Streams {
    type Writer = Box<dyn Write + 'a>;

    fn make_writer(&'a self) -> Self::Writer {
        Box::new(Lossy::Stderr)
    }

    fn make_writer_for(&'a self, meta: &tracing::Metadata<'_>) -> Self::Writer {
        match self {
            Streams::Two if *meta.level() != Level::ERROR => Box::new(Lossy::Stdout),
            Streams::Buffered(buffer) if *meta.level() != Level::ERROR => Box::new(buffer.clone()),
            _ => Box::new(Lossy::Stderr),
        }
    }
}

/// Flushes buffered lines.
pub(super) fn flush() {
    if let Some(buffer) = KEPT.get() {
        buffer.flush();
    }
}

/// Buffered log lines.
#[derive(Clone)]
pub(super) struct Buffer(Arc<Mutex<io::BufWriter<Box<dyn Write + Send>>>>);

impl Buffer {
    fn new(inner: impl Write + Send + 'static, size: usize) -> Self {
        Buffer(Arc::new(Mutex::new(io::BufWriter::with_capacity(size, Box::new(inner)))))
    }

    /// Flushes the buffer. A closed standard output is not fatal.
    fn flush(&self) {
        let _ = self.0.lock().flush();
    }
}

impl Write for Buffer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().write(bytes)
    }

    /// Does nothing: subscribers flush after each line, which would defeat the buffer.
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Clone, Default)]
    struct Sink(Arc<Mutex<Vec<u8>>>);

    impl Write for Sink {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().extend_from_slice(bytes);
            Ok(bytes.len())
        }
        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn lines_are_kept_back_until_there_are_enough_of_them_or_they_are_asked_for() {
        let sink = Sink::default();
        let buffer = Buffer::new(sink.clone(), 16);
        let written = || String::from_utf8(sink.0.lock().clone()).expect("text");
        let line = |text: &str| buffer.clone().write_all(text.as_bytes()).expect("room");
        line("one\n");
        assert_eq!(written(), "");
        line("two\n");
        line("three four\n");
        assert_eq!(written(), "one\ntwo\n");
        buffer.flush();
        assert_eq!(written(), "one\ntwo\nthree four\n");
    }
}
