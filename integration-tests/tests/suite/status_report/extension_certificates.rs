//! The expiry of the certificates of webhooks and aggregated servers.

use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::{Duration, SystemTime},
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use integration_tests::{Answer, Server, Webhook};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use rustls::{
    ServerConfig,
    crypto::aws_lc_rs::default_provider,
    pki_types::PrivateKeyDer,
    server::{ClientHello, ResolvesServerCert},
    sign::CertifiedKey,
};
use serde_json::{Value, json};

use super::{CRDS, HOOKS, MAPS, change, definition, report, started};
use crate::kube_rs;

const API_SERVICES: &str = "/apis/apiregistration.k8s.io/v1/apiservices";

/// A certificate's age and its remaining time, in days.
type Days = (u32, u32);
const FRESH: Days = (1, 300);

fn params(name: &str, (age, left): Days) -> CertificateParams {
    const DAY: Duration = Duration::from_secs(86_400);
    let mut params = CertificateParams::new(["127.0.0.1", "hook.default.svc"].map(String::from)).expect("names");
    params.distinguished_name.push(DnType::CommonName, name);
    params.not_before = (SystemTime::now() - DAY * age).into();
    params.not_after = (SystemTime::now() + DAY * left + DAY / 2).into();
    if name != "leaf" {
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    }
    params
}

fn key() -> KeyPair {
    KeyPair::generate().expect("a key")
}

/// The chains that are presented in turn, as by replicas behind one address, and the number of handshakes.
#[derive(Debug, Default)]
struct Replicas(Mutex<Vec<Arc<CertifiedKey>>>, AtomicUsize);

impl ResolvesServerCert for Replicas {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let mut chains = self.0.lock().expect("not poisoned");
        self.1.fetch_add(1, Relaxed);
        chains.rotate_left(1);
        chains.last().cloned()
    }
}

/// A server that keeps its connections and its TLS sessions when its certificate changes.
struct Extension {
    root: CertifiedIssuer<'static, KeyPair>,
    replicas: Arc<Replicas>,
    webhook: Webhook,
}

impl Extension {
    fn start([leaf, intermediate, root]: [Days; 3]) -> Self {
        let root = CertifiedIssuer::self_signed(params("root", root), key()).expect("a CA");
        let replicas = Arc::new(Replicas::default());
        let tls = ServerConfig::builder_with_provider(Arc::new(default_provider()))
            .with_safe_default_protocol_versions()
            .expect("the provider has suites")
            .with_no_client_auth()
            .with_cert_resolver(replicas.clone());
        let webhook = Webhook::with((root.pem(), tls), |_, review| match review["kind"].as_str() {
            Some("AdmissionReview") => Answer::Json(kube_rs::allow(&review)),
            _ => Answer::Json(json!({})),
        });
        let extension = Extension { root, replicas, webhook };
        extension.present(&[leaf], intermediate);
        extension
    }

    fn present(&self, leaves: &[Days], intermediate: Days) {
        let leaves: Vec<_> = leaves.iter().map(|days| params("leaf", *days)).collect();
        self.present_from(params(x509::SERVICE_CA_NAME, intermediate), &leaves);
    }

    fn present_from(&self, issuer: CertificateParams, leaves: &[CertificateParams]) {
        let issuer = CertifiedIssuer::signed_by(issuer, key(), &self.root).expect("a CA");
        let chains = leaves.iter().map(|leaf| {
            let key = key();
            let leaf = leaf.signed_by(&key, &issuer).expect("a certificate");
            let key = PrivateKeyDer::Pkcs8(key.serialize_der().into());
            let chain = vec![leaf.der().clone(), issuer.der().clone()];
            Arc::new(CertifiedKey::from_der(chain, key, &default_provider()).expect("a pair"))
        });
        *self.replicas.0.lock().expect("not poisoned") = chains.collect();
    }

    fn handshakes(&self) -> usize {
        self.replicas.1.load(Relaxed)
    }

    /// Waits until a whole check has run. One that is refused makes one handshake.
    fn await_refusal(&self, server: &Server) {
        for _ in 0..2 {
            let before = self.handshakes();
            server.in_the_end("a check", || self.handshakes() > before);
        }
    }

    fn host(&self) -> String {
        format!("127.0.0.1:{}", self.webhook.port())
    }

    fn client_config(&self) -> Value {
        json!({"url": format!("https://{}/", self.host()), "caBundle": self.webhook.bundle()})
    }

