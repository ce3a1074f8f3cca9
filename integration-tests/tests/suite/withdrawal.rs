//! Every kind of credential and grant stops working within the time that the security reference states.

mod cluster;
mod kinds;
pub(crate) mod signer;

use std::{
    thread::{self, sleep},
    time::{Duration, Instant},
};

use cluster::Cluster;
use integration_tests::{Connection, wait_for};
use kinds::Access;
use serde_json::json;

const TEMPLATES: &str = "/api/v1/namespaces/default/podtemplates";
/// What an overloaded machine may add to a stated time.
const SLACK: Duration = Duration::from_secs(15);

/// The first cell of a row in the reference, its seconds, the status afterward, and what gives the access.
type Row = (&'static str, u64, u16, fn(&Cluster) -> Access<'_>);

/// The rows whose watches the reference promises to end within seconds.
fn ends_watches(what: &str) -> bool {
    let row = REFERENCE.lines().find(|line| line.starts_with(&format!("| {what} |"))).expect("a row");
    row.rsplit('|').nth(1).is_some_and(|cell| cell.starts_with(" End"))
}

const REFERENCE: &str = include_str!("../../../docs/guides/revocation.md");

const TABLE: &[Row] = &[
    ("Revoke a client's or a front proxy's certificate", 5, 401, kinds::revoked_certificate),
    ("Revoke a client's or a front proxy's certificate", 5, 401, kinds::revoked_front_proxy),
    ("Let a client certificate expire", 1, 401, kinds::expiring_certificate),
    ("Remove a CA from `--client-ca-file`", 2, 401, kinds::client_ca),
    ("Remove a CA from `--requestheader-client-ca-file`", 2, 401, kinds::front_proxy_ca),
    ("Remove a line from `--token-auth-file`", 2, 401, kinds::static_token),
    ("Delete a service account", 1, 401, kinds::service_account),
    ("Delete the pod, Secret or node of a bound token", 1, 401, |it| kinds::bound_token(it, "pod")),
    ("Delete the pod, Secret or node of a bound token", 1, 401, |it| kinds::bound_token(it, "secret")),
    ("Delete the pod, Secret or node of a bound token", 1, 401, |it| kinds::bound_token(it, "node")),
    ("Delete the Secret that holds a token", 1, 401, kinds::legacy_token),
    ("Let a service account token expire", 1, 401, kinds::expiring_token),
    ("Remove a key from the external signer", 1, 401, kinds::signer_key),
    ("Delete a bootstrap token", 10, 401, kinds::bootstrap_token),
    ("Let an OIDC token expire", 10, 401, kinds::expiring_oidc_token),
    ("Remove a key from an OIDC provider", 10, 401, kinds::oidc_key),
    ("Remove an issuer from `--authentication-config`", 10, 401, kinds::oidc_issuer),
    ("Have the token webhook refuse a token", 10, 401, kinds::webhook_token),
    ("Delete or edit a binding or a role", 1, 403, |it| kinds::rbac(it, "Role", "rolebindings")),
    ("Delete or edit a binding or a role", 1, 403, |it| kinds::rbac(it, "Role", "roles")),
    ("Delete or edit a binding or a role", 1, 403, |it| kinds::rbac(it, "ClusterRole", "clusterrolebindings")),
    ("Delete or edit a binding or a role", 1, 403, |it| kinds::rbac(it, "ClusterRole", "clusterroles")),
    ("Take away the permission to impersonate", 1, 403, kinds::impersonation),
    ("Delete the pod through which a node reads an object", 1, 403, kinds::node),
    ("Have an authorization webhook refuse a request", 1, 403, kinds::webhook_grant),
    ("Remove an authorizer from `--authorization-config`", 2, 403, kinds::authorizer),
];

#[test]
fn reference_states_the_times() {
    for (what, seconds, ..) in TABLE {
        assert!(REFERENCE.contains(&format!("| {what} | {seconds} s")), "{what}");
    }
}

#[test]
#[ignore = "needs etcd"]
fn withdrawn_access_ends_in_time() {
    let cluster = Cluster::start();
    let kept = cluster.keys[0].sign(&cluster.account("kept"));
    let is_kept = || cluster.replicas.iter().all(|replica| replica.ask(&kept, "GET", "/api", None).status == 200);
    assert!(is_kept());
    // The watches of all credentials need a permission that outlasts them.
    let rbac = "/apis/rbac.authorization.k8s.io/v1";
    let rules = json!([{"apiGroups": [""], "resources": ["podtemplates"], "verbs": ["watch"]}]);
    cluster.create(&format!("{rbac}/clusterroles"), "templates", json!({"rules": rules}));
    let binding = json!({"roleRef": {"kind": "ClusterRole", "name": "templates"},
        "subjects": [{"kind": "Group", "name": "system:authenticated"}]});
    cluster.create(&format!("{rbac}/clusterrolebindings"), "templates", binding);
    // The last row's reload empties the cache that the row before it tests.
    let (last, others) = TABLE.split_last().expect("rows");
    thread::scope(|scope| {
        for row in others {
            scope.spawn(|| check(&cluster, row));
        }
    });
    check(&cluster, last);
    assert!(is_kept());
}

fn check(cluster: &Cluster, &(what, seconds, refusal, give): &Row) {
    let Access { client, withdraw } = give(cluster);
    let open = || cluster.replicas.each_ref().map(|replica| Connection::open(replica.port(), &client.tls));
    let ask = |connection: &mut Connection| connection.ask(&format!("GET {}", client.path), &client.headers);
    let mut connections = open();
    // The steady use also keeps every cache warm.
    let mut comes_to = |status: u16, limit: Duration| {
        let start = Instant::now();
        loop {
            let (waited, found) = (start.elapsed(), connections.each_mut().map(ask));
            if found == [status; 2] {
                return start.elapsed();
            }
            assert!(waited < limit, "{what}: {found:?} instead of {status} after {waited:?}");
            sleep(Duration::from_millis(200));
        }
    };
    comes_to(200, Duration::from_secs(60));
    let watch = |mut connection: Connection| {
        wait_for(what, || connection.ask(&format!("GET {TEMPLATES}?watch=true"), &client.headers) == 200);
        connection
    };
    let watches = (refusal == 401).then(|| open().map(watch));
    withdraw();
    let took = comes_to(refusal, Duration::from_secs(seconds) + SLACK);
    eprintln!("{what}: {took:.1?}");
    assert_eq!(open().each_mut().map(ask), [refusal; 2], "{what}, on new connections");
    let Some(mut watches) = watches else { return };
    if ends_watches(what) {
        assert!(watches.iter_mut().all(|watch| !watch.receives("a text that never comes")), "{what}");
    } else {
        // This is longer than the interval at which tokens are checked.
        sleep(Duration::from_secs(3));
        let name = format!("after-{}", what.replace(|c: char| !c.is_ascii_lowercase(), ""));
        let spec = json!({"containers": [{"name": "a", "image": "a"}]});
        cluster.create(TEMPLATES, &name, json!({"template": {"spec": spec}}));
        assert!(watches.iter_mut().all(|watch| watch.receives(&name)), "{what}");
    }
}
