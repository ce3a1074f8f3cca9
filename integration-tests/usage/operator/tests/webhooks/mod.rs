//! Admission and conversion webhooks written with kube-rs, served in the test where the control plane says.

use std::sync::Arc;

use http_body_util::BodyExt as _;
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::{
    Api, CustomResourceExt as _, ResourceExt as _,
    api::PostParams,
    core::{
        admission::{AdmissionRequest, AdmissionResponse, AdmissionReview},
        conversion::{ConversionRequest, ConversionResponse, ConversionReview},
        crd::merge_crds,
    },
};
use kube_apiserver::{ControlPlane, control_plane::WebhookServing};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio_rustls::{
    TlsAcceptor,
    rustls::{
        ServerConfig,
        pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
    },
};

use crate::client;

mod v1 {
    #[derive(Clone, Debug, kube::CustomResource, schemars::JsonSchema, serde::Deserialize, serde::Serialize)]
    #[kube(group = "operator.test", version = "v1", kind = "Queue", namespaced)]
    pub(super) struct QueueSpec {
        pub(super) size: i32,
    }
}

mod v2 {
    #[derive(Clone, Debug, kube::CustomResource, schemars::JsonSchema, serde::Deserialize, serde::Serialize)]
    #[kube(group = "operator.test", version = "v2", kind = "Queue", namespaced)]
    pub(super) struct QueueSpec {
        pub(super) capacity: i32,
    }
}

fn queues() -> CustomResourceDefinition {
    merge_crds(vec![v1::Queue::crd(), v2::Queue::crd()], "v1").expect("two versions of one kind")
}

fn admit(path: &str, review: AdmissionReview<v1::Queue>) -> Value {
    let request: AdmissionRequest<v1::Queue> = review.try_into().expect("a request");
    let response = AdmissionResponse::from(&request);
    let label = json!([{"op": "add", "path": "/metadata/labels", "value": {"defaulted": "yes"}}]);
    let response = match path {
        "/mutate" => response.with_patch(serde_json::from_value(label).expect("a patch")).expect("serialized"),
        "/validate" if request.object.is_some_and(|queue| queue.spec.size > 10) => response.deny("too large"),
        "/validate" => response,
        other => response.deny(format!("no webhook at {other}")),
    };
    json!(response.into_review())
}

fn convert(review: ConversionReview) -> Value {
    let request = ConversionRequest::from_review(review).expect("a request");
    let version = request.desired_api_version.clone();
    let (from, to) = if version.ends_with("v2") { ("size", "capacity") } else { ("capacity", "size") };
    let convert = |old: &Value| json!({"apiVersion": version, "kind": "Queue", "metadata": old["metadata"], "spec": {to: old["spec"][from]}});
    let converted = request.objects.iter().map(convert).collect();
    json!(ConversionResponse::for_request(request).success(converted).into_review())
}

async fn answer(request: http::Request<Incoming>) -> Result<http::Response<String>, hyper::Error> {
    let (head, body) = request.into_parts();
    let body = body.collect().await?.to_bytes();
    let review = match head.uri.path() {
        "/convert" => convert(serde_json::from_slice(&body).expect("a review")),
        path => admit(path, serde_json::from_slice(&body).expect("a review")),
    };
    Ok(http::Response::builder().header("content-type", "application/json").body(review.to_string()).expect("valid"))
}

fn serve(listener: TcpListener, serving: &WebhookServing) {
    let certificate = CertificateDer::from_pem_slice(serving.certificate().as_bytes()).expect("a certificate");
    let key = PrivateKeyDer::from_pem_file(serving.directory().join("tls.key")).expect("a key");
    let tls = ServerConfig::builder_with_provider(rustls::crypto::aws_lc_rs::default_provider().into())
        .with_safe_default_protocol_versions()
        .expect("the default versions")
        .with_no_client_auth()
        .with_single_cert(vec![certificate], key)
        .expect("a pair");
    let acceptor = TlsAcceptor::from(Arc::new(tls));
    tokio::spawn(async move {
        while let Ok((tcp, _)) = listener.accept().await {
            let tls = TokioIo::new(acceptor.accept(tcp).await.expect("a handshake"));
            tokio::spawn(http1::Builder::new().serve_connection(tls, service_fn(answer)));
        }
    });
}

