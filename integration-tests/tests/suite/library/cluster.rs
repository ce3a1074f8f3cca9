//! A cluster for the sample servers, on this server or on the Go server, and the samples' processes.

use std::{
    fs::{self, File},
    io::Write as _,
    path::PathBuf,
    process::{Child, Command, Stdio},
};

use integration_tests::{Authority, Etcd, Server, built, free_port, isolated, kubectl_path, send, wait_for};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;
use tempfile::TempDir;

use crate::stored_objects::go::{Go, program};

/// A process that is killed on drop.
pub(super) struct Process {
    pub(super) child: Child,
    log: PathBuf,
}

impl Process {
    /// Sends SIGTERM, and checks that the process ends well.
    pub(super) fn terminate(&mut self) {
        kill_process(Pid::from_child(&self.child), Signal::TERM).expect("signalled");
        assert!(self.child.wait().expect("it ends").success());
    }

    pub(super) fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill(); // it may have exited already
        let _ = self.child.wait();
        if std::thread::panicking() {
            let log = self.log();
            eprintln!("{}:\n{}", self.log.display(), &log[log.floor_char_boundary(log.len().saturating_sub(4000))..]);
        }
    }
}

/// A control plane with RBAC, an aggregator, a garbage collector and a namespace controller.
pub(super) struct Cluster {
    /// Dropped first, in this order.
    _servers: Vec<Box<dyn std::any::Any>>,
    pub(super) port: u16,
    pub(super) dir: TempDir,
    pub(super) clients: Authority,
    pub(super) proxies: Authority,
}

impl Cluster {
    /// Writes the certificates, and returns the flags that both servers take.
    fn prepare() -> (Self, Vec<String>) {
        let (clients, proxies) = (Authority::new("clients"), Authority::new("proxies"));
        let cluster =
            Cluster { _servers: Vec::new(), port: 0, dir: TempDir::new().expect("a directory"), clients, proxies };
        let (proxy, serving) =
            (cluster.proxies.issue("aggregator", &[], &[]), cluster.clients.issue("api", &[], &["127.0.0.1"]));
        let files = [
            ("client-ca-file", cluster.clients.pem()),
            ("requestheader-client-ca-file", cluster.proxies.pem()),
            ("proxy-client-cert-file", proxy.certificate),
            ("proxy-client-key-file", proxy.key),
            ("tls-cert-file", serving.certificate),
            ("tls-private-key-file", serving.key),
        ];
        let mut flags: Vec<_> = files.map(|(flag, pem)| format!("--{flag}={}", cluster.write(flag, &pem))).into();
        flags.extend(
            [
                "--requestheader-allowed-names=aggregator",
                "--requestheader-username-headers=X-Remote-User",
                "--requestheader-group-headers=X-Remote-Group",
                "--requestheader-extra-headers-prefix=X-Remote-Extra-",
            ]
            .map(str::to_owned),
        );
        (cluster, flags)
    }

    pub(super) fn ours() -> Self {
        let (mut cluster, flags) = Self::prepare();
        let mut server = Server::prepare();
        server.set_arguments(&flags.iter().map(String::as_str).collect::<Vec<_>>());
        server.use_default_controllers();
        server.run();
        cluster.port = server.port();
        cluster._servers.push(Box::new(server));
        cluster.kubeconfig("admin", "admintoken");
        cluster
    }

    pub(super) fn go() -> Self {
        let ((mut cluster, mut flags), etcd) = (Self::prepare(), Etcd::start());
        flags.push("--authorization-mode=RBAC".to_owned());
        let server = Go::start(None, &etcd, &flags.iter().map(String::as_str).collect::<Vec<_>>());
        cluster.port = server.port();
        cluster.kubeconfig("admin", "admintoken");
        cluster._servers = vec![Box::new(server), Box::new(etcd)];
        cluster
    }

    /// Returns the process of [`Self::ours`].
    pub(super) fn server(&mut self) -> &mut Server {
        self._servers[0].downcast_mut().expect("this server")
    }

