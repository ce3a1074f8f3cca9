//! Flags for how objects are listed, deleted and expired.

use std::sync::Mutex;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use integration_tests::{Answer, Etcd, Webhook};
use serde_json::json;
use tokio::sync::oneshot;

use super::{DEFAULT, get, start};

#[test]
fn watch_cache_size_of_zero_paginates_one_resource() {
    let server = start("--watch-cache-sizes=clusterroles.rbac.authorization.k8s.io#0,namespaces#100", &[]);
    let is_paginated = |path: &str| {
        get(&server, &format!("{path}?limit=1&resourceVersion=0")).json()["metadata"]["continue"].is_string()
    };
    assert!(is_paginated("/apis/rbac.authorization.k8s.io/v1/clusterroles"));
    assert!(!is_paginated("/api/v1/namespaces"));
}

#[test]
fn delete_collection_workers_run_side_by_side() {
    // The webhook answers only when three deletions are waiting for it.
    let waiting = Mutex::new(Vec::new());
    let webhook = Webhook::start(&["localhost"], move |mut review| {
        review["response"] = json!({"uid": review["request"]["uid"], "allowed": true});
        if review["request"]["dryRun"] == true {
            return Answer::Json(review);
        }
        let (sender, answer) = oneshot::channel();
        let mut waiting = waiting.lock().unwrap();
        waiting.push((sender, review));
        if waiting.len() == 3 {
            waiting.drain(..).for_each(|(sender, review)| drop(sender.send(review)));
        }
        Answer::Later(answer)
    });
    let server = start("--delete-collection-workers=3", &[]);
    let hook = json!({"name": "a.b.test", "sideEffects": "None", "admissionReviewVersions": ["v1"], "timeoutSeconds": 30,
        "rules": [{"operations": ["DELETE"], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["configmaps"]}],
        "clientConfig": {"url": format!("https://localhost:{}/", webhook.port()), "caBundle": webhook.bundle()}});
    let configurations = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations";
    server.made(configurations, json!({"metadata": {"name": "a"}, "webhooks": [hook]}));
    let maps = format!("{DEFAULT}/configmaps");
    for name in 0..6 {
        server.made(&maps, json!({"metadata": {"name": name.to_string()}}));
    }
    server.in_the_end("the webhook is called", || {
        server.request("DELETE", &format!("{maps}/0?dryRun=All"), None);
        webhook.calls() > 0
    });
    let reply = server.request("DELETE", &maps, None);
    assert_eq!(reply.status, 200, "{}", reply.text());
    assert_eq!(get(&server, &maps).json()["items"], json!([]));
}

#[test]
#[ignore = "needs etcd"]
fn events_share_a_lease_for_the_reuse_duration() {
    for (seconds, is_shared) in [(0, false), (3600, true)] {
        let etcd = Etcd::start();
        let flags = format!(
            "--etcd-servers={} --endpoint-reconciler-type=none --event-ttl=100h --lease-reuse-duration-seconds={seconds}",
            etcd.url()
        );
        let server = start(&flags, &[]);
        let leases = ["a", "b"].map(|name| {
            let event = json!({"metadata": {"name": name}, "involvedObject": {"namespace": "default"}});
            server.made(&format!("{DEFAULT}/events"), event);
            let key = STANDARD.encode(format!("/registry/events/default/{name}"));
            etcd.call("/v3/kv/range", &json!({"key": key})).unwrap()["kvs"][0]["lease"].take()
        });
        assert!(leases[0].is_string() && (leases[0] == leases[1]) == is_shared, "{seconds}: {leases:?}");
    }
}