#[tokio::test]
async fn webhooks_reach_the_local_port() {
    let validating = json!({
        "apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingWebhookConfiguration",
        "metadata": {"name": "queues"},
        "webhooks": [{
            "name": "check.operator.test", "admissionReviewVersions": ["v1"], "sideEffects": "None",
            "clientConfig": {"url": "https://127.0.0.1:1/validate"},
            "rules": [{"operations": ["CREATE"], "apiGroups": ["operator.test"], "apiVersions": ["v1"], "resources": ["*"]}],
        }],
    });
    let builder = ControlPlane::builder().webhooks("tests/webhooks").webhook(validating);
    // Nothing serves the webhooks yet, so this object must be installed before them.
    let builder = builder.object(v1::Queue::new("early", v1::QueueSpec { size: 20 }));
    let builder = builder.crd(queues()).conversion_webhook(v1::Queue::crd_name(), "/convert");
    let control_plane = builder.start().await.expect("started");
    let serving = control_plane.webhook_serving().expect("there are webhooks");
    serve(TcpListener::bind(serving.address()).await.expect("the port is free"), serving);

    let client = client(control_plane.kubeconfig()).await;
    let (old, new) = (Api::<v1::Queue>::default_namespaced(client.clone()), Api::default_namespaced(client));
    let queue = |name, capacity| v2::Queue::new(name, v2::QueueSpec { capacity });
    let refused = new.create(&PostParams::default(), &queue("large", 11)).await.expect_err("refused");
    assert!(refused.to_string().contains("\"check.operator.test\" denied the request: too large"), "{refused}");
    new.create(&PostParams::default(), &queue("small", 3)).await.expect("created");
    let stored = old.get("small").await.expect("stored");
    assert_eq!((stored.spec.size, stored.labels()["defaulted"].as_str()), (3, "yes"));
    assert_eq!(new.get("early").await.expect("converted").spec.capacity, 20);
}

#[tokio::test]
async fn conversion_keeps_its_path_on_a_given_port() {
    let mut crd = json!(queues());
    let service = json!({"namespace": "system", "name": "webhooks", "path": "/convert"});
    let webhook = json!({"clientConfig": {"service": service}, "conversionReviewVersions": ["v1"]});
    crd["spec"]["conversion"] = json!({"strategy": "Webhook", "webhook": webhook});
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let port = listener.local_addr().expect("an address").port();
    let control_plane = ControlPlane::builder().crd(crd).webhook_port(port).start().await.expect("started");
    serve(listener, control_plane.webhook_serving().expect("there are webhooks"));

    let client = client(control_plane.kubeconfig()).await;
    let queue = v2::Queue::new("a", v2::QueueSpec { capacity: 3 });
    Api::default_namespaced(client.clone()).create(&PostParams::default(), &queue).await.expect("created");
    assert_eq!(Api::<v1::Queue>::default_namespaced(client).get("a").await.expect("stored").spec.size, 3);
}

#[tokio::test]
async fn mistakes_in_objects_are_named() {
    let builder = ControlPlane::builder;
    for (builder, expected) in [
        (builder().crd(json!({"kind": "Pod"})), "no CustomResourceDefinition found"),
        (builder().webhooks("tests/crds"), "tests/crds: no webhook configuration found"),
        (builder().conversion_webhook("queues", "/convert"), "the CRD \"queues\" has a conversion webhook, but"),
        (builder().object(v1::Queue::new("a", v1::QueueSpec { size: 1 })), "the server has no kind \"Queue\""),
        (builder().object(json!({"apiVersion": "v1", "kind": "Secret"})), "metadata.name: must not be empty"),
    ] {
        let error = builder.start().await.expect_err(expected);
        assert!(error.to_string().contains(expected), "{error}");
    }
}
