//! A user's history begins with that user's access.

use std::collections::{BTreeMap, BTreeSet};

use apimachinery::meta::{TimeForm, Timestamp};
use integration_tests::{Etcd, Server, Watch, send};
use serde_json::{Value, json};

use super::DIFF;

const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1";
const SECRETS: &str = "/api/v1/namespaces/default/secrets";
const SNAPSHOT: &str = "/debug/storage/snapshot";
const NAMES: [&str; 3] = ["a", "b", "c"];
/// The kind of each generated binding, and the kind of its role.
const BINDINGS: [(&str, &str); 3] =
    [("RoleBinding", "Role"), ("RoleBinding", "ClusterRole"), ("ClusterRoleBinding", "ClusterRole")];

fn revision(object: &Value) -> u64 {
    object["metadata"]["resourceVersion"].as_str().and_then(|text| text.parse().ok()).expect("a version")
}

fn items(list: &Value) -> &[Value] {
    list["items"].as_array().unwrap_or_else(|| panic!("no list: {list}"))
}

fn now() -> String {
    Timestamp::now().text(TimeForm::Micros)
}

/// Creates or replaces an object, and returns the revision. The write is never a no-op.
fn put(server: &Server, collection: &str, name: &str, mut object: Value) -> u64 {
    object["metadata"]["name"] = json!(name);
    object["metadata"]["annotations"] = json!({"written": now()});
    let mut reply = server.request("POST", collection, Some(&object));
    if reply.status == 409 {
        reply = server.request("PUT", &format!("{collection}/{name}"), Some(&object));
    }
    assert!(reply.status < 300, "{}", reply.text());
    revision(&reply.json())
}

fn delete(server: &Server, collection: &str, name: &str) {
    let reply = server.request("DELETE", &format!("{collection}/{name}"), None);
    assert!(matches!(reply.status, 200 | 404), "{}", reply.text());
}

fn rbac_path(kind: &str, namespace: &str) -> String {
    let plural = format!("{}s", kind.to_lowercase());
    if kind.starts_with("Cluster") {
        format!("{RBAC}/{plural}")
    } else {
        format!("{RBAC}/namespaces/{namespace}/{plural}")
    }
}

fn bind_bob(server: &Server, kind: &str, role: &str) {
    let binding =
        json!({"roleRef": {"kind": "ClusterRole", "name": role}, "subjects": [{"kind": "User", "name": "bob"}]});
    put(server, &rbac_path(kind, "default"), "bob", binding);
}

fn bob_gets(server: &Server, path: &str) -> u16 {
    server.ask("bobtoken", "GET", path, None).status
}

fn exact(collection: &str, revision: u64) -> String {
    format!("{collection}?resourceVersionMatch=Exact&resourceVersion={revision}")
}

/// Reads a watch until it fails, or shows the Secret `end`. An error is reduced to its code.
fn events(server: &Server, token: &str, path: &str) -> Vec<Value> {
    let mut watch = Watch::open_as(server.port(), token, path).expect("a watch");
    let mut events = Vec::new();
    loop {
        let event = watch.next_event().expect("an event");
        let is_error = event["type"] == "ERROR";
        let is_last = is_error || event["object"]["metadata"]["name"] == "end";
        events.push(if is_error { event["object"]["code"].clone() } else { event });
        if is_last {
            return events;
        }
    }
}

/// A linear congruential generator.
struct Random(u64);

impl Random {
    fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % bound
    }
}

/// The model of bob's permissions in one namespace.
#[derive(Clone, Default)]
struct Permissions {
    /// The positions in [`BINDINGS`] of those that name him.
    bindings: BTreeSet<usize>,
    /// The kinds of the roles that cover Secrets.
    roles: BTreeSet<&'static str>,
}

impl Permissions {
    fn allow(&self) -> bool {
        self.bindings.iter().any(|binding| self.roles.contains(BINDINGS[*binding].1))
    }
}

/// A generated history in a namespace of its own.
struct History<'a> {
    server: &'a Server,
    namespace: String,
    secrets: String,
    permissions: Permissions,
    /// The administrator's list at the moment when bob's present access began.
    at_access: Option<Value>,
    /// A revision after each step, and a time at which it was current.
    moments: BTreeMap<u64, String>,
}

