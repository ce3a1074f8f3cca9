//! etcd in trouble: lost members, late and lost answers, restores, and exhausted limits.

mod disagreement;
mod lag;
mod waiting_creates;

use std::{
    io::{Read, Write},
    net::{Shutdown, TcpListener, TcpStream},
    process::Command,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::Duration,
};

use base64::{Engine, engine::general_purpose::STANDARD};
use integration_tests::{Authority, Etcd, Reply, Server, Watch, free_port};
use serde_json::{Value, json};

const MAPS: &str = "/api/v1/namespaces/default/configmaps";
const KEYS: &str = "/registry/configmaps/default";

fn server_on(servers: &str, more: &[&str]) -> Server {
    let mut server = Server::prepare();
    server.set_version("1.36"); // so that a start does not wait for etcd
    server.set_arguments(&[&[format!("--etcd-servers={servers}").as_str()], more].concat());
    server.run();
    server
}

fn map(name: &str, value: &str) -> Value {
    json!({"metadata": {"name": name}, "data": {"v": value}})
}

fn version_of(object: &Value) -> String {
    object["metadata"]["resourceVersion"].as_str().unwrap_or_else(|| panic!("{object}")).to_owned()
}

fn watch(server: &Server, path: &str, version: &str) -> std::io::Result<Watch> {
    Watch::open(server.port(), &format!("{path}?watch=1&timeoutSeconds=120&resourceVersion={version}"))
}

fn watch_from_now(server: &Server) -> (Watch, String) {
    let version = version_of(&server.request("GET", MAPS, None).json());
    (watch(server, MAPS, &version).expect("a watch"), version)
}

/// Formats the next event as `ADDED name`.
fn next(watch: &mut Watch) -> String {
    let event = watch.next_event().expect("an event");
    let (kind, object) = (event["type"].as_str().expect("a type"), &event["object"]);
    format!("{kind} {}", object["metadata"]["name"].as_str().unwrap_or_else(|| panic!("{event}")))
}

fn invites_retry(reply: &Reply) -> bool {
    reply.headers.iter().any(|(name, _)| name == "retry-after")
}

/// A TCP relay that can hold back etcd's answers and drop its connections. It records what etcd is sent.
#[derive(Clone, Default)]
struct Relay {
    is_holding: Arc<AtomicBool>,
    open: Arc<Mutex<Vec<TcpStream>>>,
    requests: Arc<Mutex<Vec<u8>>>,
}

impl Relay {
    /// Returns the relay and its URL.
    fn start(etcd: &Etcd) -> (Relay, String) {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let url = format!("http://{}", listener.local_addr().expect("bound"));
        let (relay, target) = (Relay::default(), etcd.url().replace("http://", ""));
        let accepting = relay.clone();
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let Ok(member) = TcpStream::connect(&target) else { continue };
                let copy = |stream: &TcpStream| stream.try_clone().expect("a handle");
                accepting.open.lock().expect("no panic").push(copy(&client));
                let (requests, is_holding) = (accepting.requests.clone(), accepting.is_holding.clone());
                pump(copy(&client), copy(&member), move |bytes| requests.lock().expect("no panic").extend(bytes));
                pump(member, client, move |_| {
                    while is_holding.load(Ordering::SeqCst) {
                        thread::sleep(Duration::from_millis(5));
                    }
                });
            }
        });
        (relay, url)
    }

    fn hold(&self, hold: bool) {
        self.is_holding.store(hold, Ordering::SeqCst);
    }

    fn disconnect(&self) {
        for stream in self.open.lock().expect("no panic").drain(..) {
            let _ = stream.shutdown(Shutdown::Both); // it may be closed already
        }
    }
}

fn pump(mut from: TcpStream, mut to: TcpStream, before_sending: impl Fn(&[u8]) + Send + 'static) {
    to.set_nodelay(true).expect("a socket");
    thread::spawn(move || {
        let mut buffer = vec![0; 1 << 16];
        while let Ok(length @ 1..) = from.read(&mut buffer) {
            before_sending(&buffer[..length]);
            if to.write_all(&buffer[..length]).is_err() {
                break;
            }
        }
        let _ = to.shutdown(Shutdown::Both); // it may be closed already
    });
}

