//! No server becomes ready on an empty or outdated store, and each way out that its error names works.

use integration_tests::Authority;

use super::*;

/// Runs a subcommand on the server's data directory, and returns its output as an error if it fails.
fn command(server: &Server, arguments: &[&str]) -> Result<String, String> {
    let output = isolated(binary()).args(arguments).arg("--data-dir").arg(server.data()).output().expect("it runs");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    if output.status.success() { Ok(text) } else { Err(text) }
}

/// Checks that a start and `check` both fail for this reason.
#[track_caller]
fn start_is_refused(server: &mut Server, flags: &[&str], reason: &str) {
    refused(command(server, &[&["check", "--profiling"], flags].concat()), reason);
    server.set_arguments(flags);
    let log = server.run_in_vain();
    assert!(log.contains(reason), "{reason}: {log}");
}

/// Runs the server, and adds a ConfigMap. Returns the names of those that it has found.
fn visit(server: &mut Server, flags: &[&str], name: &str) -> String {
    server.set_arguments(flags);
    server.run();
    let list = server.request("GET", MAPS, None).json();
    server.made(MAPS, json!({"metadata": {"name": name}}));
    let published = "/api/v1/namespaces/kube-system/configmaps/extension-apiserver-authentication";
    server.in_the_end("the CAs are published", || server.request("GET", published, None).status == 200);
    server.terminate();
    let items = list["items"].as_array().expect("items").iter();
    items.map(|item| item["metadata"]["name"].as_str().expect("a name")).collect()
}

/// Runs on etcd as earlier releases did beside an embedded store: without a trace in the data directory.
fn visit_unrecorded(server: &mut Server, flags: &[&str], name: &str) {
    let moves = ["store", "flags.json"].map(|name| (server.data().join(name), server.dir().join(name)));
    moves.iter().for_each(|(own, aside)| fs::rename(own, aside).expect("moved"));
    visit(server, flags, name);
    moves.iter().for_each(|(own, aside)| fs::rename(aside, own).expect("moved"));
}

fn remove(server: &Server, name: &str) {
    let path = server.data().join(name);
    fs::remove_dir_all(&path).or_else(|_| fs::remove_file(&path)).expect("removed");
}

fn etcd_flag(etcd: &Etcd) -> String {
    format!("--etcd-servers={}", etcd.url())
}

#[test]
fn flags_for_etcd_create_no_store() {
    let mut server = Server::prepare();
    fs::write(server.dir().join("ca.crt"), Authority::new("etcd").pem()).unwrap();
    let ca = format!("--etcd-cafile={}/ca.crt", server.dir().display());
    start_is_refused(&mut server, &["--etcd-servers="], "--etcd-servers is empty");
    start_is_refused(&mut server, &[&ca], "--etcd-cafile is set without --etcd-servers");
    assert!(!server.data().join("store").exists());
    visit(&mut server, &[], "a");
    assert_eq!(visit(&mut server, &["--etcd-servers=", &ca], "b"), "a");

    let mut for_tests = Server::prepare();
    for_tests.set_env("KUBE_APISERVER_TEST_FLAGS", "--etcd-servers=");
    visit(&mut for_tests, &["--etcd-servers=https://127.0.0.1:1", &ca], "a");
}

#[test]
#[ignore = "needs etcd"]
fn dropped_etcd_is_refused() {
    let (etcd, mut server) = (Etcd::start(), Server::prepare());
    let on_etcd = [&*etcd_flag(&etcd)];
    visit(&mut server, &on_etcd, "a");
    start_is_refused(&mut server, &[], "is in etcd; set --etcd-servers");
    assert_eq!(visit(&mut server, &on_etcd, "b"), "a");
    remove(&server, "flags.json");
    assert_eq!(visit(&mut server, &[], "c"), "");
    // Now etcd is the outdated one.
    start_is_refused(&mut server, &on_etcd, "has not run on this etcd since");
    remove(&server, "store");
    assert_eq!(visit(&mut server, &on_etcd, "d"), "ab");
}

