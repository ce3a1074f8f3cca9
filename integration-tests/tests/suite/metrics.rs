//! The metrics that dashboards and alerts use (including kubernetes-mixin) exist with the labels they select on.
//! `make metrics` compares their values with the Go server's.

mod allocators;
mod memory;
mod requests;

use integration_tests::{Answer, Server, Watch, Webhook, raw};
use serde_json::{Value, json};

/// Returns the samples of a family that have these label values.
fn samples<'a>(metrics: &'a str, family: &str, labels: &[(&str, &str)]) -> Vec<&'a str> {
    let of_family = |line: &&str| line.strip_prefix(family).is_some_and(|rest| rest.starts_with(['{', ' ']));
    let has = |line: &str, (name, value): &(&str, &str)| {
        let text = format!("{name}=\"{value}\"");
        line.contains(&format!("{{{text}")) || line.contains(&format!(",{text}"))
    };
    metrics.lines().filter(of_family).filter(|line| labels.iter().all(|label| has(line, label))).collect()
}

/// Returns the sum of the samples that have these label values.
fn total(server: &Server, family: &str, labels: &[(&str, &str)]) -> f64 {
    let metrics = server.request("GET", "/metrics", None).text();
    let value = |sample: &str| sample.rsplit(' ').next().and_then(|value| value.parse::<f64>().ok()).expect("a number");
    samples(&metrics, family, labels).into_iter().map(value).sum()
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn what_alerts_and_dashboards_select_is_there() {
    let server = Server::start_as("1.38");
    let maps = "/api/v1/namespaces/default/configmaps";
    let made = server.request("POST", maps, Some(&json!({"metadata": {"name": "a"}})));
    assert_eq!(made.status, 201);
    assert_eq!(server.request("GET", maps, None).status, 200);
    assert_eq!(server.request("GET", &format!("{maps}/a"), None).status, 200);
    assert_eq!(server.request("GET", "/api/v1/configmaps", None).status, 200);
    assert_eq!(server.request("GET", "/readyz", None).status, 200);
    let listed =
        Watch::open(server.port(), &format!("{maps}?watch=true&timeoutSeconds=1")).expect("a watch").next_event();
    assert!(listed.is_some());
    let deprecated = server.request("GET", "/api/v1/namespaces/default/endpoints", None);
    assert_eq!(deprecated.status, 200);
    let stranger = "GET /api/v1/namespaces HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer wrong\r\nConnection: close\r\n\r\n";
    assert_eq!(raw(server.port(), stranger.as_bytes()).expect("an answer").status, 401);
    let nobody = "GET /api/v1/nothings/x HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer admintoken\r\nConnection: close\r\n\r\n";
    assert_eq!(raw(server.port(), nobody.as_bytes()).expect("an answer").status, 404);
    let metrics = server.request("GET", "/metrics", None).text();
    let maps = [("group", ""), ("resource", "configmaps")];
    let check = |family: &str, labels: &[(&str, &str)]| {
        assert!(!samples(&metrics, family, labels).is_empty(), "{family} {labels:?} is not there");
    };
    let created = [("verb", "POST"), ("version", "v1"), ("scope", "resource"), ("component", "apiserver")];
    check("apiserver_request_total", &[&created[..], &[("code", "201"), ("dry_run", "")], &maps].concat());
    for histogram in ["apiserver_request_duration_seconds", "apiserver_request_sli_duration_seconds"] {
        let of_created = [&created[..], &maps].concat();
        check(&format!("{histogram}_count"), &of_created);
        check(&format!("{histogram}_bucket"), &[&of_created[..], &[("le", "1")]].concat());
        check(&format!("{histogram}_bucket"), &[&of_created[..], &[("le", "+Inf")]].concat());
    }
    // The series that error budget rules select: reads by scope, each with its latency bound, and writes.
    for (verb, scope, bound) in [("GET", "resource", "1"), ("LIST", "namespace", "5"), ("LIST", "cluster", "30")] {
        let of_reads = [&maps[..], &[("verb", verb), ("scope", scope), ("le", bound)]].concat();
        check("apiserver_request_sli_duration_seconds_bucket", &of_reads);
    }
    check("apiserver_request_sli_duration_seconds_bucket", &[("scope", ""), ("verb", "GET"), ("le", "1")]);
    check("apiserver_request_total", &[("subresource", "/readyz"), ("component", ""), ("code", "200")]);
    let watched = samples(&metrics, "apiserver_request_sli_duration_seconds_count", &[("verb", "WATCH")]);
    assert!(watched.is_empty(), "how long a watch takes says nothing: {watched:?}");
    for step in ["authentication", "audit", "constrainedimpersonation", "priorityandfairness", "authorization"] {
        check("apiserver_request_filter_duration_seconds_bucket", &[("filter", step), ("le", "0.0001")]);
    }
    check("apiserver_response_sizes_sum", &[("verb", "LIST"), ("resource", "configmaps")]);
    check("apiserver_request_body_size_bytes_count", &[&maps[..], &[("verb", "create")]].concat());
    check("apiserver_current_inflight_requests", &[("request_kind", "readOnly")]);
    check("apiserver_longrunning_requests", &[("verb", "WATCH"), ("resource", "configmaps")]);
    check("apiserver_watch_events_total", &[&maps[..], &[("version", "v1")]].concat());
    check("apiserver_watch_events_sizes_sum", &maps);
    let plugin = [("name", "NamespaceLifecycle"), ("type", "admit"), ("operation", "CREATE"), ("rejected", "false")];
    check("apiserver_admission_controller_admission_duration_seconds_bucket", &plugin);
    check("apiserver_admission_step_admission_duration_seconds_count", &plugin[1..]);
    check(
        "apiserver_requested_deprecated_apis",
        &[("resource", "endpoints"), ("version", "v1"), ("removed_release", "")],
    );
    check("authentication_attempts", &[("result", "success")]);
    check("authentication_duration_seconds_bucket", &[("result", "error"), ("le", "0.001")]);
    check("authenticated_user_requests", &[("username", "admin")]);
    check("authorization_attempts_total", &[("result", "allowed")]);
    check("authorization_duration_seconds_count", &[("result", "allowed")]);
    check("etcd_request_duration_seconds_bucket", &[&maps[..], &[("operation", "create"), ("le", "0.1")]].concat());
    check("etcd_requests_total", &[&maps[..], &[("operation", "list")]].concat());
    check("apiserver_storage_objects", &[("resource", "configmaps")]);
    check("apiserver_resource_objects", &maps);
    check("apiserver_watch_cache_events_received_total", &maps);
    check("apiserver_watch_cache_resource_version", &maps);
    check("aggregator_unavailable_apiservice", &[("name", "v1.apps")]);
    check("apiserver_flowcontrol_dispatched_requests_total", &[("priority_level", "exempt")]);
    check("apiserver_client_certificate_expiration_seconds_count", &[]);
    for bound in ["86400", "604800"] {
        check("apiserver_client_certificate_expiration_seconds_bucket", &[("le", bound)]);
    }
    check("apiserver_tls_handshake_errors_total", &[]);
    check("process_resident_memory_bytes", &[]);
    check("process_cpu_seconds_total", &[]);
    check("process_start_time_seconds", &[]);
    check("kubernetes_build_info", &[("major", "1"), ("minor", "38")]);
    // Nonexistent resources have no series, since clients control their names.
    assert!(!metrics.contains("nothings"), "{metrics}");
}

#[test]
fn servers_whose_certificates_are_believed_no_more_are_told_of() {
    let mut server = Server::prepare();
    let (policy, log) = (server.dir().join("policy.yaml"), server.dir().join("audit.log"));
    std::fs::write(&policy, "apiVersion: audit.k8s.io/v1\nkind: Policy\nrules: [{level: Metadata}]\n")
        .expect("written");
    let own = [format!("--audit-policy-file={}", policy.display()), format!("--audit-log-path={}", log.display())];
    server.set_arguments(&own.each_ref().map(String::as_str));
    server.run();
    let hook = Webhook::serve_nameless("hook.default.svc", |path, _| {
        let list =
            json!({"kind": "APIResourceList", "apiVersion": "v1", "groupVersion": "toys.test/v1", "resources": []});
        if path.starts_with("/apis/") { Answer::Json(list) } else { Answer::Raw(500, String::new()) }
    });
    let made = |path: &str, object: Value| {
        let reply = server.request("POST", path, Some(&object));
        assert_eq!(reply.status, 201, "{}", reply.text());
    };
    made(
        "/api/v1/namespaces/default/services",
        json!({"metadata": {"name": "hook"}, "spec": {"type": "ExternalName", "externalName": "127.0.0.1"}}),
    );
    let service = json!({"namespace": "default", "name": "hook", "port": hook.port()});
    made(
        "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations",
        json!({"metadata": {"name": "w"}, "webhooks": [{"name": "a.example.com", "admissionReviewVersions": ["v1"],
            "sideEffects": "None", "clientConfig": {"service": service, "caBundle": hook.bundle()}, "rules": [{"operations":
            ["CREATE"], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["secrets"]}]}]}),
    );
    made(
        "/apis/apiregistration.k8s.io/v1/apiservices",
        json!({"metadata": {"name": "v1.toys.test"}, "spec": {"group": "toys.test", "version": "v1", "service": service,
            "insecureSkipTLSVerify": true, "groupPriorityMinimum": 10, "versionPriority": 10}}),
    );
    let secret = json!({"metadata": {"name": "a"}});
    let refused = server.request("POST", "/api/v1/namespaces/default/secrets", Some(&secret));
    assert!(refused.text().contains("certificate relies on legacy Common Name field"), "{}", refused.text());
    assert_eq!(server.metric("apiserver_webhooks_x509_missing_san_total"), 1.0);
    let since = std::time::Instant::now();
    while server.request("GET", "/apis/toys.test/v1/boxes", None).status != 200 {
        assert!(since.elapsed().as_secs() < 120, "the service is not available: {}", server.log());
        std::thread::sleep(std::time::Duration::from_millis(20));
    }
    assert_eq!(server.metric("apiserver_kube_aggregator_x509_missing_san_total"), 1.0);
    assert_eq!(server.metric("apiserver_kube_aggregator_x509_insecure_sha1_total"), 0.0);
    let log = std::fs::read_to_string(log).expect("the audit log");
    let reason = "relies on a legacy Common Name field instead of the SAN extension for subject validation";
    for host in ["hook.default.svc", "127.0.0.1"] {
        assert!(
            log.contains(&format!("\"missing-san.invalid-cert.kubernetes.io/{host}\":\"{reason}\"")),
            "{host}: {log}"
        );
    }
}

#[test]
fn disabled_families_are_counted() {
    let mut server = Server::prepare();
    server.set_version("1.36"); // later releases hide some families
    server.set_arguments(&["--disabled-metrics=apiserver_response_sizes,watch_cache_capacity"]);
    server.run();
    assert_eq!(server.metric("disabled_metrics_total"), 2.0);
    assert_eq!(server.metric("hidden_metrics_total"), 0.0);
    let deprecated = [("stability_level", "STABLE"), ("deprecated_version", "1.34.0")];
    assert_eq!(total(&server, "registered_metrics_total", &deprecated), 1.0, "apiserver_storage_objects");
}

/// Checks that the table has a row for every upstream family.
#[test]
#[ignore = "needs recordings; `make test-extended` runs it if KUBE_REFERENCE_DIR is set"]
fn the_table_has_all_families_of_the_real_server() {
    let folder = std::env::var("KUBE_REFERENCE_DIR").expect("KUBE_REFERENCE_DIR is set");
    let facts = std::fs::read_to_string(format!("{folder}/metrics.tsv")).expect("the facts");
    let own = include_str!("../metrics.tsv");
    for fact in facts.lines() {
        assert!(own.lines().any(|row| row.starts_with(&format!("{fact}\t"))), "there is no row of {fact:?}");
    }
}
