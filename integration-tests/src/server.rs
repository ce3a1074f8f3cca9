//! The server under test, as a process.

use std::{
    fs::File,
    net::TcpListener,
    os::fd::OwnedFd,
    path::{Path, PathBuf},
    process::{Child, Command, Output, Stdio},
    sync::Once,
    time::{Duration, Instant},
};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tempfile::TempDir;

use crate::{
    client::{Reply, raw, send},
    isolated, poll, scratch,
};

/// Prepares a command that runs a program with a listening socket, as systemd does. Its standard input is in use.
pub fn with_socket(program: &Path, socket: &TcpListener) -> Command {
    let mut command = isolated("sh");
    command.args(["-c", r#"export LISTEN_FDS=1 LISTEN_PID=$$; exec "$0" "$@" 3<&0 </dev/null"#]).arg(program);
    command.stdin(OwnedFd::from(socket.try_clone().expect("a descriptor")));
    command
}

/// A running `kube-apiserver` with its own data directory. It is killed on drop.
pub struct Server {
    child: Option<Child>,
    dir: TempDir,
    port: u16,
    socket: Option<TcpListener>,
    data: PathBuf,
    arguments: Vec<String>,
    environment: Vec<(String, String)>,
    /// The value of `--emulated-version`, unless the arguments have that flag.
    version: Option<String>,
    binary: Option<PathBuf>,
    kubectl: Option<PathBuf>,
    has_default_controllers: bool,
    has_default_authorizers: bool,
}

impl Server {
    /// Like [`Server::start`], for a test that expects the answers of one Kubernetes version.
    pub fn start_as(version: &str) -> Self {
        let mut server = Self::prepare();
        server.set_version(version);
        server.run();
        server
    }

    /// Starts a fresh server and waits until it reports ready.
    pub fn start() -> Self {
        let mut server = Self::prepare();
        server.run();
        server
    }

    /// Prepares a server for [`Server::run`] to start.
    pub fn prepare() -> Self {
        let dir = scratch::folder(); // outlives a killed server
        std::fs::write(dir.path().join("tokens.csv"), "admintoken,admin,admin,\"system:masters\"\nbobtoken,bob,bob,\n")
            .expect("written");
        let data = dir.path().join("data");
        Server {
            child: None,
            dir,
            port: free_port(),
            socket: None,
            data,
            arguments: Vec::new(),
            environment: Vec::new(),
            version: std::env::var("KUBE_TEST_VERSION").ok(),
            binary: None,
            kubectl: None,
            has_default_controllers: false,
            has_default_authorizers: false,
        }
    }

    /// Sets additional command-line arguments, effective from the next start.
    pub fn set_arguments(&mut self, arguments: &[&str]) {
        self.arguments = arguments.iter().map(|argument| (*argument).to_owned()).collect();
    }

    /// Sets an environment variable, effective from the next start.
    pub fn set_env(&mut self, name: &str, value: &str) {
        self.environment.push((name.to_owned(), value.to_owned()));
    }

    /// Names a Kubernetes version, such as `1.36`, for each start whose arguments name none. Such a start does not wait
    /// for its store.
    pub fn set_version(&mut self, version: &str) {
        self.version = Some(version.to_owned());
    }

    /// Leaves the version to the store, even if `KUBE_TEST_VERSION` names one for all other servers.
    pub fn use_default_version(&mut self) {
        self.version = None;
    }

    /// Leaves `--controllers` at its default. Otherwise only the controllers named in the arguments run.
    pub fn use_default_controllers(&mut self) {
        self.has_default_controllers = true;
    }

    /// Leaves `--authorization-mode` at its default. Otherwise, RBAC comes before any mode in the arguments.
    pub fn use_default_authorizers(&mut self) {
        self.has_default_authorizers = true;
    }

    /// Listens on the server's behalf, and passes the socket to each start in place of the flags for the address.
    pub fn use_socket_activation(&mut self) {
        let socket = TcpListener::bind(("127.0.0.1", 0)).expect("a port");
        self.port = socket.local_addr().expect("bound").port();
        self.socket = Some(socket);
    }

    /// Uses this binary instead of the one next to the test.
    pub fn set_binary(&mut self, binary: PathBuf) {
        self.binary = Some(binary);
    }

    /// Uses this kubectl instead of the first one found.
    pub fn set_kubectl(&mut self, kubectl: PathBuf) {
        self.kubectl = Some(kubectl);
    }

    /// Returns the process ID, if running.
    pub fn pid(&self) -> Option<u32> {
        self.child.as_ref().map(Child::id)
    }

    /// Returns the running process's resident memory in KiB.
    pub fn resident_kib(&self) -> u64 {
        let path = format!("/proc/{}/status", self.pid().expect("it runs"));
        let status = std::fs::read_to_string(path).expect("procfs");
        let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).expect("it has memory");
        line.trim().trim_end_matches(" kB").parse().expect("a number")
    }

    /// Sets the data directory.
    pub fn set_data(&mut self, data: PathBuf) {
        self.data = data;
    }

    /// Starts the process on the existing directory.
    pub fn run(&mut self) {
        self.run_until(|line| line == "ready");
    }

    /// Starts the process and waits until it logs a matching line.
    pub fn run_until(&mut self, says: impl Fn(&str) -> bool) {
        self.spawn();
        let since = Instant::now();
        while !self.log().lines().any(&says) {
            let ended = self.child.as_mut().is_some_and(|c| c.try_wait().ok().flatten().is_some());
            assert!(!ended && since.elapsed() < Duration::from_secs(120), "not ready:\n{}", self.log());
            std::thread::sleep(Duration::from_millis(2));
        }
    }

    /// Starts a process that is expected to fail at startup, and returns its output.
    pub fn run_in_vain(&mut self) -> String {
        self.spawn();
        let status = loop {
            let ended = self.child.as_mut().and_then(|child| child.try_wait().expect("waited for"));
            if let Some(status) = ended {
                break status;
            }
            assert!(!self.log().lines().any(|line| line == "ready"), "it runs:\n{}", self.log());
            std::thread::sleep(Duration::from_millis(2));
        };
        self.child = None;
        assert!(!status.success(), "{}", self.log());
        self.log()
    }

    /// Starts the process, and does not wait for it.
    pub fn spawn(&mut self) {
        let log = File::create(self.log_path()).expect("a log");
        let program = self.binary.clone().unwrap_or_else(binary);
        let child = (self.socket.as_ref().map_or_else(|| isolated(&program), |socket| with_socket(&program, socket)))
            .args(self.socket.is_none().then_some("--bind-address=127.0.0.1"))
            .arg("--allow-privileged=true")
            .args(self.mode())
            .args((!self.has_default_controllers).then_some("--controllers="))
            .args(self.socket.is_none().then(|| format!("--secure-port={}", self.port)))
            .arg(format!("--data-dir={}", self.data().display()))
            .arg(format!("--token-auth-file={}", self.dir.path().join("tokens.csv").display()))
            .args(self.version_flag())
            .args(&self.arguments)
            .envs(self.environment.clone())
            .stdout(log.try_clone().expect("a handle"))
            .stderr(log)
            .spawn()
            .expect("the server starts");
        self.child = Some(child);
    }

    /// Returns the authorization mode flag, unless a file configures authorization or the test turns it off.
    fn mode(&self) -> Option<&'static str> {
        let by_file = self.arguments.iter().any(|argument| argument.starts_with("--authorization-config="));
        let is_off = self.arguments.iter().any(|argument| argument == "--authorization-mode=AlwaysAllow");
        (!by_file && !is_off && !self.has_default_authorizers).then_some("--authorization-mode=RBAC")
    }

    /// Returns the flag for the version, unless the arguments have it. The server refuses a second one.
    fn version_flag(&self) -> Option<String> {
        if self.arguments.iter().any(|argument| argument.starts_with("--emulated-version")) {
            return None;
        }
        self.version.as_ref().map(|version| format!("--emulated-version={version}"))
    }

    /// Adds users by appending lines to the token file.
    pub fn add_tokens(&self, lines: &str) {
        let path = self.dir.path().join("tokens.csv");
        let before = std::fs::read_to_string(&path).expect("it was written");
        std::fs::write(path, before + lines).expect("written");
    }

    /// Sends a request with the given token.
    pub fn ask(&self, token: &str, method: &str, path: &str, body: Option<&Value>) -> Reply {
        let body = body.map(ToString::to_string).unwrap_or_default();
        let content_type = if method == "PATCH" { "application/merge-patch+json" } else { "application/json" };
        let request = format!(
            "{method} {path} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {token}\r\nConnection: close\r\n\
             Content-Type: {content_type}\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        );
        raw(self.port, request.as_bytes()).unwrap_or_else(|error| panic!("{method} {path}: {error}\n{}", self.log()))
    }

    /// Returns the value of a `/metrics` series, given its name and labels, or 0 if it is absent.
    pub fn metric(&self, series: &str) -> f64 {
        let text = self.request("GET", "/metrics", None).text();
        let value = text.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' ')?.parse().ok());
        value.unwrap_or(0.0)
    }

    /// Kills the process immediately, as a power loss would.
    pub fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            child.kill().expect("killed");
            child.wait().expect("waited for");
        }
    }

    /// Suspends or resumes the process.
    pub fn freeze(&self, freeze: bool) {
        let pid = Pid::from_child(self.child.as_ref().expect("it runs"));
        kill_process(pid, if freeze { Signal::STOP } else { Signal::CONT }).expect("signalled");
    }

    /// Terminates the process gracefully and waits for a successful exit.
    pub fn terminate(&mut self) {
        if let Some(mut child) = self.child.take() {
            let pid = child.id().to_string();
            assert!(Command::new("kill").args(["-TERM", &pid]).status().expect("kill runs").success());
            assert!(child.wait().expect("waited for").success(), "{}", self.log());
        }
    }

    /// Returns whether the process has exited. Panics if it has failed.
    pub fn has_exited(&mut self) -> bool {
        if let Some(status) = self.child.as_mut().and_then(|child| child.try_wait().expect("waited for")) {
            self.child = None;
            assert!(status.success(), "{status}:\n{}", self.log());
        }
        self.child.is_none()
    }

    /// Waits until the process exits by itself, successfully.
    pub fn wait_for_exit(&mut self) {
        let has_exited = poll(Duration::from_millis(10), Duration::from_secs(180), || self.has_exited());
        assert!(has_exited, "it does not exit:\n{}", self.log());
    }

    /// Returns the serving port.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Returns the data directory.
    pub fn data(&self) -> PathBuf {
        self.data.clone()
    }

    /// Returns the temporary directory, which is removed with the server.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    fn log_path(&self) -> PathBuf {
        self.dir.path().join("log")
    }

    /// Returns the server's log.
    pub fn log(&self) -> String {
        crate::complete_lines(&self.log_path()).unwrap_or_default()
    }

    /// Sends a request as the administrator.
    pub fn request(&self, method: &str, path: &str, body: Option<&Value>) -> Reply {
        let body = body.map(|b| b.to_string()).unwrap_or_default();
        let content_type = match method {
            "PATCH" => "application/merge-patch+json",
            _ if body.is_empty() => "",
            _ => "application/json",
        };
        send(self.port, method, path, content_type, body.as_bytes()).unwrap_or_else(|e| panic!("{e}\n{}", self.log()))
    }

    /// Polls until a condition holds, and panics with `what` if it never does.
    pub fn in_the_end(&self, what: &str, holds: impl Fn() -> bool) {
        assert!(poll(Duration::from_millis(20), Duration::from_secs(180), holds), "{what}\n{}", self.log());
    }

    /// Creates an object and returns the result.
    pub fn made(&self, path: &str, body: Value) -> Value {
        let reply = self.request("POST", path, Some(&body));
        assert_eq!(reply.status, 201, "{path}: {}", reply.text());
        reply.json()
    }

    /// Runs kubectl with the server's kubeconfig and returns its output. Panics if it fails.
    pub fn kubectl(&self, arguments: &[&str]) -> String {
        self.kubectl_with(arguments, "")
    }

    /// Runs kubectl with the given stdin.
    pub fn kubectl_with(&self, arguments: &[&str], input: &str) -> String {
        let output = self.try_kubectl(arguments, input);
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        assert!(
            output.status.success(),
            "kubectl {}\n{}{}",
            arguments.join(" "),
            text(&output.stdout),
            text(&output.stderr)
        );
        text(&output.stdout)
    }

    /// Builds a kubectl command that uses the server's kubeconfig.
    pub fn kubectl_command(&self, arguments: &[&str]) -> Command {
        self.client_command("kubectl", arguments)
    }

    /// Builds a client command that uses the server's kubeconfig.
    pub fn client_command(&self, client: &str, arguments: &[&str]) -> Command {
        let own = self.kubectl.clone().filter(|_| client == "kubectl");
        let mut command = isolated(own.unwrap_or_else(|| client_path(client)));
        command.args(arguments).env("KUBECONFIG", self.data().join("admin.kubeconfig")).env("HOME", self.dir.path()); // per-server discovery cache
        command
    }

    /// Runs kubectl without checking its exit status.
    pub fn try_kubectl(&self, arguments: &[&str], input: &str) -> Output {
        use std::io::Write;
        let mut child = self
            .kubectl_command(arguments)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("kubectl starts");
        child.stdin.take().expect("piped").write_all(input.as_bytes()).expect("written");
        child.wait_with_output().expect("kubectl ends")
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Returns an unused port, which no test in this process or another is given in the next minute.
pub fn free_port() -> u16 {
    platform::reserve_port().expect("a port")
}

/// Returns this machine's non-loopback source address for outbound traffic. No packets are sent.
pub fn own_address() -> String {
    assert!(std::env::var_os("KUBE_TESTS_BASIC").is_none(), "give this test #[ignore = \"needs a network address\"]");
    let socket = std::net::UdpSocket::bind(("0.0.0.0", 0)).expect("a socket");
    socket.connect(("203.0.113.1", 9)).expect("tests need a machine with a network");
    socket.local_addr().expect("bound").ip().to_string()
}

/// Returns the server binary next to the test executable, built from the current sources.
pub fn binary() -> PathBuf {
    built("kube-apiserver")
}

/// Returns our own `etcd` binary from the same directory.
pub fn etcd_binary() -> PathBuf {
    built("etcd")
}

/// Returns one of the workspace's binaries from the same directory.
pub fn built(name: &str) -> PathBuf {
    static BUILD: Once = Once::new();
    let test = std::env::current_exe().expect("the test has a path");
    let profile = test.ancestors().nth(5).expect("target/PROFILE/build/PACKAGE/HASH/out/TEST");
    let path = profile.join(name);
    // A test executable that is run without cargo is not rebuilt either, and its build settings are unknown.
    if std::env::var_os("CARGO").is_some() || !path.exists() {
        BUILD.call_once(|| build(profile));
    }
    path
}

/// Brings the workspace's binaries up to date, which `cargo test` does only for the selected packages.
fn build(profile: &Path) {
    let mut cargo = Command::new(env!("CARGO"));
    // With a test among the targets, the features are those of `cargo test --workspace`, after which this does nothing.
    cargo.args(["build", "--quiet", "--workspace", "--bins", "--test=suite"]);
    cargo.arg("--target-dir").arg(profile.parent().expect("target/PROFILE"));
    if !profile.ends_with("debug") {
        cargo.arg("--profile").arg(profile.file_name().expect("target/PROFILE"));
    }
    // Cargo sets these for the test. A build script that watches one would run again.
    for (name, _) in std::env::vars_os() {
        if ["CARGO_PKG_", "CARGO_MANIFEST_", "OUT_DIR"].iter().any(|set| name.to_string_lossy().starts_with(set)) {
            cargo.env_remove(name);
        }
    }
    let status = cargo.current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/..")).status().expect("cargo runs");
    assert!(status.success(), "the server does not build");
}

/// Returns the kubectl on PATH, or else the one cached by `tools/install-test-deps`.
pub fn kubectl_path() -> PathBuf {
    client_path("kubectl")
}

/// Calls `run` with a fresh server for each available kubectl release: the one on PATH and the cached one.
pub fn with_each_kubectl(run: impl Fn(Server)) {
    let mut found: Vec<PathBuf> = client_paths("kubectl");
    found.dedup_by_key(|path| path.canonicalize().unwrap_or_default());
    let (first, last) = (found.first().cloned(), found.last().cloned());
    assert!(first.is_some(), "kubectl: run tools/install-test-deps");
    for kubectl in if first == last { vec![first] } else { vec![first, last] }.into_iter().flatten() {
        let mut server = Server::start();
        server.set_kubectl(kubectl);
        run(server);
    }
}

/// Returns a client binary from PATH, or else the one cached by `tools/install-test-deps`.
pub fn client_path(name: &str) -> PathBuf {
    client_paths(name).into_iter().next().unwrap_or_else(|| panic!("{name}: run tools/install-test-deps"))
}

/// Returns the binaries with this name on PATH, followed by the cached one.
fn client_paths(name: &str) -> Vec<PathBuf> {
    let on_path = std::env::var_os("PATH")
        .into_iter()
        .flat_map(|path| std::env::split_paths(&path).map(|dir| dir.join(name)).collect::<Vec<_>>());
    let cached =
        std::env::var_os("HOME").map(|home| PathBuf::from(home).join(".cache/kube-apiserver-tests/bin").join(name));
    on_path.chain(cached).filter(|p| p.is_file()).collect()
}
