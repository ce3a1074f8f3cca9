//! The bootstrap roles and bindings.
//!
//! `policy.json` holds the defaults: an array with one object per role or binding, without the common fields (see
//! [`object_of`]). An entry, rule or path with a `gate` applies only if the features that it lists are on, or off
//! after a `!`. Additions by an administrator are kept; anything missing is restored at every startup, unless
//! the annotation opts out.

use std::sync::Arc;

use apimachinery::{Str, Value, codec::json, meta::status::Status, object};
use futures_util::{StreamExt, TryStreamExt, stream};
use generic_server::tasks::{Task, TaskResult};
use registry::{
    Registry,
    features::{Feature, Features},
    options::DeleteOptions,
};

use super::authorizer::{Coverage, Rule};
use crate::strategy::restore;

const POLICY: &[u8] = include_bytes!("policy.json");

/// Annotation that controls whether the object is reconciled at startup: `true` or `false`.
const AUTOUPDATE: &str = "rbac.authorization.kubernetes.io/autoupdate";

/// The binding that lets anyone read the version and health pages.
const PUBLIC_VIEWERS: &str = "system:public-info-viewer";

/// Number of objects written concurrently, so that they share commits.
const AT_ONCE: usize = 64;

/// Creates missing roles and bindings. `sources` are the registries for cluster roles, cluster role bindings, roles and
/// role bindings.
pub(crate) fn bootstrap_roles(sources: [Arc<Registry>; 4]) -> Task {
    Task::new("rbac/bootstrap-roles", move |cx| {
        let sources = sources.clone();
        async move {
            ensure_all(&sources).await?;
            cx.ready();
            Ok(())
        }
    })
    .after("start-system-namespaces-controller")
}

async fn ensure_all(sources: &[Arc<Registry>; 4]) -> TaskResult {
    for source in sources {
        source.cache().ready().await?;
    }
    let policy = json::decode(POLICY)?;
    let features = &sources[0].settings().features;
    let mut wanted: Vec<(Arc<Registry>, Value)> = Vec::new();
    for entry in policy.as_array().unwrap_or_default().iter().filter(|entry| is_wanted(entry, features)) {
        if let Some(registry) = sources.iter().find(|r| entry.str_at(&["kind"]) == Some(r.row.kind.as_str())) {
            wanted.push((registry.clone(), object_of(entry, features)));
        }
    }
    let is_viewers = |(registry, object): &&(Arc<Registry>, Value)| {
        registry.row.kind == "ClusterRoleBinding" && object.str_at(&["metadata", "name"]) == Some(PUBLIC_VIEWERS)
    };
    if let Some((bindings, viewers)) = wanted.iter().find(is_viewers) {
        split_from_discovery(bindings, viewers).await?;
    }
    let mut writes = stream::iter(wanted).map(|(registry, wanted)| ensure(registry, wanted)).buffer_unordered(AT_ONCE);
    while writes.try_next().await?.is_some() {}
    Ok(())
}

/// Creates a missing binding of public viewers with the subjects, labels and annotations of `system:discovery`, which
/// used to grant the same. A cluster that has shut anonymous users out of that binding does not let them in again.
async fn split_from_discovery(bindings: &Registry, wanted: &Value) -> Result<(), Status> {
    // An unreadable binding is there too.
    if bindings.synced().await?.get(&bindings.key("", PUBLIC_VIEWERS)).is_some() {
        return Ok(());
    }
    let Some(discovery) = bindings.value_in_store("", "system:discovery").await? else { return Ok(()) };
    let mut split = wanted.clone();
    for path in [&["subjects"][..], &["metadata", "labels"], &["metadata", "annotations"]] {
        restore(&mut split, &discovery, path);
    }
    match bindings.create_as_server(mended(&split, wanted).unwrap_or(split)).await {
        Err(status) if !status.is_already_exists() => Err(status),
        _ => Ok(()),
    }
}

/// Returns whether an entry, rule or path applies with these features.
fn is_wanted(part: &Value, features: &Features) -> bool {
    let mut gates = part.str_at(&["gate"]).unwrap_or_default().split_whitespace();
    gates.all(|gate| {
        let feature = Feature::named(gate.trim_start_matches('!')).expect("the policy names features: a test reads it");
        features.enabled(feature) != gate.starts_with('!')
    })
}

