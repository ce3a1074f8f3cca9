//! A real Prometheus that scrapes one server with the shipped configuration.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::{self, Read, Write},
    net::TcpStream,
    path::PathBuf,
    process::Child,
    time::Duration,
};

use integration_tests::{Server, client_path, free_port, isolated, poll};
use serde_json::Value;

use super::{ALERTS, DEPLOY};

/// The prefix of the copies of the alerts that fire without waiting.
const IMMEDIATE: &str = "Immediate";

/// A running Prometheus on loopback. It is killed on drop.
pub(super) struct Prometheus {
    child: Child,
    port: u16,
    dir: PathBuf,
}

impl Prometheus {
    /// Applies the shipped RBAC objects and starts scraping with their account's token, every second.
    pub(super) fn start(server: &Server) -> Self {
        let dir = server.dir().join("prometheus");
        fs::create_dir(&dir).expect("a directory");
        let write = |name: &str, content: &[u8]| fs::write(dir.join(name), content).expect("written");

        server.kubectl(&["apply", "--validate=false", "-f", &format!("{DEPLOY}/rbac.yaml")]);
        let token = server.kubectl(&["create", "token", "--namespace=kube-system", "apiserver-metrics"]);
        write("token", token.as_bytes());
        write("ca.crt", &fs::read(server.data().join("pki/ca.crt")).expect("the CA"));

        let config = fs::read_to_string(format!("{DEPLOY}/prometheus.yaml")).expect("shipped");
        let config = config.replace(":6443", &format!(":{}", server.port())).replace("30s", "1s");
        write("prometheus.yaml", config.replace("- alerts.yaml", "- alerts.yaml\n  - immediate.yaml").as_bytes());
        write("alerts.yaml", ALERTS.as_bytes());
        let immediate: Vec<_> = ALERTS.lines().filter(|line| !line.trim_start().starts_with("for: ")).collect();
        write("immediate.yaml", immediate.join("\n").replace("- alert: ", &format!("- alert: {IMMEDIATE}")).as_bytes());

        let (port, log) = (free_port(), File::create(dir.join("log")).expect("a log"));
        let child = isolated(client_path("prometheus"))
            .args(["--config.file=prometheus.yaml", "--storage.tsdb.path=data"])
            .arg(format!("--web.listen-address=127.0.0.1:{port}"))
            .current_dir(&dir)
            .stderr(log)
            .spawn()
            .expect("Prometheus starts");
        let prometheus = Prometheus { child, port, dir };
        prometheus.wait_for("a scrape", || (!prometheus.has_data("up == 1")).then_some("up").into_iter().collect());
        prometheus
    }

    /// Polls until `missing` returns nothing.
    pub(super) fn wait_for<T: std::fmt::Debug>(&self, what: &str, mut missing: impl FnMut() -> Vec<T>) {
        let mut left = Vec::new();
        let is_complete = poll(Duration::from_millis(500), Duration::from_secs(120), || {
            left = missing();
            left.is_empty()
        });
        assert!(is_complete, "waiting for {what}: {left:#?}\n{}", self.diagnosis());
    }

    fn diagnosis(&self) -> String {
        format!("{:?}\n{}", self.get("targets"), fs::read_to_string(self.dir.join("log")).unwrap_or_default())
    }

    /// Returns whether a query yields a number. Panics if it is invalid.
    pub(super) fn has_data(&self, query: &str) -> bool {
        self.query(query).iter().any(|series| series["value"][1] != "NaN")
    }

    /// Returns the shipped alerts whose condition holds, so that they wait out their `for` while their copy fires.
    pub(super) fn firing(&self) -> BTreeSet<String> {
        let names = |query| {
            let name = |series: Value| series["metric"]["alertname"].as_str().map(str::to_owned);
            self.query(query).into_iter().filter_map(name).collect::<BTreeSet<_>>()
        };
        let firing = names(r#"ALERTS{alertstate="firing"}"#);
        names("ALERTS").into_iter().filter(|name| firing.contains(&format!("{IMMEDIATE}{name}"))).collect()
    }

    /// Returns the series of an instant query, and none while Prometheus starts.
    fn query(&self, query: &str) -> Vec<Value> {
        let escaped: String =
            query.bytes().flat_map(|byte| format!("%{byte:02X}").into_bytes()).map(char::from).collect();
        let Ok(answer) = self.get(&format!("query?query={escaped}")) else { return Vec::new() };
        answer["data"]["result"].as_array().unwrap_or_else(|| panic!("{query}: {answer}")).clone()
    }

    fn get(&self, path: &str) -> io::Result<Value> {
        let mut stream = TcpStream::connect(("127.0.0.1", self.port))?;
        stream.write_all(format!("GET /api/v1/{path} HTTP/1.0\r\n\r\n").as_bytes())?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer)?;
        Ok(serde_json::from_str(answer.split_once("\r\n\r\n").unwrap_or_default().1)?)
    }
}

impl Drop for Prometheus {
    fn drop(&mut self) {
        // It may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