    /// Registers it as an admission webhook, and has it called.
    fn admit(&self, server: &Server, config: &Value) {
        let hook = json!({"name": "a.example.com", "admissionReviewVersions": ["v1"], "sideEffects": "None",
            "clientConfig": config, "rules": [
                {"operations": ["CREATE"], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["configmaps"]}]});
        server.made(HOOKS, json!({"metadata": {"name": "hook"}, "webhooks": [hook]}));
        server.in_the_end("a call", || {
            server.made(MAPS, json!({"metadata": {"generateName": "a"}}));
            self.webhook.calls() > 0
        });
    }
}

/// Returns the days that `status` gives a host's certificate, and whether it warns.
fn verdict(server: &Server, host: &str) -> Option<(i64, bool)> {
    let report = report(server);
    let found = report["certificates"].as_array()?.iter().find(|it| it["name"] == host)?;
    let is_warning = |it: &Value| it["kind"] == "ExtensionCertificate" && it["subject"] == host;
    Some((found["secondsLeft"].as_i64()? / 86_400, report["problems"].as_array()?.iter().any(is_warning)))
}

fn delete_with_series(server: &Server, path: &str) {
    let has_series = || server.request("GET", "/metrics", None).text().contains("apiserver_outbound_certificate_");
    assert!(has_series());
    change(server, "DELETE", path, None);
    server.in_the_end("no series", || {
        // An admission webhook is released by the next write, which would otherwise be that of the server's Lease.
        server.made(MAPS, json!({"metadata": {"generateName": "a"}}));
        !has_series()
    });
}

#[test]
fn first_expiry_in_chain_counts() {
    let server = Server::start();
    for (chain, expected) in [
        ([(300, 13), FRESH, FRESH], (13, true)),
        ([(300, 14), FRESH, FRESH], (14, false)),
        ([FRESH, (300, 5), FRESH], (5, true)),
        ([FRESH, FRESH, (300, 6)], (6, true)),
        ([(4, 2), FRESH, FRESH], (2, false)),
        ([(6, 0), FRESH, FRESH], (0, true)),
    ] {
        let extension = Extension::start(chain);
        extension.admit(&server, &extension.client_config());
        assert_eq!(verdict(&server, &extension.host()), Some(expected), "{chain:?}");
        delete_with_series(&server, &format!("{HOOKS}/hook"));
    }
}

#[test]
fn self_renewing_certificate_fails_only_when_overdue() {
    const HOUR: Duration = Duration::from_secs(3600);
    let server = Server::start();
    for (issuer, days, left, is_overdue) in [
        ("Linkerd", 1, HOUR, false),
        ("Knative", 7, HOUR * 24, false),
        ("CloudNativePG", 90, HOUR * 24 * 7, false),
        ("OLM", 730, HOUR * 24, false),
        ("Linkerd", 1, HOUR / 3, true),
        ("OLM", 730, HOUR * 11, true),
    ] {
        let mut leaf = params("leaf", FRESH);
        leaf.not_after = (SystemTime::now() + left).into();
        leaf.not_before = leaf.not_after - HOUR * 24 * days;
        let extension = Extension::start([FRESH; 3]);
        extension.present_from(params(issuer, FRESH), &[leaf]);
        extension.admit(&server, &extension.client_config());
        assert_eq!(verdict(&server, &extension.host()).expect("a verdict").1, is_overdue, "{issuer} {left:?}");
        assert_eq!(report(&server)["certificates"][0]["awaitsRenewal"], !is_overdue, "{issuer} {left:?}");
        delete_with_series(&server, &format!("{HOOKS}/hook"));
    }
}

#[test]
fn warning_outlasts_an_edit() {
    let server = Server::start();
    let extension = Extension::start([(300, 3), FRESH, FRESH]);
    extension.admit(&server, &extension.client_config());
    let path = format!("{HOOKS}/hook");
    let mut edited = server.request("GET", &path, None).json();
    edited["webhooks"][0]["rules"][0]["resources"] = json!(["podtemplates"]);
    assert_eq!(server.request("PUT", &path, Some(&edited)).status, 200);
    server.made(MAPS, json!({"metadata": {"generateName": "a"}}));
    assert_eq!(verdict(&server, &extension.host()), Some((3, true)));
}

#[test]
fn renewed_root_outlasts_its_predecessor() {
    let server = Server::start();
    let extension = Extension::start([FRESH, FRESH, (300, 3)]);
    let renewed = params("root", (1, 200)).self_signed(extension.root.key()).expect("a CA");
    let mut config = extension.client_config();
    config["caBundle"] = STANDARD.encode([extension.root.pem(), renewed.pem()].concat()).into();
    extension.admit(&server, &config);
    assert_eq!(verdict(&server, &extension.host()), Some((200, false)));
}

