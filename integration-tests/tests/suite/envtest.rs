//! The binaries as `KUBEBUILDER_ASSETS`, started, checked and stopped as controller-runtime's envtest does.
//!
//! With `SOAK` set (`make soak`), a hundred environments are started in sequence and twenty concurrently.

use std::{
    io::{BufRead as _, BufReader},
    path::Path,
    process::Stdio,
};

use integration_tests::{Assets, Environment, client_path, etcd_binary, free_port, isolated};

fn soaked(short: usize, long: usize) -> usize {
    if std::env::var_os("SOAK").is_some() { long } else { short }
}

fn kubectl(environment: &Environment, home: &Path, arguments: &[&str]) -> String {
    let config = home.join("kubeconfig");
    std::fs::write(&config, environment.kubeconfig()).expect("written");
    let mut command = isolated(client_path("kubectl"));
    let output = command.args(arguments).env("KUBECONFIG", &config).env("HOME", home).output().expect("kubectl runs");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    assert!(output.status.success(), "kubectl {arguments:?}: {}", text(&output.stderr));
    text(&output.stdout)
}

#[test]
#[ignore = "needs kubectl"]
fn an_environment_serves_its_administrator_and_ends_when_told() {
    let (temp, home) = (tempfile::tempdir().expect("a folder"), tempfile::tempdir().expect("a folder"));
    let environment = Environment::start(&Assets::built(), temp.path(), 0);
    let run = |arguments: &[&str]| kubectl(&environment, home.path(), arguments);
    assert!(run(&["get", "--raw", "/version"]).contains(r#""gitVersion": "v1.38."#));
    run(&["create", "namespace", "demo"]);
    run(&["-n", "demo", "create", "configmap", "settings", "--from-literal=colour=green"]);
    assert_eq!(run(&["-n", "demo", "get", "configmap", "settings", "-o", "jsonpath={.data.colour}"]), "green");
    assert_eq!(
        run(&["auth", "whoami", "-o", "jsonpath={.status.userInfo.groups}"]),
        r#"["system:masters","system:authenticated"]"#
    );
    // Without the plugin, pods need no service account, as tests expect.
    run(&["-n", "demo", "run", "web", "--image=web"]);
    assert_eq!(run(&["-n", "demo", "get", "pod", "web", "-o", "jsonpath={.spec.containers[*].image}"]), "web");
    environment.stop();
    assert_eq!(std::fs::read_dir(temp.path()).expect("it is there").count(), 0, "nothing is left");
}

#[test]
fn environments_in_a_row_leave_nothing_behind() {
    let temp = tempfile::tempdir().expect("a folder");
    for number in 0..soaked(3, 100) {
        let environment = Environment::start(&Assets::built(), temp.path(), number);
        let started: Vec<_> = std::fs::read_dir(temp.path()).expect("it is there").collect();
        assert_eq!(started.len(), 2, "each has its own folders and no others");
        environment.stop();
        assert_eq!(std::fs::read_dir(temp.path()).expect("it is there").count(), 0, "nothing is left");
    }
}

#[test]
#[ignore = "needs kubectl"]
fn environments_at_once_do_not_meet() {
    let (temp, home) = (tempfile::tempdir().expect("a folder"), tempfile::tempdir().expect("a folder"));
    let assets = Assets::built();
    let environments: Vec<Environment> = std::thread::scope(|scope| {
        let start = |number| {
            let (assets, temp) = (&assets, temp.path());
            scope.spawn(move || Environment::start(assets, temp, number))
        };
        let started: Vec<_> = (0..soaked(4, 20)).map(start).collect();
        started.into_iter().map(|thread| thread.join().expect("it starts")).collect()
    });
    for (number, environment) in environments.iter().enumerate() {
        kubectl(environment, home.path(), &["create", "namespace", &format!("of-{number}")]);
    }
    for (number, environment) in environments.into_iter().enumerate() {
        let names = kubectl(&environment, home.path(), &["get", "namespaces", "-o", "name"]);
        let own: Vec<&str> = names.lines().filter(|name| name.starts_with("namespace/of-")).collect();
        assert_eq!(own, [format!("namespace/of-{number}")]);
        environment.stop();
    }
    assert_eq!(std::fs::read_dir(temp.path()).expect("it is there").count(), 0, "nothing is left");
}

#[test]
#[ignore = "needs kubectl"]
fn one_variable_gives_a_whole_cluster() {
    let (temp, home) = (tempfile::tempdir().expect("a folder"), tempfile::tempdir().expect("a folder"));
    let environment = Environment::start_with(&Assets::built(), temp.path(), 0, "--simulate-nodes=2");
    let run = |arguments: &[&str]| kubectl(&environment, home.path(), arguments);
    assert!(run(&["get", "--raw", "/version"]).contains(r#""gitVersion": "v1.38."#));
    run(&["create", "namespace", "demo"]);
    run(&["-n", "demo", "create", "deployment", "web", "--image=web", "--replicas=2"]);
    run(&["-n", "demo", "rollout", "status", "deployment/web", "--timeout=2m"]);
    run(&["delete", "namespace", "demo", "--timeout=2m"]);
    assert_eq!(run(&["get", "--raw=/debug/refusals?format=text"]), "");
    environment.stop();
}

#[test]
fn etcd_takes_the_flags_of_kube_api_test() {
    let temp = tempfile::tempdir().expect("a folder");
    let (url, peer) = (format!("http://127.0.0.1:{}", free_port()), format!("http://localhost:{}", free_port()));
    let flags = format!(
        "-data-dir data -wal-dir wal --listen-client-urls {url} --advertise-client-urls {url} \
         --initial-cluster default={peer} --initial-advertise-peer-urls {peer} --listen-peer-urls {peer}"
    );
    let mut etcd = isolated(etcd_binary());
    let mut etcd = etcd.args(flags.split(' ')).current_dir(&temp).stderr(Stdio::piped()).spawn().expect("etcd starts");
    let log = BufReader::new(etcd.stderr.take().expect("piped")).lines().map_while(Result::ok);
    let is_ready = log.inspect(|line| println!("{line}")).any(|line| line.contains("ready to serve"));
    etcd.kill().expect("killed");
    etcd.wait().expect("waited for");
    assert!(is_ready);
}
