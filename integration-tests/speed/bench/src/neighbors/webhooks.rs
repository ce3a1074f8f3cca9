//! Admission webhooks that are slow, or cannot be found. They judge the creation of Secrets.

use std::{
    net::UdpSocket,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use futures_util::{Stream, StreamExt as _, future::join_all, stream};
use http::{Response, StatusCode, header::CONTENT_TYPE};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use serde_json::{Value, json};
use tokio::{
    sync::Semaphore,
    time::{sleep, sleep_until, timeout},
};

use super::{
    NAMESPACE, Outcome, Scene, noise,
    peer::{NEEDS_NAMESPACE, PORT, Peers, address},
};
use crate::{
    client::{Request, TIMEOUT},
    objects::{custom, encode},
    report::figure,
};

/// The timeout of a call, in seconds.
const CALL: u64 = 2;
/// A replica works on one call at a time, for this long.
const WORK: Duration = Duration::from_millis(200);
/// Failures have ended if there is none for this long.
const STEADY: Duration = Duration::from_secs(3 * CALL);
/// They must end within this time.
const OUTAGE: Duration = Duration::from_secs(30);
/// How long work may take that has nothing to do with the webhook.
const UNRELATED: Duration = Duration::from_secs(5);
const NAME_SERVERS: [u8; 3] = [51, 52, 53];

/// Four replicas at half their capacity all stall for a moment.
pub(super) async fn stall(scene: &Scene) -> Result<Outcome> {
    let is_stalled = Arc::new(AtomicBool::new(false));
    let _replicas = deploy(scene, 4, Duration::ZERO, &is_stalled, CALL).await?;
    scene.admin.eventually(&create_secret(0)?.expect(StatusCode::FORBIDDEN)).await?;
    let stall = async {
        sleep(Duration::from_secs(1)).await;
        is_stalled.store(true, Relaxed);
        sleep(Duration::from_secs(CALL)).await;
        is_stalled.store(false, Relaxed);
    };
    tokio::join!(write_until_steady(scene, WORK / 2), stall).0
}

/// The only replica takes longer for a handshake than a call may take.
pub(super) async fn slow_handshake(scene: &Scene) -> Result<Outcome> {
    let _replica = deploy(scene, 1, Duration::from_secs(CALL) * 5 / 4, &Arc::default(), CALL).await?;
    write_until_steady(scene, 2 * WORK).await
}

/// Returns a command that runs its arguments with the name servers of [`silent_dns`].
pub(super) fn with_own_name_servers() -> [String; 6] {
    let servers = NAME_SERVERS.map(address).join(" ");
    let script = format!(
        r#"printf 'nameserver %s\n' {servers} > resolv.conf && mount --bind resolv.conf /etc/resolv.conf && exec "$@""#
    );
    ["unshare", "--mount", "sh", "-c", &script, "-"].map(str::to_owned)
}

/// Writes call four optional webhooks, whose name servers do not answer. Meanwhile a new CRD must be served.
pub(super) async fn silent_dns(scene: &Scene, time: Duration) -> Result<Outcome> {
    let bind = |number| UdpSocket::bind((address(number), 53)).context(NEEDS_NAMESPACE);
    let servers = NAME_SERVERS.into_iter().map(bind).collect::<Result<Vec<_>>>()?;
    register(scene, 4, &json!({"url": "https://hook.bench.test/"}), "Ignore", CALL).await?;
    let request = create_secret(0)?;
    let install = async {
        scene.create(custom::DEFINITIONS, &custom::definition("bench.test", "Widget")).await?;
        scene.admin.eventually(&Request::get("/apis/bench.test/v1/widgets")).await
    };
    let load = writes(scene, &request, Duration::from_millis(50)).count();
    let mut outcome = unrelated("A new CRD", load, time, install).await?;
    let is_asked = |server: &UdpSocket| server.set_nonblocking(true).is_ok() && server.recv(&mut [0; 512]).is_ok();
    ensure!(servers.iter().any(is_asked), "no name server was asked");
    outcome.summary += &format!(", with {} threads", scene.server.process.count("task")?);
    Ok(outcome)
}

/// Large writes wait for the few seats of their level, which a hung webhook holds. A Lease shares their connection.
pub(super) async fn queued_uploads(scene: &Scene) -> Result<Outcome> {
    const FLOW_CONTROL: &str = "/apis/flowcontrol.apiserver.k8s.io/v1";
    let level = json!({"metadata": {"name": "bulk"}, "spec": {"type": "Limited", "limited": {
        "nominalConcurrencyShares": 1, "borrowingLimitPercent": 0,
        "limitResponse": {"type": "Queue", "queuing": {}}}}});
    scene.create(&format!("{FLOW_CONTROL}/prioritylevelconfigurations"), &level).await?;
    let rule = json!({"subjects": [{"kind": "User", "user": {"name": "party"}}],
        "resourceRules": [{"verbs": ["create"], "apiGroups": [""], "resources": ["secrets"], "namespaces": ["*"]}]});
    let schema = json!({"metadata": {"name": "bulk"},
        "spec": {"priorityLevelConfiguration": {"name": "bulk"}, "rules": [rule]}});
    scene.create(&format!("{FLOW_CONTROL}/flowschemas"), &schema).await?;
    let is_stalled = Arc::new(AtomicBool::new(false));
    let _replica = deploy(scene, 1, Duration::ZERO, &is_stalled, 30).await?;
    scene.admin.eventually(&create_secret(0)?.expect(StatusCode::FORBIDDEN)).await?;
    is_stalled.store(true, Relaxed);

    let (party, upload) = (scene.tenant("party")?, create_secret(330_000)?);
    let lease = encode(&json!({"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": {"name": "a"}}))?;
    let lease = Request::create("/apis/coordination.k8s.io/v1/namespaces/default/leases", lease);
    let uploads = join_all((0..30).map(|_| party.call(&upload)));
    unrelated("A Lease", uploads, Duration::from_secs(2), party.call(&lease)).await
}

/// Times `work`, which starts once `load` has run for a while.
async fn unrelated(
    what: &str,
    load: impl Future,
    after: Duration,
    work: impl Future<Output = Result<Bytes>>,
) -> Result<Outcome> {
    let timed = async {
        sleep(after).await;
        let start = Instant::now();
        let Ok(result) = timeout(UNRELATED, work).await else {
            return Ok(Outcome { summary: format!("{what} took over {} s", UNRELATED.as_secs()), is_good: false });
        };
        let summary = format!("{what} took {} ms", figure(start.elapsed().as_secs_f64() * 1e3));
        result.map(|_| Outcome { summary, is_good: true })
    };
    tokio::select! {
        outcome = timed => outcome,
        _ = load => anyhow::bail!("the load ended too early"),
    }
}

/// Writes at a steady rate until the webhook judges every write again.
async fn write_until_steady(scene: &Scene, gap: Duration) -> Result<Outcome> {
    let request = create_secret(0)?.expect(StatusCode::FORBIDDEN);
    let mut results = pin!(writes(scene, &request, gap));
    let start = Instant::now();
    let (mut failures, mut last) = (0, Duration::ZERO);
    while start.elapsed() < last + STEADY && last < OUTAGE {
        if results.next().await == Some(false) {
            failures += 1;
            last = start.elapsed();
        }
    }
    let summary = format!("{failures} writes failed, the last after {} s", figure(last.as_secs_f64()));
    Ok(Outcome { summary, is_good: failures > 0 && last < OUTAGE })
}

/// Sends a request after every `gap`, outside flow control. Yields whether each got its status.
fn writes(scene: &Scene, request: &Request, gap: Duration) -> impl Stream<Item = bool> {
    let start = tokio::time::Instant::now();
    let write = move |i: u32| async move {
        sleep_until(start + gap * i).await;
        scene.admin.call(request).await.is_ok()
    };
    // Other requests need some of the connection's hundred streams.
    stream::iter(0..).map(write).buffer_unordered(90)
}

fn create_secret(size: usize) -> Result<Request> {
    let secret =
        json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "a"}, "data": {"a": noise(0, size)}});
    Ok(Request::create(format!("{NAMESPACE}/secrets?dryRun=All"), encode(&secret)?))
}