#[test]
#[ignore = "slow"]
fn warning_ends_with_last_renewal() {
    let server = Server::start();
    let extension = Extension::start([(300, 3), FRESH, FRESH]);
    extension.admit(&server, &extension.client_config());
    // The short-lived certificate ends first, but is not due.
    extension.present(&[FRESH, (1, 2), (300, 9)], FRESH);
    server.in_the_end("the replica that is due", || verdict(&server, &extension.host()) == Some((9, true)));
    let calls = extension.webhook.calls();
    extension.present(&[FRESH], FRESH);
    server.in_the_end("no warning", || verdict(&server, &extension.host()) == Some((300, false)));
    assert_eq!(extension.webhook.calls(), calls);
}

#[test]
#[ignore = "slow"]
fn untrusted_renewal_keeps_warning() {
    let server = Server::start();
    let mut extension = Extension::start([(300, 3), FRESH, FRESH]);
    extension.admit(&server, &extension.client_config());
    extension.root = CertifiedIssuer::self_signed(params("other", FRESH), key()).expect("a CA");
    extension.present(&[FRESH], FRESH);
    extension.await_refusal(&server);
    assert_eq!(verdict(&server, &extension.host()), Some((3, true)));
}

#[test]
#[ignore = "slow"]
fn warning_follows_endpoints() {
    const SLICES: &str = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices";
    const HOST: &str = "hook.default.svc:443";
    let server = started(&["--enable-aggregator-routing"]);
    let [old, untrusted, renewed] = [(300, 3), FRESH, FRESH].map(|leaf| Extension::start([leaf, FRESH, FRESH]));
    let ports = |pod: &Extension| json!([{"name": "", "port": pod.webhook.port()}]);
    let roll_out = |pod| change(&server, "PATCH", &format!("{SLICES}/hook"), Some(json!({"ports": ports(pod)})));
    let service = json!({"metadata": {"name": "hook"}, "spec": {"ports": [{"port": 443}]}});
    server.made("/api/v1/namespaces/default/services", service);
    // A slice of the type IPv4 may not have a loopback address.
    let slice = json!({"metadata": {"name": "hook", "labels": {"kubernetes.io/service-name": "hook"}},
        "addressType": "FQDN", "endpoints": [{"addresses": ["127.0.0.1"]}], "ports": ports(&old)});
    server.made(SLICES, slice);
    let bundle = STANDARD.encode([old.root.pem(), renewed.root.pem()].concat());
    old.admit(&server, &json!({"service": {"namespace": "default", "name": "hook"}, "caBundle": bundle}));

    roll_out(&untrusted);
    untrusted.await_refusal(&server);
    assert_eq!(verdict(&server, HOST), Some((3, true)));
    let handshakes = old.handshakes();
    roll_out(&renewed);
    server.in_the_end("no warning", || verdict(&server, HOST) == Some((300, false)));
    assert_eq!((old.handshakes(), renewed.webhook.calls()), (handshakes, 0));
}

#[test]
fn conversion_webhook_is_followed() {
    let server = Server::start();
    let extension = Extension::start([(300, 3), FRESH, FRESH]);
    let mut lamps = definition("lamps", "v1");
    lamps["spec"]["conversion"] = json!({"strategy": "Webhook",
        "webhook": {"conversionReviewVersions": ["v1"], "clientConfig": extension.client_config()}});
    server.made(CRDS, lamps);
    let lamp = json!({"apiVersion": "example.com/v2", "kind": "Lamp", "metadata": {"name": "a"}});
    server.in_the_end("a warning", || {
        server.request("POST", "/apis/example.com/v2/lamps", Some(&lamp));
        verdict(&server, &extension.host()) == Some((3, true))
    });
    delete_with_series(&server, &format!("{CRDS}/lamps.example.com"));
}

#[test]
fn aggregated_server_is_followed() {
    let server = Server::start();
    let extension = Extension::start([(300, 3), FRESH, FRESH]);
    let port = extension.webhook.port();
    let service = json!({"metadata": {"name": "hook"}, "spec": {"type": "ExternalName", "externalName": "127.0.0.1"}});
    server.made("/api/v1/namespaces/default/services", service);
    let spec = json!({"group": "shop.test", "version": "v1", "groupPriorityMinimum": 1, "versionPriority": 1,
        "service": {"namespace": "default", "name": "hook", "port": port}, "caBundle": extension.webhook.bundle()});
    server.made(API_SERVICES, json!({"metadata": {"name": "v1.shop.test"}, "spec": spec}));
    server.in_the_end("a warning", || verdict(&server, &format!("hook.default.svc:{port}")) == Some((3, true)));
    delete_with_series(&server, &format!("{API_SERVICES}/v1.shop.test"));
}
