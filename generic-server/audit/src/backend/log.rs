//! The log backend: writes lines in order, combining those that accumulate during a write.
//!
//! What somebody waits for and can be written at once is written by whoever brings it: a line costs a microsecond then, and a
//! thread that had to be woken would cost many. A thread writes the rest: what nobody waits for, what is not for a regular
//! file (a pipe's reader may be slow), what is large or begins a new file, and everything for a while once the disk was slow.

use std::{
    fs::{File, OpenOptions},
    io::{self, IoSlice, Write},
    mem,
    sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError},
    thread,
    time::{Duration, Instant},
};

use async_trait::async_trait;
use bytes::Bytes;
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
    /// Text.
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
    /// Taken by the one who writes.
    writer: Mutex<Writer>,
    metrics: Metrics,
}

/// Ends the thread.
struct Owned(Arc<Shared>);

impl Drop for Owned {
    fn drop(&mut self) {
        lock(&self.0).ended = true;
        self.0.wake.notify_one();
    }
}

/// Lines that nobody waits for are gathered so long: those of one request are mostly written together, and under load the
/// thread is not woken for each.
const LINGER: Duration = Duration::from_millis(5);

/// No more is written by who brings it.
const AT_ONCE: usize = 64 << 10;
/// So often whoever writes what he has brought writes what others have brought meanwhile.
const ROUNDS: usize = 4;
/// What takes longer has no place among requests: the next lines are the thread's. (On a busy machine whoever writes may have to
/// wait some milliseconds for a processor.)
const SLOW: Duration = Duration::from_millis(10);
const SLOW_FOR: Duration = Duration::from_secs(2);

#[derive(Default)]
struct State {
    pending: Vec<Entry>,
    /// The number of writes that have started. Each takes all pending entries.
    writes: u64,
    bytes: usize,
    /// Somebody waits for one of those.
    is_urgent: bool,
    rest: Rest,
    ended: bool,
    /// Somebody writes.
    is_writing: bool,
    /// So much can be written at once, in bytes.
    room: usize,
    /// The disk is slow until then.
    slow_until: Option<Instant>,
}

impl State {
    /// Whether who brings lines may write them, with all that waits.
    fn can_write_at_once(&self) -> bool {
        let is_slow = || self.slow_until.is_some_and(|until| Instant::now() < until);
        !self.is_writing && self.bytes <= self.room && !is_slow()
    }
}

/// What the thread does when it does not write.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Rest {
    /// Nothing: it writes, or is about to.
    #[default]
    No,
    /// It gathers lines, for a while.
    Gathers,
    /// It has nothing to do.
    Sleeps,
}

/// Lines, and who waits for them.
struct Entry {
    lines: Vec<Bytes>,
    done: Option<oneshot::Sender<bool>>,
}

/// Writing takes as long as it takes: the queue before it is bounded.
fn far() -> Instant {
    Instant::now() + Duration::from_secs(365 * 24 * 60 * 60)
}