/// Returns the permissions common to all nodes: the rules of the `system:node` role.
pub(crate) fn node_rules(features: &Features) -> Vec<Rule> {
    let policy = json::decode(POLICY).expect("the policy is JSON: a test reads it");
    let is_theirs =
        |role: &&Value| role.str_at(&["kind"]) == Some("ClusterRole") && role.str_at(&["name"]) == Some("system:node");
    let role = policy.as_array().unwrap_or_default().iter().find(is_theirs);
    role.map(|role| Rule::all_of(&object_of(role, features))).unwrap_or_default()
}

/// Builds the object for a policy entry.
fn object_of(entry: &Value, features: &Features) -> Value {
    let mut labels = entry.get("labels").cloned().unwrap_or_else(Value::object);
    labels.make_object().insert("kubernetes.io/bootstrapping", "rbac-defaults");
    let mut metadata = object! {
        "name" => entry.get("name").cloned(), "labels" => labels, "annotations" => object! { AUTOUPDATE => "true" },
    };
    if let Some(namespace) = entry.get("namespace") {
        metadata.set(&["namespace"], namespace.clone());
    }
    let mut made = object! {
        "kind" => entry.get("kind").cloned(), "apiVersion" => "rbac.authorization.k8s.io/v1", "metadata" => metadata,
    };
    if let Some(rules) = entry.get("rules").and_then(Value::as_array) {
        let wanted = rules.iter().filter(|rule| is_wanted(rule, features));
        made.set(&["rules"], wanted.map(|rule| rule_of(rule, features)).collect::<Value>());
    }
    for member in ["aggregationRule", "subjects", "roleRef"] {
        if let Some(value) = entry.get(member) {
            made.set(&[member], value.clone());
        }
    }
    made
}

/// Builds the API rule for a rule in a policy entry.
fn rule_of(rule: &Value, features: &Features) -> Value {
    const PATHS: &str = "nonResourceURLs";
    let mut rule = rule.clone();
    rule.remove_at(&["gate"]);
    if let Some(paths) = rule.get(PATHS).and_then(Value::as_array) {
        let wanted = paths.iter().filter(|path| is_wanted(path, features));
        let wanted: Value = wanted.map(|path| path.get("path").unwrap_or(path).clone()).collect();
        rule.set(&[PATHS], wanted);
    }
    rule
}

async fn ensure(registry: Arc<Registry>, wanted: Value) -> Result<(), Status> {
    let text = |key: &str| Str::from(wanted.str_at(&["metadata", key]).unwrap_or_default());
    let (namespace, name) = (text("namespace"), text("name"));
    let key = registry.key(&namespace, &name);
    let found = registry.synced().await?.get(&key).map(|entry| entry.object().cloned());
    let Some(found) = found else {
        return match registry.create_as_server(wanted).await {
            Err(status) if !status.is_already_exists() => Err(status),
            _ => Ok(()), // created, or another server won the race
        };
    };
    // An unreadable one may hold an administrator's changes, so it is not replaced.
    let Some(found) = found else { return Ok(()) };
    let old = registry.decode(&found.json())?;
    if old.get("roleRef") != wanted.get("roleRef") && !has_opted_out(&old) {
        // A binding's role reference is immutable, so recreate the binding.
        registry.delete_as_server_if(&namespace, &name, &DeleteOptions::if_unchanged(&old)).await?;
        return registry.create_as_server(wanted).await.map(|_| ());
    }
    if mended(&old, &wanted).is_none() {
        return Ok(());
    }
    let edit = |current: &Value| Ok(mended(current, &wanted).unwrap_or_else(|| current.clone()));
    registry.edit(&namespace, &name, "", edit).await.map(|_| ())
}

fn has_opted_out(object: &Value) -> bool {
    object.str_at(&["metadata", "annotations", AUTOUPDATE]) == Some("false")
}

/// Returns the object with missing parts added; `None` if it is complete or has opted out.
fn mended(current: &Value, wanted: &Value) -> Option<Value> {
    if has_opted_out(current) {
        return None;
    }
    let mut mended = current.clone();
    for member in ["labels", "annotations"] {
        for (key, value) in wanted.at(&["metadata", member]).and_then(Value::as_object).into_iter().flatten() {
            if current.at(&["metadata", member, key]) != Some(value) {
                mended.set(&["metadata", member, key], value.clone());
            }
        }
    }
    append(&mut mended, wanted, &["subjects"], |own, subject| own.contains(subject));
    append(&mut mended, wanted, &["aggregationRule", "clusterRoleSelectors"], |own, selector| own.contains(selector));
    let held = Rule::all_of(current);
    append(&mut mended, wanted, &["rules"], |own, rule| own.contains(rule) || covers(&held, rule));
    (mended != *current).then_some(mended)
}

