//! A watch of etcd that lags, while etcd answers all else.

use std::{
    collections::HashSet,
    io::{self, Read as _, Write as _},
    net::{TcpListener, TcpStream},
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    thread,
    time::Duration,
};

use integration_tests::{Etcd, Server};
use serde_json::json;

use super::{MAPS, map};

const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1/namespaces/default";
const REVIEWS: &str = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews";
const PREFACE: usize = 24;
const DATA: u8 = 0;
const END_STREAM: u8 = 1;

/// Returns the URL of a relay that drops the answers of watches once `is_lagging` is set.
fn relay(etcd: &Etcd, is_lagging: Arc<AtomicBool>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let (url, target) =
        (format!("http://{}", listener.local_addr().expect("bound")), etcd.url().replace("http://", ""));
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let Ok(member) = TcpStream::connect(&target) else { continue };
            // Only a watch's request never ends.
            let ended = Arc::new(Mutex::new(HashSet::new()));
            let (noted, is_lagging) = (ended.clone(), is_lagging.clone());
            pass_frames(&client, &member, PREFACE, move |head| {
                if head[4] & END_STREAM != 0 {
                    noted.lock().expect("no panic").insert(head[5..].to_vec());
                }
                true
            });
            pass_frames(&member, &client, 0, move |head| {
                head[3] != DATA || !is_lagging.load(SeqCst) || ended.lock().expect("no panic").contains(&head[5..])
            });
        }
    });
    url
}

/// Copies the preface, and then the HTTP/2 frames whose header `passes`.
fn pass_frames(from: &TcpStream, to: &TcpStream, preface: usize, passes: impl Fn(&[u8]) -> bool + Send + 'static) {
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
            if passes(&head) {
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
        &format!("--etcd-servers={}", relay(&etcd, is_lagging.clone())),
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
