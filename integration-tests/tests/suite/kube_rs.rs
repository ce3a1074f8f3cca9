//! Webhooks written with kube-rs, which parses each review and writes each reply. It has no server of its own, so
//! [`Webhook`] carries them. All tests whose webhook behaves well answer through these functions.

use integration_tests::{Answer, Server, Webhook, send};
use k8s_openapi::api::{
    apps::v1::Deployment,
    core::v1::{Container, Pod},
};
use kube::{
    DynamicObject, Resource,
    admission::{AdmissionRequest, AdmissionResponse, AdmissionReview, Operation},
    conversion::{ConversionRequest, ConversionResponse, ConversionReview},
};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

type Untyped = AdmissionRequest<DynamicObject>;

/// Answers an admission review. `decide` gets the request, and a response that allows it.
pub(crate) fn admit<T: Resource + DeserializeOwned>(
    review: &Value,
    decide: impl FnOnce(&AdmissionRequest<T>, AdmissionResponse) -> AdmissionResponse,
) -> Value {
    let review: AdmissionReview<T> = serde_json::from_value(review.clone()).expect("kube-rs reads the review");
    let request: AdmissionRequest<T> = review.try_into().expect("a request");
    json!(decide(&request, AdmissionResponse::from(&request)).into_review())
}

/// Allows the request.
pub(crate) fn allow(review: &Value) -> Value {
    admit(review, |_: &Untyped, response| response)
}

/// Denies the request. An empty message gives no explanation.
pub(crate) fn deny(review: &Value, message: &str) -> Value {
    admit(review, |_: &Untyped, response| response.deny(message))
}

/// Allows the request, with a JSON Patch.
pub(crate) fn patch(review: &Value, operations: Value) -> Value {
    let patch = serde_json::from_value(operations).expect("a JSON Patch");
    admit(review, |_: &Untyped, response| response.with_patch(patch).expect("serialized"))
}

/// Starts a webhook for 127.0.0.1 that answers as [`admit`] does.
pub(crate) fn admitting<T: Resource + DeserializeOwned + 'static>(
    decide: impl Fn(&AdmissionRequest<T>, AdmissionResponse) -> AdmissionResponse + Send + Sync + 'static,
) -> Webhook {
    Webhook::start(&["127.0.0.1"], move |review| Answer::Json(admit(&review, &decide)))
}

/// Starts a webhook that allows everything, with a certificate for these names.
pub(crate) fn allowing(names: &[&str]) -> Webhook {
    Webhook::start(names, |review| Answer::Json(allow(&review)))
}

/// Answers a conversion review. `decide` gets the request, and a response that has no result yet.
pub(crate) fn conversion(
    review: &Value,
    decide: impl FnOnce(ConversionRequest, ConversionResponse) -> ConversionResponse,
) -> Value {
    let review: ConversionReview = serde_json::from_value(review.clone()).expect("kube-rs reads the review");
    let request = ConversionRequest::from_review(review).expect("a request");
    json!(decide(request.clone(), ConversionResponse::for_request(request)).into_review())
}

/// Converts each object with `each`, which also gets the desired `apiVersion`.
pub(crate) fn convert(review: &Value, each: impl Fn(Value, &str) -> Value) -> Value {
    conversion(review, |ConversionRequest { objects, desired_api_version, .. }, response| {
        response.success(objects.into_iter().map(|object| each(object, &desired_api_version)).collect())
    })
}

fn register(server: &Server, kind: &str, webhook: &Webhook, resource: &str) {
    let hook = json!({
        "name": "kube.example.com", "admissionReviewVersions": ["v1"], "sideEffects": "None",
        "clientConfig": {"url": format!("https://127.0.0.1:{}/", webhook.port()), "caBundle": webhook.bundle()},
        "rules": [{"operations": ["*"], "apiGroups": ["*"], "apiVersions": ["v1"], "resources": [resource]}],
    });
    let path = format!("/apis/admissionregistration.k8s.io/v1/{kind}webhookconfigurations");
    server.made(&path, json!({"metadata": {"name": "kube"}, "webhooks": [hook]}));
}

