//! `/debug/refusals`: GET shows the record as JSON, or as lines with `?format=text`. DELETE also empties it.

use apimachinery::meta::Status;
use generic_server::{
    Body, async_trait,
    endpoint::Endpoint,
    request::Request,
    response::{self, Response},
};
use http::{Method, StatusCode};
use serde::Serialize;

use super::{Refusal, RefusalLog};

#[derive(Serialize)]
struct Document<'a> {
    items: Vec<Item<'a>>,
    dropped: u64,
}

#[derive(Serialize)]
struct Item<'a> {
    #[serde(flatten)]
    refusal: &'a Refusal,
    message: String,
}

#[async_trait]
impl Endpoint for RefusalLog {
    async fn serve(&self, request: Request) -> Result<Response, Status> {
        let is_text = match request.query.get("format") {
            None | Some("json") => false,
            Some("text") => true,
            Some(_) => return Err(Status::bad_request("format must be json or text")),
        };
        let refusals = match request.method {
            Method::GET => self.get(),
            Method::DELETE => self.take(),
            _ => return Err(Status::method_not_allowed()),
        };
        if is_text {
            return Ok(response::text(StatusCode::OK, refusals.to_string()));
        }
        let items = refusals.kept.iter().map(|refusal| Item { refusal, message: refusal.to_string() }).collect();
        let text = serde_json::to_string(&Document { items, dropped: refusals.dropped });
        Ok(response::bytes(
            StatusCode::OK,
            "application/json",
            Body::full(text.map_err(Status::internal_error)? + "\n"),
        ))
    }
}
