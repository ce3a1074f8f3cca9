//! The defaults that are stricter than the Go server's, and the flags that undo them.

use std::fs;

use integration_tests::{Kubelet, Server, raw};
use serde_json::{Value, json};

use crate::check::check;

const DEFAULT: &str = "/api/v1/namespaces/default";
const SECRETS: &str = "/api/v1/namespaces/default/secrets";

fn prepare() -> Server {
    let mut server = Server::prepare();
    server.use_default_authorizers();
    server
}

fn restart(server: &mut Server, arguments: &[&str]) {
    server.kill();
    server.set_arguments(arguments);
    server.run();
}

/// Writes a file beside the server's data, and returns the flag that names it.
fn file_flag(server: &Server, flag: &str, content: &Value) -> String {
    let path = server.dir().join(flag);
    fs::write(&path, content.to_string()).expect("written");
    format!("--{flag}={}", path.display())
}

fn data_flag(server: &Server) -> String {
    format!("--data-dir={}", server.data().display())
}

fn pod(name: &str) -> Value {
    json!({"metadata": {"name": name}, "spec": {"nodeName": "n", "containers": [{"name": "c", "image": "i"}],
        "volumes": [{"name": "v", "secret": {"secretName": "s"}}]}})
}

/// Requires that a start and `check` both fail with this text.
fn assert_refused(server: &mut Server, arguments: &[&str], expected: &str) {
    server.kill();
    server.set_arguments(arguments);
    let log = server.run_in_vain();
    assert!(log.contains(expected), "{log}");
    let report = check(server.dir(), &[&[data_flag(server).as_str()], arguments].concat());
    assert!(report.lines().any(|line| line.starts_with("error: ") && line.contains(expected)), "{report}");
}

#[test]
fn account_without_role_reads_nothing() {
    let mut server = prepare();
    server.run();
    server.made(&format!("{DEFAULT}/serviceaccounts"), json!({"metadata": {"name": "a"}}));
    let issued = server.made(&format!("{DEFAULT}/serviceaccounts/a/token"), json!({"spec": {}}));
    let token = issued["status"]["token"].as_str().expect("a token");
    assert_eq!(server.ask(token, "GET", SECRETS, None).status, 403);
    restart(&mut server, &["--authorization-mode=AlwaysAllow"]);
    assert_eq!(server.ask(token, "GET", SECRETS, None).status, 200);
}

#[test]
fn check_warns_of_the_old_default() {
    let mut server = prepare();
    server.run();
    server.terminate();
    let warning = "--authorization-mode: without the last start's AlwaysAllow";
    let report = || check(server.dir(), &[&data_flag(&server)]);
    assert!(!report().contains(warning), "{}", report());
    // As an earlier release recorded a start without flags.
    fs::write(server.data().join("flags.json"), r#"{"flags": {}, "files": {}}"#).expect("written");
    assert!(report().contains(warning), "{}", report());
}

#[test]
fn always_allow_shows_strangers_no_data() {
    let mut server = prepare();
    let anonymous = json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "AuthenticationConfiguration",
        "anonymous": {"enabled": true}});
    let anonymous = file_flag(&server, "authentication-config", &anonymous);
    let allow = json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "AuthorizationConfiguration",
        "authorizers": [{"type": "AlwaysAllow", "name": "alwaysallow"}]});
    let allow = file_flag(&server, "authorization-config", &allow);
    for arguments in [&[&*allow][..], &[&allow, &anonymous], &["--authorization-mode=AlwaysAllow", &anonymous]] {
        restart(&mut server, arguments);
        for (path, expected) in [("/readyz", 200), (SECRETS, 403), ("/debug/storage/snapshot", 403)] {
            let request = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
            assert_eq!(
                raw(server.port(), request.as_bytes()).expect("a reply").status,
                expected,
                "{path} {arguments:?}"
            );
            assert_eq!(server.ask("bobtoken", "GET", path, None).status, 200, "{path} {arguments:?}");
        }
    }
}

#[test]
fn node_cannot_grant_itself_secrets() {
    let mut server = prepare();
    server.add_tokens("nodetoken,system:node:n,n,system:nodes\n");
    for (disabled, expected) in [("ServiceAccount", 403), ("ServiceAccount,NodeRestriction", 201)] {
        restart(&mut server, &[&format!("--disable-admission-plugins={disabled}")]);
        assert_eq!(server.ask("nodetoken", "POST", &format!("{DEFAULT}/pods"), Some(&pod("p"))).status, expected);
    }
}