impl<'a> History<'a> {
    fn new(server: &'a Server, namespace: String) -> Self {
        put(server, "/api/v1/namespaces", &namespace, json!({}));
        let secrets = format!("/api/v1/namespaces/{namespace}/secrets");
        History {
            server,
            namespace,
            secrets,
            permissions: Permissions::default(),
            at_access: None,
            moments: BTreeMap::new(),
        }
    }

    /// Updates the model after a write.
    fn record(&mut self) {
        let list = self.server.request("GET", &self.secrets, None).json();
        self.moments.insert(revision(&list), now());
        if self.permissions.allow() {
            self.at_access.get_or_insert(list);
        } else {
            self.at_access = None;
        }
    }

    fn set_binding(&mut self, position: usize, names_bob: bool) {
        let (kind, role_kind) = BINDINGS[position];
        let subject = match (names_bob, position) {
            (false, _) => json!({"kind": "User", "name": "somebody"}),
            (true, 1) => json!({"kind": "Group", "name": "system:authenticated"}),
            (true, _) => json!({"kind": "User", "name": "bob"}),
        };
        let binding = json!({"roleRef": {"kind": role_kind, "name": self.namespace}, "subjects": [subject]});
        put(self.server, &rbac_path(kind, &self.namespace), &format!("generated-{position}"), binding);
        if names_bob {
            self.permissions.bindings.insert(position);
        } else {
            self.permissions.bindings.remove(&position);
        }
        self.record();
    }

    fn delete_binding(&mut self, position: usize) {
        delete(self.server, &rbac_path(BINDINGS[position].0, &self.namespace), &format!("generated-{position}"));
        self.permissions.bindings.remove(&position);
        self.record();
    }

    fn delete_bindings(&mut self) {
        (0..BINDINGS.len()).for_each(|position| self.delete_binding(position));
    }

    fn set_role(&mut self, kind: &'static str, covers_secrets: bool) {
        let resource = if covers_secrets { "secrets" } else { "pods" };
        let role = json!({"rules": [{"apiGroups": [""], "resources": [resource], "verbs": ["get", "list", "watch"]}]});
        put(self.server, &rbac_path(kind, &self.namespace), &self.namespace, role);
        if covers_secrets {
            self.permissions.roles.insert(kind);
        } else {
            self.permissions.roles.remove(kind);
        }
        self.record();
    }

    fn step(&mut self, random: &mut Random) {
        let name = NAMES[random.below(NAMES.len())];
        let position = random.below(BINDINGS.len());
        let role_kind = BINDINGS[position].1;
        match random.below(16) {
            0..=5 => drop(put(self.server, &self.secrets, name, json!({}))),
            6 => delete(self.server, &self.secrets, name),
            7..=9 => self.set_binding(position, random.below(5) > 0),
            10 | 11 => self.delete_binding(position),
            12..=14 => self.set_role(role_kind, random.below(5) > 0),
            _ => {
                delete(self.server, &rbac_path(role_kind, &self.namespace), &self.namespace);
                self.permissions.roles.remove(role_kind);
            }
        }
        self.record();
    }

    fn ensure_access(&mut self, random: &mut Random) {
        while !self.permissions.allow() {
            let position = random.below(BINDINGS.len());
            if random.below(2) == 0 {
                self.set_binding(position, true);
            } else {
                self.set_role(BINDINGS[position].1, true);
            }
        }
    }

    /// Withdraws bob's access, writes another tenant's Secrets, and restores the state from before.
    fn restore_over_other_tenant(&mut self) {
        let snapshot = self.server.request("GET", SNAPSHOT, None).body;
        let saved = self.permissions.clone();
        self.delete_bindings();
        for name in ["a", "other"] {
            put(self.server, &self.secrets, name, json!({}));
            self.record();
        }

        let reply = send(self.server.port(), "PUT", SNAPSHOT, "application/octet-stream", &snapshot).expect("a reply");
        assert_eq!(reply.status, 200, "{}", reply.text());
        self.permissions = saved;
        self.record();
    }
}

/// What bob may see of a finished [`History`].
struct Expected {
    secrets: String,
    access_began: u64,
    /// The resourceVersions of the Secrets that were current then.
    current: BTreeSet<u64>,
    moments: BTreeMap<u64, String>,
}

impl Expected {
    fn of(history: &History<'_>) -> Self {
        let list = history.at_access.as_ref().expect("bob has access");
        Expected {
            secrets: history.secrets.clone(),
            access_began: revision(list),
            current: items(list).iter().map(revision).collect(),
            moments: history.moments.clone(),
        }
    }

