//! Under `run-as`, a pod's status, log and ports are its program's.

use std::{
    fs,
    io::{BufRead as _, BufReader, Read as _, Write as _},
    net::{TcpListener, TcpStream},
    process::{Child, Command, Stdio},
};

use integration_tests::{binary, free_port, isolated};

use super::*;

const DEPLOYMENT: &str = "/apis/apps/v1/namespaces/default/deployments/op";
const LAST_CODE: &str = "/status/containerStatuses/0/lastState/terminated/exitCode";

/// Starts a cluster with a Deployment of this container. Also returns the path of its pod.
fn deployed(mut container: Value) -> (Server, String) {
    let (server, labels) = (server(&["--simulate-nodes=1"]), json!({"app": "op"}));
    (container["name"], container["image"]) = (json!("c"), json!("i"));
    let spec = json!({"containers": [container], "terminationGracePeriodSeconds": 600});
    let spec = json!({"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": spec}});
    server.made(DEPLOYMENT.trim_end_matches("/op"), json!({"metadata": {"name": "op"}, "spec": spec}));
    until(&server, DEPLOYMENT, "/status/readyReplicas", 1);
    let pod = format!("{PODS}/{}", list(&server, PODS)[0]["metadata"]["name"].as_str().expect("a name"));
    (server, pod)
}

/// A process that is killed when it is dropped.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = (self.0.kill(), self.0.wait());
    }
}

fn command(server: &Server, script: &str) -> Command {
    let mut command = isolated(binary());
    command.args(["run-as", "deploy/op", "--", "sh", "-c", script]).current_dir(server.dir());
    command.env("KUBECONFIG", server.data().join("admin.kubeconfig")).env("TMPDIR", server.dir());
    command
}

fn run_as(server: &Server, script: &str) -> Running {
    let mut command = command(server, script);
    Running(command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("started"))
}

fn logs(server: &Server, pod: &str, query: &str, expected: &str) {
    server.in_the_end(expected, || server.request("GET", &format!("{pod}/log?{query}"), None).text() == expected);
}

fn touch(server: &Server, name: &str) {
    fs::write(server.dir().join(name), "").expect("written");
}

#[test]
fn crash_stays_until_next_run() {
    let (server, pod) = &deployed(json!({}));
    assert_eq!(command(server, "echo one; printf two; exit 2").output().expect("it runs").status.code(), Some(2));
    until(server, pod, WAITING, "CrashLoopBackOff");
    until(server, pod, LAST_CODE, 2);
    logs(server, pod, "", "one\ntwo");
    assert_eq!(server.ask("wrong", "POST", "/debug/run-as/log", None).status, 401);

    let _next = run_as(server, "echo three >&2; sleep 600");
    is_ready(server, pod);
    until(server, pod, "/status/containerStatuses/0/restartCount", 1);
    logs(server, pod, "", "three\n");
    logs(server, pod, "follow=true&limitBytes=2", "th");
    logs(server, pod, "previous=true&tailLines=1&follow=true", "two");
}

#[test]
fn liveness_failure_ends_the_run() {
    let probe = json!({"tcpSocket": {"port": free_port()}, "periodSeconds": 1, "failureThreshold": 1});
    let (server, pod) = &deployed(json!({"livenessProbe": probe}));
    let output = command(server, "exec sleep 600").output().expect("it runs");
    assert!(!output.status.success() && String::from_utf8_lossy(&output.stderr).contains("Liveness probe failed"));
    until(server, pod, LAST_CODE, 143);
}

#[test]
fn deletion_waits_for_the_program() {
    let (server, pod) = &deployed(json!({}));
    patch(server, pod, json!({"metadata": {"finalizers": ["example.com/hold"]}}));
    let script = "exec 2>&-; trap 'echo term' TERM; echo up; until [ -e quit ]; do sleep 0.1; done; rm quit; exit 9";
    let _program = run_as(server, script);
    logs(server, pod, "", "up\n");
    delete(server, pod);
    logs(server, pod, "", "up\nterm\n");
    until(
        server,
        &format!("{PODS}?fieldSelector=status.phase=Pending"),
        &format!("/items/0{WAITING}"),
        "WaitingForLocalProgram",
    );
    assert_eq!(get(server, pod)["status"]["phase"], "Running");
    touch(server, "quit");
    until(server, pod, "/status/containerStatuses/0/state/terminated/exitCode", 9);
    until(server, DEPLOYMENT, "/status/readyReplicas", 1);
}

