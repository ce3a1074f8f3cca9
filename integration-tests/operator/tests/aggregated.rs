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
    Api, Client, Config, CustomResource, KubeSchema,
    api::{Patch, PatchParams, PostParams},
    config::{KubeConfigOptions, Kubeconfig},
};
use kube_apiserver::ControlPlane;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;

#[derive(Clone, Debug, Serialize, Deserialize, CustomResource, KubeSchema)]
#[kube(group = "aggregated.test", version = "v1", kind = "Gateway", namespaced, status = "GatewayStatus")]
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

#[tokio::test]
async fn a_custom_resource_type_is_served_as_it_is() {
    let control_plane = ControlPlane::start().await.expect("a control plane");
    let directory = tempfile::tempdir().expect("a directory");
    let mut options = Options::parse(["--bind-address=127.0.0.1", "--secure-port=0"]).expect("valid flags");
    options.kubeconfig = Some(control_plane.kubeconfig_path().to_owned());
    options.serving.cert_dir = directory.path().to_owned();
    options.storage.data_dir = directory.path().to_owned();
    let gateways = Resource::<Gateway>::stored("v1", "Gateway", "gateways").status().defaulting(|gateway| {
        gateway.spec.port.get_or_insert(IntOrString::String(gateway.metadata.name.clone().unwrap_or_default()));
    });
    let group = ApiGroup::new("aggregated.test").resource(gateways);
    let server = ApiServer::builder("gateways").options(options).group(group).start().await.expect("a server");
    server.ready().await.expect("ready");

    let kubeconfig = Kubeconfig::from_yaml(control_plane.kubeconfig()).expect("a kubeconfig");
    let config = Config::from_custom_kubeconfig(kubeconfig, &KubeConfigOptions::default()).await.expect("a config");
    let client = Client::try_from(config).expect("a client");
    register(&client, server.address().port()).await;
    let api = Api::<Gateway>::default_namespaced(client);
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
    server.stop().await.expect("stopped");
}