fn lock(shared: &Shared) -> MutexGuard<'_, State> {
    shared.state.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Log {
    /// To standard output.
    ///
    /// # Errors
    /// No thread can be started.
    pub fn stdout(format: Format, metrics: &Metrics) -> io::Result<Self> {
        Self::start(Target::Stdout(io::stdout()), format, metrics)
    }

    /// To a file, which is made if it is not there.
    ///
    /// # Errors
    /// The file cannot be made or opened, or no thread can be started.
    pub fn file(file: LogFile, format: Format, metrics: &Metrics) -> io::Result<Self> {
        file.ensure()?;
        let target = match file.max_bytes {
            None => {
                let file = OpenOptions::new().append(true).open(&file.path)?;
                Target::Plain { is_regular: file.metadata()?.is_file(), file }
            }
            Some(_) => Target::Rotating(Rotating::new(file)?),
        };
        Self::start(target, format, metrics)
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
        thread::Builder::new().name("audit-log".to_owned()).spawn(move || of_thread.run())?;
        Ok(Log { format, _owned: Arc::new(Owned(shared.clone())), shared })
    }

    pub(super) fn format(&self) -> Format {
        self.format
    }

    /// Writes lines behind those before them; `waits`: whether somebody wants to know what came of it.
    pub(super) fn push(&self, lines: Vec<Bytes>, waits: bool) -> Ack {
        let size: usize = lines.iter().map(Bytes::len).sum();
        let mut state = lock(&self.shared);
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
        let mut state = lock(&self.shared);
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
    /// Lets the state go, and wakes the thread.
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
        let mut writer = self.writer.lock().unwrap_or_else(PoisonError::into_inner);
        let size = writer.write(entries);
        let room = writer.room();
        drop(writer);
        let mut state = lock(self);
        state.bytes -= size;
        state.room = room;
        state.is_writing = false;
        state
    }

    /// The thread: writes what nobody else does.
    fn run(&self) {
        while let Some(state) = self.next() {
            drop(self.write_pending(state));
        }
    }

    /// Waits for entries; `None` when there will be no more.
    fn next(&self) -> Option<MutexGuard<'_, State>> {
        let mut state = lock(self);
        let mut until = Instant::now() + LINGER;
        while state.is_writing || !(state.is_urgent || state.ended) {
            let left = if state.is_writing { LINGER } else { until.saturating_duration_since(Instant::now()) };
            if !left.is_zero() {
                state.rest = Rest::Gathers;
                state = self.wake.wait_timeout(state, left).unwrap_or_else(PoisonError::into_inner).0;
            } else if state.pending.is_empty() {
                state.rest = Rest::Sleeps;
                state = self.wake.wait(state).unwrap_or_else(PoisonError::into_inner);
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
    Plain { file: File, is_regular: bool },
    Rotating(Rotating),
}

struct Writer {
    target: Target,
    metrics: Metrics,
    /// The last line was not written whole.
    is_torn: bool,
}

impl Writer {
    /// How much can be written without waiting for anything but the disk.
    fn room(&self) -> usize {
        match &self.target {
            Target::Stdout(_) => 0,
            Target::Plain { is_regular, .. } => {
                if *is_regular {
                    AT_ONCE
                } else {
                    0
                }
            }
            Target::Rotating(rotating) => rotating.room().try_into().unwrap_or(AT_ONCE).min(AT_ONCE),
        }
    }

    /// Writes entries, notifies their waiters, and returns their size in bytes.
    fn write(&mut self, entries: Vec<Entry>) -> usize {
        let mut written = 0;
        // What fits into the file together is written together.
        let lines: Vec<&Bytes> = entries.iter().flat_map(|entry| &entry.lines).collect();
        let mut failures = Vec::new(); // their numbers, rising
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
        let mut size = 0;
        for entry in entries {
            number += entry.lines.len();
            size += entry.lines.iter().map(Bytes::len).sum::<usize>();
            let mut taken = true;
            while failures.next_if(|failed| *failed < number).is_some() {
                taken = false;
            }
            if let Some(done) = entry.done {
                let _ = done.send(taken); // whoever waited may have gone
            }
        }
        size
    }

    /// Writes some of these lines; how many, and what came of it.
    fn write_some(&mut self, lines: &[&Bytes]) -> (usize, io::Result<()>) {
        const TOGETHER: usize = 64;
        let (count, file): (usize, &mut dyn Write) = match &mut self.target {
            Target::Stdout(stdout) => (lines.len().min(TOGETHER), stdout),
            Target::Plain { file, .. } => (lines.len().min(TOGETHER), file),
            Target::Rotating(rotating) => match rotating.room_for(&lines[..lines.len().min(TOGETHER)]) {
                Ok((count, file)) => (count, file),
                Err((count, error)) => return (count, Err(error)),
            },
        };
        let result = write_whole(file, &lines[..count], &mut self.is_torn);
        (count, result)
    }
}

/// Writes lines; where the last attempt has left a part of one, that is ended first.
fn write_whole(file: &mut dyn Write, lines: &[&Bytes], is_torn: &mut bool) -> io::Result<()> {
    let head: &[u8] = if *is_torn { b"\n" } else { b"" };
    let mut slices: Vec<IoSlice<'_>> =
        std::iter::once(head).chain(lines.iter().map(|line| &***line)).map(IoSlice::new).collect();
    let mut slices = &mut slices[..];
    IoSlice::advance_slices(&mut slices, 0); // empty ones at the front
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
            // A file that is set aside one day is opened by the thread.
            drop(log.push(line("first".to_owned()), true));
            while fs_text(folder.path()).is_empty() {
                thread::yield_now();
            }
            while lock(&log.shared).is_writing {
                thread::yield_now();
            }
            assert!(log.push(line("begun".to_owned()), false).is_ready());
            drop(log.push(line("done".to_owned()), true));
            while lock(&log.shared).is_writing || lock(&log.shared).is_urgent {
                thread::yield_now(); // the thread got there first
            }
            assert_eq!(fs_text(folder.path()), "first\nbegun\ndone\n");
        }
    }

    #[tokio::test]
    async fn concurrent_waiters_share_a_write() {
        let folder = tempfile::tempdir().expect("a directory");
        let log = log(folder.path(), None);
        while lock(&log.shared).rest != Rest::Sleeps {
            thread::yield_now();
        }
        let write = async |text: &str| {
            assert!(log.push(line(text.to_owned()), true).wait_until(far()).await);
            assert_eq!(fs_text(folder.path()), "a\nb\nc\n");
        };
        tokio::join!(write("a"), write("b"), write("c"));
        assert_eq!(lock(&log.shared).writes, 1);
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
                        // Some wait, some do not, and some bring much.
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
        assert_eq!(lock(&log.shared).bytes, 0);
    }
}
