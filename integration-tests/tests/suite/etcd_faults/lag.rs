//! A watch of etcd that lags, while etcd answers all else.

use std::{
    collections::HashMap,
    io::{self, Read as _, Write as _},
    net::{TcpListener, TcpStream},
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    thread,
    time::{Duration, Instant},
};

use integration_tests::{Etcd, Server, Watch};
use serde_json::json;

use super::{MAPS, map, server_on, version_of};

const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1/namespaces/default";
const REVIEWS: &str = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews";
const PREFACE: usize = 24;
const DATA: u8 = 0;
const END_STREAM: u8 = 1;
/// etcd can answer a call before the frame that ends its request has passed the relay.
const REQUEST_ENDS_WITHIN: Duration = Duration::from_millis(500);

/// Returns the URL of a relay that drops the answers of the watches whose prefix has `key_part`, once `is_lagging` is set.
fn relay(etcd: &Etcd, key_part: &'static str, is_lagging: Arc<AtomicBool>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let (url, target) =
        (format!("http://{}", listener.local_addr().expect("bound")), etcd.url().replace("http://", ""));
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let Ok(member) = TcpStream::connect(&target) else { continue };
            // Only a watch's request never ends.
            let watches = Arc::new(Mutex::new(HashMap::new()));
            let (noted, is_lagging) = (watches.clone(), is_lagging.clone());
            pass_frames(&client, &member, PREFACE, move |head, payload| {
                let mut watches = noted.lock().expect("no panic");
                if head[4] & END_STREAM != 0 {
                    watches.remove(&head[5..]);
                } else if head[3] == DATA && String::from_utf8_lossy(payload).contains(key_part) {
                    watches.entry(head[5..].to_vec()).or_insert_with(Instant::now);
                }
                true
            });
            pass_frames(&member, &client, 0, move |head, _| {
                if head[3] != DATA || !is_lagging.load(SeqCst) {
                    return true;
                }
                let open_for = || watches.lock().expect("no panic").get(&head[5..]).map(Instant::elapsed);
                while open_for().is_some_and(|time| time < REQUEST_ENDS_WITHIN) {
                    thread::sleep(Duration::from_millis(5));
                }
                open_for().is_none()
            });
        }
    });
    url
}

/// Copies the preface, and then the HTTP/2 frames whose header and payload `passes` accepts.
fn pass_frames(
    from: &TcpStream,
    to: &TcpStream,
    preface: usize,
    passes: impl Fn(&[u8], &[u8]) -> bool + Send + 'static,
) {
    let (from, mut to) = (from.try_clone().expect("a handle"), to.try_clone().expect("a handle"));
    to.set_nodelay(true).expect("a socket");
    thread::spawn(move || -> io::Result<()> {
        let read = |len: usize| {
            let mut bytes = vec![0; len];
            (&from).read_exact(&mut bytes).map(|()| bytes)
        };
        to.write_all(&read(preface)?)?;
        loop {
            let head = read(9)?;
            let payload = read(u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize)?;
            if passes(&head, &payload) {
                to.write_all(&[head, payload].concat())?;
            }
        }
    });
}

