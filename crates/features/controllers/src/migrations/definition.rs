//! Updates a CRD's status during a migration: marks the migration as running, and finally records that only one version
//! is stored.

use apimachinery::{
    Value,
    codec::json,
    meta::{Meta, TimeForm, Timestamp, status::Status},
    object,
};
use bytes::Bytes;
use generic_server::pipeline::client::segment;
use http::Method;

use super::Resource;
use crate::context::ControllerContext;

const MANAGER: &str = "migration-runner-controller";
const MIGRATING: &str = "StorageMigrating";

/// Returns a resource's CRD, if it has one.
async fn find(shared: &ControllerContext, resource: &Resource) -> Result<Option<Value>, Status> {
    let name = format!("{}.{}", resource.plural, resource.group);
    let Some(definition) = shared.definitions.find("", &name).await? else { return Ok(None) };
    shared.definitions.decode(&definition.json()).map(Some)
}

/// Records on the CRD that a migration is running.
pub(super) async fn begin(shared: &ControllerContext, resource: &Resource, migration: &str) -> Result<(), Status> {
    let Some(definition) = find(shared, resource).await? else { return Ok(()) };
    let message = format!("Migration {migration} is running");
    let status = object! { "conditions" => vec![condition(&definition, "True", "MigrationRunning", &message)] };
    apply(shared, &definition, status).await
}

/// Records a migration's outcome. On success, old stored versions are dropped if the CRD is unchanged since the start.
pub(super) async fn end(shared: &ControllerContext, resource: &Resource, succeeded: bool) -> Result<(), Status> {
    let Some(definition) = find(shared, resource).await? else { return Ok(()) };
    let status = ended(&definition, succeeded);
    apply(shared, &definition, status).await
}

fn ended(definition: &Value, succeeded: bool) -> Value {
    let conditions = definition.at(&["status", "conditions"]).and_then(Value::as_array).unwrap_or_default();
    let migrating = conditions.iter().find(|condition| condition.str_at(&["type"]) == Some(MIGRATING));
    let observed = migrating.map(|condition| condition.get("observedGeneration").and_then(Value::as_i64).unwrap_or(0));
    let is_same = observed == Some(Meta::of(definition).generation());
    let (reason, message) = match (succeeded, is_same) {
        (true, true) => ("MigrationSucceeded", "The migration has succeeded and the stored versions have been updated"),
        (true, false) => (
            "MigrationSucceeded",
            "The migration has succeeded but the stored versions have not been updated due to a generation mismatch",
        ),
        (false, _) => ("MigrationFailed", "The migration has failed"),
    };
    let mut status = object! { "conditions" => vec![condition(definition, "False", reason, message)] };
    if is_same
        && succeeded
        && let Some(name) = storage_version(definition)
    {
        status.set(&["storedVersions"], vec![name]);
    }
    status
}

pub(super) fn storage_version(definition: &Value) -> Option<&str> {
    let versions = definition.at(&["spec", "versions"])?.as_array()?;
    versions.iter().find(|v| v.get("storage").and_then(Value::as_bool) == Some(true))?.str_at(&["name"])
}

pub(super) fn condition(definition: &Value, status: &str, reason: &str, message: &str) -> Value {
    object! {
        "type" => MIGRATING, "status" => status, "reason" => reason, "message" => message,
        "lastTransitionTime" => Timestamp::now().text(TimeForm::Seconds),
        "observedGeneration" => Meta::of(definition).generation(),
    }
}

/// Applies a status if the CRD has not changed.
async fn apply(shared: &ControllerContext, definition: &Value, mut status: Value) -> Result<(), Status> {
    // This manager owns the list after one migration. To leave it out would reset it to the storage version.
    if status.get("storedVersions").is_none()
        && let Some(stored) = definition.at(&["status", "storedVersions"])
    {
        status.set(&["storedVersions"], stored.clone());
    }
    let meta = Meta::of(definition);
    let config = object! {
        "kind" => "CustomResourceDefinition", "apiVersion" => "apiextensions.k8s.io/v1",
        "metadata" => object! { "name" => meta.name(), "resourceVersion" => meta.resource_version() },
        "status" => status,
    };
    let path = format!(
        "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/{}/status?fieldManager={MANAGER}&force=true",
        segment(meta.name())
    );
    let body: Bytes = json::encode(&config).into();
    let types = ("application/json", "application/apply-patch+yaml");
    shared.client().send(Method::PATCH, &path, types, body).await.map(drop)
}

#[cfg(test)]
mod tests {
    use apimachinery::array;

    use super::*;

    #[test]
    fn versions_are_forgotten_only_where_nothing_has_changed_meanwhile() {
        let definition = |observed: i64| {
            let migrating = object! { "type" => MIGRATING, "observedGeneration" => observed };
            object! {
                "metadata" => object! { "name" => "ws.example.com", "generation" => 2 },
                "spec" => object! { "versions" => array![
                    object! { "name" => "v1", "storage" => false }, object! { "name" => "v2", "storage" => true },
                ] },
                "status" => object! { "conditions" => array![migrating] },
            }
        };
        let check = |observed: i64, succeeded: bool, stored: Option<Value>, reason: &str| {
            let status = ended(&definition(observed), succeeded);
            assert_eq!(status.get("storedVersions").cloned(), stored);
            let conditions = status.get("conditions").and_then(Value::as_array).expect("conditions");
            assert_eq!(conditions[0].str_at(&["reason"]), Some(reason));
        };
        check(2, true, Some(array!["v2"]), "MigrationSucceeded");
        check(1, true, None, "MigrationSucceeded");
        check(2, false, None, "MigrationFailed");
    }
}