/// Starts and registers a webhook that refuses everything, so that a 403 proves a call.
async fn deploy(
    scene: &Scene,
    replicas: usize,
    handshake: Duration,
    is_stalled: &Arc<AtomicBool>,
    timeout_seconds: u64,
) -> Result<Peers> {
    let mut peers = Peers::new("http/1.1", handshake)?;
    for _ in 0..replicas {
        let (worker, is_stalled) = (Arc::new(Semaphore::new(1)), is_stalled.clone());
        peers.add(move |request| refuse(request, worker.clone(), is_stalled.load(Relaxed))).await?;
    }
    let service = json!({"metadata": {"name": "hook"}, "spec": {"ports": [{"port": 443}]}});
    scene.admin.eventually(&Request::create_json(format!("{NAMESPACE}/services"), &service)).await?;
    let endpoints: Value = peers.addresses.iter().map(|address| json!({"addresses": [address]})).collect();
    let slice = json!({"metadata": {"name": "hook", "labels": {"kubernetes.io/service-name": "hook"}},
        "addressType": "IPv4", "ports": [{"name": "", "port": PORT}], "endpoints": endpoints});
    scene.create("/apis/discovery.k8s.io/v1/namespaces/default/endpointslices", &slice).await?;
    let client = json!({"service": {"namespace": "default", "name": "hook"},
        "caBundle": STANDARD.encode(peers.authority.pem())});
    register(scene, 1, &client, "Fail", timeout_seconds).await?;
    Ok(peers)
}

async fn register(scene: &Scene, count: usize, client: &Value, policy: &str, timeout_seconds: u64) -> Result<()> {
    let webhook = |number: usize| {
        json!({"name": format!("hook-{number}.bench.test"), "admissionReviewVersions": ["v1"], "sideEffects": "None",
            "clientConfig": client, "failurePolicy": policy, "timeoutSeconds": timeout_seconds,
            "rules": [{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["secrets"]}]})
    };
    let object = json!({"metadata": {"name": "hook"}, "webhooks": (0..count).map(webhook).collect::<Value>()});
    scene.create("/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations", &object).await
}

async fn refuse(
    request: http::Request<Incoming>,
    worker: Arc<Semaphore>,
    is_stalled: bool,
) -> Result<Response<Full<Bytes>>> {
    let review: Value = serde_json::from_slice(&request.into_body().collect().await?.to_bytes())?;
    if is_stalled {
        sleep(TIMEOUT).await;
    }
    let _worker = worker.acquire().await?;
    sleep(WORK).await;
    let answer = json!({"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview",
        "response": {"uid": review["request"]["uid"], "allowed": false, "status": {"code": 403}}});
    Ok(Response::builder().header(CONTENT_TYPE, "application/json").body(answer.to_string().into())?)
}
