//! A real etcd process.

use std::{
    io::{Read, Write},
    net::TcpStream,
    path::Path,
    process::{Child, Stdio},
    time::Duration,
};

use base64::{Engine, engine::general_purpose::STANDARD};
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::{isolated, scratch, server::free_port};

/// A running etcd (from PATH or `ETCD`) with its own data directory. It is killed on drop.
pub struct Etcd {
    child: Option<Child>,
    dir: TempDir,
    port: u16,
    peer: u16,
    arguments: Vec<String>,
}

impl Etcd {
    /// Starts a fresh etcd and waits until it is serving.
    pub fn start() -> Self {
        Self::start_with(|_| Vec::new())
    }

    /// Like [`Etcd::start`], with further arguments, which are computed from the plaintext URL.
    pub fn start_with(arguments: impl FnOnce(&str) -> Vec<String>) -> Self {
        let mut etcd = Self::prepare();
        etcd.arguments = arguments(&etcd.url());
        etcd.run();
        etcd
    }

    /// Starts a cluster and waits until it is serving. Each member's further arguments are computed from its position
    /// and its plaintext URL.
    pub fn cluster(size: usize, arguments: impl Fn(usize, &str) -> Vec<String>) -> Vec<Self> {
        let mut members: Vec<Etcd> = (0..size).map(|_| Self::prepare()).collect();
        let peers = members.iter().enumerate().map(|(n, member)| format!("m{n}=http://127.0.0.1:{}", member.peer));
        let peers = peers.collect::<Vec<_>>().join(",");
        for (n, member) in members.iter_mut().enumerate() {
            member.arguments = vec![format!("--name=m{n}"), format!("--initial-cluster={peers}")];
            member.arguments.extend(arguments(n, &member.url()));
            member.spawn();
        }
        members.iter().for_each(Etcd::wait);
        members
    }

    fn prepare() -> Self {
        Etcd { child: None, dir: scratch::folder(), port: free_port(), peer: free_port(), arguments: Vec::new() }
    }

    /// Starts the process on the existing data.
    pub fn run(&mut self) {
        self.spawn();
        self.wait();
    }

    /// Restarts the member as a cluster of its own, with its data.
    pub fn force_new_cluster(&mut self) {
        self.kill();
        self.arguments.push("--force-new-cluster".to_owned());
        self.run();
    }

    fn spawn(&mut self) {
        let binary = std::env::var("ETCD").unwrap_or_else(|_| "etcd".into());
        let (client, peer) = (self.url(), format!("http://127.0.0.1:{}", self.peer));
        let child = isolated(&binary)
            .arg("--data-dir")
            .arg(self.dir.path().join("data"))
            .arg("--name=m0")
            .arg(format!("--listen-client-urls={client}"))
            .arg(format!("--advertise-client-urls={client}"))
            .arg(format!("--listen-peer-urls={peer}"))
            .arg(format!("--initial-advertise-peer-urls={peer}"))
            .arg(format!("--initial-cluster=m0={peer}"))
            .args(&self.arguments)
            .current_dir(self.dir.path())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap_or_else(|error| panic!("these tests need etcd ({binary}: {error})"));
        self.child = Some(child);
    }

    fn wait(&self) {
        crate::wait_for("etcd does not start", || {
            self.call("/v3/kv/range", &json!({"key": STANDARD.encode("a")})).is_ok()
        });
    }

    /// Suspends or resumes the process. While suspended, it keeps its connections but does not respond.
    pub fn freeze(&self, freeze: bool) {
        let pid = Pid::from_child(self.child.as_ref().expect("it runs"));
        kill_process(pid, if freeze { Signal::STOP } else { Signal::CONT }).expect("signalled");
        if freeze {
            // Until one thread is scheduled to take the signal, the others go on answering.
            waitid(WaitId::Pid(pid), WaitIdOptions::STOPPED | WaitIdOptions::NOWAIT).expect("it stops");
        }
    }

    /// Kills the process.
    pub fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            child.kill().expect("killed");
            child.wait().expect("waited for");
        }
    }

    /// Returns the client URL.
    pub fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    /// Writes a key.
    pub fn put(&self, key: &str, value: &[u8]) {
        let put = json!({"key": STANDARD.encode(key), "value": STANDARD.encode(value)});
        self.call("/v3/kv/put", &put).expect("written");
    }

    /// Reads a key.
    pub fn get(&self, key: &str) -> Option<Vec<u8>> {
        let answer = self.call("/v3/kv/range", &json!({"key": STANDARD.encode(key)})).expect("read");
        STANDARD.decode(answer["kvs"][0]["value"].as_str()?).ok()
    }

    /// Returns how many times a key has been written since its creation.
    pub fn version_of(&self, key: &str) -> u64 {
        let answer = self.call("/v3/kv/range", &json!({"key": STANDARD.encode(key)})).expect("read");
        answer["kvs"][0]["version"].as_str().and_then(|version| version.parse().ok()).unwrap_or(0)
    }

    /// Returns whether a revision can still be read.
    pub fn remembers(&self, revision: u64) -> bool {
        self.call("/v3/kv/range", &json!({"key": STANDARD.encode("a"), "revision": revision.to_string()})).is_ok()
    }

    /// Removes a key.
    pub fn delete(&self, key: &str) {
        self.call("/v3/kv/deleterange", &json!({"key": STANDARD.encode(key)})).expect("removed");
    }

    /// Returns the data directory.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// Sends a request to etcd's JSON gateway.
    pub fn call(&self, path: &str, body: &Value) -> std::io::Result<Value> {
        serde_json::from_str(&self.send("POST", path, &body.to_string())?).map_err(std::io::Error::other)
    }

    /// Returns the number of calls of a gRPC method so far.
    pub fn calls(&self, method: &str) -> usize {
        let metrics = self.send("GET", "/metrics", "").expect("etcd's metrics");
        let series = format!("grpc_server_started_total{{grpc_method=\"{method}\"");
        let line = metrics.lines().find(|line| line.starts_with(&series));
        line.and_then(|line| line.rsplit(' ').next()?.parse().ok()).expect("a count")
    }

    fn send(&self, method: &str, path: &str, body: &str) -> std::io::Result<String> {
        let mut stream = TcpStream::connect(("127.0.0.1", self.port))?;
        stream.set_read_timeout(Some(Duration::from_secs(60)))?;
        write!(
            stream,
            "{method} {path} HTTP/1.0\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        )?;
        let mut answer = Vec::new();
        stream.read_to_end(&mut answer)?;
        let text = String::from_utf8_lossy(&answer);
        let (head, body) = text.split_once("\r\n\r\n").unwrap_or(("", ""));
        if !head.contains(" 200 ") {
            return Err(std::io::Error::other(text.into_owned()));
        }
        Ok(body.to_owned())
    }
}

impl Drop for Etcd {
    fn drop(&mut self) {
        self.kill();
    }
}
