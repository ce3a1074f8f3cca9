//! Access that someone has withdrawn stays withdrawn, in the undeleted namespace and in all others.

use std::fs;

use integration_tests::Server;
use serde_json::{Value, json};

use super::{
    CRDS, KINDS, NAMESPACES, RBAC, TEAM, WIDGETS, assert_has, define_widgets, delete, exists, make, make_namespace,
    patch, path_of, start, undelete,
};

const MAP: (&str, &str) = KINDS[0];
const BINDING: (&str, &str) = KINDS[5];
const WIDGET: (&str, &str) = KINDS[6];
const ACCESS: [(&str, &str); 4] = [BINDING, (RBAC, "Role"), ("v1", "ServiceAccount"), ("v1", "Secret")];

fn binding() -> Value {
    let subjects = ["ann", "bob"].map(|name| json!({"kind": "User", "name": name}));
    json!({"roleRef": {"kind": "ClusterRole", "name": "view"}, "subjects": subjects})
}

/// Returns the members of an object that gives access, and a patch that takes some of that access away.
fn granting(kind: &str) -> (Value, Option<Value>) {
    let rule = |verb: &str| json!({"apiGroups": [""], "resources": ["secrets"], "verbs": [verb]});
    match kind {
        "RoleBinding" => (binding(), Some(json!({"subjects": [{"kind": "User", "name": "bob"}]}))),
        "Role" => (json!({"rules": [rule("get"), rule("list")]}), Some(json!({"rules": [rule("list")]}))),
        "Secret" => {
            let metadata = json!({"annotations": {"kubernetes.io/service-account.name": "default"}});
            let secret =
                json!({"metadata": metadata, "type": "kubernetes.io/service-account-token", "data": {"token": "YQ=="}});
            (secret, Some(json!({"data": {"token": "Yg=="}})))
        }
        _ => (json!({}), None),
    }
}

/// What happens to an object between the moment that comes back and the deletion that is undone.
#[derive(Clone, Copy, Debug)]
enum Event {
    Nothing,
    Labeled,
    OwnerDeleted,
    OwnerDeletedInForeground,
    Narrowed,
    Deleted,
    /// With a finalizer, which is removed only after the owner's deletion.
    DeletedSlowly,
    DeletedWhileOwnerTerminates,
}

impl Event {
    const ALL: [Event; 8] = [
        Event::Nothing,
        Event::Labeled,
        Event::OwnerDeleted,
        Event::OwnerDeletedInForeground,
        Event::Narrowed,
        Event::Deleted,
        Event::DeletedSlowly,
        Event::DeletedWhileOwnerTerminates,
    ];

    /// Returns whether access has been withdrawn.
    fn happen(self, server: &Server, object: &Value, owner: &Value) -> bool {
        let path = path_of(object);
        let owner = path_of(owner);
        let mark = |path: &str| {
            patch(server, path, json!({"metadata": {"finalizers": ["x.io/held"]}}));
            assert_eq!(server.request("DELETE", path, None).status, 200);
        };
        let release = |path: &str| patch(server, path, json!({"metadata": {"finalizers": null}}));

        match self {
            Event::Nothing => {}
            Event::Labeled => patch(server, &path, json!({"metadata": {"labels": {"a": "b"}}})),
            Event::OwnerDeleted | Event::OwnerDeletedInForeground => {
                let policy = if matches!(self, Event::OwnerDeleted) { "Background" } else { "Foreground" };
                server.request("DELETE", &owner, Some(&json!({"propagationPolicy": policy})));
                server.in_the_end("both go", || !exists(server, &path) && !exists(server, &owner));
            }
            Event::Narrowed => {
                let Some(narrowing) = granting(object["kind"].as_str().expect("a kind")).1 else { return false };
                patch(server, &path, narrowing);
            }
            Event::Deleted => delete(server, &path),
            Event::DeletedSlowly => {
                mark(&path);
                delete(server, &owner);
                release(&path);
            }
            Event::DeletedWhileOwnerTerminates => {
                mark(&owner);
                delete(server, &path);
                release(&owner);
            }
        }
        !matches!(self, Event::Nothing | Event::Labeled | Event::OwnerDeleted | Event::OwnerDeletedInForeground)
    }
}

