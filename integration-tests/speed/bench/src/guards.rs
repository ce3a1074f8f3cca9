//! `bench cluster guards`: a pod's create under the policies, webhooks and audit log of a production cluster.

use std::{fs, time::Instant};

use anyhow::{Result, ensure};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use http::StatusCode;
use integration_tests::{Answer, Webhook};
use serde_json::{Value, json};
use tokio::task::spawn_blocking;

use crate::{
    client::{Client, Request, TIMEOUT},
    cluster::{Cluster, namespace_of},
    operation::{Cost, Operation},
    options::Options,
    report::{Report, figure, median, table},
    server::Target,
};

#[derive(Clone, Copy, PartialEq)]
enum Guard {
    Policies,
    Validating,
    Mutating,
    Audit,
    Quota,
    PodSecurity,
}

const ROWS: [(&str, &[Guard]); 5] = {
    use Guard::*;
    [
        ("None", &[]),
        ("Twelve policies", &[Policies]),
        ("Three validating webhooks", &[Validating]),
        ("Three mutating webhooks", &[Mutating]),
        (
            "All, with audit bodies, quota and Pod Security",
            &[Policies, Validating, Mutating, Audit, Quota, PodSecurity],
        ),
    ]
};
const ADMISSION: &str = "/apis/admissionregistration.k8s.io/v1";
const WEBHOOKS: usize = 3;
/// The workload's pods pass them all.
const POLICIES: [&str; 12] = [
    "'app' in object.metadata.labels",
    "!object.spec.?hostNetwork.orValue(false) && !object.spec.?hostPID.orValue(false)",
    "object.spec.?volumes.orValue([]).all(v, !has(v.hostPath))",
    "object.spec.containers.all(c, c.image.startsWith('registry.example.com/'))",
    "object.spec.containers.all(c, c.image.matches(':v[0-9]+([.][0-9]+)*$'))",
    "object.spec.containers.all(c, !c.?securityContext.?privileged.orValue(false))",
    "object.spec.containers.all(c, !('SYS_ADMIN' in c.?securityContext.?capabilities.?add.orValue([])))",
    "object.spec.containers.all(c, c.?ports.orValue([]).all(p, !has(p.hostPort) && p.containerPort != 22))",
    "object.spec.containers.all(c, c.?env.orValue([]).all(e, !e.name.lowerAscii().contains('password')))",
    "object.spec.containers.all(c, quantity(c.resources.requests.memory).isLessThan(quantity('8Gi')))",
    "object.spec.containers.all(c, has(c.livenessProbe) == has(c.readinessProbe))",
    "object.metadata.name != 'refused'",
];

pub(crate) async fn run(options: &Options, report: &Report) -> Result<()> {
    with_webhook(async |webhook| compare(options, report, webhook).await).await
}

/// Runs a measurement while the webhooks' server is up.
pub(crate) async fn with_webhook(measure: impl AsyncFnOnce(&Webhook) -> Result<()>) -> Result<()> {
    // It has a runtime of its own, which must be neither started nor dropped within this one.
    let webhook = spawn_blocking(|| Webhook::serve(&["127.0.0.1"], admit)).await?;
    let outcome = measure(&webhook).await;
    spawn_blocking(|| drop(webhook)).await?;
    outcome
}

async fn compare(options: &Options, report: &Report, webhook: &Webhook) -> Result<()> {
    let targets = options.targets(&["embedded", "etcd", "go"])?;
    let mut rows = Vec::new();
    for (title, guards) in ROWS {
        let mut costs = <[Vec<Cost>; 3]>::default();
        for _ in 0..options.rounds {
            for (target, costs) in targets.iter().zip(&mut costs) {
                let label = format!("{title}, {}", target.title);
                costs.extend(report.check(&label, measure(target.clone(), guards, webhook, options).await));
            }
        }
        let [embedded, on_etcd, go] = costs.map(|costs| median(costs.iter().map(|cost| cost.cpu_micros)));
        let ratio = go.zip(on_etcd).map(|(go, ours)| go / ours);
        rows.push(vec![title.to_owned(), figure(embedded), figure(on_etcd), figure(go), figure(ratio)]);
    }
    println!("CPU µs of the server for a pod's create, without etcd's: medians of {} rounds.\n", options.rounds);
    table(&["Guards", "Ours, embedded", "Ours on etcd", "Go", "Go / ours on etcd"], rows);
    Ok(())
}

