//! Deleting a CRD removes its objects and nothing else, whatever fails in between.

use std::{sync::mpsc, time::Duration};

use integration_tests::{Answer, Etcd, Server, Webhook, free_port, send};
use serde_json::{Value, json};
use tokio::sync::oneshot;

use super::{API_SERVICES, CRDS, Lag, code, crd, patch, server_on, widget, widgets};
use crate::kube_rs;

const WEBHOOKS: &str = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations";
const MAPS: &str = "/api/v1/namespaces/default/configmaps";
const DEFINITION: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/widgets.a.test";

fn count(server: &Server, path: &str) -> usize {
    server.request("GET", path, None).json()["items"].as_array().expect("a list").len()
}

/// Builds a webhook that nothing answers.
fn dead_webhook(name: &str, group: &str, resource: &str) -> Value {
    json!({"metadata": {"name": name}, "webhooks": [{
        "name": "dead.example.com", "sideEffects": "None", "admissionReviewVersions": ["v1"],
        "clientConfig": {"url": format!("https://127.0.0.1:{}", free_port())},
        "rules": [{"operations": ["*"], "apiGroups": [group], "apiVersions": ["*"], "resources": [resource]}]}]})
}

fn held_widget(name: &str) -> Value {
    let mut held = widget("a.test", name);
    held["metadata"]["finalizers"] = json!(["example.com/hold"]);
    held
}

#[test]
#[ignore = "needs etcd"]
fn lagging_replica_spares_a_recreated_crd() {
    const OBJECTS: usize = 60;
    let etcd = Etcd::start();
    let lag = Lag::to(&etcd);
    let (first, lagging) = (server_on(&etcd.url()), server_on(&lag.url));
    let install = || {
        first.made(CRDS, crd("a.test"));
        (0..OBJECTS).rev().for_each(|n| drop(first.made(&widgets("a.test"), widget("a.test", &format!("w{n:02}")))));
    };
    install();
    first.made(&widgets("a.test"), held_widget("held"));
    assert_eq!(count(&lagging, &widgets("a.test")), OBJECTS + 1);
    lag.set(100);
    assert_eq!(code(&first, "DELETE", DEFINITION), 200);
    let refused = || lagging.request("POST", &widgets("a.test"), Some(&held_widget("held"))).status == 403;
    lagging.in_the_end("terminating", refused);
    patch(&first, "/apis/a.test/v1/widgets/held", json!({"metadata": {"finalizers": null}}));
    first.in_the_end("deleted", || code(&first, "GET", DEFINITION) == 404);
    install();
    lag.set(0);
    lagging
        .in_the_end("served", || lagging.request("POST", &widgets("a.test"), Some(&held_widget("new"))).status == 201);
    assert_eq!(count(&first, &widgets("a.test")), OBJECTS + 1);
    assert!(!first.request("GET", DEFINITION, None).text().contains("Terminating"));
    first.in_the_end("registered", || code(&first, "GET", &format!("{API_SERVICES}/v1.a.test")) == 200);
}

#[test]
#[ignore = "needs etcd"]
fn lagging_replica_takes_creates_for_a_recreated_crd() {
    let etcd = Etcd::start();
    let lag = Lag::to(&etcd);
    let (first, lagging) = (server_on(&etcd.url()), server_on(&lag.url));
    let create = |name| lagging.request("POST", &widgets("a.test"), Some(&held_widget(name))).status;
    first.made(CRDS, crd("a.test"));
    assert_eq!(create("held"), 201);
    assert_eq!(code(&first, "DELETE", DEFINITION), 200);
    lagging.in_the_end("terminating", || create("held") == 403);
    lag.set(500);
    patch(&first, "/apis/a.test/v1/widgets/held", json!({"metadata": {"finalizers": null}}));
    first.in_the_end("deleted", || code(&first, "GET", DEFINITION) == 404);
    first.made(CRDS, crd("a.test"));
    assert_eq!(create("new"), 201);
}

/// Creates a widget, and runs `meanwhile` while a webhook holds that request. Returns its status.
fn create_held(server: &Server, configurations: &str, meanwhile: impl FnOnce()) -> u16 {
    let (hold, held) = mpsc::channel();
    let webhook = Webhook::start(&["127.0.0.1"], move |review| {
        let (answer, later) = oneshot::channel();
        hold.send((review, answer)).expect("the test waits");
        Answer::Later(later)
    });
    let mut configuration = dead_webhook("hold", "a.test", "widgets");
    configuration["webhooks"][0]["timeoutSeconds"] = json!(30);
    configuration["webhooks"][0]["clientConfig"] =
        json!({"url": format!("https://127.0.0.1:{}/", webhook.port()), "caBundle": webhook.bundle()});
    server.made(configurations, configuration);
    assert_eq!(count(server, configurations), 1);
    std::thread::scope(|scope| {
        let create = scope.spawn(|| server.request("POST", &widgets("a.test"), Some(&widget("a.test", "late"))));
        let (review, answer) = held.recv_timeout(Duration::from_secs(60)).expect("a review");
        meanwhile();
        answer.send(kube_rs::allow(&review)).expect("the create waits");
        create.join().expect("no panic").status
    })
}

