//! The log backend: writes lines in order, combining those that accumulate during a write.
//!
//! Awaited lines are written inline by the caller where possible: that takes a microsecond per line, while waking a
//! thread takes many. A background thread writes the rest: lines that are not awaited, do not go to a regular file (a
//! pipe's reader may be slow), are large or start a new file, and all lines for a while after a slow write.

use std::{
    io::{self, IoSlice, Write},
    mem,
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::{Condvar, Mutex, MutexGuard};
use tokio::sync::oneshot;

pub use super::rotate::LogFile;
use super::{MAX_WAITING, batch::Sink, rotate::Rotating};
use crate::{ack::Ack, metrics::Metrics};

const PLUGIN: &str = "log";

/// The format of a log line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// JSON.
    Json,
    /// Plain text.
    Legacy,
}

/// An audit log and its writer thread. The thread exits when the last owner is dropped.
#[derive(Clone)]
pub struct Log {
    format: Format,
    shared: Arc<Shared>,
    _owned: Arc<Owned>,
}

struct Shared {
    state: Mutex<State>,
    wake: Condvar,
    /// The writer, locked by the thread that is writing.
    writer: Mutex<Writer>,
    metrics: Metrics,
}

/// A guard that stops the thread on drop.
struct Owned(Arc<Shared>);

impl Drop for Owned {
    fn drop(&mut self) {
        self.0.state.lock().ended = true;
        self.0.wake.notify_one();
    }
}

/// How long unawaited lines are buffered, so that a request's lines are usually written together and the thread is not
/// woken per line under load.
const LINGER: Duration = Duration::from_millis(5);

/// The maximum size of an inline write, in bytes.
const AT_ONCE: usize = 64 << 10;
/// The maximum number of rounds in which an inline writer flushes lines queued in the meantime.
const ROUNDS: usize = 4;
/// The inline write duration above which later lines go to the thread. On a busy machine, a writer may wait several
/// milliseconds for a CPU.
const SLOW: Duration = Duration::from_millis(10);
const SLOW_FOR: Duration = Duration::from_secs(2);

#[derive(Default)]
struct State {
    pending: Vec<Entry>,
    /// The number of writes that have started. Each takes all pending entries.
    writes: u64,
    bytes: usize,
    /// Whether a caller is waiting for a pending entry.
    is_urgent: bool,
    rest: Rest,
    ended: bool,
    /// Whether a write is in progress.
    is_writing: bool,
    /// The number of bytes that can be written inline.
    room: usize,
    /// The time until which the disk is considered slow.
    slow_until: Option<Instant>,
}

impl State {
    /// Returns whether the caller may write all pending lines inline.
    fn can_write_at_once(&self) -> bool {
        let is_slow = || self.slow_until.is_some_and(|until| Instant::now() < until);
        !self.is_writing && self.bytes <= self.room && !is_slow()
    }
}

/// The idle state of the thread.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Rest {
    /// Writing, or about to write.
    #[default]
    No,
    /// Briefly collecting lines.
    Gathers,
    /// Asleep with no work.
    Sleeps,
}

/// Lines and their waiter, if any.
struct Entry {
    lines: Vec<Bytes>,
    done: Option<oneshot::Sender<bool>>,
}

/// Returns a far-future deadline. Writes need no timeout because their queue is bounded.
fn far() -> Instant {
    Instant::now() + Duration::from_secs(365 * 24 * 60 * 60)
}

impl Log {
    /// Creates a log that writes to standard output.
    ///
    /// # Errors
    /// The thread cannot be spawned.
    pub fn stdout(format: Format, metrics: &Metrics) -> io::Result<Self> {
        Self::start(Target::Stdout(io::stdout()), format, metrics)
    }

    /// Creates a log that writes to a file, creating the file if needed.
    ///
    /// # Errors
    /// The file cannot be created or opened, or the thread cannot be spawned.
    pub fn file(file: LogFile, format: Format, metrics: &Metrics) -> io::Result<Self> {
        file.ensure()?;
        Self::start(Target::File(Rotating::new(file)?), format, metrics)
    }

