//! Drops log lines while their reader has stopped. A blocked write would stop each thread that logs, and soon the server.
//!
//! Writes stay synchronous, so lines keep their order with other output, and a crash loses none.

use std::{
    io::{self, Write},
    os::fd::{AsFd as _, BorrowedFd},
    time::Duration,
};

use parking_lot::Mutex;

/// How long a full pipe or socket may hold up the server, before lines are dropped.
const STALL_TIMEOUT: Duration = Duration::from_secs(2);

/// A standard stream that never blocks for long.
pub(super) enum Lossy {
    Stdout,
    Stderr,
}

impl Write for Lossy {
    fn write(&mut self, lines: &[u8]) -> io::Result<usize> {
        static STDOUT: Mutex<Gap> = Mutex::new(Gap::NONE);
        static STDERR: Mutex<Gap> = Mutex::new(Gap::NONE);
        let dropped = match self {
            Lossy::Stdout => STDOUT.lock().write(io::stdout().as_fd(), || io::stdout().lock(), lines)?,
            Lossy::Stderr => STDERR.lock().write(io::stderr().as_fd(), || io::stderr().lock(), lines)?,
        };
        if dropped > 0 {
            // This thread is inside the subscriber, so it cannot log.
            let report = move || tracing::error!(lines = dropped, "dropped log lines while nothing read them");
            let _ = server_local::spawn_detached(std::thread::Builder::new(), report);
        }
        Ok(lines.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// What a stream has lost since its last complete write.
struct Gap {
    lines: usize,
    /// Whether the stream ends in the middle of a line.
    is_torn: bool,
}

impl Gap {
    const NONE: Gap = Gap { lines: 0, is_torn: false };

    /// Writes or drops whole lines. If that ends a gap, returns the number of its lines. The stream is locked only when
    /// it has room, because a blocked writer, such as the audit log, may hold the lock.
    fn write<W: Write>(&mut self, file: BorrowedFd<'_>, lock: impl Fn() -> W, lines: &[u8]) -> io::Result<usize> {
        let mut stream = None;
        let mut rest = lines;
        while !rest.is_empty() {
            let is_stalled = self.lines > 0 && stream.is_none();
            if !platform::wait_until_writable(file, if is_stalled { Duration::ZERO } else { STALL_TIMEOUT }) {
                self.lines += rest.split_inclusive(|byte| *byte == b'\n').count();
                return Ok(0);
            }
            let (chunk, later) = if is_stalled && self.is_torn {
                (&b"\n"[..], rest)
            } else {
                rest.split_at(platform::writable_length(file, rest.len()))
            };
            let stream = stream.get_or_insert_with(&lock);
            stream.write_all(chunk)?;
            stream.flush()?;
            self.is_torn = !chunk.ends_with(b"\n");
            rest = later;
        }
        Ok(std::mem::take(&mut self.lines))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stalled_reader_loses_only_the_counted_lines() {
        const SENT: usize = 1000;
        let (reader, writer) = io::pipe().expect("a pipe");
        let line = "x".repeat(9999) + "\n";
        let mut gap = Gap::NONE;
        let mut write = || gap.write(writer.as_fd(), || &writer, line.as_bytes()).expect("no error");
        assert!((0..SENT).all(|_| write() == 0));

        let reading = std::thread::spawn(|| io::read_to_string(reader).expect("text"));
        assert!(platform::wait_until_writable(writer.as_fd(), Duration::from_secs(600)));
        let dropped = write();
        drop(writer);
        let read = reading.join().expect("no panic");
        assert!(dropped > 0);
        assert_eq!(read.split_inclusive('\n').filter(|read| *read == line).count() + dropped, SENT + 1);
    }
}