/// The usual sidecar injector: it changes a typed copy, and sends the difference.
fn inject(request: &AdmissionRequest<Pod>, response: AdmissionResponse) -> AdmissionResponse {
    let Some(pod) = &request.object else { return response };
    let mut changed = pod.clone();
    let containers = &mut changed.spec.get_or_insert_default().containers;
    if containers.iter().all(|container| container.name != "proxy") {
        containers.push(Container {
            name: "proxy".to_owned(),
            image: Some("proxy:1".to_owned()),
            ..Default::default()
        });
    }
    changed.metadata.annotations.get_or_insert_default().insert("example.com/by".to_owned(), "kübe <&>".to_owned());
    response.with_patch(json_patch::diff(&json!(pod), &json!(changed))).expect("serialized")
}

#[test]
fn typed_webhook_injects_sidecar() {
    const PODS: &str = "/api/v1/namespaces/default/pods";
    let (server, webhook) = (Server::start(), admitting(inject));
    register(&server, "mutating", &webhook, "pods");
    server.made("/api/v1/namespaces/default/serviceaccounts", json!({"metadata": {"name": "default"}}));
    let spec = json!({"containers": [{"name": "app", "image": "app:1"}]});
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "applied"}, "spec": spec});
    let path = format!("{PODS}/applied?fieldManager=me");
    let applied = send(server.port(), "PATCH", &path, "application/apply-patch+yaml", pod.to_string().as_bytes());
    let created = server.made(PODS, json!({"metadata": {"generateName": "made-"}, "spec": spec}));
    for pod in [applied.expect("an answer").json(), created] {
        assert_eq!(pod["metadata"]["annotations"]["example.com/by"], "kübe <&>", "{pod}");
        // The sidecar is defaulted, and the built-in plugins run again for it.
        let proxy = &pod["spec"]["containers"][1];
        assert_eq!((&proxy["name"], &proxy["imagePullPolicy"]), (&json!("proxy"), &json!("IfNotPresent")));
        assert_eq!(proxy["volumeMounts"][0]["mountPath"], "/var/run/secrets/kubernetes.io/serviceaccount");
    }
    // Nothing is left to change, so the patch is empty.
    let labeled = server.request("PATCH", &path, Some(&json!({"metadata": {"labels": {"a": "b"}}})));
    assert_eq!(labeled.json()["spec"]["containers"].as_array().map(Vec::len), Some(2), "{}", labeled.text());
    assert_eq!(server.request("DELETE", &format!("{PODS}/applied"), None).status, 200);
}

#[test]
fn typed_webhook_compares_with_old_object() {
    const DEPLOYMENTS: &str = "/apis/apps/v1/namespaces/default/deployments";
    let server = Server::start();
    let webhook = admitting(|request: &AdmissionRequest<Deployment>, response| {
        let replicas = |object: &Option<Deployment>| object.as_ref()?.spec.replicas;
        let user = request.user_info.username.as_deref().unwrap_or_default();
        match (&request.operation, replicas(&request.old_object), replicas(&request.object)) {
            (Operation::Update, Some(old), Some(new)) if new > 2 * old => response.deny(format!("{old} to {new}")),
            (Operation::Delete, Some(old @ 1..), None) => response.deny(format!("{user} would stop {old}")),
            _ => response,
        }
    });
    register(&server, "validating", &webhook, "deployments");
    let labels = json!({"app": "a"});
    let template = json!({"metadata": {"labels": labels}, "spec": {"containers": [{"name": "c", "image": "i"}]}});
    let spec = json!({"selector": {"matchLabels": labels}, "template": template});
    server.made(DEPLOYMENTS, json!({"metadata": {"name": "a"}, "spec": spec}));
    let path = format!("{DEPLOYMENTS}/a");
    let scale = |replicas: u8| server.request("PATCH", &path, Some(&json!({"spec": {"replicas": replicas}})));
    for (reply, why) in [(scale(3), "1 to 3"), (server.request("DELETE", &path, None), "admin would stop 1")] {
        let message = format!("admission webhook \"kube.example.com\" denied the request: {why}");
        assert_eq!((reply.status, &reply.json()["message"]), (400, &json!(message)));
    }
    assert_eq!([scale(2).status, scale(0).status, server.request("DELETE", &path, None).status], [200; 3]);
}
