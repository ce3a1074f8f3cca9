//! A kube-rs type, served by an aggregated server behind a control plane, all in one process.

use std::time::Duration;

use generic_server::{
    ApiServer, Options,
    resource::{ApiGroup, Resource},
};
use k8s_openapi::{
    api::core::v1::Service, apimachinery::pkg::util::intstr::IntOrString,
    kube_aggregator::pkg::apis::apiregistration::v1::APIService,
};
use kube::{
    Api, Client, Config, CustomResource, CustomResourceExt, KubeSchema,
    api::{Patch, PatchParams, PostParams},
    config::{KubeConfigOptions, Kubeconfig},
};
use kube_apiserver::ControlPlane;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;

#[derive(Clone, Debug, Serialize, Deserialize, CustomResource, KubeSchema)]
#[kube(group = "aggregated.test", version = "v1", kind = "Gateway", namespaced, status = "GatewayStatus")]
#[kube(shortname = "gw", category = "edge", singular = "gate", plural = "gateways", selectable = ".spec.class")]
#[kube(printcolumn(name = "Class", type_ = "string", json_path = ".spec.class"), deprecated = "use routes")]
struct GatewaySpec {
    #[x_kube(validation = Rule::new("self == oldSelf").message("is immutable"))]
    class: String,
    port: Option<IntOrString>,
    template: Option<k8s_openapi::api::core::v1::PodTemplateSpec>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
struct GatewayStatus {
    conditions: Vec<k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition>,
}

async fn register(client: &Client, port: u16) {
    let service =
        json!({"metadata": {"name": "gateways"}, "spec": {"type": "ExternalName", "externalName": "127.0.0.1"}});
    let service = serde_json::from_value(service).expect("a Service");
    Api::<Service>::default_namespaced(client.clone()).create(&PostParams::default(), &service).await.expect("created");
    let registration = serde_json::from_value(json!({
        "metadata": {"name": "v1.aggregated.test"},
        "spec": {
            "group": "aggregated.test", "version": "v1", "groupPriorityMinimum": 100, "versionPriority": 10,
            "insecureSkipTLSVerify": true, "service": {"namespace": "default", "name": "gateways", "port": port},
        },
    }));
    let registration = registration.expect("an APIService");
    Api::<APIService>::all(client.clone()).create(&PostParams::default(), &registration).await.expect("created");
}

async fn its_attributes_are_honored(client: &Client) {
    let found = client.list_api_group_resources("aggregated.test/v1").await.expect("discovery").resources;
    let names = json!([found[0].singular_name, found[0].short_names, found[0].categories, found[1].name]);
    assert_eq!(names, json!(["gate", ["gw"], ["edge"], "gateways/status"]));
    let request = || {
        let request = http::Request::get("/apis/aggregated.test/v1/gateways?fieldSelector=spec.class%3Dpublic");
        request.header("accept", "application/json;as=Table;g=meta.k8s.io;v=v1")
    };
    let table: serde_json::Value =
        client.request(request().body(Vec::new()).expect("a request")).await.expect("a table");
    assert_eq!(table["rows"][0]["cells"], json!(["web", "public"]));
    let response = client.send(request().body(Vec::new().into()).expect("a request")).await.expect("a response");
    assert_eq!(response.headers()["warning"], "299 - \"use routes\"");
}

#[tokio::test]
async fn a_custom_resource_type_is_served_as_it_is() {
    let control_plane = ControlPlane::start().await.expect("a control plane");
    let directory = tempfile::tempdir().expect("a directory");
    let mut options = Options::parse(["--bind-address=127.0.0.1", "--secure-port=0"]).expect("valid flags");
    options.kubeconfig = Some(control_plane.kubeconfig_path().to_owned());
    options.serving.cert_dir = directory.path().to_owned();
    options.storage.data_dir = directory.path().to_owned();
    let gateways = Resource::<Gateway>::from_crd(Gateway::crd()).defaulting(|gateway| {
        gateway.metadata.finalizers.get_or_insert_default().push("aggregated.test/drain".into());
        gateway.spec.port.get_or_insert(IntOrString::String(gateway.metadata.name.clone().unwrap_or_default()));
    });
    let group = ApiGroup::new("aggregated.test").resource(gateways);
    let builder = ApiServer::builder("gateways").options(options).admission_plugins(admission::FromCluster);
    let server = builder.group(group).start().await.expect("a server");
    server.ready().await.expect("ready");

    let kubeconfig = Kubeconfig::from_yaml(control_plane.kubeconfig()).expect("a kubeconfig");
    let config = Config::from_custom_kubeconfig(kubeconfig, &KubeConfigOptions::default()).await.expect("a config");
    let client = Client::try_from(config).expect("a client");
    register(&client, server.address().port()).await;
    let api = Api::<Gateway>::default_namespaced(client.clone());
    let available = async {
        while api.list(&Default::default()).await.is_err() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(120), available).await.expect("the APIService becomes available");

    let template = json!({"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [{"name": "a", "image": "b"}]}});
    let gateway = |class: &str| {
        let template = serde_json::from_value(template.clone()).expect("a template");
        Patch::Apply(Gateway::new("web", GatewaySpec { class: class.to_owned(), port: None, template }))
    };
    let applied = api.patch("web", &PatchParams::apply("test"), &gateway("public")).await.expect("applied");
    assert_eq!(applied.spec.port, Some(IntOrString::String("web".into())));
    assert_eq!(serde_json::to_value(&applied.spec.template).expect("JSON"), template);
    assert!(applied.metadata.uid.is_some());
    let refused = api.patch("web", &PatchParams::apply("test"), &gateway("private")).await.expect_err("a CEL rule");
    assert!(refused.to_string().contains("is immutable"), "{refused}");
    assert_eq!(applied.metadata.finalizers, Some(vec!["aggregated.test/drain".into()]));
    let containers = json!([{"name": "a", "resources": {"limits": {"cpu": "lots"}}}]);
    let greedy = Patch::Strategic(json!({"spec": {"template": {"spec": {"containers": containers}}}}));
    let refused = api.patch("web", &PatchParams::default(), &greedy).await.expect_err("no quantity");
    assert!(refused.to_string().contains("limits.cpu"), "{refused}");
    its_attributes_are_honored(&client).await;
    server.stop().await.expect("stopped");
}
