//! `/debug/pprof/profile` and `/debug/pprof/heap`: files for `go tool pprof`.

use std::time::Duration;

use http::{HeaderValue, StatusCode, header};
use profiles::ProfileError;

use crate::{
    body::Body,
    response::{self, Response},
};

/// The default profile duration, in seconds.
const USUAL: u64 = 30;
/// The maximum profile duration, in seconds.
const MAX_SECONDS: u64 = 300;

/// Serves a CPU profile of the requested duration.
pub(super) async fn cpu(seconds: Option<&str>) -> Response {
    let profile = profiles::cpu(Duration::from_secs(duration(seconds))).await;
    answer(profile, "attachment; filename=\"profile\"", "Could not enable CPU profiling")
}

/// Serves a profile of the current heap.
pub(super) async fn heap() -> Response {
    answer(profiles::heap().await, "attachment; filename=\"heap\"", "Could not profile the heap")
}

fn answer(profile: Result<Vec<u8>, ProfileError>, disposition: &'static str, failed: &str) -> Response {
    match profile {
        Ok(profile) => {
            let mut response = response::bytes(StatusCode::OK, "application/octet-stream", Body::full(profile));
            let headers = response.headers_mut();
            headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
            headers.insert(header::CONTENT_DISPOSITION, HeaderValue::from_static(disposition));
            response
        }
        Err(error) => response::text(StatusCode::INTERNAL_SERVER_ERROR, format!("{failed}: {error}\n")),
    }
}

/// Parses the duration, using the default for anything but a positive number.
fn duration(seconds: Option<&str>) -> u64 {
    seconds.and_then(|s| s.parse::<i64>().ok()).filter(|s| *s > 0).map_or(USUAL, |s| s.unsigned_abs().min(MAX_SECONDS))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_no_duration_is_the_usual_one_and_none_is_endless() {
        for (asked, expect) in [
            (None, 30),
            (Some(""), 30),
            (Some("x"), 30),
            (Some("-1"), 30),
            (Some("0"), 30),
            (Some("2"), 2),
            (Some("999999999999"), 300),
        ] {
            assert_eq!(duration(asked), expect, "{asked:?}");
        }
    }

    #[tokio::test]
    async fn a_profile_is_a_file_and_is_made_one_at_a_time() {
        let (first, second) = tokio::join!(cpu(Some("1")), cpu(Some("1")));
        let mut codes = [first.status().as_u16(), second.status().as_u16()];
        codes.sort_unstable();
        assert_eq!(codes, [200, 500]);
        let made = if first.status() == StatusCode::OK { first } else { second };
        assert_eq!(made.headers()[header::CONTENT_TYPE], "application/octet-stream");
        assert_eq!(made.headers()[header::CONTENT_DISPOSITION], "attachment; filename=\"profile\"");
    }
}
