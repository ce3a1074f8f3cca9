//! The log of a container on a simulated node: a local program's output, or one line which says that there is none.

use std::{sync::Arc, time::Duration};

use apimachinery::{
    Value,
    meta::{Meta, TimeForm, Timestamp, status::Status},
};
use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use generic_server::Body;
use registry::{Lister, printer::items};

use super::Options;
use crate::subresources::connect::local_logs::{self, Line, LocalLogs};

/// How often a followed log and its pod are looked at.
const POLL: Duration = Duration::from_millis(200);

/// Returns the log. One that is followed stays open while its container runs.
///
/// # Errors
/// 400, in a kubelet's words, if the container has not run.
pub(super) fn body(pods: &Arc<Lister>, pod: &Value, container: &str, options: &Options) -> Result<Body, Status> {
    let (meta, (id, started)) = (Meta::of(pod), chosen_run(pod, container, options.previous)?);
    let count = |number: Option<i64>| number.and_then(|number| usize::try_from(number).ok()).unwrap_or(usize::MAX);
    let mut reader = Reader {
        pods: pods.clone(),
        namespace: meta.namespace().to_owned(),
        pod: meta.name().to_owned(),
        container: container.to_owned(),
        id: id.to_owned(),
        next: 0,
        revision: 0,
        since: options.since_time.or(options.since_seconds.map(|seconds| Timestamp::now().plus_seconds(-seconds))),
        has_timestamps: options.timestamps,
        bytes_left: count(options.limit_bytes),
    };
    let lines = if !id.starts_with(LocalLogs::ID_PREFIX) {
        let line =
            format!("Pod {} is simulated (--simulate-nodes): container {container} runs no process.\n", meta.name());
        vec![(Timestamp::parse(started, TimeForm::Seconds).unwrap_or(Timestamp::ZERO), line.into())]
    } else if options.stream.as_deref().is_some_and(|stream| stream != "All") {
        return Err(Status::bad_request("the log of a local program does not keep its streams apart"));
    } else {
        reader.new_lines()
    };
    let first = reader.shown(&lines[lines.len().saturating_sub(count(options.tail_lines))..]);
    if !options.follow {
        return Ok(Body::full(first));
    }
    let later = stream::unfold(reader, |mut reader| async move { Some((reader.more().await?, reader)) });
    Ok(Body::stream(stream::iter([first]).chain(later).map(Ok::<_, !>)))
}

fn status_of<'a>(pod: &'a Value, container: &str) -> &'a Value {
    let lists = ["containerStatuses", "initContainerStatuses", "ephemeralContainerStatuses"];
    let mut statuses = lists.into_iter().flat_map(|list| items(pod, &["status", list]));
    statuses.find(|status| status.str_at(&["name"]) == Some(container)).unwrap_or(&Value::Null)
}

/// Returns the `containerID` and the start of the run whose log is asked for.
fn chosen_run<'a>(pod: &'a Value, container: &str, previous: bool) -> Result<(&'a str, &'a str), Status> {
    let (meta, status) = (Meta::of(pod), status_of(pod, container));
    let (name, last) = (meta.name(), status.at(&["lastState", "terminated"]));
    if previous && last.is_none() {
        let why = format!("previous terminated container {container:?} in pod {name:?} not found");
        return Err(Status::bad_request(why));
    }
    if let (Some(reason), None) = (status.str_at(&["state", "waiting", "reason"]), last) {
        let why = format!("container {container:?} in pod {name:?} is waiting to start: {reason}");
        return Err(Status::bad_request(why));
    }
    let current = status.at(&["state", "running"]).or(status.at(&["state", "terminated"]));
    let run = if previous { last } else { current.or(last) }.unwrap_or(&Value::Null);
    let id = run.str_at(&["containerID"]).or(status.str_at(&["containerID"]));
    Ok((id.unwrap_or_default(), run.str_at(&["startedAt"]).or(meta.creation_timestamp()).unwrap_or_default()))
}

struct Reader {
    pods: Arc<Lister>,
    namespace: String,
    pod: String,
    container: String,
    id: String,
    /// The number of the first line that has not been read.
    next: usize,
    /// The last revision of the pod in which the container was seen running.
    revision: u64,
    since: Option<Timestamp>,
    has_timestamps: bool,
    bytes_left: usize,
}

impl Reader {
    fn new_lines(&mut self) -> Vec<Line> {
        local_logs::read(&self.namespace, &self.id, &mut self.next)
    }

    fn shown(&mut self, lines: &[Line]) -> Bytes {
        let mut text = Vec::new();
        for (time, line) in lines.iter().filter(|(time, _)| self.since.is_none_or(|since| *time >= since)) {
            if self.has_timestamps {
                text.extend(time.text(TimeForm::Micros).bytes());
                text.push(b' ');
            }
            text.extend_from_slice(line);
        }
        text.truncate(self.bytes_left);
        self.bytes_left -= text.len();
        text.into()
    }

    /// Waits for more text. Returns `None` at the log's end.
    async fn more(&mut self) -> Option<Bytes> {
        while self.bytes_left > 0 {
            // In this order, because a program's last lines arrive before its exit does.
            let (runs, lines) = (self.runs().await, self.new_lines());
            if !lines.is_empty() {
                return Some(self.shown(&lines));
            }
            if matches!(runs, Ok(false)) {
                break;
            }
            tokio::time::sleep(POLL).await;
        }
        None
    }

    async fn runs(&mut self) -> Result<bool, Status> {
        let Some(object) = self.pods.find(&self.namespace, &self.pod).await? else { return Ok(false) };
        if object.revision() != self.revision {
            let pod = self.pods.decode(&object.json())?;
            let status = status_of(&pod, &self.container);
            if status.at(&["state", "running"]).is_none() || status.str_at(&["containerID"]) != Some(self.id.as_str()) {
                return Ok(false);
            }
            self.revision = object.revision();
        }
        Ok(true)
    }
}
