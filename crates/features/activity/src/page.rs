//! `/debug/activity`: GET shows the report as JSON, or with `?format=text` as text. `?user=` narrows it to one user.
//! DELETE also forgets what it shows.

use apimachinery::meta::Status;
use generic_server::{
    Body, async_trait,
    endpoint::Endpoint,
    request::Request,
    response::{self, Response},
};
use http::{Method, StatusCode};

use crate::log::ActivityLog;

#[async_trait]
impl Endpoint for ActivityLog {
    async fn serve(&self, request: Request) -> Result<Response, Status> {
        if !matches!(request.method, Method::GET | Method::DELETE) {
            return Err(Status::method_not_allowed());
        }
        let user = request.query.get("user");
        let response = match request.query.get("format") {
            None | Some("json") => {
                response::bytes(StatusCode::OK, "application/json", Body::full(self.report(user).to_json()))
            }
            Some("text") => response::text(StatusCode::OK, self.report(user).to_string()),
            Some(_) => return Err(Status::bad_request("format must be json or text")),
        };
        if request.method == Method::DELETE {
            self.forget(user);
        }
        Ok(response)
    }
}