#[test]
fn broken_rollout_can_be_undone() {
    let (server, old) = &deployed(json!({}));
    let _program = run_as(server, "echo $HOSTNAME; exec sleep 600");
    let own_name = format!("{}\n", old.rsplit('/').next().expect("a name"));
    logs(server, old, "", &own_name);
    let roll_out =
        |container| patch(server, DEPLOYMENT, json!({"spec": {"template": {"spec": {"containers": [container]}}}}));
    roll_out(
        json!({"name": "c", "image": "i", "readinessProbe": {"tcpSocket": {"port": free_port()}, "periodSeconds": 1}}),
    );
    until(server, &format!("{CORE}/events?fieldSelector=reason=Unhealthy"), "/items/0/type", "Warning");
    until(server, DEPLOYMENT, "/status/unavailableReplicas", 2);
    roll_out(json!({"name": "c", "image": "i"}));
    until(server, DEPLOYMENT, "/status/replicas", 1);
    is_ready(server, old);
    logs(server, old, "", &own_name);
}

#[test]
fn sigkill_leaves_nothing() {
    let (server, pod) = &deployed(json!({}));
    // What a run leaves if its watchdog is killed too, and a directory that only has such a name.
    for file in ["run-as-old/run-as.lock", "run-as-notes/own"] {
        fs::create_dir(server.dir().join(file).parent().expect("a parent")).expect("made");
        touch(server, file);
    }
    let program = run_as(server, r#"ln -s "$KUBECONFIG" config; mkfifo pipe; echo up; sleep 6000 > pipe"#);
    logs(server, pod, "", "up\n");
    let exists = |name: &str| server.dir().join(name).exists();
    assert!(exists("config") && exists("run-as-notes/own") && !exists("run-as-old"));
    let mut pipe = fs::File::open(server.dir().join("pipe")).expect("opened");
    drop(program);
    assert_eq!(pipe.read(&mut [0]).expect("the program has closed it"), 0);
    server.in_the_end("the files go", || !exists("config"));

    let leases = format!("{LEASES}/kube-system/leases");
    let held = list(server, &format!("{leases}?labelSelector=simulation.test/run-as"));
    let lease = format!("{leases}/{}", held[0]["metadata"]["name"].as_str().expect("a name"));
    patch(server, &lease, json!({"spec": {"renewTime": "2020-01-01T00:00:00.000000Z"}}));
    until(server, pod, LAST_CODE, 137);
    delete(server, &lease);
    is_ready(server, pod);
}

#[test]
#[ignore = "needs kubectl"]
fn kubectl_follows_and_forwards() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("bound");
    let port = listener.local_addr().expect("an address").port();
    let (server, pod) = &deployed(json!({"ports": [{"containerPort": port}]}));
    let kubectl = |arguments: &[&str], tunnels: &str| {
        let mut command = server.kubectl_command(arguments);
        command.env("KUBECTL_PORT_FORWARD_WEBSOCKETS", tunnels).stdout(Stdio::piped());
        let mut child = Running(command.spawn().expect("started"));
        let lines = BufReader::new(child.0.stdout.take().expect("piped")).lines().map_while(Result::ok);
        (child, lines)
    };
    let _program = run_as(server, "echo up; until [ -e quit ]; do sleep 0.1; done; echo down");
    logs(server, pod, "", "up\n");
    for tunnels in ["true", "false"] {
        let (_kubectl, mut lines) =
            kubectl(&["port-forward", "--address=127.0.0.1", "deploy/op", &format!(":{port}")], tunnels);
        let line = lines.next().expect("it forwards");
        let mut client = TcpStream::connect(line.split(' ').nth(2).expect("an address")).expect("connected");
        client.write_all(b"ping").expect("sent");
        let (mut program, mut text) = (listener.accept().expect("accepted").0, [0; 4]);
        program.read_exact(&mut text).and_then(|()| program.write_all(&text.repeat(2))).expect("answered");
        drop(program);
        assert_eq!(std::io::read_to_string(client).expect("read"), "pingping");
    }
    let (_kubectl, mut lines) = kubectl(&["logs", "--follow", "deploy/op"], "true");
    assert_eq!(lines.next().as_deref(), Some("up"));
    touch(server, "quit");
    assert_eq!(lines.collect::<Vec<_>>(), ["down"]);
}
