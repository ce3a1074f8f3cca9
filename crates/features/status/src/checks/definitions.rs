//! CustomResourceDefinitions, by their status.

use apimachinery::{
    Value,
    json::{self, scan},
    meta::{TimeForm, Timestamp},
};

use super::resources::{Resources, Stored};
use crate::report::{Problem, Report};

/// How long a new CRD may take to be established. Replicas wait for each other.
const ESTABLISHING_SECONDS: i64 = 30;
/// The number of a CRD's objects that are searched for one in an old version.
const MAX_SEARCHED: usize = 1000;

pub(crate) fn check(resources: &Resources, now: i64, report: &mut Report) {
    for definition in resources.objects_of("customresourcedefinitions.apiextensions.k8s.io") {
        let (name, json) = (definition.name(), definition.json());
        let status = member(&json, &["status"]);
        let is_new = || time(&json, "creationTimestamp").is_some_and(|made| (now - made).abs() < ESTABLISHING_SECONDS);
        let failed = ["NamesAccepted", "Established"].map(|kind| (kind, condition(&status, kind)));
        if let Some((kind, found)) = failed.into_iter().find(|(_, found)| !is_true(found))
            && !(matches!(found.str_at(&["reason"]), None | Some("Installing")) && is_new())
        {
            let step = format!("Correct or delete the definition. `kubectl describe crd {name}` has its conditions.");
            report.add(Problem::new("CRD", name, explain(kind, found), step));
        }
        if let Some(message) = resources.stored.get(name).and_then(|stored| old_versions(&status, stored)) {
            let step = "Run the server with --migrate-custom-resources, and read the CRD's StorageMigrated condition.";
            report.add(Problem::new("OldVersion", name, message, step));
        }
    }
}

/// Describes the objects that are not in the storage version, if there may be any.
fn old_versions(status: &Value, stored: &Stored) -> Option<String> {
    let (row, listed) = (&stored.lister.row, status.get("storedVersions")?.as_array()?);
    let old = listed.iter().filter_map(Value::as_str).find(|version| *version != row.version.as_str())?;
    let (current, mut objects) = (row.api_version(), stored.objects());
    for object in objects.by_ref().take(MAX_SEARCHED) {
        if let Some(found) = scan::text(&object.json(), &["apiVersion"]).filter(|found| *found != current.as_str()) {
            let name = stored.name_of(object.key());
            return Some(format!("Objects such as {name} are stored as {found}, not as {current}."));
        }
    }
    objects.next().map(|_| format!("Objects may be stored in {old}, which status.storedVersions still lists."))
}

/// Decodes one member of an object. Returns null if it is absent.
pub(super) fn member(json: &[u8], path: &[&str]) -> Value {
    scan::field(json, path).and_then(|member| json::decode(member).ok()).unwrap_or(Value::Null)
}

/// Reads a time in an object's metadata, in seconds since 1970.
pub(super) fn time(json: &[u8], name: &str) -> Option<i64> {
    Timestamp::parse(&scan::text(json, &["metadata", name])?, TimeForm::Seconds).ok().map(Timestamp::seconds)
}

pub(super) fn condition<'a>(status: &'a Value, kind: &str) -> &'a Value {
    let all = status.get("conditions").and_then(Value::as_array).unwrap_or_default();
    all.iter().find(|condition| condition.str_at(&["type"]) == Some(kind)).unwrap_or(&Value::Null)
}

pub(super) fn is_true(condition: &Value) -> bool {
    condition.str_at(&["status"]) == Some("True")
}

pub(super) fn explain(kind: &str, condition: &Value) -> String {
    match ["status", "message"].map(|key| condition.str_at(&[key])) {
        [Some(status), message] => format!("{kind} is {status}: {}", message.unwrap_or("no reason is given")),
        [None, _] => format!("It has no {kind} condition yet."),
    }
}