/// kine before v0.16.3 takes every range for a directory, and so finds nothing in a range over one name.
#[test]
#[ignore = "needs etcd"]
fn one_name_is_read_without_a_range() {
    let etcd = Etcd::start();
    let ((relay, url), mut server) = (Relay::start(&etcd), Server::prepare());
    let keys = json!([{"name": "one", "secret": STANDARD.encode([7; 32])}]);
    let resources = json!([{"resources": ["secrets"], "providers": [{"aesgcm": {"keys": keys}}]}]);
    let config =
        json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration", "resources": resources});
    let file = server.dir().join("encryption.json");
    std::fs::write(&file, config.to_string()).expect("written");
    let (servers, encryption) =
        (format!("--etcd-servers={url}"), format!("--encryption-provider-config={}", file.display()));
    server.set_arguments(&[&servers, &encryption]);
    server.run();
    let made = [MAPS, "/api/v1/namespaces/default/secrets"].map(|path| {
        let object = server.made(path, json!({"metadata": {"name": "web"}}));
        assert_eq!(server.request("DELETE", &format!("{path}/web"), None).status, 200);
        (path, version_of(&object))
    });
    // Each of these flags puts another layer around the store. A restart leaves the past only there.
    for flag in ["--storage-media-type=application/json", "--read-only"] {
        server.terminate();
        server.set_arguments(&[&servers, &encryption, flag]);
        server.run();
        relay.requests.lock().expect("no panic").clear();
        for (path, version) in &made {
            let query = format!("fieldSelector=metadata.name=web&resourceVersionMatch=Exact&resourceVersion={version}");
            let list = server.request("GET", &format!("{path}?{query}"), None).json();
            assert_eq!(&version_of(&list["items"][0]), version);
        }
        let requests = String::from_utf8_lossy(&relay.requests.lock().expect("no panic")).into_owned();
        assert!(requests.contains("/default/web"), "etcd is asked");
        assert!(!requests.contains("/default/wec"), "no request has a range's end");
    }
}

#[test]
#[ignore = "needs etcd"]
fn hung_members_leave_and_rejoin() {
    let mut server = Server::prepare();
    let (authority, dir) = (Authority::new("etcd"), server.dir().display().to_string());
    let issued = authority.issue("member", &[], &["127.0.0.1"]);
    std::fs::write(format!("{dir}/ca"), authority.pem()).expect("written");
    std::fs::write(format!("{dir}/pair"), issued.certificate + &issued.key).expect("written");
    let urls: Vec<String> = (0..3).map(|_| format!("https://127.0.0.1:{}", free_port())).collect();
    let members = Etcd::cluster(3, |n, plain| {
        let listen = format!("--listen-client-urls={plain},{}", urls[n]);
        vec![listen, format!("--cert-file={dir}/pair"), format!("--key-file={dir}/pair")]
    });
    server.set_arguments(&[&format!("--etcd-servers={}", urls.join(",")), &format!("--etcd-cafile={dir}/ca")]);
    server.run();
    let (mut watch, _) = watch_from_now(&server);
    // Each member hangs once, so the leader and the watch's member are among them.
    for (n, member) in members.iter().enumerate() {
        let before = server.log().len();
        let logged = |text: &str| server.log()[before..].lines().any(|l| l.contains(text) && l.contains(&urls[n]));
        member.freeze(true);
        server.in_the_end("out", || logged("member is unhealthy"));
        for name in (0..4).map(|round| format!("m{n}-{round}")) {
            server.made(MAPS, map(&name, ""));
            assert_eq!(next(&mut watch), format!("ADDED {name}"));
            assert!(server.request("GET", MAPS, None).text().contains(&name));
        }
        member.freeze(false);
        server.in_the_end("back", || logged("member is healthy again"));
    }
    assert!(!server.log().contains("restored"), "{}", server.log());
}

#[test]
#[ignore = "needs etcd"]
fn late_and_lost_answers() {
    let etcd = Etcd::start();
    let (relay, url) = Relay::start(&etcd);
    let server = server_on(&url, &[]);
    server.made(MAPS, map("a", ""));
    // Reads outlast the cache's own timeout, and end at the request's deadline.
    relay.hold(true);
    thread::scope(|scope| {
        let reads = [format!("{MAPS}/a"), MAPS.to_owned()].map(|path| {
            let server = &server;
            scope.spawn(move || server.request("GET", &path, None).status)
        });
        let created = server.request("POST", &format!("{MAPS}?timeout=4s"), Some(&map("late", "")));
        assert!(created.status == 504 && !invites_retry(&created), "{created:?}");
        relay.hold(false);
        assert_eq!(reads.map(|read| read.join().expect("no panic")), [200, 200]);
    });
    // Returns the reply to a write whose answer is lost, and how often etcd applied it. On a busy machine, a probe can
    // notice the silence first. The write then waits, and the attempt is repeated.
    let lose = |method: &str, path: &str, name: &str, body: Value| {
        let key = format!("{KEYS}/{name}");
        let before = etcd.version_of(&key);
        assert_eq!(server.request("GET", MAPS, None).status, 200);
        relay.hold(true);
        let reply = thread::scope(|scope| {
            let write = scope.spawn(|| server.request(method, path, Some(&body)));
            let is_applied = (0..500).any(|_| {
                thread::sleep(Duration::from_millis(10));
                etcd.version_of(&key) > before
            });
            relay.disconnect();
            relay.hold(false);
            is_applied.then_some(write.join().expect("no panic"))
        });
        reply.map(|reply| (reply, etcd.version_of(&key) - before))
    };
    let create = |n| lose("POST", MAPS, &format!("b{n}"), map(&format!("b{n}"), ""));
    let (created, writes) = (0..10).find_map(create).expect("a lost answer");
    assert_eq!((created.status, writes), (201, 1), "{}", created.text());
    let update = |n: u32| {
        let mut object = server.request("GET", &format!("{MAPS}/a"), None).json();
        object["data"]["v"] = n.to_string().into();
        lose("PUT", &format!("{MAPS}/a"), "a", object)
    };
    let (updated, writes) = (0..10).find_map(update).expect("a lost answer");
    assert_eq!((updated.status, invites_retry(&updated), writes), (504, false, 1), "{}", updated.text());
}