#[test]
#[ignore = "needs etcd"]
fn denials_wait_without_a_seat() {
    let (etcd, is_lagging, mut server) = (Etcd::start(), Arc::<AtomicBool>::default(), Server::prepare());
    server.add_tokens("ann,ann,2\n");
    server.set_arguments(&[
        &format!("--etcd-servers={}", relay(&etcd, "/registry/", is_lagging.clone())),
        "--enable-priority-and-fairness=false",
        "--max-requests-inflight=1",
        "--max-mutating-requests-inflight=1",
    ]);
    server.run();
    let rules = json!([{"verbs": ["get"], "apiGroups": [""], "resources": ["configmaps"]}]);
    server.made(&format!("{RBAC}/roles"), json!({"metadata": {"name": "reader"}, "rules": rules}));
    let bind = |user: &str| {
        let binding = json!({"metadata": {"name": user}, "roleRef": {"kind": "Role", "name": "reader"},
            "subjects": [{"kind": "User", "name": user}]});
        server.made(&format!("{RBAC}/rolebindings"), binding);
    };
    bind("ann");
    server.made(MAPS, map("a", ""));
    let review = |resource: &str| {
        let attributes = json!({"namespace": "default", "verb": "get", "resource": resource});
        server.ask("ann", "POST", REVIEWS, Some(&json!({"spec": {"resourceAttributes": attributes}}))).status
    };
    let get = |path: &str| server.ask("ann", "GET", path, None).status;
    let allowed = || get(&format!("{MAPS}/a?resourceVersion=0"));
    server.in_the_end("the grant", || allowed() == 200 && review("configmaps") == 201);

    // A lag in a watch's first second may not last, and the denials would then be right.
    thread::sleep(Duration::from_secs(2));
    is_lagging.store(true, SeqCst);
    bind("bob");
    thread::scope(|scope| {
        let denials = [scope.spawn(|| get("/api/v1/namespaces/default/secrets/a")), scope.spawn(|| review("secrets"))];
        // Each has taken the only permit of its kind by then, and waits for three seconds.
        thread::sleep(Duration::from_secs(1));
        let is_served = |request: &dyn Fn() -> u16| {
            (0..u32::MAX).take_while(|_| denials.iter().all(|denial| !denial.is_finished())).any(|_| request() != 429)
        };
        let served = [is_served(&allowed), is_served(&|| review("configmaps"))];
        assert_eq!((denials.map(|denial| denial.join().expect("no panic")), served), ([503; 2], [true; 2]));
    });
}

fn make_bob_admin(server: &Server) {
    let binding = json!({"metadata": {"name": "bob"}, "roleRef": {"kind": "ClusterRole", "name": "cluster-admin"},
        "subjects": [{"kind": "User", "name": "bob"}]});
    server.made(&format!("{RBAC}/rolebindings"), binding);
}

#[test]
#[ignore = "needs etcd"]
fn new_informer_gets_neither_old_values_nor_410() {
    let etcd = Etcd::start();
    let is_lagging = Arc::<AtomicBool>::default();
    let server = server_on(&relay(&etcd, "/configmaps/", is_lagging.clone()), &[]);
    let object = format!("{MAPS}/a");
    let old = version_of(&server.made(MAPS, map("a", "old")));
    let cached = || server.request("GET", &format!("{object}?resourceVersion=0"), None).json()["data"]["v"].clone();
    server.in_the_end("the cache has the old value", || cached() == "old");

    thread::sleep(Duration::from_secs(2));
    is_lagging.store(true, SeqCst);
    assert_eq!(server.request("PUT", &object, Some(&map("a", "new"))).status, 200);
    make_bob_admin(&server);

    let read = |path: &str| server.ask("bobtoken", "GET", path, None);
    assert_eq!(read(&format!("{object}?resourceVersion=0")).json()["data"]["v"], "new");
    assert_eq!(cached(), "old", "the cache lags");
    // An informer lists at "0", and after an error at its last resourceVersion.
    let relist = format!("{MAPS}?resourceVersion={old}");
    let lists = thread::scope(|scope| {
        let again = scope.spawn(|| read(&relist).json());
        [read(&format!("{MAPS}?resourceVersion=0")).json(), again.join().expect("no panic")]
    });
    for list in &lists {
        assert_eq!(list["items"][0]["data"]["v"], "new", "{list}");
    }

    let path = format!("{MAPS}?watch=true&timeoutSeconds=1&resourceVersion={}", version_of(&lists[0]));
    assert_eq!(Watch::open_as(server.port(), "bobtoken", &path).expect("a watch").next_event(), None);
}

#[test]
#[ignore = "needs etcd"]
fn new_user_reads_the_cache_without_etcd() {
    let etcd = Etcd::start();
    let server = server_on(&etcd.url(), &[]);
    server.made(MAPS, map("a", ""));
    make_bob_admin(&server);
    let status = |path: &str| server.ask("bobtoken", "GET", path, None).status;
    assert_eq!(status(&format!("{RBAC}/roles")), 200);

    etcd.freeze(true);
    assert_eq!(status(&format!("{MAPS}?resourceVersion=0")), 200);
}
