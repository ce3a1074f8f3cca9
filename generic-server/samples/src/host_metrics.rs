//! An aggregated API server that computes `metrics.k8s.io` for the Linux machine it runs on, so that
//! `kubectl top node` works for that machine's Node. Each line of `/proc/meminfo` is also an external metric.

use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use generic_server::{
    ApiServer, Options,
    flags::{Flag, ValueKind},
    resource::{ApiGroup, ObjectMeta, RequestContext, Resource, Status},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

static FLAGS: &[Flag] = &[Flag::new("node-name", ValueKind::String, "localhost", "The name of this machine's Node.")];

/// The time over which CPU usage is measured.
const WINDOW: Duration = Duration::from_millis(200);
/// The unit of the times in /proc/stat, in milliseconds.
const TICK: u64 = 10;

/// The resources that a node uses.
#[derive(Serialize, Deserialize, JsonSchema)]
struct NodeMetrics {
    metadata: ObjectMeta,
    /// The end of the measurement.
    timestamp: String,
    /// The length of the measurement.
    window: String,
    usage: Usage,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Usage {
    /// The busy processors, as a quantity.
    cpu: String,
    /// The memory that is not available, as a quantity.
    memory: String,
}

/// The average number of runnable tasks.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
struct Load {
    last_minute: f64,
}

/// The values of one external metric.
#[derive(Serialize, Deserialize, JsonSchema)]
struct MetricValues {
    items: Vec<MetricValue>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
struct MetricValue {
    metric_name: String,
    timestamp: String,
    /// The value, as a quantity.
    value: String,
}

/// Returns the numbers on the first line of a file that starts with a label.
async fn numbers(file: &str, label: &str) -> Result<Vec<f64>, Status> {
    let text = tokio::fs::read_to_string(file).await.map_err(|why| Status::internal_error(format!("{file}: {why}")))?;
    let line = text.lines().find_map(|line| line.strip_prefix(label)).unwrap_or_default();
    let numbers: Vec<f64> = line.split_whitespace().map_while(|word| word.parse().ok()).collect();
    if numbers.is_empty() { Err(Status::internal_error(format!("{file} has no {label:?}"))) } else { Ok(numbers) }
}

/// Returns the milliseconds that all processors have spent in user and kernel code.
async fn busy_time() -> Result<u64, Status> {
    Ok(numbers("/proc/stat", "cpu ").await?.iter().take(3).sum::<f64>() as u64 * TICK)
}

async fn measure(name: String) -> Result<Vec<NodeMetrics>, Status> {
    let before = busy_time().await?;
    tokio::time::sleep(WINDOW).await;
    let millicores = busy_time().await?.saturating_sub(before) * 1000 / WINDOW.as_millis() as u64;
    let used = numbers("/proc/meminfo", "MemTotal:").await?[0] - numbers("/proc/meminfo", "MemAvailable:").await?[0];
    let now = format!("{:.0}", jiff::Timestamp::now());
    Ok(vec![NodeMetrics {
        metadata: ObjectMeta { name, creation_timestamp: Some(now.clone()), ..ObjectMeta::default() },
        timestamp: now,
        window: format!("{}ms", WINDOW.as_millis()),
        usage: Usage { cpu: format!("{millicores}m"), memory: format!("{used}Ki") },
    }])
}

/// Returns the line of /proc/meminfo that the request names as its resource, such as `MemFree`.
async fn memory(request: RequestContext) -> Result<MetricValues, Status> {
    let found = numbers("/proc/meminfo", &format!("{}:", request.resource)).await.map_err(|_| request.not_found())?;
    let (timestamp, value) = (format!("{:.0}", jiff::Timestamp::now()), found[0].to_string());
    Ok(MetricValues { items: vec![MetricValue { metric_name: request.resource, timestamp, value }] })
}

/// Returns the next line of an endless log of the load.
async fn load_line((): ()) -> Result<String, Status> {
    tokio::time::sleep(WINDOW).await;
    Ok(format!("{}\n", numbers("/proc/loadavg", "").await?[0]))
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let (options, flags) = Options::from_command_line_with(FLAGS);
    let name = flags.text("node-name");
    let nodes = Resource::computed("v1beta1", "NodeMetrics", "nodes", move |_| measure(name.clone()))
        .cluster_scoped()
        .column("CPU", |node| node.usage.cpu.clone())
        .column("Memory", |node| node.usage.memory.clone())
        .stream_subresource("loads", "text/plain", |_| async { Ok(stream::repeat(()).then(load_line)) })
        .get_subresource("load", |_, _| async { Ok(Load { last_minute: numbers("/proc/loadavg", "").await?[0] }) });
    let group = ApiGroup::new("metrics.k8s.io").resource(nodes);
    let external = Resource::wildcard("v1beta1", "ExternalMetricValueList", "externalmetrics", memory);
    let external = ApiGroup::new("external.metrics.k8s.io").resource(external);
    Ok(ApiServer::builder("host-metrics-apiserver").options(options).group(group).group(external).run().await?)
}