#[test]
#[ignore = "needs etcd"]
fn watches_end_without_quorum() {
    let mut members = Etcd::cluster(2, |_, _| Vec::new());
    let server = server_on(&members[0].url(), &[]);
    let (mut open, version) = watch_from_now(&server);
    members[1].kill();
    assert_eq!(open.next_event(), None);
    let refused = watch(&server, MAPS, &version).err().expect("no watch").to_string();
    assert!(refused.starts_with("429"), "{refused}");
    members[1].run();
    server.made(MAPS, map("after", ""));
    server.in_the_end("watches again", || watch(&server, MAPS, &version).is_ok());
    assert_eq!(next(&mut watch(&server, MAPS, &version).expect("a watch")), "ADDED after");
}

#[test]
#[ignore = "needs etcd"]
fn restore_rebuilds_caches() {
    let mut etcd = Etcd::start();
    let (relay, url) = Relay::start(&etcd);
    let server = server_on(&url, &[]);
    server.made(MAPS, map("kept", "old"));
    server.made(MAPS, map("rescued", ""));
    let restart = |etcd: &mut Etcd, script: &str| {
        etcd.kill();
        assert!(Command::new("sh").args(["-c", script]).current_dir(etcd.dir()).status().expect("sh").success());
        etcd.run();
    };
    restart(&mut etcd, "cp -r data backup");
    // The restored etcd is behind the old revision, and then ahead of it.
    for (round, writes) in [0, 100].into_iter().enumerate() {
        for n in 0..20 {
            assert_eq!(server.request("PUT", &format!("{MAPS}/kept"), Some(&map("kept", &n.to_string()))).status, 200);
        }
        server.made(MAPS, map("ghost", ""));
        assert_eq!(server.request("DELETE", &format!("{MAPS}/rescued"), None).status, 200);
        let (mut open, version) = watch_from_now(&server);
        relay.hold(true);
        restart(&mut etcd, "rm -r data && cp -r backup data");
        (0..writes).for_each(|_| etcd.put("/other", b""));
        relay.disconnect();
        relay.hold(false);
        let get = |name: &str| server.request("GET", &format!("{MAPS}/{name}"), None);
        assert_eq!(get("kept").json()["data"]["v"], "old");
        assert_eq!((get("rescued").status, get("ghost").status), (200, 404));
        // The watch has ended without an event if the restart took long.
        assert_eq!(open.next_event().map_or(json!(410), |event| event["object"]["code"].clone()), 410);
        server.in_the_end("watches again", || watch(&server, MAPS, "0").is_ok());
        let resumed =
            server.request("GET", &format!("{MAPS}?watch=1&timeoutSeconds=1&resourceVersion={version}"), None);
        assert_eq!(resumed.json()["object"]["code"], 410, "{}", resumed.text());
        let cached = server.request("GET", &format!("{MAPS}?resourceVersion=0"), None).text();
        assert!(cached.contains("rescued") && !cached.contains("ghost"), "{cached}");
        assert_eq!(server.log().matches("etcd was restored").count(), round + 1, "{}", server.log());
    }
}