#[test]
fn only_withdrawn_access_is_left_out() {
    let definition = format!("{CRDS}/{WIDGETS}");
    for (deleted, target) in [(TEAM, ["namespace", "team"]), (&*definition, ["crd", WIDGETS])] {
        let server = start(&[]);
        define_widgets(&server);
        make_namespace(&server, "team");
        let mut cases = Vec::new();
        for (kind, event) in ACCESS.into_iter().flat_map(|kind| Event::ALL.map(|event| (kind, event))) {
            let place = format!("team/{}-{event:?}", kind.1).to_lowercase();
            let owner = make(&server, WIDGET, &place, &[], json!({}));
            cases.push((event, make(&server, kind, &place, &[&owner], granting(kind.1).0), owner));
        }
        let moment = make(&server, MAP, "default/moment", &[], json!({}))["metadata"]["resourceVersion"].take();
        let moment = format!("--revision={}", moment.as_str().expect("a version"));

        let outcomes =
            cases.iter().map(|(event, object, owner)| (path_of(object), event.happen(&server, object, owner)));
        let outcomes: Vec<(String, bool)> = outcomes.collect();
        delete(&server, deleted);
        server.in_the_end("all are collected", || outcomes.iter().all(|(path, _)| !exists(&server, path)));

        undelete(&server, &[target[0], target[1], &moment]).unwrap();
        for (path, is_withdrawn) in &outcomes {
            assert_eq!(exists(&server, path), !is_withdrawn, "{path} of {target:?}");
        }

        delete(&server, deleted);
        server.in_the_end("all are collected", || outcomes.iter().all(|(path, _)| !exists(&server, path)));
        undelete(&server, &[target[0], target[1], &moment, "--revive-access"]).unwrap();
        assert!(outcomes.iter().all(|(path, _)| exists(&server, path)));
    }
}

#[test]
fn withdrawal_during_the_deletion_holds() {
    let server = start(&[]);
    define_widgets(&server);
    make_namespace(&server, "team");
    let held = json!({"finalizers": ["x.io/held"]});
    let widget = make(&server, WIDGET, "default/held", &[], json!({"metadata": held}));
    let pod = json!({"metadata": held, "spec": {"containers": [{"name": "c", "image": "i"}]}});
    let pod = make(&server, ("v1", "Pod"), "team/held", &[], pod);

    let definition = format!("{CRDS}/{WIDGETS}");
    for (deleted, target, held, namespace, owners) in [
        (&*definition, ["crd", WIDGETS], &widget, "default", &[&widget][..]),
        (TEAM, ["namespace", "team"], &pod, "team", &[]),
    ] {
        let [withdrawn, collected] = ["withdrawn", "collected"]
            .map(|name| path_of(&make(&server, BINDING, &format!("{namespace}/{name}"), owners, binding())));
        assert_eq!(server.request("DELETE", deleted, None).status, 200);
        let is_marked =
            || server.request("GET", &path_of(held), None).json()["metadata"]["deletionTimestamp"].is_string();
        server.in_the_end("the deletion waits", is_marked);
        delete(&server, &withdrawn);
        patch(&server, &path_of(held), json!({"metadata": {"finalizers": null}}));
        server.in_the_end("the deletion ends", || !exists(&server, deleted) && !exists(&server, &collected));

        assert_has(&undelete(&server, &target).unwrap(), &["withdrawn: it may have been deleted to withdraw access"]);
        assert!(exists(&server, &collected) && !exists(&server, &withdrawn));
    }
}

#[test]
fn only_manifests_of_returning_objects_are_applied() {
    let mut server = Server::prepare();
    let directory = server.dir().join("manifests");
    let write = |name: &str, objects: &[Value]| {
        let text: String = objects.iter().map(|object| format!("{object}\n---\n")).collect();
        fs::write(directory.join(name), text).expect("written");
    };
    let manifest = |(api_version, kind): (&str, &str), namespace: &str, name: &str, mut object: Value| {
        object["apiVersion"] = api_version.into();
        object["kind"] = kind.into();
        object["metadata"] = json!({"namespace": namespace, "name": name});
        object
    };
    fs::create_dir(&directory).expect("created");
    for team in ["team", "other"] {
        let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": team}});
        let settings = manifest(MAP, team, "settings", json!({"data": {"key": "file"}}));
        write(&format!("{team}.yaml"), &[namespace, settings, manifest(BINDING, team, "ann", binding())]);
    }
    server.set_arguments(&["--controllers=*", &format!("--manifests-dir={}", directory.display())]);
    server.run();

    let settings = |team: &str| format!("{NAMESPACES}/{team}/configmaps/settings");
    let value = |team: &str| server.request("GET", &settings(team), None).json()["data"]["key"].take();
    let withdrawn = [
        "namespaces/team/rolebindings/ann",
        "namespaces/other/rolebindings/ann",
        "clusterrolebindings/system:basic-user",
    ]
    .map(|path| format!("/apis/{RBAC}/{path}"));
    for path in &withdrawn {
        delete(&server, path);
    }
    for team in ["team", "other"] {
        patch(&server, &settings(team), json!({"data": {"key": "edited"}}));
    }
    delete(&server, TEAM);
    undelete(&server, &["namespace", "team"]).unwrap();
    server.in_the_end("the returned object is applied", || value("team") == "file");

    // Whatever the directory was going to apply comes before this.
    let later = manifest(MAP, "default", "later", json!({}));
    write("z.yaml", std::slice::from_ref(&later));
    server.in_the_end("a later manifest is applied", || exists(&server, &path_of(&later)));
    assert_eq!(value("other"), "edited");
    for path in &withdrawn {
        assert!(!exists(&server, path), "{path}");
    }
}
