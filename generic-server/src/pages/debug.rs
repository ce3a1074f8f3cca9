//! `/debug` endpoints: runtime control of log verbosity, and the profile index.

use apimachinery::{go_text::quote, meta::status::Status};
use async_trait::async_trait;
use http::{HeaderValue, Method, StatusCode, header};

use crate::{
    body::Body,
    endpoint::Endpoint,
    handlers::read_body,
    request::Request,
    response::{self, Response, page_not_found},
};

/// A function that sets log verbosity from a `--v` value.
pub type SetVerbosity = fn(&str) -> Result<(), VerbosityError>;

/// An error changing the log verbosity.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum VerbosityError {
    /// The input is not a number. Holds the message in Go's wording.
    #[error("strconv.ParseInt: parsing {}: invalid syntax", quote(.0))]
    Syntax(String),
    /// Logging is disabled.
    #[error("nothing is logged")]
    NoLog,
    /// The logger can no longer be reconfigured. Holds its error message.
    #[error("{0}")]
    Log(String),
}

/// `/debug/flags` and `/debug/flags/v`.
pub struct Verbosity(pub SetVerbosity);

#[async_trait]
impl Endpoint for Verbosity {
    async fn serve(&self, mut request: Request) -> Result<Response, Status> {
        if request.info.path != "/debug/flags/v" {
            let page = "<html>\n<head>\n<title>/debug/flags/</title>\n</head>\n<body>\n/debug/flags/v: a PUT sets it\n\
                        </body>\n</html>\n";
            return Ok(response::bytes(StatusCode::OK, "text/html; charset=utf-8", Body::full(page)));
        }
        if request.method != Method::PUT {
            return Ok(plain(StatusCode::NOT_ACCEPTABLE, "unsupported http method"));
        }
        let body = read_body(&mut request).await?;
        let value = String::from_utf8_lossy(&body);
        Ok(match (self.0)(&value) {
            Ok(()) => plain(StatusCode::OK, &format!("successfully set klog.logging.verbosity to {value}")),
            Err(why) => plain(StatusCode::BAD_REQUEST, &format!("failed set klog.logging.verbosity {value}: {why}")),
        })
    }
}

fn plain(code: StatusCode, text: &str) -> Response {
    response::bytes(code, "text/plain", Body::full(format!("{text}\n")))
}

/// `/debug/pprof`: the index, the command line, and CPU and heap profiles. Differs: other Go runtime profiles (such as
/// goroutines) are not available.
pub(crate) struct Profiles;

#[async_trait]
impl Endpoint for Profiles {
    async fn serve(&self, request: Request) -> Result<Response, Status> {
        Ok(match request.info.path.as_str() {
            "/debug/pprof" => {
                let mut response = Response::new(Body::empty());
                *response.status_mut() = StatusCode::MOVED_PERMANENTLY;
                response.headers_mut().insert(header::LOCATION, HeaderValue::from_static("/debug/pprof/"));
                response
            }
            "/debug/pprof/" => {
                let page = "<html>\n<head>\n<title>/debug/pprof/</title>\n</head>\n<body>\n<a href='cmdline'>cmdline</a>\n\
                            <a href='heap'>heap</a>\n<a href='profile'>profile</a>\n</body>\n</html>\n";
                response::bytes(StatusCode::OK, "text/html; charset=utf-8", Body::full(page))
            }
            "/debug/pprof/cmdline" => {
                let shown = |word: std::ffi::OsString| apimachinery::config::redact_urls(&word.to_string_lossy());
                let words: Vec<String> = std::env::args_os().map(shown).collect();
                response::text(StatusCode::OK, words.join("\0"))
            }
            #[cfg(feature = "profiling")]
            "/debug/pprof/heap" => super::pprof::heap().await,
            #[cfg(feature = "profiling")]
            "/debug/pprof/profile" => super::pprof::cpu(request.query.get("seconds")).await,
            path if path.starts_with("/debug/pprof/") => response::text(StatusCode::NOT_FOUND, "Unknown profile\n"),
            _ => page_not_found(),
        })
    }
}
