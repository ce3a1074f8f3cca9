//! Table columns of the lifecycle.k8s.io kinds.

use apimachinery::Value;
use registry::printer::{
    AGE, Doc, NAME, NONE, Table, UNSET, age, condition, holds, human, int, items, name, seconds, since, some_of, text,
    text_at,
};

use super::responders::{self, named, state};

const REQUEST: &str = "lifecycle.v1alpha1.EvictionRequestSpec";
const STATUS: &str = "lifecycle.v1alpha1.EvictionStatus";
const REPORT: &str = "lifecycle.v1alpha1.ResponderStatus";

/// Table for eviction requests.
pub(super) const REQUESTS: Table = Table::new(
    &[
        NAME,
        text("Target", Doc::Of(REQUEST, "target")),
        text("Target Type", Doc::Of(REQUEST, "target")),
        text("Status", Doc::Of("lifecycle.v1alpha1.EvictionRequestStatus", "conditions")),
        text("Requester", Doc::Of(REQUEST, "requester")),
        text("Intent", Doc::Of(REQUEST, "intent")),
        AGE,
    ],
    |request, now| {
        let own = [text_at(request, &["spec", "requester"]), text_at(request, &["spec", "intent"]), age(request, now)];
        summary(request).into_iter().chain(own).collect()
    },
);

/// Table for evictions.
pub(super) const EVICTIONS: Table = Table::new(
    &[
        NAME,
        text("Target", Doc::Of("lifecycle.v1alpha1.EvictionSpec", "target")),
        text("Target Type", Doc::Of("lifecycle.v1alpha1.EvictionSpec", "target")),
        text("Status", Doc::Of(STATUS, "conditions")),
        text("Active Responder", Doc::Of("lifecycle.v1alpha1.TargetResponder", "state")),
        text("Responder Status", Doc::Of(REPORT, "")),
        text("Responder Expected Finish", Doc::Of(REPORT, "expectedCompletionTime")),
        text("Requesters", Doc::Of(STATUS, "requesters")),
        AGE,
        text("Responder Heartbeat", Doc::Of(REPORT, "heartbeatTime")).wide(),
        text("Responder Status Message", Doc::Of(REPORT, "message")).wide(),
    ],
    eviction,
);

/// Returns the cells that both kinds start with.
fn summary(object: &Value) -> [Value; 4] {
    let pod = object.str_at(&["spec", "target", "pod", "name"]);
    let reason = |kind: &str| condition(object, kind).and_then(|it| it.str_at(&["reason"])).unwrap_or_default();
    let status = match ["TargetEvicted", "Failed"].into_iter().find(|kind| holds(object, kind)) {
        Some(kind) => format!("{kind} ({})", reason(kind)),
        None if int(object, &["status", "observedGeneration"]) > 0 => "Progressing".to_owned(),
        None => "Pending".to_owned(),
    };
    [name(object), pod.unwrap_or(UNSET).into(), pod.map_or(UNSET, |_| "Pod").into(), status.into()]
}

fn eviction(eviction: &Value, now: i64) -> Vec<Value> {
    let targets = items(eviction, &["status", "targetResponders"]);
    let begun: Vec<&Value> = targets.iter().filter(|target| state(target) != "Inactive").collect();
    let current = begun.iter().rfind(|target| state(target) == "Active").or(begun.last()).copied();
    let (responder, state) = current.map_or((UNSET, UNSET), |target| (responders::name(target), state(target)));
    let report = named(items(eviction, &["status", "responders"]), responder).unwrap_or(&Value::Null);
    let ago = |member: &str| report.str_at(&[member]).map(|time| format!("{} ago", since(Some(time), now)));
    let progress = match state {
        "Active" => ago("startTime").map(|ago| format!("Started ({ago})")),
        "Completed" => ago("completionTime").map(|ago| format!("Completed ({ago})")),
        _ => None,
    };
    let finish = match report.str_at(&["expectedCompletionTime"]).and_then(seconds) {
        _ if current.is_some() && state != "Active" => Some("-".to_owned()),
        Some(at) if at > now => Some(format!("in {}", human(at - now))),
        _ => ago("expectedCompletionTime"),
    };
    let own: [Value; 7] = [
        format!("{responder} ({}/{})", begun.len(), targets.len()).into(),
        progress.as_deref().unwrap_or(state).into(),
        finish.as_deref().unwrap_or("<unknown>").into(),
        requesters(items(eviction, &["status", "requesters"])),
        age(eviction, now),
        ago("heartbeatTime").as_deref().unwrap_or(UNSET).into(),
        report.str_at(&["message"]).map(str::trim).filter(|message| !message.is_empty()).unwrap_or(UNSET).into(),
    ];
    summary(eviction).into_iter().chain(own).collect()
}

fn requesters(all: &[Value]) -> Value {
    let waiting = all.iter().filter(|requester| requester.str_at(&["intent"]) != Some("Withdrawn"));
    let mut names: Vec<String> = waiting.map(|requester| responders::name(requester).to_owned()).collect();
    names.sort();
    match (all.is_empty(), names.is_empty()) {
        (true, _) => NONE.into(),
        (false, true) => "<withdrawn>".into(),
        (false, false) => some_of(&names, 1, ",").into(),
    }
}
