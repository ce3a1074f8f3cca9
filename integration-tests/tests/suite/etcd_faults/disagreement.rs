//! Members of `--etcd-servers` that are not all of one cluster.

use integration_tests::{Etcd, Server, binary, isolated};
use serde_json::{Value, json};

use super::{MAPS, map, server_on};

const DISPUTED: &str = "has no majority";

fn header(etcd: &Etcd) -> Value {
    etcd.call("/v3/maintenance/status", &json!({})).expect("a status")["header"].clone()
}

/// Returns how messages name a member and its cluster.
fn described(etcd: &Etcd) -> String {
    let cluster: u64 = header(etcd)["cluster_id"].as_str().and_then(|id| id.parse().ok()).expect("an ID");
    format!("{} has cluster {cluster:x}", etcd.url())
}

fn finds_kept(server: &Server) {
    server.in_the_end("the object is found", || {
        let reply = server.request("GET", &format!("{MAPS}/kept"), None);
        assert_ne!(reply.status, 404, "{}", server.log());
        reply.status == 200
    });
}

/// Returns whether a subcommand succeeded, and its output.
fn run(server: &Server, command: &[&str], urls: &str) -> (bool, String) {
    let flags = [format!("--data-dir={}", server.data().display()), format!("--etcd-servers={urls}")];
    let output = isolated(binary()).args(command).args(flags).output().expect("it runs");
    (output.status.success(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

#[test]
#[ignore = "needs etcd"]
fn stray_member_is_outvoted() {
    let (stray, mut real) = (Etcd::start(), Etcd::cluster(2, |_, _| Vec::new()));
    let urls = [&stray, &real[0], &real[1]].map(Etcd::url).join(",");
    let mut server = server_on(&urls, &[]);
    server.made(MAPS, map("kept", ""));
    server.in_the_end("the stray is logged", || server.log().contains(DISPUTED));
    real[0].kill();
    server.in_the_end("the outage is logged", || server.log().contains("etcd is unreachable"));
    assert_eq!(server.request("GET", MAPS, None).status, 503);
    assert!(!server.log().contains("was restored"), "{}", server.log());

    // At this start, only a member without a leader contradicts the stray.
    server.kill();
    server.run_until(|line| line.contains(DISPUTED));
    real[0].run();
    server.in_the_end("ready", || server.log().lines().any(|line| line == "ready"));
    finds_kept(&server);
    assert_eq!(header(&stray)["revision"], "1");
    server.kill();
    let (_, output) = run(&server, &["check"], &urls);
    assert!(output.contains(&described(&stray)) && !output.contains("no objects"), "{output}");
}

#[test]
#[ignore = "needs etcd"]
fn tie_is_unavailable() {
    let (mut stray, real) = (Etcd::start(), Etcd::start());
    let (urls, both) = ([&stray, &real].map(Etcd::url).join(","), [&stray, &real].map(described));
    let names_both = |text: &str| both.iter().all(|member| text.contains(member));
    stray.kill();
    let server = server_on(&urls, &[]);
    server.made(MAPS, map("kept", ""));
    stray.run();
    server.in_the_end("the tie is logged", || server.log().contains(DISPUTED));
    for reply in [server.request("GET", MAPS, None), server.request("POST", MAPS, Some(&map("new", "")))] {
        assert!(reply.status == 503 && names_both(&reply.text()), "{}", reply.text());
    }
    assert_eq!(server.request("GET", "/readyz", None).status, 500);
    for command in [&["check"][..], &["migrate", "--to=embedded"]] {
        let (succeeded, output) = run(&server, command, &urls);
        assert!(!succeeded && names_both(&output), "{output}");
    }
    stray.kill();
    finds_kept(&server);
}

#[test]
#[ignore = "needs etcd"]
fn majority_displaces_a_lone_member() {
    let (stray, mut real) = (Etcd::start(), Etcd::cluster(2, |_, _| Vec::new()));
    server_on(&real[0].url(), &[]).made(MAPS, map("kept", ""));
    real.iter_mut().for_each(Etcd::kill);
    let server = server_on(&[&stray, &real[0], &real[1]].map(Etcd::url).join(","), &[]);
    std::thread::scope(|scope| {
        for member in &mut real {
            scope.spawn(move || member.run());
        }
    });
    server.in_the_end("the change is logged", || server.log().contains("was restored or replaced"));
    finds_kept(&server);
}

#[test]
#[ignore = "needs etcd"]
fn hung_members_allow_recovery() {
    let mut members = Etcd::cluster(3, |_, _| Vec::new());
    let server = server_on(&members.iter().map(Etcd::url).collect::<Vec<_>>().join(","), &[]);
    server.made(MAPS, map("kept", ""));
    // etcd keeps only what the member has logged as committed, and it logs that with a later write.
    members[0].put("first", b"");
    members[0].put("second", b"");
    members[1..].iter().for_each(|member| member.freeze(true));
    members[0].force_new_cluster();
    finds_kept(&server);
}

#[test]
#[ignore = "needs etcd"]
fn refused_survivor_asks_for_a_restart() {
    let (stray, real) = (Etcd::start(), Etcd::cluster(2, |_, _| Vec::new()));
    let server = server_on(&[&stray, &real[0], &real[1]].map(Etcd::url).join(","), &[]);
    server.in_the_end("the stray is logged", || server.log().contains(DISPUTED));
    real.iter().for_each(|member| member.freeze(true));
    let advice = format!("{} has the right data, restart kube-apiserver", stray.url());
    server.in_the_end("the remedy is logged", || server.log().contains(&advice));
    server.in_the_end("clients are told", || server.request("GET", MAPS, None).text().contains(&advice));
    assert_eq!(header(&stray)["revision"], "1");
}