#[test]
#[ignore = "needs etcd"]
fn list_continues_on_another_server() {
    let etcd = Etcd::start();
    let first = server_on(&etcd.url(), &[]);
    let schema = json!({"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}});
    let spec = json!({
        "group": "x.test", "scope": "Cluster", "names": {"plural": "things", "kind": "Thing"},
        "versions": [{"name": "v1", "served": true, "storage": true, "schema": schema}],
    });
    let definition = json!({"metadata": {"name": "things.x.test"}, "spec": spec});
    first.made("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition);
    let things = "/apis/x.test/v1/things";
    first.in_the_end("served", || first.request("GET", things, None).status == 200);
    let create =
        |name| first.made(things, json!({"apiVersion": "x.test/v1", "kind": "Thing", "metadata": {"name": name}}));
    create("a");
    create("b");
    let page = first.request("GET", &format!("{things}?limit=1"), None).json();
    create("c");
    first.request("PATCH", &format!("{things}/a"), Some(&json!({"x": 1})));
    first.request("DELETE", &format!("{things}/b"), None);
    first.made(MAPS, map("built-in", ""));
    let second = server_on(&etcd.url(), &[]);
    let mut changes = watch(&second, things, &version_of(&page)).expect("a watch");
    create("d");
    assert_eq!([(); 4].map(|()| next(&mut changes)), ["ADDED c", "MODIFIED a", "DELETED b", "ADDED d"]);
    assert_eq!(next(&mut watch(&second, MAPS, &version_of(&page)).expect("a watch")), "ADDED built-in");
    let token = page["metadata"]["continue"].as_str().expect("a token");
    let rest = second.request("GET", &format!("{things}?continue={token}"), None).json();
    assert_eq!((rest["items"].as_array().map(Vec::len), &rest["items"][0]["metadata"]["name"]), (Some(1), &json!("b")));
}

#[test]
#[ignore = "needs etcd"]
fn limits_leases_and_alarms() {
    let etcd = Etcd::start_with(|_| vec!["--max-request-bytes=2000000".to_owned()]);
    let server = server_on(&etcd.url(), &[]);
    let roles = "/apis/rbac.authorization.k8s.io/v1/clusterroles";
    let role = |name: &str, size: usize| {
        let rule = json!({"apiGroups": [""], "resources": ["x".repeat(size)], "verbs": ["get"]});
        server.request("POST", roles, Some(&json!({"metadata": {"name": name}, "rules": [rule]})))
    };
    assert_eq!(role("fits", 1_800_000).status, 201);
    // etcd refuses the first two, and its gRPC server the last. Beyond 2 MiB, the text is that of upstream's client.
    let unsent = "rpc error: code = ResourceExhausted desc = trying to send message larger than max (";
    for (size, text) in [(2_050_000, "etcdserver: request is too large"), (2_100_000, unsent), (2_900_000, unsent)] {
        let refused = role("too-large", size);
        assert!(refused.status == 500 && refused.text().contains(text), "{}", refused.text());
    }

    // A revoked lease deletes its events in one revision, and is replaced.
    let events = "/api/v1/namespaces/default/events";
    let event =
        |name| server.made(events, json!({"metadata": {"name": name}, "involvedObject": {"namespace": "default"}}));
    event("a");
    let mut changes = watch(&server, events, &version_of(&event("b"))).expect("a watch");
    let stored =
        etcd.call("/v3/kv/range", &json!({"key": STANDARD.encode("/registry/events/default/a")})).expect("read");
    etcd.call("/v3/lease/revoke", &json!({"ID": stored["kvs"][0]["lease"]})).expect("revoked");
    event("c");
    assert_eq!([(); 3].map(|()| next(&mut changes)), ["DELETED a", "DELETED b", "ADDED c"]);

    let member = etcd.call("/v3/maintenance/status", &json!({})).expect("a status")["header"]["member_id"].clone();
    let alarm = |action: &str, alarm: &str| {
        etcd.call("/v3/maintenance/alarm", &json!({"action": action, "memberID": member, "alarm": alarm}))
            .expect("set");
    };
    alarm("ACTIVATE", "NOSPACE");
    let full = server.request("POST", MAPS, Some(&map("a", "")));
    assert_eq!((full.status, &full.json()["message"]), (500, &json!("etcdserver: mvcc: database space exceeded")));
    assert_eq!(server.request("DELETE", &format!("{roles}/fits"), None).status, 200);
    assert_eq!(server.request("GET", "/livez/etcd", None).status, 200);
    alarm("DEACTIVATE", "NOSPACE");
    alarm("ACTIVATE", "CORRUPT");
    let corrupt = server.request("POST", MAPS, Some(&map("a", "")));
    assert!(corrupt.status == 500 && corrupt.text().contains("corrupt cluster"), "{}", corrupt.text());
    alarm("DEACTIVATE", "CORRUPT");
    server.in_the_end("writes again", || server.request("POST", MAPS, Some(&map("a", ""))).status == 201);
}
