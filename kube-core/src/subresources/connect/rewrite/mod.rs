//! Rewrites redirects and HTML links from pods, services, and nodes to work under this server's proxy paths.

mod body;
mod html;
mod tag;
mod url;

use apimachinery::meta::{go_url::GoUrl, status::Status};
use body::Coding;
use generic_server::response::Response;
use http::{HeaderValue, header};
pub(super) use url::{Place, cleaned};

/// Rewrites a response's redirect location, or else the links in its HTML.
///
/// # Errors
/// The response redirects to an invalid URL.
pub(super) fn rewritten(mut answer: Response, place: Place) -> Result<Response, Status> {
    let location = text_of(&answer, header::LOCATION);
    if !location.is_empty() {
        if let Err(why) = GoUrl::parse(&location) {
            let quoted = apimachinery::meta::go_text::quote(&location);
            return Err(Status::internal_error(format!(
                "error trying to parse Location header: parse {quoted}: {why}"
            )));
        }
        let rewritten = place.rewrite(&location).unwrap_or(location);
        if let Ok(value) = HeaderValue::from_bytes(rewritten.as_bytes()) {
            answer.headers_mut().insert(header::LOCATION, value);
        }
        return Ok(answer);
    }
    let kind = text_of(&answer, header::CONTENT_TYPE);
    let is_html = kind.split(';').next().is_some_and(|kind| kind.trim() == "text/html");
    let Some(coding) = Coding::named(&text_of(&answer, header::CONTENT_ENCODING)).filter(|_| is_html) else {
        return Ok(answer);
    };
    answer.headers_mut().remove(header::CONTENT_LENGTH);
    Ok(answer.map(|body| body::rewritten(body, coding, place)))
}

fn text_of(answer: &Response, name: header::HeaderName) -> String {
    let value = answer.headers().get(name).map(|value| String::from_utf8_lossy(value.as_bytes()));
    value.unwrap_or_default().into_owned()
}