/// Appends the wanted items that the list lacks.
fn append(object: &mut Value, wanted: &Value, path: &[&str], has: impl Fn(&[Value], &Value) -> bool) {
    let own = object.at(path).and_then(Value::as_array).unwrap_or_default();
    let items = wanted.at(path).and_then(Value::as_array).unwrap_or_default();
    let missing: Vec<Value> = items.iter().filter(|item| !has(own, item)).cloned().collect();
    if !missing.is_empty() {
        let all: Vec<Value> = own.iter().cloned().chain(missing).collect();
        object.set(path, all);
    }
}

fn covers(held: &[Rule], rule: &Value) -> bool {
    let wanted = Rule::all_of(&object! { "rules" => vec![rule.clone()] });
    let held = Coverage::new(held);
    wanted.iter().flat_map(Rule::parts).all(|part| held.covers(&part))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(name: &str, kind: &str) -> Value {
        let policy = json::decode(POLICY).expect("is JSON");
        let entries = policy.as_array().expect("is a list");
        let is_wanted = |e: &&Value| e.str_at(&["name"]) == Some(name) && e.str_at(&["kind"]) == Some(kind);
        object_of(entries.iter().find(is_wanted).expect("is there"), &Features::default())
    }

    #[test]
    fn what_is_for_a_feature_is_there_with_it() {
        let rules = |gates: &[&'static str]| node_rules(&gates.iter().copied().collect()).len();
        assert_eq!(rules(&["ClusterTrustBundle", "PodCertificateRequest"]), rules(&[]) + 2);
        let policy = json::decode(POLICY).expect("is JSON");
        let items =
            |part: &Value, member: &str| part.get(member).and_then(Value::as_array).unwrap_or_default().to_vec();
        let entries = policy.as_array().expect("is a list");
        let monitoring = entries.iter().find(|e| e.str_at(&["name"]) == Some("system:monitoring")).expect("is there");
        let paths = |gates: &[&'static str]| {
            let role = object_of(monitoring, &gates.iter().copied().collect());
            items(&items(&role, "rules")[0], "nonResourceURLs").len()
        };
        assert_eq!((paths(&[]), paths(&["ComponentFlagz"])), (8, 9));
        let rules = entries.iter().flat_map(|entry| items(entry, "rules"));
        let parts = rules.flat_map(|rule| items(&rule, "nonResourceURLs").into_iter().chain([rule]));
        for gate in parts.chain(entries.iter().cloned()).filter_map(|part| part.str_at(&["gate"]).map(str::to_owned)) {
            for name in gate.replace('!', "").split(' ') {
                assert!(Feature::named(name).is_some(), "{name}");
            }
        }
    }

    #[test]
    fn bindings_bind_roles_that_are_there() {
        let policy = json::decode(POLICY).expect("is JSON");
        let entries = policy.as_array().expect("is a list");
        let of = |entry: &Value, path: &[&str]| entry.str_at(path).unwrap_or_default().to_owned();
        let bindings: Vec<&Value> = entries.iter().filter(|e| e.get("roleRef").is_some()).collect();
        assert!(!bindings.is_empty());
        for binding in bindings {
            let (kind, name) = (of(binding, &["roleRef", "kind"]), of(binding, &["roleRef", "name"]));
            let is_bound = |e: &&Value| {
                of(e, &["kind"]) == kind
                    && of(e, &["name"]) == name
                    && (kind == "ClusterRole" || of(e, &["namespace"]) == of(binding, &["namespace"]))
            };
            assert!(entries.iter().any(|e| is_bound(&e)), "{kind} {name}");
        }
    }

    #[test]
    fn a_start_adds_what_is_missing_and_takes_nothing_away() {
        let wanted = entry("system:discovery", "ClusterRole");
        assert_eq!(mended(&wanted, &wanted), None);
        let own = object! { "verbs" => vec![Value::from("get")], "nonResourceURLs" => vec![Value::from("/own")] };
        let mut changed = wanted.clone();
        changed.set(&["rules"], vec![own.clone()]);
        let repaired = mended(&changed, &wanted).expect("is mended");
        let rules = repaired.get("rules").and_then(Value::as_array).expect("rules");
        assert_eq!(rules[0], own);
        assert_eq!(rules.len(), 2);
        changed.set(&["metadata", "annotations", AUTOUPDATE], "false");
        assert_eq!(mended(&changed, &wanted), None);
        let bound = entry("system:discovery", "ClusterRoleBinding");
        let mut unbound = bound.clone();
        unbound.set(&["subjects"], Vec::<Value>::new());
        assert_eq!(mended(&unbound, &bound), Some(bound.clone()));
    }
}
