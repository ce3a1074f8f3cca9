//! Authorizes two requests with an ABAC policy.

use apimachinery::request::{Query, resolve};
use auth::{Attributes, Authorizer, User};
use authz::{Abac, PolicyFileError};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), PolicyFileError> {
    let policy = Abac::parse("policy.jsonl", br#"{"user": "alice", "resource": "pods", "readonly": true}"#)?;
    let user = User { name: "alice".into(), ..User::default() };
    for method in ["GET", "DELETE"] {
        let info = resolve(method, "/api/v1/namespaces/default/pods/web", &Query::default());
        println!("{method}: {:?}", policy.authorize(&Attributes { user: &user, info: &info }).await.verdict);
    }
    Ok(())
}
