//! The hand-written rules that Kubernetes 1.37 and 1.38 change in apps, batch, certificates and the smaller groups.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use integration_tests::{Server, send};
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};
use serde_json::{Value, json};

const DEPLOYMENTS: &str = "/apis/apps/v1/namespaces/default/deployments";
const REPLICA_SETS: &str = "/apis/apps/v1/namespaces/default/replicasets";
const JOBS: &str = "/apis/batch/v1/namespaces/default/jobs";
const WORKLOAD: &str = "scheduling.k8s.io/workload-name";

/// A server of one release.
struct Release {
    server: Server,
    minor: u32,
}

impl Release {
    fn start(minor: u32, flags: &[&str]) -> Self {
        let mut server = Server::prepare();
        let version = format!("--emulated-version=1.{minor}");
        server.set_arguments(&[&[version.as_str()][..], flags].concat());
        server.run();
        Release { server, minor }
    }

    /// Sends a request, and compares its causes with those of the releases before `since`, or from it on.
    fn check(&self, request: (&str, &str, Value), since: u32, before: &[&str], after: &[&str]) {
        let (method, path, body) = request;
        let reply = self.server.request(method, &format!("{path}?dryRun=All"), Some(&body));
        let causes = reply.json()["details"]["causes"].as_array().cloned().unwrap_or_default();
        let text = |cause: &Value, member: &str| cause[member].as_str().unwrap_or_default().to_owned();
        let found: Vec<String> =
            causes.iter().map(|cause| format!("{}: {}", text(cause, "field"), text(cause, "message"))).collect();

        let expected = if self.minor < since { before } else { after };
        assert_eq!(found, expected, "1.{} {method} {path} {body}: {}", self.minor, reply.text());
        assert_eq!(reply.status < 300, expected.is_empty(), "1.{} {path}: {}", self.minor, reply.text());
    }
}

fn named(mut object: Value) -> Value {
    object["metadata"]["name"] = json!("a");
    object
}

fn template(restart_policy: &str) -> Value {
    let pod = json!({"restartPolicy": restart_policy, "containers": [{"name": "c", "image": "i"}]});
    json!({"metadata": {"labels": {"app": "a"}}, "spec": pod})
}

fn stub_request() -> rcgen::CertificateSigningRequest {
    CertificateParams::default().serialize_request(&KeyPair::generate().expect("a key")).expect("a request")
}

#[test]
fn delegation_annotations_come_together_and_stay() {
    let missing = "annotations[scheduling.k8s.io/group-template-name]: Required value: must be set to a non-empty value \
                   when scheduling.k8s.io/workload-name or scheduling.k8s.io/group-template-name is set";
    let immutable = r#"metadata.annotations[scheduling.k8s.io/workload-name]: Invalid value: "w": field is immutable"#;
    let replicated = json!({"selector": {"matchLabels": {"app": "a"}}, "template": template("Always")});
    let job = json!({"template": template("Never")});
    let metadata = json!({"annotations": {WORKLOAD: "w"}});
    for minor in [37, 38] {
        let release = Release::start(minor, &[]);
        for (path, spec) in [(DEPLOYMENTS, &replicated), (REPLICA_SETS, &replicated), (JOBS, &job)] {
            let half = named(json!({"metadata": metadata, "spec": spec}));
            release.check(("POST", path, half), 38, &[], &[&format!("metadata.{missing}")]);
            release.server.made(path, named(json!({"spec": spec})));
            for path in [format!("{path}/a"), format!("{path}/a/status")] {
                release.check(("PATCH", &path, json!({"metadata": metadata})), 38, &[], &[immutable]);
            }
        }

        let cron_job =
            named(json!({"spec": {"schedule": "@daily", "jobTemplate": {"metadata": metadata, "spec": job}}}));
        let request = ("POST", "/apis/batch/v1/namespaces/default/cronjobs", cron_job);
        release.check(request, 38, &[], &[&format!("spec.jobTemplate.metadata.{missing}")]);
    }
}