    fn start(target: Target, format: Format, metrics: &Metrics) -> io::Result<Self> {
        let writer = Writer { target, metrics: metrics.clone(), is_torn: false };
        let shared = Arc::new(Shared {
            state: Mutex::new(State { room: writer.room(), ..State::default() }),
            wake: Condvar::new(),
            writer: Mutex::new(writer),
            metrics: metrics.clone(),
        });
        let of_thread = shared.clone();
        server_local::spawn(thread::Builder::new().name("audit-log".to_owned()), move || of_thread.run())?;
        Ok(Log { format, _owned: Arc::new(Owned(shared.clone())), shared })
    }

    pub(super) fn format(&self) -> Format {
        self.format
    }

    /// Appends lines in order. `waits` is whether the caller awaits the result.
    pub(super) fn push(&self, lines: Vec<Bytes>, waits: bool) -> Ack {
        let size: usize = lines.iter().map(Bytes::len).sum();
        let mut state = self.shared.state.lock();
        if state.bytes > 0 && state.bytes + size > MAX_WAITING {
            drop(state);
            self.shared.metrics.lost(PLUGIN, lines.len(), "the log does not keep up");
            return Ack::taken(false);
        }
        state.bytes += size;
        if waits {
            let (done, taken) = oneshot::channel();
            state.pending.push(Entry { lines, done: Some(done) });
            return Ack::flushing(taken, Flush { shared: self.shared.clone(), writes: state.writes });
        }
        state.pending.push(Entry { lines, done: None });
        let wakes = state.rest == Rest::Sleeps;
        self.shared.let_go(state, wakes);
        Ack::taken(true)
    }

    /// Waits until all lines are written.
    pub(super) async fn flush(&self) {
        self.push(Vec::new(), true).wait_until(far()).await;
    }
}

#[async_trait]
impl Sink for Log {
    async fn take(&self, batch: Vec<Bytes>) {
        self.push(batch, true).wait_until(far()).await;
    }

    fn at_once(&self) -> usize {
        1
    }
}

/// A guard that gets an entry written when it is dropped: inline if that is quick, or else by the log's thread.
struct Flush {
    shared: Arc<Shared>,
    /// The value of `State::writes` when the entry was added.
    writes: u64,
}

impl Drop for Flush {
    fn drop(&mut self) {
        let mut state = self.shared.state.lock();
        if state.writes != self.writes {
            return; // another request's write included the entry
        }
        if state.can_write_at_once() {
            return self.shared.write_at_once(state);
        }
        state.is_urgent = true;
        // A write in progress checks for urgent entries when it ends.
        let wakes = !state.is_writing && state.rest != Rest::No;
        self.shared.let_go(state, wakes);
    }
}

impl Shared {
    /// Releases the state lock and optionally wakes the thread.
    fn let_go(&self, mut state: MutexGuard<'_, State>, wakes: bool) {
        if wakes {
            state.rest = Rest::No;
        }
        drop(state);
        if wakes {
            self.wake.notify_one();
        }
    }