fn delete_definition(server: &Server) {
    assert_eq!(code(server, "DELETE", DEFINITION), 200);
    server.in_the_end("deleted", || code(server, "GET", DEFINITION) == 404);
}

#[test]
#[ignore = "needs etcd"]
fn late_object_does_not_outlive_its_crd() {
    let etcd = Etcd::start();
    let (first, second) = (server_on(&etcd.url()), server_on(&etcd.url()));
    first.made(CRDS, crd("a.test"));
    second.made(&widgets("a.test"), widget("a.test", "early"));
    // Validating webhooks are called after the server has let the create in.
    assert_eq!(create_held(&second, WEBHOOKS, || delete_definition(&first)), 201);
    second.in_the_end("removed", || etcd.get("/registry/a.test/widgets/late").is_none());
}

#[test]
fn create_across_a_recreation_is_retryable() {
    let server = Server::start();
    server.made(CRDS, crd("a.test"));
    let status = create_held(&server, &WEBHOOKS.replace("validating", "mutating"), || {
        delete_definition(&server);
        server.made(CRDS, crd("a.test"));
    });
    assert_eq!((status, count(&server, &widgets("a.test"))), (503, 0));
}

#[test]
fn deletion_survives_updates_and_a_kill() {
    let mut server = Server::start();
    server.made(CRDS, crd("a.test"));
    server.made(&widgets("a.test"), held_widget("held"));
    server.made(&widgets("a.test"), widget("a.test", "plain"));
    assert_eq!(code(&server, "DELETE", DEFINITION), 200);
    patch(&server, DEFINITION, json!({"spec": {"names": {"shortNames": ["wd"]}}}));
    // The replaced registry has stopped when its watches end.
    let watch = "/apis/a.test/v1/widgets?watch=true&timeoutSeconds=3";
    assert_eq!(code(&server, "GET", watch), 200);
    assert_eq!(count(&server, &widgets("a.test")), 1);
    server.kill();
    server.run();
    patch(&server, "/apis/a.test/v1/widgets/held", json!({"metadata": {"finalizers": null}}));
    server.in_the_end("deleted", || code(&server, "GET", DEFINITION) == 404);
    server.in_the_end("unregistered", || code(&server, "GET", &format!("{API_SERVICES}/v1.a.test")) == 404);
    server.made(CRDS, crd("a.test"));
    assert_eq!(count(&server, &widgets("a.test")), 0);
}

#[test]
fn restore_cancels_a_deletion() {
    let server = Server::start();
    server.made(CRDS, crd("a.test"));
    server.made(&widgets("a.test"), held_widget("held"));
    server.made(&widgets("a.test"), widget("a.test", "plain"));
    let snapshot = server.request("GET", "/debug/storage/snapshot", None).body;
    for round in ["first", "second"] {
        assert_eq!(code(&server, "DELETE", DEFINITION), 200);
        server.in_the_end(round, || count(&server, &widgets("a.test")) == 1);
        let restored = send(server.port(), "PUT", "/debug/storage/snapshot", "application/octet-stream", &snapshot);
        assert_eq!(restored.expect("an answer").status, 200);
        let create = || server.request("POST", &widgets("a.test"), Some(&widget("a.test", round))).status;
        server.in_the_end("open again", || create() == 201);
        assert_eq!(count(&server, &widgets("a.test")), 3);
        assert!(!server.request("GET", DEFINITION, None).text().contains("Terminating"));
    }
}

#[test]
fn refused_writes_are_retried() {
    let server = Server::start();
    server.made(CRDS, crd("a.test"));
    server.made(&widgets("a.test"), widget("a.test", "w"));
    server.made(WEBHOOKS, dead_webhook("objects", "a.test", "widgets"));
    server.made(WEBHOOKS, dead_webhook("status", "apiextensions.k8s.io", "customresourcedefinitions/status"));
    server.made(WEBHOOKS, dead_webhook("services", "apiregistration.k8s.io", "apiservices"));
    server.made(CRDS, crd("b.test"));
    patch(&server, &format!("{CRDS}/widgets.b.test"), json!({"spec": {"names": {"shortNames": ["wd"]}}}));
    assert_eq!(code(&server, "DELETE", DEFINITION), 200);
    server.in_the_end("refused", || server.log().contains("cannot bring a local APIService up to date"));
    assert!(!server.request("GET", "/apis/b.test/v1", None).text().contains("\"wd\""));
    assert_eq!(code(&server, "GET", DEFINITION), 200);

    // The webhook for the objects stays: as upstream, the cleanup does not call it.
    for name in ["status", "services"] {
        assert_eq!(code(&server, "DELETE", &format!("{WEBHOOKS}/{name}")), 200);
    }
    server.in_the_end("accepted", || server.request("GET", "/apis/b.test/v1", None).text().contains("\"wd\""));
    server.in_the_end("deleted", || code(&server, "GET", DEFINITION) == 404);
    server.in_the_end("registered", || code(&server, "GET", &format!("{API_SERVICES}/v1.b.test")) == 200);
}