#[test]
fn own_ca_verifies_kubelets() {
    let (mut server, kubelet) = (prepare(), Kubelet::default());
    restart(&mut server, &["--disable-admission-plugins=ServiceAccount"]);
    let status = json!({"addresses": [{"type": "InternalIP", "address": "127.0.0.1"}],
        "daemonEndpoints": {"kubeletEndpoint": {"Port": kubelet.port()}}});
    server.made("/api/v1/nodes", json!({"metadata": {"name": "n"}, "status": status}));
    server.made(&format!("{DEFAULT}/pods"), pod("p"));
    let is_reached = |server: &Server| {
        let reply = server.request("GET", &format!("{DEFAULT}/pods/p/log"), None);
        assert!(reply.status == 200 || reply.text().contains("unknown authority"), "{}", reply.text());
        !kubelet.asked().is_empty()
    };
    assert!(!is_reached(&server));
    let foreign = server.dir().join("foreign.crt");
    fs::write(&foreign, integration_tests::Authority::new("foreign").pem()).expect("written");
    for (argument, expected) in [
        (format!("--client-ca-file={}", server.data().join("pki/ca.crt").display()), false),
        (format!("--client-ca-file={}", foreign.display()), true),
        (Kubelet::UNVERIFIED.to_owned(), true),
    ] {
        restart(&mut server, &[&argument]);
        assert_eq!(is_reached(&server), expected, "{argument}");
        let without_it = check(server.dir(), &[&data_flag(&server), "--profiling"]);
        assert_eq!(without_it.contains("kubelets that sign their own"), expected, "{without_it}");
    }
}

#[test]
fn own_kubelet_signer_verifies_kubelets() {
    let mut server = prepare();
    let key = rcgen::KeyPair::generate().unwrap();
    let mut params = rcgen::CertificateParams::default();
    params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    params.distinguished_name.push(rcgen::DnType::CommonName, "signer");
    let file = server.dir().join("signer.pem");
    fs::write(&file, params.self_signed(&key).unwrap().pem() + &key.serialize_pem()).unwrap();

    let own_key = rcgen::KeyPair::generate().unwrap();
    let own = rcgen::CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
    let own = own.signed_by(&own_key, &rcgen::Issuer::new(params, key)).unwrap();
    let tls = rustls::ServerConfig::builder_with_provider(rustls::crypto::aws_lc_rs::default_provider().into());
    let tls = tls.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    let tls = tls.with_single_cert(vec![own.der().clone()], own_key.serialize_der().try_into().unwrap()).unwrap();

    let [certificate, key] =
        ["cert", "key"].map(|part| format!("--cluster-signing-kubelet-serving-{part}-file={}", file.display()));
    restart(&mut server, &[&certificate, &key]);
    for (name, kubelet, is_trusted) in [("own", Kubelet::serving(0, tls), true), ("other", Kubelet::default(), false)] {
        let status = json!({"addresses": [{"type": "InternalIP", "address": "127.0.0.1"}],
            "daemonEndpoints": {"kubeletEndpoint": {"Port": kubelet.port()}}});
        server.made("/api/v1/nodes", json!({"metadata": {"name": name}, "status": status}));
        server.request("POST", &format!("{DEFAULT}/serviceaccounts"), Some(&json!({"metadata": {"name": "default"}})));
        let mut pod = pod(name);
        pod["spec"]["nodeName"] = json!(name);
        server.made(&format!("{DEFAULT}/pods"), pod);
        let reply = server.request("GET", &format!("{DEFAULT}/pods/{name}/log"), None);
        assert_eq!(!kubelet.asked().is_empty(), is_trusted, "{name}: {}", reply.text());
    }
}

#[test]
fn own_ca_is_no_front_proxy_ca() {
    let mut server = prepare();
    server.run();
    let flag = format!("--requestheader-client-ca-file={}", server.data().join("pki/ca.crt").display());
    assert_refused(&mut server, &[&flag], "the generated client CA contain overlapping certificates");
    restart(&mut server, &[&flag, "--requestheader-allowed-names=proxy"]);
}

fn encryption(server: &Server, entries: &[(&str, &str)]) -> String {
    let entry = |(name, provider): &(&str, &str)| {
        let keys = json!({"keys": [{"name": "k", "secret": "MDEyMzQ1Njc4OWFiY2RlZg=="}]});
        json!({"resources": [name], "providers": [{*provider: if *provider == "identity" { json!({}) } else { keys }}]})
    };
    let file = json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration",
        "resources": Vec::from_iter(entries.iter().map(entry))});
    file_flag(server, "encryption-provider-config", &file)
}

