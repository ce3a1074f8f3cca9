//! Passes a program's output on, and sends it to the server as its container's log.

use std::{
    collections::VecDeque,
    io::{self, PipeReader, PipeWriter, Read as _, Write},
    sync::Arc,
    thread,
    time::Duration,
};

use anyhow::Result;
use kube_core::simulated::LocalLogs;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::api::Api;

/// What may wait to be sent. Beyond it the oldest text goes, so that the program never waits for the server.
const MAX_PENDING: usize = 2 << 20;
/// A longer line is sent in parts.
const MAX_LINE: usize = 64 << 10;
/// How long the pipes may stay open after the program's end.
const DRAIN: Duration = Duration::from_secs(5);

type Pending = Mutex<VecDeque<u8>>;

pub(crate) struct Output {
    /// The `containerID` of this start.
    pub(crate) id: String,
    pending: Arc<Pending>,
    readers: Vec<thread::JoinHandle<()>>,
}

/// Writes a line of this command's own to standard error.
pub(crate) fn note(line: &str) {
    let _ = io::stderr().write_all(format!("{line}\n").as_bytes());
}

impl Output {
    pub(crate) fn new() -> Self {
        let id = format!("{}{}", LocalLogs::ID_PREFIX, uuid::Uuid::new_v4());
        Output { id, pending: Arc::default(), readers: Vec::new() }
    }

    /// Returns a pipe that leads to the log and to `copy`.
    pub(crate) fn pipe(&mut self, copy: impl Write + Send + 'static) -> io::Result<PipeWriter> {
        let ((reader, writer), pending) = (io::pipe()?, self.pending.clone());
        self.readers.push(thread::Builder::new().spawn(move || pass_on(reader, copy, &pending))?);
        Ok(writer)
    }

    /// Waits until all that a program has written before its end has been read.
    pub(crate) async fn drain(&self) {
        let begun = Instant::now();
        while begun.elapsed() < DRAIN && !self.readers.iter().all(thread::JoinHandle::is_finished) {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    pub(crate) async fn send(&self, api: &Api) -> Result<()> {
        let text = std::mem::take(&mut *self.pending.lock());
        if text.is_empty() { Ok(()) } else { api.append_log(&self.id, text.into()).await }
    }
}

fn pass_on(mut reader: PipeReader, mut copy: impl Write, pending: &Pending) {
    let (mut buffer, mut unsent) = (vec![0; MAX_LINE], Vec::new());
    loop {
        let piece = match reader.read(&mut buffer) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Ok(0) | Err(_) => return pending.lock().extend(unsent),
            Ok(count) => &buffer[..count],
        };
        let _ = copy.write_all(piece).and_then(|()| copy.flush());
        unsent.extend_from_slice(piece);
        // Only whole lines, so that the two streams do not mix within one.
        let complete = match piece.iter().rev().position(|byte| *byte == b'\n') {
            Some(rest) => unsent.len() - rest,
            None if unsent.len() >= MAX_LINE => unsent.len(),
            None => continue,
        };
        let mut pending = pending.lock();
        pending.extend(unsent.drain(..complete));
        let excess = pending.len().saturating_sub(MAX_PENDING);
        pending.drain(..excess);
    }
}