#[test]
fn crd_named_after_a_built_in_is_inert() {
    let server = Server::start();
    server.made(CRDS, crd("a.test"));
    server.made("/apis/storage.k8s.io/v1/storageclasses", json!({"metadata": {"name": "a"}, "provisioner": "a"}));
    server.in_the_end("registered", || code(&server, "GET", &format!("{API_SERVICES}/v1.a.test")) == 200);
    for (group, plural, kind) in [
        ("apiextensions.k8s.io", "customresourcedefinitions", "CustomResourceDefinition"),
        ("apiregistration.k8s.io", "apiservices", "APIService"),
        ("storage.k8s.io", "storageclasses", "StorageClass"),
    ] {
        let collection = format!("/apis/{group}/v1/{plural}");
        let documents = [format!("/apis/{group}"), format!("/apis/{group}/v1"), "/openapi/v3".to_owned()];
        let state = || documents.each_ref().map(|path| server.request("GET", path, None).text());
        let (before, objects) = (state(), count(&server, &collection));
        let mut definition = crd(group);
        let approval = json!({"api-approved.kubernetes.io": "unapproved"});
        definition["metadata"] = json!({"name": format!("{plural}.{group}"), "annotations": approval});
        definition["spec"]["names"] = json!({"plural": plural, "kind": kind});
        server.made(CRDS, definition);
        assert_eq!(state(), before, "{plural}");
        assert_eq!(count(&server, &collection), objects + usize::from(collection == CRDS), "{plural}");
        let path = format!("{CRDS}/{plural}.{group}");
        assert_eq!(code(&server, "DELETE", &path), 200);
        server.in_the_end("deleted", || code(&server, "GET", &path) == 404);
        assert_eq!((state(), count(&server, &collection)), (before, objects), "{plural}");
    }
}

/// A CRD changes after every 10 round trips to etcd, which are too few to read all kinds.
#[test]
#[ignore = "needs etcd"]
fn changing_crd_does_not_starve_the_collector_on_a_slow_etcd() {
    let (etcd, mut server) = (Etcd::start(), Server::prepare());
    let lag = Lag::to(&etcd);
    server.set_arguments(&["--controllers=*", &format!("--etcd-servers={}", lag.url)]);
    server.run();
    for index in 0..600 {
        server.made(CRDS, crd(&format!("g{index}.example.com")));
    }
    server.made(CRDS, crd("z.example.com"));
    lag.set(20);
    let owners = ["Foreground", "Orphan"].map(|policy| {
        server.made(MAPS, json!({"metadata": {"name": policy.to_lowercase()}}));
        let path = format!("{MAPS}/{}", policy.to_lowercase());
        assert_eq!(code(&server, "DELETE", &format!("{path}?propagationPolicy={policy}")), 200);
        path
    });
    let are_released = (0..40).any(|round| {
        let mut changed = crd("z.example.com");
        changed["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["description"] = round.to_string().into();
        patch(&server, &format!("{CRDS}/widgets.z.example.com"), changed);
        (0..10).any(|_| owners.iter().all(|path| code(&server, "GET", path) == 404))
    });
    assert!(are_released, "{}", server.log());
}

#[test]
#[ignore = "needs etcd"]
fn waiting_owners_share_their_reads_of_other_kinds() {
    const OWNERS: u32 = 60;
    let (etcd, mut server) = (Etcd::start(), Server::prepare());
    let lag = Lag::to(&etcd);
    let store = format!("--etcd-servers={}", lag.url);
    server.set_arguments(&["--controllers=namespace", &store]);
    server.run();
    for index in 0..OWNERS {
        server.made(MAPS, json!({"metadata": {"name": index.to_string()}}));
    }
    assert_eq!(code(&server, "DELETE", &format!("{MAPS}?propagationPolicy=Foreground")), 200);
    server.terminate();
    lag.set(10);
    server.set_arguments(&["--controllers=garbagecollector", &store]);
    server.run();
    server.in_the_end("the owners are released", || count(&server, MAPS) == 0);
    let labels = r#"fallback="false",group="",resource="podtemplates",success="true""#;
    let reads = server.metric(&format!("apiserver_watch_cache_consistent_read_total{{{labels}}}"));
    assert!((1.0..f64::from(OWNERS / 2)).contains(&reads), "{reads}");
}