#[test]
fn misspelled_encryption_stops_the_start() {
    let mut server = prepare();
    for name in [
        "secret",
        "v1/secrets",
        "secrets,configmaps",
        "secrets.v1",
        "secret.core",
        "configmap",
        "deployments",
        "*.core",
    ] {
        let flag = encryption(&server, &[(name, "aescbc")]);
        assert_refused(&mut server, &[&flag], "keep or add `identity`");
    }
    let flag = encryption(&server, &[("secret", "aescbc"), ("*.", "identity"), ("*.*", "aescbc")]);
    assert_refused(&mut server, &[&flag], "keep or add `identity`");
    for harmless in [
        &[("secret", "aescbc"), ("secrets", "aescbc")][..],
        &[("secret", "aescbc"), ("*.", "aescbc")],
        &[("event", "identity")],
        &[("networkpolicies.networking.gke.io", "aescbc"), ("podsecuritypolicies.policy", "aescbc")],
    ] {
        let report = check(server.dir(), &[&data_flag(&server), &encryption(&server, harmless)]);
        assert!(!report.contains("error: "), "{harmless:?}: {report}");
    }
}

#[test]
fn misspelled_encryption_is_not_reloaded() {
    let mut server = prepare();
    let flag = encryption(&server, &[("secrets", "aescbc")]);
    restart(&mut server, &[&flag, "--encryption-provider-config-automatic-reload"]);
    server.made(SECRETS, json!({"metadata": {"name": "s"}}));
    encryption(&server, &[("secret", "aescbc")]);
    server.in_the_end("the refusal", || server.log().contains("keep or add `identity`"));
    assert_eq!(server.request("PATCH", &format!("{SECRETS}/s"), Some(&json!({"data": {"a": "Yg=="}}))).status, 200);
}

