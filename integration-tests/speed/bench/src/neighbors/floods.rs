//! One tenant that sends more than the server can take.

use std::{cell::Cell, time::Duration};

use anyhow::{Context as _, Result};
use futures_util::future::join_all;
use http::StatusCode;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use super::{NAMESPACE, Outcome, Scene, noise};
use crate::{
    client::{Client, Refused, Request, TIMEOUT},
    load::Limit,
    objects::custom,
    report::figure,
};

/// The streams that both servers allow on a connection.
const STREAMS: usize = 100;

#[derive(Clone, Copy)]
pub(super) enum Flood {
    Gets,
    Cel,
    Lists,
    Gzip,
    Tables,
    Yaml,
    Watches,
}

impl Flood {
    fn request(self) -> Request {
        let maps = format!("{NAMESPACE}/configmaps");
        match self {
            Flood::Gets => Request::get(format!("{maps}/map-0")),
            Flood::Cel => {
                let widget = json!({"apiVersion": "flood.test/v1", "kind": "Widget",
                    "metadata": {"generateName": "widget-"}, "ports": (0..200).collect::<Value>()});
                // A dry run would never wait for the store, and then for a CPU again.
                Request::create_json("/apis/flood.test/v1/namespaces/default/widgets", &widget)
            }
            Flood::Lists => Request::get(maps),
            Flood::Gzip => Request::get(maps).accept_gzip(),
            Flood::Tables => Request::get(maps).accept("application/json;as=Table;v=v1;g=meta.k8s.io"),
            Flood::Yaml => Request::get(maps).accept("application/yaml"),
            Flood::Watches => Request::get(format!("{maps}?watch=true&resourceVersion=0&timeoutSeconds=1")),
        }
    }

    /// Creates what the flood asks for, and waits until its request succeeds.
    pub(super) async fn prepare(self, scene: &Scene, objects: usize) -> Result<()> {
        match self {
            Flood::Cel => {
                let ports = json!({"type": "array", "maxItems": 300, "items": {"type": "integer"},
                    "x-kubernetes-validations": [{"rule": "self.all(a, self.exists_one(b, a == b))"}]});
                let schema = json!({"type": "object", "properties": {"ports": ports}});
                scene.create(custom::DEFINITIONS, &custom::definition_with("flood.test", "Widget", &schema)).await?;
            }
            Flood::Gets => create_maps(scene, 1).await?,
            _ => {
                create_maps(scene, objects).await?;
                if scene.is_go {
                    timeout(TIMEOUT, wait_until_counted(scene, objects)).await.context("no count of ConfigMaps")??;
                }
            }
        }
        scene.admin.eventually(&self.request()).await.map(drop)
    }

    /// Keeps requests in flight, and abandons them at the end.
    pub(super) async fn run(self, scene: &Scene, in_flight: usize, time: Duration) -> Result<Outcome> {
        let clients = (0..in_flight.div_ceil(STREAMS)).map(|_| scene.tenant("party")).collect::<Result<Vec<_>>>()?;
        let request = self.request();
        let [answered, errors] = [Cell::new(0_u32), Cell::new(0)];
        let received = Cell::new(0);
        let read = async |client: &Client| {
            let mut body = client.open(&request).await?;
            while body.has_more().await? {
                received.set(received.get() + body.take_arrived().len());
            }
            anyhow::Ok(())
        };
        let repeat = async |client: &Client| {
            loop {
                let Err(error) = read(client).await else {
                    answered.set(answered.get() + 1);
                    continue;
                };
                if !Refused::with(&error, StatusCode::TOO_MANY_REQUESTS) && errors.replace(errors.get() + 1) == 0 {
                    eprintln!("a request of the flood failed: {error:#}");
                }
                // As client-go does after a 429.
                sleep(Duration::from_secs(1)).await;
            }
        };
        let before = scene.server.process.cpu()?;
        let _ = timeout(time, join_all((0..in_flight).map(|i| repeat(&clients[i / STREAMS])))).await;
        let cpu = scene.server.process.cpu()? - before;
        // The bytes include those of the abandoned responses.
        let totals = [f64::from(answered.get()), received.get() as f64 / 1e6, cpu.as_secs_f64()];
        let [answers, megabytes, cpus] = totals.map(|total| figure(total / time.as_secs_f64()));
        let summary = format!("{answers} answers and {megabytes} MB a second, {cpus} CPUs, {} errors", errors.get());
        Ok(Outcome { summary, is_good: errors.get() == 0 && received.get() > 0 })
    }
}

async fn create_maps(scene: &Scene, count: usize) -> Result<()> {
    let create = |i: usize| async move {
        let data: Value = (0..20).map(|key| (format!("k{key}"), noise(20 * i + key, 100))).collect();
        let map = json!({"metadata": {"name": format!("map-{i}")}, "data": data});
        scene.create(&format!("{NAMESPACE}/configmaps"), &map).await
    };
    Limit::count(count).drive(create).await.map(drop)
}

/// Waits until the Go server has counted the ConfigMaps. Before that, it gives each list only one seat.
async fn wait_until_counted(scene: &Scene, objects: usize) -> Result<()> {
    let count = |line: &str| line.strip_prefix(r#"apiserver_storage_objects{resource="configmaps"} "#)?.parse().ok();
    loop {
        let metrics = scene.admin.call(&Request::get("/metrics")).await?;
        if String::from_utf8_lossy(&metrics).lines().find_map(count) >= Some(objects) {
            return Ok(());
        }
        sleep(Duration::from_millis(500)).await;
    }
}
