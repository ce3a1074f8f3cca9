//! Black-box tests over HTTPS, with real clients.
//!
//! [`Server`] runs the built `kube-apiserver` as a separate process with its own directory. [`Reply`] is its response
//! to a handwritten request, which lets tests send malformed ones too. [`Etcd`] is a real etcd, and an [`Environment`]
//! is our `etcd` and our server, started as controller-runtime's envtest starts them. `src/bin/sample-apiserver.rs` is
//! an aggregated server, and [`Aggregated`] is one that stores objects. [`scenario`] runs the text files in
//! `scenarios/`.

mod aggregated;
mod authority;
mod client;
mod collector;
pub mod crd;
mod envtest;
mod etcd;
mod isolation;
mod kubelet;
mod logs;
mod polling;
mod proxy;
pub mod scenario;
#[path = "../../crates/io/storage/tests/integration/scratch/mod.rs"]
mod scratch;
mod server;
mod tokens;
mod webhook;
mod websocket;

pub use aggregated::{Aggregated, Quirk};
pub use authority::{Authority, Issued};
pub use client::{
    Connection, Reply, Watch, raw, raw_with, send, shown_certificate, switched, tls_config, tls_config_with,
};
pub use collector::{Collected, Collector};
pub use envtest::{Assets, Environment};
pub use etcd::Etcd;
pub use isolation::isolated;
pub use kubelet::Kubelet;
pub use logs::complete_lines;
pub use polling::{poll, wait_for};
pub use proxy::Proxy;
pub use server::{
    Server, binary, built, client_path, etcd_binary, free_port, kubectl_path, own_address, with_each_kubectl,
    with_socket,
};
pub use tokens::{Issuer, Mood, TokenKey, claims, current};
pub use webhook::{Answer, Webhook};
pub use websocket::WebSocket;