async fn measure(mut target: Target, guards: &[Guard], webhook: &Webhook, options: &Options) -> Result<Cost> {
    let audit_policy = tempfile::NamedTempFile::new()?;
    if guards.contains(&Guard::Audit) {
        let policy = json!({"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "omitStages": ["RequestReceived"],
            "rules": [{"level": "RequestResponse"}]});
        fs::write(&audit_policy, policy.to_string())?;
        target.flags.push(format!("--audit-policy-file={}", audit_policy.path().display()));
        target.flags.push("--audit-log-path=audit.log".to_owned());
    }
    let mut cluster = Cluster::start(&target, 1, 1).await?;
    for guard in guards {
        let admin = &*cluster.admin;
        match guard {
            Guard::Policies => add_policies(admin).await?,
            Guard::Validating => add_webhooks(admin, "validating", webhook).await?,
            Guard::Mutating => add_webhooks(admin, "mutating", webhook).await?,
            Guard::Audit => ensure!(cluster.server.directory().join("audit.log").exists(), "there is no audit log"),
            Guard::Quota => add_quota(admin).await?,
            Guard::PodSecurity => {
                let level = json!({"metadata": {"labels": {"pod-security.kubernetes.io/enforce": "baseline"}}});
                admin.call(&Request::patch(namespace(), &level)).await?;
            }
        }
    }
    cluster.start_controller().await?;
    Operation::PodCreate.measure(&cluster, options.limit()).await
}

/// Creates the policies, and waits until the last is in force.
async fn add_policies(admin: &Client) -> Result<()> {
    for (number, expression) in POLICIES.into_iter().enumerate() {
        let name = format!("policy-{number}");
        let policy =
            json!({"matchConstraints": {"resourceRules": rules()}, "validations": [{"expression": expression}]});
        let binding = json!({"policyName": name, "validationActions": ["Deny"]});
        for (plural, spec) in [("validatingadmissionpolicies", policy), ("validatingadmissionpolicybindings", binding)]
        {
            let object = json!({"metadata": {"name": name}, "spec": spec});
            admin.call(&Request::create_json(format!("{ADMISSION}/{plural}"), &object)).await?;
        }
    }
    admin.eventually(&dry_run("refused", "1").expect(StatusCode::UNPROCESSABLE_ENTITY)).await.map(drop)
}

/// Registers webhooks, and waits until a create calls them.
pub(crate) async fn add_webhooks(admin: &Client, kind: &str, webhook: &Webhook) -> Result<()> {
    add_some_webhooks(admin, kind, WEBHOOKS, webhook).await
}

/// Like [`add_webhooks`], for this many.
pub(crate) async fn add_some_webhooks(admin: &Client, kind: &str, count: usize, webhook: &Webhook) -> Result<()> {
    let calls_of_create = async || {
        let before = webhook.calls();
        admin.call(&dry_run("allowed", "1")).await?;
        anyhow::Ok(webhook.calls() - before)
    };
    let expected = calls_of_create().await? + count;
    let entry = |number: usize| {
        let url = format!("https://127.0.0.1:{}/{kind}/{number}", webhook.port());
        json!({"name": format!("hook-{number}.example.com"), "rules": rules(), "sideEffects": "None",
            "admissionReviewVersions": ["v1"], "clientConfig": {"url": url, "caBundle": webhook.bundle()}})
    };
    let object = json!({"metadata": {"name": "guards"}, "webhooks": (0..count).map(entry).collect::<Value>()});
    admin.call(&Request::create_json(format!("{ADMISSION}/{kind}webhookconfigurations"), &object)).await?;
    let deadline = Instant::now() + TIMEOUT;
    while calls_of_create().await? != expected {
        ensure!(Instant::now() < deadline, "the {kind} webhooks are not called");
    }
    Ok(())
}

/// Creates a quota with the status that its controller would write, and waits until it is in force.
async fn add_quota(admin: &Client) -> Result<()> {
    let (quotas, hard) = (format!("{}/resourcequotas", namespace()), json!({"pods": "1M", "requests.cpu": "1M"}));
    admin.call(&Request::create_json(&quotas, &json!({"metadata": {"name": "team"}, "spec": {"hard": hard}}))).await?;
    let status = json!({"status": {"hard": hard, "used": {"pods": "0", "requests.cpu": "0"}}});
    admin.call(&Request::patch(format!("{quotas}/team/status"), &status)).await?;
    admin.eventually(&dry_run("large", "2M").expect(StatusCode::FORBIDDEN)).await.map(drop)
}

/// Allows a pod. Each mutating webhook adds a label of its own.
fn admit(path: &str, review: Value) -> Answer {
    let mut response = json!({"uid": review["request"]["uid"], "allowed": true});
    if let Some(number) = path.strip_prefix("/mutating/") {
        let patch = json!([{"op": "add", "path": format!("/metadata/labels/hook-{number}"), "value": "seen"}]);
        response["patch"] = STANDARD.encode(patch.to_string()).into();
        response["patchType"] = "JSONPatch".into();
    }
    Answer::Json(json!({"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "response": response}))
}

fn dry_run(name: &str, cpu: &str) -> Request {
    let pod = json!({"metadata": {"name": name, "labels": {"app": "web"}}, "spec": {"containers": [{"name": "web",
        "image": "registry.example.com/web:v1", "resources": {"requests": {"cpu": cpu, "memory": "1Gi"}}}]}});
    Request::create_json(format!("{}/pods?dryRun=All", namespace()), &pod)
}

fn namespace() -> String {
    format!("/api/v1/namespaces/{}", namespace_of(0))
}

fn rules() -> Value {
    json!([{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["pods"]}])
}
