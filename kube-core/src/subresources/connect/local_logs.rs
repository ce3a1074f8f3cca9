//! The output of local programs. `run-as` sends it here, so the server reads no file and dials nothing for it, and the
//! log of a crash outlives `run-as`.

use std::collections::VecDeque;

use apimachinery::meta::{Timestamp, status::Status};
use async_trait::async_trait;
use bytes::Bytes;
use generic_server::{
    endpoint::Endpoint,
    handlers::read_body,
    request::Request,
    response::{self, Response},
};
use http::{Method, StatusCode};
use parking_lot::Mutex;
use server_local::ServerLocal;

/// The number of logs that are kept. The one that was written to longest ago goes first.
const MAX_LOGS: usize = 16;
/// The memory of one log, beyond which its oldest lines go.
const MAX_BYTES: usize = 4 << 20;

static LOGS: ServerLocal<Mutex<VecDeque<Log>>> = ServerLocal::new(Mutex::default);

/// A line with its line feed, and when it arrived.
pub(super) type Line = (Timestamp, Bytes);

#[derive(Default)]
struct Log {
    namespace: String,
    id: String,
    lines: VecDeque<Line>,
    /// The number of lines that have gone from its front.
    dropped: usize,
    size: usize,
}

impl Log {
    fn append(&mut self, text: &[u8]) {
        let now = Timestamp::now();
        for line in text.split_inclusive(|byte| *byte == b'\n') {
            self.size += line.len() + size_of::<Line>();
            self.lines.push_back((now, Bytes::copy_from_slice(line)));
            while self.size > MAX_BYTES
                && let Some((_, oldest)) = self.lines.pop_front()
            {
                self.size -= oldest.len() + size_of::<Line>();
                self.dropped += 1;
            }
        }
    }
}

/// Appends the body of a POST to the log that the parameters `namespace` and `id` name.
pub struct LocalLogs;

impl LocalLogs {
    /// Where it is served.
    pub const PATH: &str = "/debug/run-as/log";
    /// The beginning of a local program's `containerID`.
    pub const ID_PREFIX: &str = "simulated://run-as-";
}

#[async_trait]
impl Endpoint for LocalLogs {
    async fn serve(&self, mut request: Request) -> Result<Response, Status> {
        if request.method != Method::POST {
            return Err(Status::method_not_allowed());
        }
        let text = read_body(&mut request).await?;
        let Some((namespace, id)) = request.query.get("namespace").zip(request.query.get("id")) else {
            return Err(Status::bad_request("the parameters namespace and id are required"));
        };
        let logs = LOGS.get();
        let mut logs = logs.lock();
        let known = logs.iter().position(|log| log.namespace == namespace && log.id == id);
        let new = || Log { namespace: namespace.to_owned(), id: id.to_owned(), ..Log::default() };
        let mut log = known.and_then(|index| logs.remove(index)).unwrap_or_else(new);
        log.append(&text);
        logs.push_front(log);
        logs.truncate(MAX_LOGS);
        Ok(response::text(StatusCode::NO_CONTENT, ""))
    }
}

/// Returns a log's lines from the number `next` on, and moves that past them.
pub(super) fn read(namespace: &str, id: &str, next: &mut usize) -> Vec<Line> {
    let logs = LOGS.get();
    let logs = logs.lock();
    let Some(log) = logs.iter().find(|log| log.namespace == namespace && log.id == id) else {
        *next = 0;
        return Vec::new();
    };
    let first = std::mem::replace(next, log.dropped + log.lines.len());
    log.lines.iter().skip(first.saturating_sub(log.dropped)).cloned().collect()
}