    /// Returns whether an object of a list or event was gone. That of a DELETED event has the revision of the deletion.
    fn hides(&self, object: &Value) -> bool {
        revision(object) <= self.access_began && !self.current.contains(&revision(object))
    }

    /// Compares bob's reads from each revision with the administrator's. Returns the statuses of those before his access.
    fn check(&self, server: &Server, has_times: bool) -> BTreeSet<u16> {
        let first = *self.moments.keys().next().expect("a moment");
        let last = put(server, &self.secrets, "end", json!({}));
        let watch =
            |token, after| events(server, token, &format!("{}?watch=true&resourceVersion={after}", self.secrets));
        let all_events = watch("admintoken", first);
        // On etcd, a consistent list waits for the cache that RBAC reads.
        for plural in ["roles", "rolebindings", "clusterroles", "clusterrolebindings"] {
            assert_eq!(server.request("GET", &format!("{RBAC}/{plural}?limit=1"), None).status, 200);
        }

        let mut early_statuses = BTreeSet::new();
        for at in first..last {
            let context = format!("{} at {at}, with access from {}", self.secrets, self.access_began);
            let state = server.request("GET", &exact(&self.secrets, at), None).json();
            let check = |path: &str, shown: &[Value]| {
                let reply = server.ask("bobtoken", "GET", path, None);
                let expected = if shown.iter().any(|object| self.hides(object)) { 410 } else { 200 };
                assert_eq!(reply.status, expected, "{path}: {context}: {}", reply.text());
                reply
            };

            let list = check(&exact(&self.secrets, at), items(&state));
            assert!(list.status == 410 || list.json() == state, "{context}");
            if at < self.access_began && !items(&state).is_empty() {
                early_statuses.insert(list.status);
            }
            if let [_, rest @ ..] = items(&state)
                && !rest.is_empty()
            {
                let page = server.request("GET", &format!("{}&limit=1", exact(&self.secrets, at)), None).json();
                check(
                    &format!("{}?continue={}", self.secrets, page["metadata"]["continue"].as_str().expect("a token")),
                    rest,
                );
            }
            if has_times && let Some(time) = self.moments.get(&at) {
                check(&format!("{}?at={time}", self.secrets), items(&state));
                if let Some(object) = items(&state).last() {
                    let name = object["metadata"]["name"].as_str().expect("a name");
                    check(&format!("{}/{name}?at={time}", self.secrets), std::slice::from_ref(object));
                }
            }

            let mut expected: Vec<Value> =
                all_events.iter().filter(|it| revision(&it["object"]) > at).cloned().collect();
            if let Some(hidden) = expected.iter().position(|event| self.hides(&event["object"])) {
                expected.truncate(hidden);
                expected.push(json!(410));
            }
            assert_eq!(watch("bobtoken", at), expected, "a watch of {context}");
        }
        early_statuses
    }
}

fn check_generated_histories(server: &mut Server, seeds: std::ops::Range<u64>, is_embedded: bool) {
    let mut early_statuses = BTreeSet::new();
    for seed in seeds {
        let mut random = Random(seed);
        let mut history = History::new(server, format!("seed-{seed}"));
        history.set_role("Role", true);
        history.set_role("ClusterRole", true);
        (0..8).for_each(|_| history.step(&mut random));
        history.ensure_access(&mut random);
        if is_embedded && seed % 3 == 0 {
            history.restore_over_other_tenant();
        }
        (0..8).for_each(|_| history.step(&mut random));
        history.ensure_access(&mut random);

        let expected = Expected::of(&history);
        if seed % 4 == 0 {
            server.kill();
            server.run();
        }
        early_statuses.extend(expected.check(server, is_embedded));
        delete(server, &rbac_path("ClusterRoleBinding", ""), "generated-2");
    }
    assert_eq!(early_statuses, BTreeSet::from([200, 410]));
}

#[test]
fn reads_match_the_model() {
    check_generated_histories(&mut Server::start(), 0..8, true);
}

#[test]
#[ignore = "needs etcd"]
fn reads_match_the_model_on_etcd() {
    let etcd = Etcd::start();
    let mut server = Server::prepare();
    server.set_arguments(&["--etcd-servers", &etcd.url()]);
    server.run();
    check_generated_histories(&mut server, 10..14, false);
}

