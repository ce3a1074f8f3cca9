//! Fills aggregated ClusterRoles with the rules of the roles that their selectors match.

use std::{collections::HashSet, sync::Arc};

use apimachinery::{
    Str, Value,
    codec::json,
    json::scan,
    meta::{Meta, selector::LabelSelector, status::Status},
    object,
    value::Content,
};
use bytes::Bytes;
use generic_server::pipeline::client::segment;
use http::Method;
use parking_lot::Mutex;
use storage::cache::Object;

use crate::{
    client::Client,
    context::ControllerContext,
    follow::follow,
    objects,
    ready::Ready,
    workqueue::{Backoff, Outcome, Queue},
};

const RBAC: &str = "rbac.authorization.k8s.io";
const MANAGER: &str = "clusterrole-aggregation-controller";
const WORKERS: usize = 5;

/// Keeps the rules of aggregated cluster roles up to date.
pub(crate) async fn run(shared: Arc<ControllerContext>, ready: Ready) {
    let queue: Queue<Str> = Queue::new("ClusterRoleAggregator", Backoff::default(), &shared.metrics);
    let roles = shared.lister(RBAC, "clusterroles").clone();
    // Any role may match a selector, so sync every aggregating role once.
    let choosing: Arc<Mutex<HashSet<Str>>> = Arc::default();
    let (added, known) = (queue.clone(), choosing.clone());
    let each = move |old: Option<&Arc<Object>>, new: Option<&Arc<Object>>| {
        let mut known = known.lock();
        let name = new.or(old).map(|role| Str::from(role.name())).unwrap_or_default();
        match new.is_some_and(|role| scan::field(&role.json(), &["aggregationRule"]).is_some()) {
            true => known.insert(name),
            false => known.remove(&name),
        };
        known.iter().for_each(|name| added.add(name.clone()));
    };
    let client = shared.client();
    let sync = move |name: Str| {
        let (shared, client) = (shared.clone(), client.clone());
        async move { sync(&shared, &client, &name).await }
    };
    tokio::select! {
        () = follow(&roles, each, || ready.synced()) => {}
        () = queue.work(WORKERS, sync) => {}
    }
}

async fn sync(shared: &ControllerContext, client: &Client, name: &str) -> Result<Outcome, Status> {
    let lister = shared.lister(RBAC, "clusterroles");
    let snapshot = lister.current().await?;
    let roles = objects::all(lister, &snapshot, "")?;
    let Some(role) = roles.iter().find(|role| role.name() == name) else { return Ok(Outcome::Done) };
    let role = lister.decode(&role.json())?;
    let Some(selectors) = role.at(&["aggregationRule", "clusterRoleSelectors"]).and_then(Value::as_array) else {
        return Ok(Outcome::Done);
    };
    let mut sources = Vec::new();
    for selector in selectors {
        let selector = LabelSelector::from_value(selector).map_err(Status::internal_error)?;
        let chosen = roles.iter().filter(|role| selector.matches_with(|label| role.labels().get(label)));
        for chosen in chosen.filter(|chosen| chosen.name() != name) {
            sources.push(lister.decode(&chosen.json())?);
        }
    }
    let rules = distinct_rules(&sources);
    if role.get("rules").and_then(Value::as_array).unwrap_or_default() == rules {
        return Ok(Outcome::Done);
    }
    // Without the preconditions, an apply would bring a deleted role back.
    let meta = Meta::of(&role);
    let metadata = object! { "name" => name, "uid" => meta.uid(), "resourceVersion" => meta.resource_version() };
    let config = object! {
        "apiVersion" => format!("{RBAC}/v1"), "kind" => "ClusterRole",
        "metadata" => metadata, "rules" => rules,
    };
    let path = format!("/apis/{RBAC}/v1/clusterroles/{}?fieldManager={MANAGER}&force=true", segment(name));
    let body: Bytes = json::encode(&config).into();
    let types = ("application/json", "application/apply-patch+yaml");
    objects::written(client.send(Method::PATCH, &path, types, body).await)
}

/// Returns the rules of these roles, each once, in the order in which they are met.
fn distinct_rules(roles: &[Value]) -> Vec<Value> {
    let rules = roles.iter().flat_map(|role| role.get("rules").and_then(Value::as_array).unwrap_or_default());
    let mut seen = HashSet::new();
    rules.filter(|rule| seen.insert(Content(rule))).cloned().collect()
}

#[cfg(test)]
mod tests {
    use apimachinery::array;

    use super::*;

    #[test]
    fn rules_stand_once_in_the_order_in_which_they_are_met() {
        let rule = |verb: &str| object! { "verbs" => array![verb] };
        let roles = [
            object! { "rules" => array![rule("get"), rule("list"), rule("get")] },
            object! { "rules" => array![rule("list"), rule("watch")] },
            object! {},
        ];
        assert_eq!(distinct_rules(&roles), [rule("get"), rule("list"), rule("watch")]);
    }
}