#[test]
fn misspelled_audit_rule_stops_the_start() {
    let mut server = prepare();
    let rule = |level: &str, name: &str| json!({"level": level, "resources": [{"resources": [name]}]});
    let (typo, bodies) = (rule("Metadata", "secret"), json!({"level": "Request"}));
    for (rules, is_refused) in [
        (json!([typo, bodies]), true),
        (json!([rule("None", "Secrets"), {"level": "RequestResponse", "resources": [{"group": ""}]}]), true),
        (json!([typo, {"level": "None", "users": ["a"]}, bodies]), true),
        (json!([rule("Metadata", "configmaps, secrets"), bodies]), true),
        (json!([rule("Metadata", "v1/secrets"), bodies]), true),
        (json!([rule("Metadata", "core/v1/secret"), bodies]), true),
        (json!([rule("Metadata", "*/secrets"), bodies]), true),
        (json!([{"level": "Metadata", "resources": [{"group": "core"}]}, bodies]), true),
        (json!([{"level": "Metadata", "resources": [{"resources": ["secrets"]}], "verbs": ["*"]}, bodies]), true),
        (json!([{"level": "Metadata", "resources": [{"resources": ["secrets"]}], "verbs": ["creat"]}, bodies]), true),
        (json!([{"level": "Request", "resource": [{"resources": ["pods"]}]}]), true),
        (json!([{"level": "Request", "resources": [{"resources": ["pods"]}], "namespace": ["a"]}]), false),
        (json!([typo, {"level": "Metadata"}]), false),
        (json!([typo, rule("Request", "pods")]), false),
        (json!([typo, rule("Metadata", "secrets"), bodies]), false),
        (json!([rule("None", "event"), bodies]), false),
    ] {
        let policy = json!({"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "rules": rules});
        let arguments = [&file_flag(&server, "audit-policy-file", &policy), "--audit-log-path=-", &data_flag(&server)];
        if is_refused {
            assert_refused(&mut server, &arguments[..2], "would record the content of Secrets");
        } else {
            let report = check(server.dir(), &arguments);
            assert!(!report.contains("error: ") && report.contains("did you mean"), "{rules}: {report}");
        }
    }
}

#[test]
fn audit_rules_keep_tokens_out_and_requests_in() {
    let mut server = prepare();
    let protect = |group: &str, name: &str| json!([{"level": "Metadata", "resources": [{"group": group, "resources": [name]}]}, {"level": "Request"}]);
    for (rules, expected) in [
        (protect("", "serviceaccounts/tokens"), Some("the content of TokenRequests")),
        (protect("", "tokenreviews"), Some("the content of TokenReviews")),
        (json!([{"level": "None", "nonResourceUrls": ["/healthz"]}]), Some("hides other requests too")),
        (json!([{"level": "None", "apiGroups": ["apps"]}]), Some("did you mean \"resources[].group\"?")),
        (json!([{"level": "None", "groups": ["system:nodes"]}]), Some("did you mean \"userGroups\"?")),
        (json!([{"level": "None", "resources": [{"apiGroup": "apps"}]}]), Some("did you mean \"group\"?")),
        (json!([protect("", "tokenreviews")[0], {"level": "Request", "verbs": ["delete"]}]), None),
        (json!([protect("", "tokenreviews")[0], {"level": "Request", "namespaces": ["a"]}]), None),
        (protect("", "serviceaccounts/token"), None),
        (protect("", "*/token"), None),
        (protect("", "serviceaccounts"), None),
        (protect("", "secrets/*"), None),
        (protect("external-secrets.io", "secretstores"), None),
        (protect("example.com", "secrets"), None),
        (json!([{"level": "None", "users": ["a"], "omitStage": ["RequestReceived"]}]), None),
    ] {
        let policy = json!({"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "rules": rules});
        let flag = file_flag(&server, "audit-policy-file", &policy);
        assert_verdict(&mut server, &[&flag, "--audit-log-path=-"], expected);
    }
}

/// Requires that the flags are refused with this text or, without one, that `check` accepts them.
fn assert_verdict(server: &mut Server, arguments: &[&str], refusal: Option<&str>) {
    if let Some(expected) = refusal {
        return assert_refused(server, arguments, expected);
    }
    let report = check(server.dir(), &[&[data_flag(server).as_str()], arguments].concat());
    assert!(!report.contains("error: "), "{arguments:?}: {report}");
}

#[test]
fn misspelled_runtime_config_stops_the_start() {
    let mut server = prepare();
    for (keys, meant) in [
        ("api/v1/pod=false", Some("api/v1/pods")),
        ("api/v1/svc=false", Some("api/v1/services")),
        ("batch/v1/cronjbs=false", Some("batch/v1/cronjobs")),
        ("api/v1/deployments=false", Some("apps/v1/deployments")),
        ("api/v1/pod=false,api/v1/pods=false", None),
        ("api/v1/pod=true", None),
        ("extensions/v1beta1/deployments=false,policy/v1beta1/podsecuritypolicies=false", None),
    ] {
        let expected = meant.map(|meant| format!("did you mean \"{meant}\"?"));
        assert_verdict(&mut server, &[&format!("--runtime-config={keys}")], expected.as_deref());
    }
}

#[test]
fn misspelled_admission_file_stops_the_start() {
    let mut server = prepare();
    let selectors = |key: &str, inner: &str| json!({key: {inner: "pool=a"}});
    let valid = selectors("podNodeSelectorPluginConfig", "clusterDefaultNodeSelector");
    let tolerations = json!({"apiVersion": "podtolerationrestriction.admission.k8s.io/v1alpha1",
        "kind": "Configuration", "whitelst": [{"key": "a"}]});
    let quota = json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "ResourceQuotaConfiguration",
        "limitedResources": [{"resource": "pod", "matchContains": ["cpu"]}]});
    for (plugin, configuration, meant) in [
        ("PodSecurty", json!({}), Some("PodSecurity")),
        ("PodSecurityAdmission", json!({}), Some("PodSecurity")),
        ("podnodeselector", valid.clone(), Some("PodNodeSelector")),
        ("PodNodeSelector", selectors("podNodeSelectorPluginConfg", "a"), Some("podNodeSelectorPluginConfig")),
        (
            "PodNodeSelector",
            selectors("podNodeSelectorPluginConfig", "clusterDefaultNodeSelectors"),
            Some("clusterDefaultNodeSelector"),
        ),
        ("PodTolerationRestriction", tolerations, Some("whitelist")),
        ("ResourceQuota", quota, Some("pods")),
        ("PodNodeSelector", valid, None),
        ("PodSecurityPolicy", json!({}), None),
        ("EventRateLimits", json!({}), None),
    ] {
        let file = json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "AdmissionConfiguration",
            "plugins": [{"name": plugin, "configuration": configuration}]});
        let flag = file_flag(&server, "admission-control-config-file", &file);
        let enabled = "--enable-admission-plugins=PodNodeSelector,PodTolerationRestriction";
        let expected = meant.map(|meant| format!("did you mean \"{meant}\"?"));
        assert_verdict(&mut server, &[&flag, enabled], expected.as_deref());
    }
}

#[test]
fn misspelled_abac_key_stops_the_start() {
    let mut server = prepare();
    let policy = json!({"apiVersion": "abac.authorization.kubernetes.io/v1beta1", "kind": "Policy",
        "spec": {"user": "bob", "namespace": "*", "resource": "*", "readOnly": true}});
    let flag = file_flag(&server, "authorization-policy-file", &policy);
    assert_refused(&mut server, &["--authorization-mode=ABAC", &flag], "did you mean \"readonly\"?");
}