    /// Writes pending entries on the calling thread, and leaves what remains after a few rounds to the log's thread.
    fn write_at_once<'a>(&'a self, mut state: MutexGuard<'a, State>) {
        let begun = Instant::now();
        for _ in 0..ROUNDS {
            state = self.write_pending(state);
            if !(state.is_urgent && state.can_write_at_once()) {
                break;
            }
        }
        let now = Instant::now();
        if now.duration_since(begun) > SLOW {
            state.slow_until = Some(now + SLOW_FOR);
        }
        let wakes = state.is_urgent && state.rest != Rest::No;
        self.let_go(state, wakes);
    }

    /// Writes all pending entries, without holding the state lock during the write.
    fn write_pending<'a>(&'a self, mut state: MutexGuard<'a, State>) -> MutexGuard<'a, State> {
        state.is_writing = true;
        state.writes += 1;
        state.is_urgent = false;
        let entries = mem::take(&mut state.pending);
        drop(state);
        let mut writer = self.writer.lock();
        let lines = entries.iter().flat_map(|entry| &entry.lines);
        let (count, size) = lines.fold((0, 0), |(count, size), line| (count + 1, size + line.len()));
        // If a panic left `is_writing` set, no thread would ever write again.
        if supervisor::catch_blocking("audit-log", || writer.write(entries)).is_err() {
            self.metrics.lost(PLUGIN, count, "the writer panicked");
        }
        let room = writer.room();
        drop(writer);
        let mut state = self.state.lock();
        state.bytes -= size;
        state.room = room;
        state.is_writing = false;
        state
    }

    /// Runs the background thread, which writes everything not written inline.
    fn run(&self) {
        while let Some(state) = self.next() {
            drop(self.write_pending(state));
        }
    }

    /// Waits for entries. Returns `None` when there will be no more.
    fn next(&self) -> Option<MutexGuard<'_, State>> {
        let mut state = self.state.lock();
        let mut until = Instant::now() + LINGER;
        while state.is_writing || !(state.is_urgent || state.ended) {
            let left = if state.is_writing { LINGER } else { until.saturating_duration_since(Instant::now()) };
            if !left.is_zero() {
                state.rest = Rest::Gathers;
                self.wake.wait_for(&mut state, left);
            } else if state.pending.is_empty() {
                state.rest = Rest::Sleeps;
                self.wake.wait(&mut state);
                until = Instant::now() + LINGER;
            } else {
                break;
            }
        }
        state.rest = Rest::No;
        (!state.pending.is_empty() || !state.ended).then_some(state)
    }
}

enum Target {
    Stdout(io::Stdout),
    File(Rotating),
}

struct Writer {
    target: Target,
    metrics: Metrics,
    /// Whether the last line was only partially written.
    is_torn: bool,
}

impl Writer {
    /// Returns how many bytes can be written without blocking on anything but the disk.
    fn room(&self) -> usize {
        match &self.target {
            Target::Stdout(_) => 0,
            Target::File(rotating) => rotating.room().try_into().unwrap_or(AT_ONCE).min(AT_ONCE),
        }
    }

    /// Writes entries, and notifies their waiters.
    fn write(&mut self, entries: Vec<Entry>) {
        let mut written = 0;
        // Lines that fit in the same file are written together.
        let lines: Vec<&Bytes> = entries.iter().flat_map(|entry| &entry.lines).collect();
        let mut failures = Vec::new(); // line indices, ascending
        while written < lines.len() {
            let (count, result) = self.write_some(&lines[written..]);
            if let Err(error) = result {
                self.metrics.lost(PLUGIN, count, &error.to_string());
                failures.extend(written..written + count);
            }
            written += count;
        }
        drop(lines);
        let (mut number, mut failures) = (0, failures.into_iter().peekable());
        for entry in entries {
            number += entry.lines.len();
            let mut taken = true;
            while failures.next_if(|failed| *failed < number).is_some() {
                taken = false;
            }
            if let Some(done) = entry.done {
                let _ = done.send(taken); // the waiter may be gone
            }
        }
    }

    /// Writes a prefix of the lines, and returns its length and the result.
    fn write_some(&mut self, lines: &[&Bytes]) -> (usize, io::Result<()>) {
        const TOGETHER: usize = 64;
        if let Target::File(rotating) = &mut self.target
            && rotating.follow_path()
        {
            self.is_torn = false; // the partial line is in the old file
        }
        let (count, file): (usize, &mut dyn Write) = match &mut self.target {
            Target::Stdout(stdout) => (lines.len().min(TOGETHER), stdout),
            Target::File(rotating) => match rotating.room_for(&lines[..lines.len().min(TOGETHER)]) {
                Ok((count, file)) => (count, file),
                Err((count, error)) => return (count, Err(error)),
            },
        };
        let result = write_whole(file, &lines[..count], &mut self.is_torn);
        (count, result)
    }
}

