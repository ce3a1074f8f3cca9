//! Cleans up legacy auto-generated service account token secrets. Tokens unused for a year are marked invalid, and are
//! deleted after another year.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use apimachinery::{
    Str, Value,
    meta::{GrRef, GvrRef, Meta, TimeForm, Timestamp, status::Status},
    object,
};
use storage::cache::CacheEntry;

use crate::{
    client::Deletion,
    context::ControllerContext,
    objects,
    objects::Key,
    ready::Ready,
    token_secrets::{ACCOUNT, ACCOUNT_UID, TOKEN},
};

/// Seconds a token may go unused (`--legacy-service-account-token-clean-up-period`).
const PERIOD: i64 = 365 * DAY;
const DAY: i64 = 24 * 3600;
/// Interval between cleanup passes.
const INTERVAL: Duration = Duration::from_secs(24 * 3600);
const RETRY: Duration = Duration::from_secs(60);

const TRACKING: &str = "kube-apiserver-legacy-service-account-token-tracking";
const LAST_USED: &str = "kubernetes.io/legacy-token-last-used";
const INVALID_SINCE: &str = "kubernetes.io/legacy-token-invalid-since";

/// Checks the tokens once a day.
pub(crate) async fn run(shared: Arc<ControllerContext>, ready: Ready) {
    ready.synced();
    loop {
        let pause = match pass(&shared, Timestamp::now().seconds()).await {
            Ok(()) => INTERVAL,
            Err(status) => {
                tracing::warn!(error = status.message, "failed to clean up legacy service account tokens, retrying");
                RETRY
            }
        };
        tokio::time::sleep(pause).await;
    }
}

/// Formats a date as used in labels.
fn day(seconds: i64) -> String {
    let mut text = Timestamp::new(seconds, 0).text(TimeForm::Seconds);
    text.truncate(10);
    text
}

/// Returns whether a string is a valid date.
fn is_day(text: &str) -> bool {
    text.len() == 10 && Timestamp::parse(&format!("{text}T00:00:00Z"), TimeForm::Seconds).is_ok()
}

/// The action to take on a token.
#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    Keep,
    /// Mark it as invalid as of today.
    Mark,
    Delete,
}

/// Decides from the Secret alone whether it is a token unused for the whole period.
fn judge(secret: &Value, now: i64) -> Verdict {
    let meta = Meta::of(secret);
    let created = meta.creation_timestamp().and_then(|text| Timestamp::parse(text, TimeForm::Seconds).ok());
    let is_old = created.is_some_and(|created| created.seconds() < now - PERIOD);
    if secret.str_at(&["type"]) != Some(TOKEN) || !is_old || meta.is_terminating() {
        return Verdict::Keep;
    }
    let from = day(now - PERIOD);
    match meta.label(LAST_USED) {
        Some(used) if !is_day(used) || used >= from.as_str() => return Verdict::Keep,
        _ => {}
    }
    match meta.label(INVALID_SINCE).filter(|since| is_day(since)) {
        None => Verdict::Mark,
        Some(since) if since >= from.as_str() => Verdict::Keep,
        Some(_) => Verdict::Delete,
    }
}

async fn pass(shared: &ControllerContext, now: i64) -> Result<(), Status> {
    let tracking = shared.lister("", "configmaps").get_value("kube-system", TRACKING).await?;
    let since = tracking.str_at(&["data", "since"]).filter(|since| is_day(since));
    let since = since.and_then(|day| Timestamp::parse(&format!("{day}T00:00:00Z"), TimeForm::Seconds).ok());
    // Usage is tracked from the following day on.
    if since.is_none_or(|since| now < since.seconds() + DAY + PERIOD) {
        return Ok(());
    }
    let secrets = shared.lister("", "secrets");
    let snapshot = secrets.current().await?;
    let mut failed = None;
    let mut mounted: HashMap<Str, HashSet<Str>> = HashMap::new();
    for object in snapshot.range("", None).filter_map(CacheEntry::object) {
        let secret = secrets.decode(&object.json())?;
        let verdict = judge(&secret, now);
        let key = Key::of(object);
        if verdict == Verdict::Keep || !is_generated(shared, &key, &secret).await? {
            continue;
        }
        if !mounted.contains_key(&key.namespace) {
            mounted.insert(key.namespace.clone(), secrets_of_pods(shared, &key.namespace).await?);
        }
        if mounted[&key.namespace].contains(&key.name) {
            continue;
        }
        let (client, path) = (shared.client(), key.path(GvrRef::new("", "v1", "secrets")));
        let result = if verdict == Verdict::Mark {
            let meta = Meta::of(&secret);
            let metadata = object! {
                "uid" => meta.uid(), "resourceVersion" => meta.resource_version(),
                "labels" => object! { INVALID_SINCE => day(now) },
            };
            client.merge(&path, &object! { "metadata" => metadata }).await.map(|_| ())
        } else {
            tracing::info!(
                namespace = key.namespace.as_str(),
                secret = key.name.as_str(),
                "deleting an unused legacy service account token"
            );
            client.delete(&path, Deletion::unchanged(&secret)).await
        };
        failed = result.err().filter(|status| !status.is_not_found()).or(failed);
    }
    failed.map_or(Ok(()), Err)
}

