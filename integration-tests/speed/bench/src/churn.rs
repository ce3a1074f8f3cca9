//! What comes and goes in a long run, and would show a leak: connections, watches and CRDs.

use std::time::Duration;

use anyhow::Result;
use serde_json::json;

use crate::{
    client::Request,
    cluster::{Cluster, PODS},
    objects::{
        custom::{self, DEFINITIONS},
        node,
    },
    watch::{Start, Watches},
};

/// The nodes whose pods a visitor watches, each with a watch of its own.
const WATCHED_NODES: usize = 10;

/// Connects as a new user, installs and uses a CRD in a new group, and watches it and some pods. After `stay`, it removes
/// the CRD and disconnects.
pub(crate) async fn visit(cluster: &Cluster, number: usize, stay: Duration) -> Result<()> {
    let client = cluster.server.client("operator", &format!("visitor-{number}"), &["system:masters"])?;
    let group = format!("visitor-{number}.example.com");
    let widgets = format!("/apis/{group}/v1/namespaces/default/widgets");
    client.call(&Request::create_json(DEFINITIONS, &custom::definition(&group, "Widget"))).await?;
    client.eventually(&Request::get(&widgets).accept_json()).await?;
    let watch = client.open(&Request::get(format!("{widgets}?watch=true")).accept_json()).await?;
    let mut widget = custom::widget("widget", number);
    widget["apiVersion"] = format!("{group}/v1").into();
    client.call(&Request::create_json(&widgets, &widget).accept_json()).await?;
    client.eventually(&Request::get(format!("/openapi/v3/apis/{group}/v1")).accept_json()).await?;

    let mut pods = Watches::default();
    for node in (number * WATCHED_NODES..).take(WATCHED_NODES) {
        let name = node::name(node % cluster.kubelets.len());
        pods.add(&client, format!("{PODS}?fieldSelector=spec.nodeName%3D{name}"), Start::Now);
    }
    pods.established().await?;
    tokio::time::sleep(stay).await;
    client.call(&Request::delete(format!("{DEFINITIONS}/widgets.{group}"), &json!({}))).await?;
    watch.drain().await.map(drop)
}