    /// Starts the stock garbage collector and namespace controller. The collector looks for new groups only twice a
    /// minute, so this is best done after they are registered.
    pub(super) fn start_controller_manager(&self) -> Process {
        let mut manager = isolated(program(None, "kube-controller-manager"));
        manager.args(["--controllers=garbagecollector,namespace", "--leader-elect=false", "--secure-port=0"]);
        self.spawn("controller-manager", manager.arg("--kubeconfig").arg(self.dir.path().join("admin")))
    }

    /// Writes a file, and returns its path.
    pub(super) fn write(&self, name: &str, content: &str) -> String {
        let path = self.dir.path().join(name);
        fs::write(&path, content).expect("written");
        path.display().to_string()
    }

    pub(super) fn kubeconfig(&self, name: &str, token: &str) -> String {
        let cluster =
            json!({"server": format!("https://127.0.0.1:{}", self.port), "certificate-authority": "client-ca-file"});
        let config = json!({
            "apiVersion": "v1", "kind": "Config", "current-context": "test",
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "test", "user": {"token": token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
        });
        self.write(name, &config.to_string())
    }

    /// Runs kubectl as the administrator. The error is its standard error.
    pub(super) fn try_kubectl(&self, arguments: &str, input: &str) -> Result<String, String> {
        let mut kubectl = isolated(kubectl_path());
        kubectl
            .args(arguments.split(' '))
            .env("KUBECONFIG", self.dir.path().join("admin"))
            .env("HOME", self.dir.path());
        let child = kubectl.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
        let mut child = child.expect("kubectl starts");
        child.stdin.take().expect("piped").write_all(input.as_bytes()).expect("written");
        let output = child.wait_with_output().expect("kubectl ends");
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
        if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
    }

    #[track_caller]
    pub(super) fn kubectl(&self, arguments: &str, input: &str) -> String {
        self.try_kubectl(arguments, input).unwrap_or_else(|error| panic!("kubectl {arguments}: {error}"))
    }

    #[track_caller]
    pub(super) fn assert_refused(&self, arguments: &str, input: &str, expected: &str) {
        let error = self.try_kubectl(arguments, input).expect_err(arguments);
        assert!(error.contains(expected), "kubectl {arguments}: {error}");
    }

    pub(super) fn spawn(&self, name: &str, command: &mut Command) -> Process {
        let log = self.dir.path().join(format!("{name}.log"));
        command.current_dir(&self.dir).stderr(File::create(&log).expect("a log"));
        Process { child: command.spawn().expect("it starts"), log }
    }

    /// Applies the example's manifest, and returns the port that it names and a token of its service account.
    pub(super) fn register_lamps(&self) -> (u16, String) {
        let port = free_port();
        let manifest = include_str!("../../../../deploy/examples/lamps.yaml");
        let manifest = manifest.replace("insecureSkipTLSVerify: false", "insecureSkipTLSVerify: true");
        self.kubectl("apply -f -", &manifest.replace("7443", &port.to_string()));
        (port, self.kubectl("create token lamps", ""))
    }

    /// Registers one more group version, which a server on this machine serves.
    pub(super) fn register(&self, group: &str, version: &str, port: u16) {
        let service = json!({
            "apiVersion": "apiregistration.k8s.io/v1", "kind": "APIService", "metadata": {"name": format!("{version}.{group}")},
            "spec": {
                "group": group, "version": version, "groupPriorityMinimum": 100, "versionPriority": 5,
                "insecureSkipTLSVerify": true, "service": {"namespace": "default", "name": "lamps", "port": port},
            },
        });
        self.kubectl("apply -f -", &service.to_string());
    }

    /// Starts a sample, and waits until it is ready.
    pub(super) fn start_sample(&self, name: &str, port: u16, arguments: &[&str]) -> Process {
        let mut sample = isolated(built(name));
        sample.args(["--bind-address=127.0.0.1", &format!("--secure-port={port}")]).args(arguments);
        ready(self.spawn(&format!("{name}-{port}"), &mut sample), port)
    }
}

pub(super) fn ready(mut sample: Process, port: u16) -> Process {
    wait_for("the sample is ready", || {
        assert!(sample.child.try_wait().expect("waited for").is_none(), "the sample has ended");
        sample.log().contains("ready") && send(port, "GET", "/readyz", "", b"").is_ok_and(|reply| reply.status == 200)
    });
    sample
}
