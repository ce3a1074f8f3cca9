//! Reads one object from an aggregated server, and decides whether an answer proves that the object is absent.
//!
//! Differs: upstream believes every 404, even that of a replica which does not know the resource yet.

use apimachinery::{
    Value,
    fields::items,
    meta::{Meta, status::Status},
    request::Verb,
};

use super::Resource;
use crate::client::Client;

impl Resource {
    /// Returns an object, or `None` if this resource has answered with a 404 that names it, or with a list that lacks it.
    ///
    /// # Errors
    /// Any other answer, since it proves nothing.
    pub(crate) async fn read(&self, client: &Client, namespace: &str, name: &str) -> Result<Option<Value>, Status> {
        if name.contains('/') {
            return Ok(None); // no object has such a name, and the path would lead elsewhere
        }

        let can_list = self.verbs.contains(Verb::List);
        if self.verbs.contains(Verb::Get) || !can_list {
            match client.get_remote(&self.path(namespace, name)).await {
                Ok(object) => return identified(object).map(Some),
                Err(status) if self.is_named_in(&status, name) => return Ok(None),
                Err(status) if status.code == 404 && can_list => {}
                Err(status) => return Err(status),
            }
        }
        self.find_in_list(client, namespace, name).await
    }

    /// Returns whether a failure is a 404 for this very object. `details.kind` is optional, and servers put either the
    /// resource or the kind there.
    fn is_named_in(&self, status: &Status, name: &str) -> bool {
        let Some(details) = status.details.as_ref().filter(|_| status.code == 404) else { return false };
        let is_own_kind = ["", &self.plural, &self.kind].iter().any(|own| details.kind.eq_ignore_ascii_case(own));
        details.name == name && is_own_kind
    }

    async fn find_in_list(&self, client: &Client, namespace: &str, name: &str) -> Result<Option<Value>, Status> {
        let collection = self.collection(namespace);
        let mut token = String::new();
        loop {
            let page = client.list_remote(&collection, &token).await?;
            let has_list_kind = page.str_at(&["kind"]).is_some_and(|kind| kind.ends_with("List"));
            if !has_list_kind && page.get("items").is_none() {
                return Err(Status::internal_error(format!("the answer for {collection} is not a list")));
            }
            if let Some(object) = items(&page, &["items"]).iter().find(|item| Meta::of(item).name() == name) {
                return identified(object.clone()).map(Some);
            }

            page.str_at(&["metadata", "continue"]).unwrap_or_default().clone_into(&mut token);
            if token.is_empty() {
                return Ok(None);
            }
        }
    }
}

/// Refuses an answer without a UID, which would otherwise pass for another object of the same name.
fn identified(object: Value) -> Result<Value, Status> {
    if Meta::of(&object).uid().is_empty() {
        return Err(Status::internal_error("the aggregated server has answered with an object that has no UID"));
    }
    Ok(object)
}