#[test]
fn restored_access_begins_when_the_restore_ends() {
    let mut server = Server::start();
    // No watch resumes across a restart if its resource is empty.
    put(&server, SECRETS, "a", json!({}));
    let mut history = History::new(&server, "team".to_owned());
    history.set_role("Role", true);
    history.set_binding(0, true);
    history.restore_over_other_tenant();
    let expected = Expected::of(&history);
    // The restore is still one commit when it is read from the disk.
    server.terminate();
    server.run();
    assert!(expected.check(&server, true).contains(&410));
}

#[test]
fn open_watch_shows_a_restore_only_while_allowed() {
    let server = Server::start();
    put(&server, SECRETS, "end", json!({}));
    let without_bob = server.request("GET", SNAPSHOT, None).body;
    bind_bob(&server, "RoleBinding", "cluster-admin");
    let with_bob = server.request("GET", SNAPSHOT, None).body;

    for (snapshot, expected) in [(with_bob, Some(json!("ADDED"))), (without_bob, None)] {
        delete(&server, SECRETS, "end");
        let mut watch = Watch::open_as(server.port(), "bobtoken", &format!("{SECRETS}?watch=true")).expect("a watch");
        let restored = send(server.port(), "PUT", SNAPSHOT, "application/octet-stream", &snapshot).expect("an answer");
        assert_eq!(restored.status, 200);
        assert_eq!(watch.next_event().map(|event| event["type"].clone()), expected);
    }
}

#[test]
fn installing_operators_keeps_history_and_pages() {
    let mut server = Server::prepare();
    server.set_arguments(&["--controllers=clusterrole-aggregation"]);
    server.run();
    bind_bob(&server, "RoleBinding", "admin");
    server.in_the_end("bob has access", || bob_gets(&server, SECRETS) == 200);
    let [first, _, written] = NAMES.map(|name| put(&server, SECRETS, name, json!({})));
    let page = server.ask("bobtoken", "GET", &format!("{SECRETS}?limit=1"), None).json();
    put(&server, SECRETS, "b", json!({}));

    for group in ["one.test", "two.test", "three.test"] {
        let role = json!({"metadata": {"labels": {"rbac.authorization.k8s.io/aggregate-to-view": "true"}},
            "rules": [{"apiGroups": [group], "resources": ["*"], "verbs": ["list"]}]});
        put(&server, &rbac_path("ClusterRole", ""), group, role);
        let admin = || server.request("GET", &format!("{RBAC}/clusterroles/admin"), None).text();
        server.in_the_end("admin is rewritten", || admin().contains(group));
    }
    put(&server, SECRETS, "end", json!({}));

    for is_restarted in [false, true] {
        if is_restarted {
            server.terminate();
            server.run();
        }
        let token = page["metadata"]["continue"].as_str().expect("a token");
        assert_eq!(bob_gets(&server, &format!("{SECRETS}?continue={token}")), 200);
        assert_eq!(bob_gets(&server, &exact(SECRETS, written)), 200);
        let watch = format!("{SECRETS}?watch=true&resourceVersion={first}");
        let shown = events(&server, "bobtoken", &watch);
        let names: Vec<_> = shown.iter().map(|event| event["object"]["metadata"]["name"].as_str()).collect();
        assert_eq!(names, ["b", "c", "b", "end"].map(Some));
    }
}

#[test]
#[ignore = "needs etcd"]
fn rewritten_role_needs_no_etcd() {
    let etcd = Etcd::start();
    let mut server = Server::prepare();
    server.set_arguments(&[&format!("--etcd-servers={}", etcd.url())]);
    server.run();
    let role = json!({"rules": [{"apiGroups": [""], "resources": ["secrets"], "verbs": ["list", "watch"]}]});
    let roles = rbac_path("ClusterRole", "");
    put(&server, &roles, "reader", role.clone());
    bind_bob(&server, "ClusterRoleBinding", "reader");
    let start = put(&server, SECRETS, "a", json!({}));
    let replaced = put(&server, SECRETS, "a", json!({}));
    let last = put(&server, SECRETS, "end", json!({}));
    put(&server, SECRETS, "a", json!({}));

    let written = (0..20).map(|_| put(&server, &roles, "reader", role.clone())).max();
    let cached_role = format!("{roles}/reader?resourceVersion=0");
    server.in_the_end("the role is cached", || {
        Some(revision(&server.request("GET", &cached_role, None).json())) == written
    });
    let cached_secrets = format!("{SECRETS}?resourceVersion={last}");
    assert_eq!(bob_gets(&server, &cached_secrets), 200);

    etcd.freeze(true);
    let shown = events(&server, "bobtoken", &format!("{SECRETS}?watch=true&resourceVersion={start}"));
    etcd.freeze(false);
    assert_eq!(shown[0]["object"]["metadata"]["resourceVersion"], replaced.to_string(), "{shown:?}");
}