#[test]
fn stable_declared_rules_are_reported_once() {
    let slices = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices";
    let bindings = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicybindings";
    let classes = "/apis/storage.k8s.io/v1/storageclasses";
    let runtimes = "/apis/node.k8s.io/v1/runtimeclasses";
    let cron_job = json!({"spec": {"jobTemplate": {"spec": {"template": template("Never")}}}});
    let release = Release::start(38, &[]);
    for (path, object, field) in [
        (slices, json!({}), "addressType"),
        (slices, json!({"addressType": "IPv4", "endpoints": [{}]}), "endpoints[0].addresses"),
        (bindings, json!({"spec": {"policyName": "p"}}), "spec.validationActions"),
        (bindings, json!({"spec": {"validationActions": ["Deny"]}}), "spec.policyName"),
        (
            "/apis/rbac.authorization.k8s.io/v1/clusterroles",
            json!({"rules": [{"nonResourceURLs": ["/"]}]}),
            "rules[0].verbs",
        ),
        ("/apis/batch/v1/namespaces/default/cronjobs", cron_job, "spec.schedule"),
        (classes, json!({}), "provisioner"),
        (runtimes, json!({}), "handler"),
    ] {
        release.check(("POST", path, named(object)), 38, &[], &[&format!("{field}: Required value")]);
    }

    for (path, field, old, new) in
        [(slices, "addressType", "IPv4", "IPv6"), (classes, "provisioner", "a", "b"), (runtimes, "handler", "a", "b")]
    {
        release.server.made(path, named(json!({field: old})));
        let path = format!("{path}/a");
        let request = ("PATCH", path.as_str(), json!({field: new}));
        release.check(request, 38, &[], &[&format!("{field}: Invalid value: null: field is immutable")]);
    }
}

