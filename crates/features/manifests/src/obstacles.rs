//! Finds why a manifest must not be sent yet: it names no object, or a controller would delete the object at once.
//!
//! An applied object is not looked at again, so such a deletion would go unnoticed until the next start.

use apimachinery::{
    Value,
    fields::{items, text},
    meta::{Meta, Status, kind_of},
    object,
};
use validate::{Finding, Rule, Severity};

use crate::client::{Client, namespace_of};

const TOKEN: &str = "kubernetes.io/service-account-token";
const ACCOUNT: &str = "kubernetes.io/service-account.name";
const ACCOUNT_UID: &str = "kubernetes.io/service-account.uid";

/// Returns the first obstacle.
///
/// # Errors
/// A token's service account cannot be looked up.
pub(crate) async fn find(client: &Client, object: &Value) -> Result<Option<Finding>, Status> {
    if let Some(finding) = of_name(object) {
        return Ok(Some(finding));
    }
    if let Some(finding) = of_account(client, object).await? {
        return Ok(Some(finding));
    }
    Ok(of_owners(client, object).await)
}

fn error(field: &str, message: &str) -> Finding {
    let (field, message) = (field.to_owned(), message.to_owned());
    Finding { severity: Severity::Error, rule: Rule::Validation, field, message, related: None, offset: None }
}

fn of_name(object: &Value) -> Option<Finding> {
    match object.at(&["metadata", "name"]) {
        Some(Value::String(name)) if !name.is_empty() => None,
        Some(name) if !name.is_null() && name.as_str().is_none() => {
            Some(error("metadata.name", "Invalid value: must be a string"))
        }
        _ if object.at(&["metadata", "generateName"]).is_some() => {
            Some(error("metadata.generateName", "an apply cannot use a generated name"))
        }
        _ => Some(error("metadata.name", "Required value: name is required")),
    }
}

/// The token controller deletes a Secret whose account is missing, or has another UID.
async fn of_account(client: &Client, secret: &Value) -> Result<Option<Finding>, Status> {
    let (kind, meta) = (kind_of(secret), Meta::of(secret));
    let is_token = kind.group.is_empty() && kind.kind == "Secret" && text(secret, &["type"]) == TOKEN;
    let Some(name) = meta.annotation(ACCOUNT).filter(|name| is_token && !name.is_empty()) else { return Ok(None) };
    let account = object! { "apiVersion" => "v1", "kind" => "ServiceAccount", "name" => name };
    let (annotation, message) = match uid_of(client, &account, namespace_of(secret)).await? {
        None => (ACCOUNT, "the ServiceAccount does not exist, so the Secret would be deleted"),
        Some(uid) if meta.annotation(ACCOUNT_UID).is_some_and(|named| !named.is_empty() && named != uid) => {
            (ACCOUNT_UID, "the ServiceAccount has another UID, so the Secret would be deleted; remove this annotation")
        }
        Some(_) => return Ok(None),
    };
    Ok(Some(error(&format!("metadata.annotations[{annotation}]"), message)))
}

/// The garbage collector deletes an object if it can tell that all its owners are gone, as those of an export are.
async fn of_owners(client: &Client, object: &Value) -> Option<Finding> {
    let owners = items(object, &["metadata", "ownerReferences"]);
    for owner in owners {
        // The collector cannot look for such an owner, and leaves the object alone.
        if client.is_namespaced(owner) && !client.is_namespaced(object) {
            return None;
        }
        let uid = uid_of(client, owner, namespace_of(object)).await.ok()?;
        if uid.is_some_and(|uid| uid == text(owner, &["uid"])) {
            return None;
        }
    }
    let message = "no owner exists with its UID, so the object would be deleted; remove the references";
    (!owners.is_empty()).then(|| error("metadata.ownerReferences", message))
}

/// Returns the UID of the object that a reference names, if it exists.
async fn uid_of(client: &Client, reference: &Value, namespace: &str) -> Result<Option<String>, Status> {
    let mut named = reference.clone();
    named.set(&["metadata"], object! { "name" => text(reference, &["name"]), "namespace" => namespace });
    match client.live(&named).await {
        Ok(live) => Ok(Some(Meta::of(&live).uid().to_owned())),
        Err(status) if status.code == 404 => Ok(None),
        Err(status) => Err(status),
    }
}