#[test]
fn reads_of_the_present_are_never_refused() {
    let server = Server::start();
    let old = put(&server, SECRETS, "end", json!({}));
    let new = put(&server, SECRETS, "end", json!({}));
    bind_bob(&server, "RoleBinding", "cluster-admin");

    for query in [String::new(), "resourceVersion=0".to_owned(), format!("resourceVersion={old}")] {
        let object = server.ask("bobtoken", "GET", &format!("{SECRETS}/end?{query}"), None).json();
        let list = server.ask("bobtoken", "GET", &format!("{SECRETS}?{query}"), None).json();
        assert_eq!([revision(&object), revision(&items(&list)[0])], [new; 2], "{query}");
    }
    let initial = format!("sendInitialEvents=true&resourceVersionMatch=NotOlderThan&resourceVersion={old}");
    for query in ["", "resourceVersion=0", &initial] {
        let shown = events(&server, "bobtoken", &format!("{SECRETS}?watch=true&{query}"));
        assert_eq!(revision(&shown[0]["object"]), new, "{query}");
    }

    // A watch of one object, and a collection delete, can also name a revision.
    let one = format!("{SECRETS}?watch=true&fieldSelector=metadata.name=end&resourceVersion");
    assert_eq!(events(&server, "bobtoken", &format!("{one}={}", old - 1)), [json!(410)]);
    assert_eq!(revision(&events(&server, "bobtoken", &format!("{one}={old}"))[0]["object"]), new);
    assert_eq!(server.ask("bobtoken", "DELETE", &exact(SECRETS, old), None).status, 410);
}

#[test]
fn new_binding_does_not_limit_another_authorizer() {
    let mut server = Server::prepare();
    // RBAC comes first, and so decides once bob has a binding.
    server.set_arguments(&["--authorization-mode", "AlwaysAllow"]);
    server.run();
    let old = put(&server, SECRETS, "a", json!({}));
    put(&server, SECRETS, "a", json!({}));
    assert_eq!(bob_gets(&server, &exact(SECRETS, old)), 200);
    bind_bob(&server, "RoleBinding", "cluster-admin");
    assert_eq!(bob_gets(&server, &exact(SECRETS, old)), 200);
}

#[test]
fn diff_describes_no_version_from_before_access() {
    let server = Server::start();
    let start = put(&server, "/api/v1/namespaces", "other", json!({}));
    let created = put(&server, SECRETS, "a", json!({}));
    let replaced = put(&server, SECRETS, "a", json!({}));
    bind_bob(&server, "ClusterRoleBinding", "cluster-admin");
    let last = put(&server, SECRETS, "a", json!({}));

    for (from, to, status) in [(start, created, 410), (created, last, 410), (start, last, 200), (replaced, last, 200)] {
        assert_eq!(
            bob_gets(&server, &format!("{DIFF}?resource=secrets&from={from}&to={to}")),
            status,
            "{from} to {to}"
        );
    }
    assert_eq!(bob_gets(&server, &format!("{DIFF}?resource=pods&from={created}")), 200);
}

#[test]
fn compaction_ends_no_quiet_watch() {
    let mut server = Server::prepare();
    server.set_arguments(&["--etcd-compaction-interval=100ms"]);
    server.run();
    bind_bob(&server, "RoleBinding", "cluster-admin");
    let seen = put(&server, SECRETS, "a", json!({}));
    bind_bob(&server, "RoleBinding", "cluster-admin");
    let later = put(&server, "/api/v1/namespaces", "other", json!({}));
    put(&server, "/api/v1/namespaces", "other", json!({}));
    server.in_the_end("the first binding is compacted", || {
        server.request("GET", &exact(SECRETS, later), None).status == 410
    });

    let last = put(&server, SECRETS, "end", json!({}));
    let shown = events(&server, "bobtoken", &format!("{SECRETS}?watch=true&resourceVersion={seen}"));
    assert_eq!(revision(&shown[0]["object"]), last);
}