#[test]
fn storage_and_review_errors_follow_the_release() {
    let drivers = "/apis/storage.k8s.io/v1/csidrivers";
    let nodes = "/apis/storage.k8s.io/v1/csinodes";
    for minor in [37, 38] {
        let release = Release::start(minor, &["--feature-gates=CSIVolumeHealth=true"]);
        release.server.made(drivers, named(json!({"spec": {}})));
        release.check(
            ("PATCH", &format!("{drivers}/a"), json!({"spec": {"attachRequired": false}})),
            38,
            &["spec.attachedRequired: Invalid value: false: field is immutable"],
            &["spec.attachRequired: Invalid value: false: field is immutable"],
        );

        release.server.made(nodes, named(json!({"spec": {"drivers": []}})));
        let health = json!([{"name": "a", "healthConditions": [{"status": "StorageHealthy", "reason": "Well"}]}]);
        release.check(
            ("PATCH", &format!("{nodes}/a/status"), json!({"status": {"storageHealth": health}})),
            38,
            &["status.storageHealth[0].healthConditions[0].status: Unsupported value: \"StorageHealthy\": supported \
               values: \"StorageDegraded\", \"StorageUnreachable\""],
            &[],
        );

        let reviews = "/apis/authorization.k8s.io/v1/namespaces/default/localsubjectaccessreviews";
        release.check(
            ("POST", reviews, json!({"spec": {"user": "u", "nonResourceAttributes": {"path": "/"}}})),
            38,
            &[r#"spec.nonResourceAttributes: Invalid value: {"Path":"/","Verb":""}: disallowed on this kind of request"#],
            &[r#"spec.nonResourceAttributes: Invalid value: {"path":"/"}: disallowed on this kind of request"#],
        );

        let capacities = "/apis/storage.k8s.io/v1/namespaces/default/csistoragecapacities";
        let refusal = release.server.request("POST", capacities, Some(&named(json!({})))).json();
        let reason = if minor < 38 { "FieldValueInvalid" } else { "FieldValueRequired" };
        assert_eq!(refusal["details"]["causes"][0]["reason"], reason, "{refusal}");
    }
}

#[test]
fn basic_policy_refuses_only_a_lone_all_mode() {
    let release = Release::start(38, &["--feature-gates=GenericWorkload=true,WorkloadWithJob=true"]);
    for (mode, is_unsupported) in [(json!({"all": {}}), true), (json!({"all": {}, "single": {}}), false)] {
        let job = named(json!({"spec": {"scheduling": {"disruptionMode": mode}, "template": template("Never")}}));
        let reply = release.server.request("POST", JOBS, Some(&job));
        let found = (reply.status, reply.text().contains("is not supported with the Basic"));
        assert_eq!(found, (422, is_unsupported), "{}", reply.text());
    }
}

#[test]
fn job_updates_and_port_ranges_follow_the_release() {
    for minor in [36, 37] {
        let release = Release::start(minor, &[]);
        release.server.made(JOBS, named(json!({"spec": {"suspend": true, "template": template("Never")}})));
        let unlabelled = json!({"spec": {"template": {"metadata": {"labels": {"job-name": null}}}}});
        let required = "spec.template.metadata.labels[job-name]: Required value: must be 'a'";
        release.check(("PATCH", &format!("{JOBS}/a"), unlabelled), 37, &[required], &[]);

        let prefixed = json!({"metadata": {"generateName": "A"}});
        let reply = release.server.request("PATCH", &format!("{JOBS}/a?dryRun=All"), Some(&prefixed));
        assert_eq!(reply.status, if minor == 36 { 422 } else { 200 }, "1.{minor}: {}", reply.text());

        let policy = named(json!({"spec": {"ingress": [{"ports": [{"port": 80, "endPort": 70}]}]}}));
        release.check(
            ("POST", "/apis/networking.k8s.io/v1/namespaces/default/networkpolicies", policy),
            37,
            &["spec.ingress[0].ports[0].endPort: Invalid value: 80: must be greater than or equal to `port`"],
            &["spec.ingress[0].ports[0].endPort: Invalid value: 70: must be greater than or equal to `port`"],
        );
    }
}

#[test]
fn attestations_need_a_webhook_configuration() {
    let release = Release::start(37, &[]);
    release.server.made("/api/v1/namespaces/default/serviceaccounts", named(json!({})));
    let tokens = "/api/v1/namespaces/default/serviceaccounts/a/token";
    let webhook = json!({"apiVersion": "admissionregistration.k8s.io/v1", "kind": "MutatingWebhookConfiguration"});
    let bound =
        |attestations: Value| json!({"audiences": ["a"], "boundObjectRef": webhook, "attestations": attestations});
    for (spec, code, error) in [
        (json!({"attestations": {"a": ["b"]}}), 422, "may only be specified with a webhook bound object reference"),
        (bound(json!({})), 422, "require exactly one admissionReviewAPIGroups attestation"),
        (bound(json!({"a": ["b"]})), 422, "spec.attestations[a]: Unsupported value"),
        (bound(json!({"admissionReviewAPIGroups": ["a", "b"]})), 422, "must specify a single value"),
        (bound(json!({"admissionReviewAPIGroups": [""]})), 422, "may not be an empty string"),
        (bound(json!({"admissionReviewAPIGroups": ["A"]})), 422, "must specify a valid API Group"),
        (bound(json!({"admissionReviewAPIGroups": ["*"]})), 400, "APIServerWebhookAuthenticationToken is disabled"),
    ] {
        let reply = release.server.request("POST", tokens, Some(&json!({"spec": spec})));
        assert!(reply.status == code && reply.text().contains(error), "{spec}: {}", reply.text());
    }
}

#[test]
fn trust_bundles_count_generations() {
    let authority = || {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let certificate = params.self_signed(&KeyPair::generate().expect("a key")).expect("a certificate");
        json!({"spec": {"trustBundle": certificate.pem()}})
    };
    let bundles = "/apis/certificates.k8s.io/v1/clustertrustbundles";
    for (minor, expected) in [(37, [None, None, None]), (38, [Some(1), Some(1), Some(2)])] {
        let Release { server, .. } = Release::start(minor, &[]);
        let patch = |patch: Value| server.request("PATCH", &format!("{bundles}/a"), Some(&patch)).json();
        let states = [
            server.made(bundles, named(authority())),
            patch(json!({"metadata": {"labels": {"a": "b"}}})),
            patch(authority()),
        ];
        assert_eq!(states.map(|bundle| bundle["metadata"]["generation"].as_i64()), expected, "1.{minor}");
    }
}

#[test]
fn pod_certificate_requests_follow_the_release() {
    let requests = "/apis/certificates.k8s.io/v1beta1/namespaces/default/podcertificaterequests";
    let mut spec = json!({"signerName": "a.test/b", "stubPKCS10Request": STANDARD.encode(stub_request().der())});
    for member in ["podName", "podUID", "serviceAccountName", "serviceAccountUID", "nodeName", "nodeUID"] {
        spec[member] = json!("a");
    }
    for (minor, generation, field) in
        [(37, None, "status.conditions.[0].type"), (38, Some(1), "status.conditions[0].type")]
    {
        let release = Release::start(minor, &["--runtime-config=certificates.k8s.io/v1beta1=true"]);
        let created = release.server.made(requests, named(json!({"spec": spec})));
        assert_eq!(created["metadata"]["generation"].as_i64(), generation);
        let path = format!("{requests}/a");
        release.check(("PATCH", &path, json!({"spec": {"pkixPublicKey": ""}})), 37, &[], &[]);

        let status = |kind: &str| {
            let time = "2026-01-01T00:00:00Z";
            json!({"conditions": [{"type": kind, "status": "True", "reason": "R", "lastTransitionTime": time}]})
        };
        let refusal =
            release.server.request("PATCH", &format!("{path}/status"), Some(&json!({"status": status("Other")})));
        assert_eq!(refusal.json()["details"]["causes"][0]["field"], field, "{}", refusal.text());

        let applied = json!({"apiVersion": "certificates.k8s.io/v1beta1", "kind": "PodCertificateRequest",
            "metadata": {"name": "a", "labels": {"a": "b"}}, "status": status("Denied")});
        let target = format!("{path}/status?fieldManager=signer");
        let reply = send(
            release.server.port(),
            "PATCH",
            &target,
            "application/apply-patch+yaml",
            applied.to_string().as_bytes(),
        )
        .expect("an answer");
        assert!(reply.status == 200 && !reply.text().contains("f:labels"), "{}", reply.text());
    }
}

#[test]
fn approval_and_denial_exclude_each_other_by_declaration() {
    let requests = "/apis/certificates.k8s.io/v1/certificatesigningrequests";
    let release = Release::start(38, &[]);
    let pem = STANDARD.encode(stub_request().pem().expect("PEM"));
    let spec = json!({"signerName": "a.test/b", "usages": ["client auth"], "request": pem});
    release.server.made(requests, named(json!({"spec": spec})));

    let both = json!([{"type": "Approved", "status": "True"}, {"type": "Denied", "status": "True"}]);
    let approval = format!("{requests}/a/approval");
    let refusal = release.server.request("PATCH", &approval, Some(&json!({"status": {"conditions": both}})));
    assert_eq!(refusal.json()["details"]["causes"].as_array().map(Vec::len), Some(1), "{}", refusal.text());
    assert!(refusal.text().contains("must specify at most one of"), "{}", refusal.text());
}

#[test]
fn changed_failure_policy_is_shown_with_its_names() {
    let rule = json!({"action": "Ignore", "onPodConditions": [{"type": "A", "status": "True"}]});
    let patch = json!({"spec": {"podFailurePolicy": {"rules": [rule]}}});
    let members = r#""Action":"Ignore","OnExitCodes":null,"OnPodConditions":[{"Type":"A","Status":"True"}]"#;
    let error = |name: &str| {
        format!(r#"spec.podFailurePolicy: Invalid value: {{"Rules":[{{{members}{name}}}]}}: field is immutable"#)
    };
    for minor in [37, 38] {
        let release = Release::start(minor, &[]);
        let spec = json!({"template": template("Never"), "podReplacementPolicy": "Failed"});
        release.server.made(JOBS, named(json!({"spec": spec})));
        release.check(("PATCH", &format!("{JOBS}/a"), patch.clone()), 38, &[&error("")], &[&error(r#","Name":null"#)]);
    }
}

#[test]
fn claim_template_keeps_its_gated_status() {
    let sets = "/apis/apps/v1/namespaces/default/statefulsets";
    let claim = json!({
        "metadata": {"name": "data"},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}},
        "status": {"healthStatus": {"lastTransitionTime": "2020-01-01T00:00:00Z"}},
    });
    let selector = json!({"matchLabels": {"app": "a"}});
    let spec = json!({"selector": selector, "template": template("Always"), "volumeClaimTemplates": [claim]});

    let created = Release::start(38, &[]).server.made(sets, named(json!({"spec": spec})));
    assert_eq!(created["spec"]["volumeClaimTemplates"][0]["status"]["healthStatus"], claim["status"]["healthStatus"]);
}
