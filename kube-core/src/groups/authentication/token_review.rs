//! `tokenreviews`: lets the recipient of a token find out which user it belongs to.

use std::sync::Arc;

use apimachinery::{Str, Value, meta::status::Status};
use async_trait::async_trait;
use authn::TokenAuthenticators;

use super::reviews::user_info;
use crate::review::{Judge, Review, complete_status};

/// The handler for `tokenreviews`.
pub(crate) struct TokenReview {
    pub(crate) tokens: Arc<TokenAuthenticators>,
}

#[async_trait]
impl Judge for TokenReview {
    fn complete(&self, review: &mut Value) {
        complete_status(review, "user", Value::object());
    }

    async fn judge(&self, review: &mut Review<'_>) -> Result<(), Status> {
        let sent = review.object.str_at(&["spec", "token"]).unwrap_or_default();
        // Upstream reads the token as it reads a header, so one that was read from a file may end in a line break.
        let token = Str::from(sent.trim_end().split(' ').next().filter(|word| !word.is_empty()).unwrap_or(sent));
        if token.is_empty() {
            return Err(Status::bad_request("token is required for TokenReview in authentication"));
        }
        review.admit().await?;
        let audiences = review.object.at(&["spec", "audiences"]).and_then(Value::as_array).unwrap_or_default();
        let audiences: Vec<Str> = audiences.iter().filter_map(Value::as_shared_str).cloned().collect();
        let audiences = Some(&audiences[..]).filter(|audiences| !audiences.is_empty());
        // Status fields sent by the client are kept unless the review overwrites them.
        let mut status = review.object.get("status").cloned().unwrap_or_default();
        match self.tokens.owner(&token, audiences).await {
            Ok(owner) => {
                for notes in owner.notes.iter() {
                    notes.annotations.iter().for_each(|(key, value)| review.audit.annotate(*key, value.clone()));
                    review.warnings.extend(notes.warnings.iter().cloned());
                }
                status.set(&["authenticated"], true);
                status.set(&["user"], user_info(&owner.user));
                status.remove_at(&["audiences"]);
                if !owner.audiences.is_empty() {
                    status.set(&["audiences"], owner.audiences.to_vec());
                }
            }
            // Callers cache a refusal, so an undecided review has to fail.
            Err(why) if let Some(retry) = why.retry_status() => return Err(retry),
            Err(why) => {
                let notes = why.notes();
                let annotations = notes.iter().flat_map(|notes| &notes.annotations);
                annotations.for_each(|(key, value)| review.audit.annotate(*key, value.clone()));
                status.remove_at(&["authenticated"]);
                status.set(&["error"], why.to_string());
            }
        }
        review.object.set(&["status"], status);
        Ok(())
    }
}