#[test]
#[ignore = "needs etcd"]
fn migration_decides_between_the_stores() {
    let (etcd, mut server) = (Etcd::start(), Server::prepare());
    let on_etcd = [&*etcd_flag(&etcd)];
    let file = server.dir().join("backup.tar").display().to_string();
    visit(&mut server, &[], "a");
    start_is_refused(&mut server, &on_etcd, "etcd has none under /registry");
    command(&server, &["backup", &file]).unwrap();
    migrate(&server, "etcd", &on_etcd).unwrap();
    start_is_refused(&mut server, &[], "is outdated");
    start_is_refused(&mut server, &[on_etcd[0], "--etcd-prefix=/typo"], "etcd has no cluster under /typo");
    for name in ["b", "c"] {
        for arguments in [&["backup", &file][..], &["backup", "-"], &["backup", &file, "--etcd-servers="]] {
            refused(command(&server, arguments), "is outdated");
        }
        visit(&mut server, &on_etcd, name);
    }

    remove(&server, "store");
    start_is_refused(&mut server, &[], "is in etcd; set --etcd-servers");
    migrate(&server, "embedded", &[]).unwrap();
    start_is_refused(&mut server, &on_etcd, "has not run on this etcd since");
    assert_eq!(visit(&mut server, &[], "d"), "abc");

    let second = [on_etcd[0], "--etcd-prefix=/registry"];
    let all = json!({"key": STANDARD.encode("/registry/"), "range_end": STANDARD.encode("/registry0")});
    etcd.call("/v3/kv/deleterange", &all).unwrap();
    migrate(&server, "etcd", &second).unwrap();
    remove(&server, "store");
    remove(&server, "flags.json");
    assert_eq!(visit(&mut server, &[], "e"), "");
    assert_eq!(visit(&mut server, &[], "f"), "e");
}

#[test]
#[ignore = "needs etcd"]
fn write_after_the_mark_voids_it() {
    let (etcd, mut server) = (Etcd::start(), Server::prepare());
    let on_etcd = [&*etcd_flag(&etcd)];
    visit(&mut server, &[], "a");
    migrate(&server, "etcd", &on_etcd).unwrap();
    // As an earlier release, which only warned of the mark.
    remove(&server, "MIGRATED");
    visit(&mut server, &[], "b");
    let marker = fs::File::create(server.data().join("MIGRATED")).unwrap();
    marker.set_modified(std::time::SystemTime::now() - std::time::Duration::from_secs(3600)).unwrap();
    start_is_refused(&mut server, &on_etcd, "has not run on this etcd since");
}

#[test]
#[ignore = "needs etcd"]
fn new_cas_keep_a_server_on_its_etcd() {
    let (etcd, mut server) = (Etcd::start(), Server::prepare());
    let on_etcd = [&*etcd_flag(&etcd)];
    visit(&mut server, &[], "a");
    visit_unrecorded(&mut server, &on_etcd, "b");
    for name in ["ca.crt", "ca.key", "front-proxy-ca.crt", "front-proxy-ca.key"] {
        remove(&server, &format!("pki/{name}"));
    }
    assert_eq!(visit(&mut server, &on_etcd, "c"), "b");
}

#[test]
#[ignore = "needs etcd"]
fn server_that_has_run_on_etcd_since_starts() {
    let (mut etcd, dir) = (Etcd::start(), tempfile::tempdir().unwrap());
    let servers = etcd_flag(&etcd);
    for name in ["clients", "proxies"] {
        fs::write(dir.path().join(name), Authority::new(name).pem()).unwrap();
    }
    let clients = format!("--client-ca-file={}/clients", dir.path().display());
    let proxies = format!("--requestheader-client-ca-file={}/proxies", dir.path().display());
    let variants = [
        &["--etcd-prefix=/generated"][..],
        &["--etcd-prefix=/given", &clients, &proxies, "--requestheader-username-headers=X-Remote-User"],
    ];
    for embedded in variants {
        let (mut server, on_etcd) = (Server::prepare(), [embedded, &[&servers]].concat());
        server.set_version("1.36"); // as the earlier releases
        visit(&mut server, embedded, "a");
        visit_unrecorded(&mut server, &on_etcd, "b");
        visit(&mut server, embedded, "c");
        start_is_refused(&mut server, &on_etcd, "has not run on this etcd since");
        visit_unrecorded(&mut server, &on_etcd, "d");
        // A copy of the directory has new times.
        let database = fs::File::options().write(true).open(server.data().join("store/store.redb")).unwrap();
        database.set_modified(std::time::SystemTime::now()).unwrap();
        command(&server, &[&["check"], &on_etcd[..]].concat()).unwrap();
        assert!(!server.data().join("MIGRATED").exists());

        etcd.kill();
        server.run_until(|line| line.contains("waiting for etcd"));
        etcd.run();
        server.in_the_end("it starts", || server.log().lines().any(|line| line == "ready"));
        server.terminate();
        assert_eq!(visit(&mut server, &on_etcd, "e"), "bd");
        start_is_refused(&mut server, embedded, "is outdated");
        remove(&server, "MIGRATED");
        assert_eq!(visit(&mut server, embedded, "f"), "ac");
    }
}

