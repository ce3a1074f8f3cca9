//! The objects and patches that a cluster's components send.

pub(crate) mod custom;
pub(crate) mod node;
pub(crate) mod pod;

use anyhow::Result;
use apimachinery::codec::protobuf;
use prost::Message as _;
use serde_json::{Value, json};

/// Encodes an object of a built-in kind in protobuf.
pub(crate) fn encode(object: &Value) -> Result<Vec<u8>> {
    Ok(protobuf::encode(&apimachinery::json::decode(&serde_json::to_vec(object)?)?)?)
}

#[derive(prost::Message)]
pub(crate) struct Object {
    #[prost(message, required, tag = "1")]
    pub(crate) metadata: Metadata,
}

#[derive(prost::Message)]
pub(crate) struct Metadata {
    #[prost(string, tag = "5")]
    pub(crate) uid: String,
    #[prost(string, tag = "6")]
    pub(crate) resource_version: String,
}

/// Returns the UID of an object in protobuf.
pub(crate) fn uid_of(object: &[u8]) -> Result<String> {
    Ok(Object::decode(protobuf::envelope(object)?.raw)?.metadata.uid)
}

/// Returns the resourceVersion of an object in protobuf.
pub(crate) fn version_of(object: &[u8]) -> Result<String> {
    Ok(Object::decode(protobuf::envelope(object)?.raw)?.metadata.resource_version)
}

/// Returns a time that differs for each `tick`, so that no write is without effect, however fast they follow.
fn time(tick: usize) -> String {
    (jiff::Timestamp::constant(1_780_000_000, 0) + jiff::SignedDuration::from_secs(tick as i64)).to_string()
}

/// Returns 64 hexadecimal digits that look random.
pub(crate) fn digest(seed: usize) -> String {
    (1..=4).map(|part| format!("{:016x}", (seed as u64 * 4 + part).wrapping_mul(0x9e37_79b9_7f4a_7c15))).collect()
}

/// Returns the `$setElementOrder` directive for conditions of these types.
fn order_of(types: &[&str]) -> Value {
    types.iter().map(|name| json!({"type": name})).collect()
}

pub(crate) fn service(number: usize) -> Value {
    let name = format!("web-{number}");
    json!({"apiVersion": "v1", "kind": "Service",
        "metadata": {"name": name, "labels": {"app.kubernetes.io/name": "web", "app.kubernetes.io/instance": name}},
        "spec": {"selector": {"app.kubernetes.io/instance": name},
            "ports": [{"name": "http", "port": 80, "targetPort": "http"}]}})
}

/// Returns the ConfigMap that every pod mounts, with data of a certificate's size.
pub(crate) fn root_ca() -> Value {
    json!({"metadata": {"name": "kube-root-ca.crt"}, "data": {"ca.crt": (0..17).map(digest).collect::<String>()}})
}
