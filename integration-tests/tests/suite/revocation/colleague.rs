//! A colleague with kubectl in another network namespace gets access, and loses it.

use std::{
    cell::RefCell,
    env,
    io::{BufRead as _, BufReader},
    process::{Child, Command, Stdio},
};

use integration_tests::{isolated, kubectl_path};
use serde_json::json;

use super::{BOXES, SECRETS, aggregate, path, run};

const ISOLATED: &str = "KUBE_TEST_ISOLATED";

/// Starts a program, and waits for its first line.
fn started(command: &mut Command) -> Child {
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("it starts");
    let read = BufReader::new(child.stdout.as_mut().expect("piped")).read_line(&mut String::new());
    assert!(read.expect("output") > 0, "{command:?}");
    child
}

#[test]
#[ignore = "needs kubectl, user namespaces"]
fn loses_every_stream() {
    if env::var_os(ISOLATED).is_some() {
        return in_own_network();
    }
    let output = isolated("unshare")
        .args(["--map-root-user", "--net"])
        .arg(env::current_exe().expect("a path"))
        .args(["--ignored", "--exact", "revocation::colleague::loses_every_stream"])
        .env(ISOLATED, "1")
        .output()
        .expect("unshare runs");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success() && text.contains("1 passed"), "{text}");
}

fn in_own_network() {
    // It holds the colleague's namespace until its input closes.
    let mut laptop = started(Command::new("unshare").args(["--net", "sh", "-c", "echo; exec cat"]));
    let pid = laptop.id().to_string();
    let link = "PATH=$PATH:/usr/sbin; ip link set lo up; ip link add here type veth peer name there netns $0
        ip address add 192.0.2.1/24 dev here; ip link set here up
        nsenter -n -t $0 ip address add 192.0.2.2/24 dev there; nsenter -n -t $0 ip link set there up";
    assert!(Command::new("sh").args(["-ec", link, &pid]).status().expect("sh runs").success());

    let (server, _kubelet) = crate::streams::started(&["--bind-address=0.0.0.0", "--advertise-address=192.0.2.1"]);
    let _backend = aggregate(&server);
    for collection in [BOXES, SECRETS] {
        server.made(collection, json!({"metadata": {"name": "a"}}));
    }

    let kubeconfig = path(&server, "jane");
    run(&server, &["kubeconfig", "--user=jane", "--output", &kubeconfig]);
    server.kubectl(&["create", "rolebinding", "jane", "--clusterrole=cluster-admin", "--user=jane"]);
    let kubectl = |arguments: &[&str]| {
        let mut command = isolated("nsenter");
        command.args(["-n", "-t", &pid]).arg(kubectl_path()).args(arguments);
        command.env("KUBECONFIG", &kubeconfig).env("HOME", server.dir()).env("NO_PROXY", "*");
        command
    };
    let exec = ["exec", "-i", "p", "--", "sh", "-c", "echo; exec cat"];
    let streams = RefCell::new([
        started(&mut kubectl(&["get", "--raw", &format!("{SECRETS}?watch=true")])),
        started(&mut kubectl(&["get", "--raw", &format!("{BOXES}?watch=true")])),
        started(&mut kubectl(&exec)),
        started(kubectl(&exec).env("KUBECTL_REMOTE_COMMAND_WEBSOCKETS", "false")),
    ]);
    let running = || streams.borrow_mut().each_mut().map(|child| child.try_wait().expect("a status").is_none());
    run(&server, &["revoke", "--user=someone-else"]);
    assert_eq!(running(), [true; 4]);
    run(&server, &["revoke", "--user=jane"]);
    server.in_the_end("every stream ends", || running() == [false; 4]);
    let refusal = kubectl(&["get", "--raw", SECRETS]).output().expect("kubectl runs");
    assert!(String::from_utf8_lossy(&refusal.stderr).contains("Unauthorized"));
    laptop.wait().expect("it ends");
}