/// Returns whether the service account lists the Secret, which means that it was auto-generated.
async fn is_generated(shared: &ControllerContext, key: &Key, secret: &Value) -> Result<bool, Status> {
    let meta = Meta::of(secret);
    let Some(name) = meta.annotation(ACCOUNT).filter(|name| !name.is_empty()) else { return Ok(false) };
    let account = Key { namespace: key.namespace.clone(), name: name.into() };
    let Some(account) = objects::read(shared, GrRef::new("", "serviceaccounts"), &account).await? else {
        return Ok(false);
    };
    let uid = meta.annotation(ACCOUNT_UID).unwrap_or_default();
    let secrets = account.get("secrets").and_then(Value::as_array).unwrap_or_default();
    let is_named = secrets.iter().any(|secret| secret.str_at(&["name"]) == Some(&key.name));
    Ok(is_named && (uid.is_empty() || uid == Meta::of(&account).uid()))
}

/// Returns all Secrets referenced anywhere in a namespace's pods: every `secretName`, and the names in references.
async fn secrets_of_pods(shared: &ControllerContext, namespace: &str) -> Result<HashSet<Str>, Status> {
    let lister = shared.lister("", "pods");
    let snapshot = lister.current().await?;
    let mut names = HashSet::new();
    for pod in objects::all(lister, &snapshot, namespace)? {
        collect(lister.decode(&pod.json())?.get("spec").unwrap_or(&Value::Null), &mut names);
    }
    Ok(names)
}

fn collect(value: &Value, names: &mut HashSet<Str>) {
    match value {
        Value::Object(members) => {
            for (name, value) in members {
                let found = match name.as_str() {
                    "secretName" => value.as_shared_str(),
                    "secret" | "secretRef" | "secretKeyRef" => value.get("name").and_then(Value::as_shared_str),
                    _ if name.ends_with("SecretRef") => value.get("name").and_then(Value::as_shared_str),
                    "imagePullSecrets" => {
                        let references = value.as_array().unwrap_or_default();
                        names.extend(references.iter().filter_map(|r| r.get("name")?.as_shared_str().cloned()));
                        None
                    }
                    _ => None,
                };
                names.extend(found.cloned());
                collect(value, names);
            }
        }
        Value::Array(items) => items.iter().for_each(|item| collect(item, names)),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use apimachinery::array;

    use super::*;

    const NOW: i64 = 1_800_000_000;

    fn secret(created: i64, labels: &[(&'static str, String)]) -> Value {
        let mut secret = object! {
            "metadata" => object! { "creationTimestamp" => Timestamp::new(created, 0).text(TimeForm::Seconds) },
            "type" => TOKEN,
        };
        labels.iter().for_each(|(name, value)| secret.set(&["metadata", "labels", *name], value.as_str()));
        secret
    }

    #[test]
    fn tokens_that_nobody_uses_are_marked_and_then_go() {
        let old = NOW - 3 * PERIOD;
        let check = |created: i64, labels: &[(&'static str, String)], expect: Verdict| {
            assert_eq!(judge(&secret(created, labels), NOW), expect, "{labels:?}");
        };
        check(NOW - DAY, &[], Verdict::Keep);
        check(old, &[], Verdict::Mark);
        check(old, &[(LAST_USED, day(NOW - DAY))], Verdict::Keep);
        check(old, &[(LAST_USED, "yesterday".to_owned())], Verdict::Keep);
        check(old, &[(LAST_USED, day(NOW - 2 * PERIOD))], Verdict::Mark);
        check(old, &[(INVALID_SINCE, "bad".to_owned())], Verdict::Mark);
        check(old, &[(INVALID_SINCE, day(NOW - DAY))], Verdict::Keep);
        check(old, &[(INVALID_SINCE, day(NOW - PERIOD - DAY))], Verdict::Delete);
        let mut other = secret(old, &[]);
        other.set(&["type"], "Opaque");
        assert_eq!(judge(&other, NOW), Verdict::Keep);
    }

    #[test]
    fn secrets_that_pods_name_are_found_wherever_they_stand() {
        let reference = |name: &str| object! { "name" => name };
        let spec = object! {
            "imagePullSecrets" => array![reference("pull")],
            "volumes" => array![
                object! { "secret" => object! { "secretName" => "volume" } },
                object! { "projected" => object! { "sources" => array![object! { "secret" => reference("projected") }] } },
                object! { "csi" => object! { "nodePublishSecretRef" => reference("csi") } },
            ],
            "containers" => array![object! {
                "name" => "c",
                "envFrom" => array![object! { "secretRef" => reference("all") }],
                "env" => array![object! { "valueFrom" => object! { "secretKeyRef" => reference("one") } }],
            }],
        };
        let mut names = HashSet::new();
        collect(&spec, &mut names);
        let mut names: Vec<_> = names.into_iter().collect();
        names.sort_unstable();
        assert_eq!(names, ["all", "csi", "one", "projected", "pull", "volume"]);
    }
}
