//! CPU profiling.

use std::{
    io::{self, Write as _},
    sync::mpsc,
    time::Duration,
};

use flate2::{Compression, write::GzEncoder};
use mappings::MAPPINGS;
use pprof::{ProfilerGuardBuilder, UnresolvedReport};
use pprof_util::{StackProfile, WeightedStack};
use prost::Message;

use crate::{ProfileError, symbols};

/// Stack samples per second of CPU time (same as Go's profiler).
const HERTZ: i32 = 100;
/// The sampling interval, in nanoseconds.
const PERIOD: i64 = 1_000_000_000 / HERTZ as i64;
const CPU: (&str, &str) = ("cpu", "nanoseconds");

/// Samples this process's threads for `duration` and returns a gzipped pprof `Profile` in nanoseconds, labeled with
/// thread names. Dropping the future stops profiling. From the first call on, the sampler keeps its table and a copy of
/// the unwind tables, about 20 MB, in statics that cannot be freed.
///
/// # Errors
/// Another profile is in progress, or the system denies profiling.
#[boxed::future]
pub async fn cpu(duration: Duration) -> Result<Vec<u8>, ProfileError> {
    let (alive, end) = mpsc::channel::<()>();
    let made = tokio::task::spawn_blocking(move || {
        symbols::released_after(|| {
            let guard = ProfilerGuardBuilder::default().frequency(HERTZ).build().map_err(refused)?;
            // A caller that stops waiting drops the sender.
            let _ = end.recv_timeout(duration);
            let report = guard.report().build_unresolved().map_err(refused)?;
            drop(guard);
            encode(&report, duration)
        })
    });
    let profile = made.await.map_err(io::Error::other)?;
    drop(alive);
    profile
}

fn refused(error: pprof::Error) -> ProfileError {
    match error {
        pprof::Error::Running => ProfileError::Busy,
        other => ProfileError::Cpu(other),
    }
}

/// The fields missing from the library's pprof message. They can be appended because a message is a sequence of fields
/// and a gzip file a sequence of members.
#[derive(Message)]
struct Times {
    #[prost(int64, tag = "10")]
    duration_nanos: i64,
    #[prost(int64, tag = "12")]
    period: i64,
}

fn encode(report: &UnresolvedReport, duration: Duration) -> Result<Vec<u8>, ProfileError> {
    let mut profile = StackProfile { mappings: MAPPINGS.clone().unwrap_or_default(), ..StackProfile::default() };
    for (stack, count) in &report.data {
        // The outermost function comes first. All frames but the innermost hold return addresses, so look up the
        // preceding address.
        let mut addrs: Vec<usize> = stack.frames.iter().map(|frame| frame.ip).collect();
        addrs.iter_mut().take(1).for_each(|innermost| *innermost += 1);
        addrs.reverse();
        let weight = i64::try_from(*count).unwrap_or(i64::MAX).saturating_mul(PERIOD) as f64;
        let thread = stack.thread_name.get(..stack.thread_name_length).unwrap_or_default();
        profile.push_stack(WeightedStack { addrs, weight }, Some(&String::from_utf8_lossy(thread)));
    }
    let mut file = profile.to_pprof(CPU, CPU, Some("thread".to_owned()));
    let nanoseconds = i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX);
    let mut gzip = GzEncoder::new(&mut file, Compression::fast());
    gzip.write_all(&Times { duration_nanos: nanoseconds, period: PERIOD }.encode_to_vec())?;
    gzip.finish()?;
    Ok(file)
}
