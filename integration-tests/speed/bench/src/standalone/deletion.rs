//! The time that the built-in controllers take to delete many objects.

use std::time::{Duration, Instant};

use anyhow::Result;
use serde_json::{Value, json};

use super::{CONFIG_MAPS, config_map, server::Standalone};
use crate::{client::Request, server::Target};

/// Deletes an object, and returns the time until a list is empty.
async fn delete(server: &Standalone, path: &str, options: Value, list: &str) -> Result<Duration> {
    let begun = Instant::now();
    server.admin.call(&Request::delete(path, &options)).await?;
    while server.json(Request::get(list)).await?["items"] != json!([]) {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    Ok(begun.elapsed())
}

pub(super) async fn namespace(target: &Target, count: usize) -> Result<()> {
    let server = Standalone::start(target, &[]).await?;
    server.fill("/api/v1/namespaces", 1, |_| json!({"metadata": {"name": "full"}})).await?;
    server.fill("/api/v1/namespaces/full/configmaps", count, |number| config_map(number, 100)).await?;
    let list = "/api/v1/namespaces?fieldSelector=metadata.name=full";
    let took = delete(&server, "/api/v1/namespaces/full", json!({}), list).await?;
    println!("Namespace of {count} objects: {took:.2?}, including the delay of 5 s");
    Ok(())
}

pub(super) async fn dependents(target: &Target, count: usize) -> Result<()> {
    for policy in ["Background", "Foreground"] {
        let (server, labels) = (Standalone::start(target, &[]).await?, json!({"garbage": "yes"}));
        let owner = json!({"metadata": {"name": "owner", "labels": labels}});
        let uid = server.json(Request::create_json(CONFIG_MAPS, &owner)).await?["metadata"]["uid"].take();
        let dependent = |number| {
            let mut object = config_map(number, 100);
            object["metadata"]["labels"] = labels.clone();
            object["metadata"]["ownerReferences"] = json!([
                {"apiVersion": "v1", "kind": "ConfigMap", "name": "owner", "uid": uid, "blockOwnerDeletion": true}]);
            object
        };
        server.fill(CONFIG_MAPS, count, dependent).await?;
        let (path, list) = (format!("{CONFIG_MAPS}/owner"), format!("{CONFIG_MAPS}?labelSelector=garbage&limit=1"));
        let took = delete(&server, &path, json!({"propagationPolicy": policy}), &list).await?;
        println!("{count} dependents, {policy}: {took:.2?}");
    }
    Ok(())
}