/// Writes lines, first terminating any partial line left by the previous attempt.
fn write_whole(file: &mut dyn Write, lines: &[&Bytes], is_torn: &mut bool) -> io::Result<()> {
    let head: &[u8] = if *is_torn { b"\n" } else { b"" };
    let mut slices: Vec<IoSlice<'_>> =
        std::iter::once(head).chain(lines.iter().map(|line| &***line)).map(IoSlice::new).collect();
    let mut slices = &mut slices[..];
    IoSlice::advance_slices(&mut slices, 0); // skip leading empty slices
    while !slices.is_empty() {
        match file.write_vectored(slices) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(written) => {
                *is_torn = true;
                IoSlice::advance_slices(&mut slices, written);
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    file.flush()?;
    *is_torn = false;
    Ok(())
}

#[cfg(test)]
mod tests {
    use prometheus::Registry;

    use super::*;

    fn log(folder: &std::path::Path, max_bytes: Option<u64>) -> Log {
        let path = folder.join("audit.log");
        let file = LogFile { path, max_bytes, max_age_days: 0, max_backups: 0, compress: false };
        Log::file(file, Format::Json, &Metrics::new(&Registry::new())).expect("a log")
    }

    fn line(text: String) -> Vec<Bytes> {
        vec![Bytes::from(text + "\n")]
    }

    #[test]
    fn whoever_waits_writes_what_waits_already() {
        for max_bytes in [None, Some(1 << 20)] {
            let folder = tempfile::tempdir().expect("a folder");
            let log = log(folder.path(), max_bytes);
            // A rotating file is opened by the thread.
            drop(log.push(line("first".to_owned()), true));
            while fs_text(folder.path()).is_empty() {
                thread::yield_now();
            }
            while log.shared.state.lock().is_writing {
                thread::yield_now();
            }
            assert!(log.push(line("begun".to_owned()), false).is_ready());
            drop(log.push(line("done".to_owned()), true));
            while log.shared.state.lock().is_writing || log.shared.state.lock().is_urgent {
                thread::yield_now(); // the thread got there first
            }
            assert_eq!(fs_text(folder.path()), "first\nbegun\ndone\n");
        }
    }

    #[tokio::test]
    async fn concurrent_waiters_share_a_write() {
        let folder = tempfile::tempdir().expect("a directory");
        let log = log(folder.path(), None);
        while log.shared.state.lock().rest != Rest::Sleeps {
            thread::yield_now();
        }
        let write = async |text: &str| {
            assert!(log.push(line(text.to_owned()), true).wait_until(far()).await);
            assert_eq!(fs_text(folder.path()), "a\nb\nc\n");
        };
        tokio::join!(write("a"), write("b"), write("c"));
        assert_eq!(log.shared.state.lock().writes, 1);
    }

    fn fs_text(folder: &std::path::Path) -> String {
        std::fs::read_to_string(folder.join("audit.log")).expect("a file")
    }

    #[test]
    fn lines_of_many_are_whole_and_in_the_order_of_each() {
        const WRITERS: usize = 4;
        const LINES: usize = 2000;
        let folder = tempfile::tempdir().expect("a folder");
        let log = log(folder.path(), Some(1 << 30));
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().expect("a runtime");
        thread::scope(|scope| {
            for writer in 0..WRITERS {
                let log = log.clone();
                scope.spawn(move || {
                    for number in 0..LINES {
                        // Mix awaited, unawaited and large writes.
                        let text =
                            format!("{writer} {number} {}", "x".repeat(if number % 500 == 7 { AT_ONCE } else { 9 }));
                        drop(log.push(line(text), number % 3 == 0));
                    }
                });
            }
        });
        runtime.block_on(log.flush());
        let text = fs_text(folder.path());
        for writer in 0..WRITERS {
            let numbers = text.lines().filter_map(|line| line.strip_prefix(&format!("{writer} "))?.split(' ').next());
            let expect: Vec<String> = (0..LINES).map(|number| number.to_string()).collect();
            assert!(numbers.eq(expect.iter().map(String::as_str)), "the lines of {writer}");
        }
        // A write answers its waiters before it releases their bytes.
        while log.shared.state.lock().is_writing {
            thread::yield_now();
        }
        assert_eq!(log.shared.state.lock().bytes, 0);
    }
}