#[test]
#[ignore = "needs etcd"]
fn cluster_of_another_server_is_refused() {
    let (etcd, mut server, mut other) = (Etcd::start(), Server::prepare(), Server::prepare());
    let on_etcd = [&*etcd_flag(&etcd)];
    visit(&mut server, &[], "a");
    visit(&mut other, &on_etcd, "b");
    start_is_refused(&mut server, &on_etcd, "has not run on this etcd since");
}

#[test]
#[ignore = "needs etcd"]
fn default_data_directory_is_followed() {
    let (etcd, mut server) = (Etcd::start(), Server::prepare());
    let (servers, dir) = (etcd_flag(&etcd), server.dir().to_owned());
    let certificates = |name: &str| format!("--cert-dir={}", dir.join(name).display());
    let check = |flags: &[&str]| {
        let output = isolated(binary()).arg("check").args(flags).current_dir(&dir).output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        if output.status.success() { Ok(text) } else { Err(text) }
    };
    server.set_data(dir.join("one"));
    visit(&mut server, &[&servers, &certificates("one")], "a");
    refused(check(&[&certificates("one")]), "is in etcd");

    server.set_data(dir.join("data"));
    visit(&mut server, &[&certificates("two")], "a");
    refused(check(&[&certificates("two"), &servers]), "the embedded store in data/store");
    check(&[&certificates("one"), &servers]).unwrap();
}

#[test]
#[ignore = "needs etcd"]
fn changed_prefix_needs_a_cluster() {
    let etcd = Etcd::start();
    let servers = etcd_flag(&etcd);
    let mut server = Server::prepare();
    visit(&mut server, &[&servers, "--etcd-prefix=/a"], "a");
    start_is_refused(&mut server, &[&servers], "set --etcd-prefix=/a.");
    start_is_refused(&mut server, &[&servers, "--etcd-prefix=/typo"], "etcd has no cluster under /typo");
    assert_eq!(visit(&mut server, &[&servers, "--etcd-prefix=a/"], "b"), "a");
    remove(&server, "flags.json");
    assert_eq!(visit(&mut server, &[&servers], "c"), "");
    assert_eq!(visit(&mut server, &[&servers, "--etcd-prefix=/a"], "d"), "ab");
}

#[test]
fn flags_that_name_every_key_need_a_data_directory() {
    let mut server = Server::prepare();
    let dir = server.dir().to_owned();
    let [clients, proxies] = ["clients", "proxies"].map(Authority::new);
    let own = clients.issue("api", &[], &["127.0.0.1"]);
    let proxy = proxies.issue("proxy", &[], &[]);
    let files = [
        ("client-ca-file", &clients.pem()),
        ("requestheader-client-ca-file", &proxies.pem()),
        ("proxy-client-cert-file", &proxy.certificate),
        ("proxy-client-key-file", &proxy.key),
        ("tls-cert-file", &own.certificate),
        ("tls-private-key-file", &own.key),
        ("kubelet-client-certificate", &own.certificate),
        ("kubelet-client-key", &own.key),
        ("service-account-signing-key-file", &own.key),
    ];
    let mut flags = vec!["--requestheader-allowed-names=proxy".to_owned()];
    for (flag, content) in files {
        fs::write(dir.join(flag), content).unwrap();
        flags.push(format!("--{flag}={}", dir.join(flag).display()));
    }
    let run = |arguments: &[&str], flags: &[String], variable: &str| {
        let mut command = isolated(binary());
        command.args(arguments).args(flags).current_dir(&dir).env("KUBE_APISERVER_TEST_FLAGS", variable);
        let output = command.output().unwrap();
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        if output.status.success() { Ok(text) } else { Err(text) }
    };

    refused(run(&["check"], &flags, ""), "--etcd-servers is missing");
    // A start that is not refused fails on this port.
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = format!("--secure-port={}", taken.local_addr().unwrap().port());
    refused(run(&["--bind-address=127.0.0.1", &port], &flags, ""), "--etcd-servers is missing");
    assert!(!server.data().join("store").exists());
    run(&["check"], &flags[..flags.len() - 1], "").unwrap();
    run(&["check", "--etcd-servers=http://127.0.0.1:1"], &flags, "--etcd-servers=").unwrap();

    // Once the store exists, the default finds it.
    server.set_arguments(&Vec::from_iter(flags.iter().map(String::as_str)));
    server.run();
    server.terminate();
    run(&["check"], &flags, "").unwrap();
}
