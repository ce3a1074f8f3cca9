//! Damage to the files around the store, and what follows a repair.

use std::os::unix::fs::symlink;

use integration_tests::TokenKey;

use super::*;

/// Runs a subcommand, and checks its outcome and a part of its output.
#[track_caller]
fn expect(data: &Path, arguments: &[&str], succeeds: bool, text: &str) -> String {
    let (is_done, said) = run(data, arguments);
    assert!(is_done == succeeds && said.contains(text), "{arguments:?}: {text}: {said}");
    said
}

fn beside(server: &Server, name: &str) -> String {
    server.dir().join(name).display().to_string()
}

/// Returns a stopped server and its backup.
fn backed_up() -> (Server, String) {
    let mut server = Server::start();
    let backup = beside(&server, "backup.tar");
    expect(&server.data(), &["backup", &backup], true, "Wrote and verified");
    server.terminate();
    (server, backup)
}

#[test]
fn needed_files_come_from_the_backup() {
    let (server, backup) = backed_up();
    let (data, good, keys) = (server.data(), fs::read(&backup).unwrap(), files(&server.data().join("pki")));
    let tokens = fs::read(server.dir().join("tokens.csv")).unwrap();
    let harms = [
        ("pki/ca.key", Some(&b"\0\xff"[..])),
        ("pki/front-proxy-ca.crt", Some(b"")),
        ("pki/sa.key", None),
        ("../tokens.csv", Some(b"\"")),
    ];
    let harm = |name: &str, content: Option<&[u8]>| match content {
        Some(content) => fs::write(data.join(name), content).unwrap(),
        None => fs::remove_file(data.join(name)).unwrap(),
    };
    for (name, content) in harms {
        let intact = fs::read(data.join(name)).unwrap();
        harm(name, content);
        expect(&data, &["backup", &backup], false, &name[3..]);
        harm(name, Some(&intact));
    }
    assert!(fs::read(&backup).unwrap() == good);

    for (name, content) in harms {
        harm(name, content);
    }
    let said = expect(&data, &["repair", &beside(&server, "alone")], true, "lost: pki/ca.key");
    assert!(said.contains("lost: pki/sa.key") && !said.contains("No object was lost"), "{said}");

    // A repair does not write through a link.
    let (volume, new) = (server.dir().join("volume"), server.dir().join("new"));
    fs::rename(data.join("pki"), &volume).and_then(|()| symlink(&volume, data.join("pki"))).unwrap();
    let before = files(&volume);
    expect(&data, &["repair", &beside(&server, "new"), "--from-backup", &backup], true, "from backup: pki/sa.key");
    assert!(files(&new.join("pki")) == keys && files(&volume) == before);
    assert!(files(&new.join("from-backup")).into_values().eq([tokens]));
}

#[test]
fn backup_keeps_each_intact_copy() {
    let (mut server, before) = backed_up();
    let (data, nightly, second) = (server.data(), beside(&server, "nightly.tar"), beside(&server, "second.tar"));
    server.run();
    create(&server, "one", "QQQQ:");
    create(&server, "two", "ZZZZ:");
    expect(&data, &["backup", &nightly], true, "Wrote and verified");
    server.terminate();
    let intact = fs::read(&nightly).unwrap();
    flip(&server, "QQQQ:");
    expect(&data, &["backup", &nightly], false, "configmaps/default/one is unreadable");
    // Nothing is lost with a backup that lacks the object, or has the same damage.
    for target in [&before, &second, &second] {
        expect(&data, &["backup", target], true, "(1 unreadable)");
    }

    // The number of damaged objects stays the same.
    server.set_arguments(&["--feature-gates=AllowUnsafeMalformedObjectDeletion=true"]);
    server.run();
    let unsafely = json!({"ignoreStoreReadErrorWithClusterBreakingPotential": true});
    assert_eq!(server.request("DELETE", &format!("{CONFIGMAPS}/one"), Some(&unsafely)).status, 200);
    server.terminate();
    flip(&server, "ZZZZ:");
    server.run();
    expect(&data, &["backup", &second], false, "configmaps/default/two is unreadable");
    server.terminate();
    assert!(fs::read(&nightly).unwrap() == intact);
    let repair = ["repair", &beside(&server, "new"), "--from-backup", &second];
    expect(&data, &repair, true, "from backup: /registry/configmaps/default/two");
}

#[test]
fn other_files_stop_nothing() {
    let (mut server, backup) = backed_up();
    let data = server.data();
    for name in ["pki/admin.key", "pki/sa.pub", "admin.kubeconfig", "store/inventory"] {
        fs::write(data.join(name), b"\xff\0").unwrap();
    }
    let record = fs::read_to_string(data.join("flags.json")).unwrap();
    fs::write(data.join("flags.json"), record.replace("authorization-mode", "authorization-mgde")).unwrap();
    fs::File::create(data.join("pki/core")).unwrap().set_len(100 << 20).unwrap();
    symlink(".", data.join("pki/loop")).unwrap();
    expect(&data, &["check"], true, "flags.json is damaged");
    expect(&data, &["backup", &backup], true, "Wrote and verified");
    expect(&server.dir().join("restored"), &["restore", &backup], true, " --authorization-mode=RBAC");
    expect(&data, &["repair", &beside(&server, "repaired")], true, "pki/core");

    // Without any record, no command line is made up.
    fs::write(data.join("store/flags.json"), "").unwrap();
    expect(&data, &["backup", &backup], false, "flags.json is gone");
    let other = beside(&server, "other.tar");
    expect(&data, &["backup", &other], true, "flags are unknown");
    let said = expect(&server.dir().join("flagless"), &["restore", &other], true, "flags are unknown");
    assert!(!said.contains("kube-apiserver --data-dir"), "{said}");
    server.run();
}

#[test]
fn lost_key_is_remembered() {
    let mut server = Server::prepare();
    let (data, dir) = (server.data(), server.dir().join("backups"));
    let back_up = |server: &mut Server| {
        server.run_until(|line| line.contains("scheduled backup written"));
        server.terminate();
    };
    server.set_arguments(&[&format!("--backup-dir={}", dir.display()), "--backup-retention=1", "--backup-interval=1s"]);
    back_up(&mut server);
    let (path, first) = (data.join("pki/sa.key"), files(&dir).into_keys().next().unwrap());
    let key = fs::read(&path).unwrap();
    fs::remove_file(&path).unwrap();
    for warning in ["sa.key is missing", "sa.key stands in for a lost key"] {
        expect(&data, &["check"], true, warning);
        back_up(&mut server);
        assert!(server.log().contains(warning), "{}", server.log());
        assert!(dir.join(&first).exists() && files(&dir).len() == 2);
    }
    fs::write(&path, key).unwrap();
    server.set_arguments(&[]);
    let warnings = |server: &mut Server| {
        server.run();
        server.terminate();
        server.log().matches("depend on the old key").count()
    };
    assert_eq!(warnings(&mut server), 0);

    // Replacements draw one warning each.
    fs::write(&path, TokenKey::new("").pem()).unwrap();
    fs::remove_file(data.join("pki/ca.key")).and_then(|()| fs::remove_file(data.join("pki/ca.crt"))).unwrap();
    assert_eq!([warnings(&mut server), warnings(&mut server)], [2, 0]);
}

#[test]
fn lost_store_is_not_replaced() {
    let (mut server, backup) = backed_up();
    let data = server.data();
    fs::remove_dir_all(data.join("store")).and_then(|()| fs::create_dir(data.join("store"))).unwrap();
    assert!(server.run_in_vain().contains("mount its disk"));
    expect(&data, &["check"], false, "mount its disk");
    fs::remove_file(data.join("flags.json")).and_then(|()| fs::create_dir(data.join("repair.partial"))).unwrap();
    assert!(server.run_in_vain().contains("run `kube-apiserver repair` again"));
    fs::remove_dir(data.join("repair.partial")).unwrap();
    server.run();
    let inventory = || fs::read_to_string(data.join("store/inventory")).unwrap();
    server.in_the_end("the cluster is identified", || inventory().contains("\"cluster\": \""));
    server.terminate();

    // The new cluster has the old keys, but the backup is not its own.
    let new = beside(&server, "new");
    expect(&data, &["repair", &new, "--from-backup", &backup], false, "the backup is of another");
    for name in ["store.redb", "store.journal.0", "store.acknowledged"] {
        fs::remove_file(data.join("store").join(name)).unwrap();
    }
    expect(&data, &["repair", &new, "--from-backup", &backup], false, "the backup is of another cluster");
}

#[test]
fn repair_keeps_dependents() {
    let mut server = Server::start();
    let doomed = json!({"name": "lost", "annotations": {"a": "QQQQ:"}});
    let account = server.made("/api/v1/namespaces/default/serviceaccounts", json!({"metadata": doomed}));
    server.made(SERVICES, json!({"metadata": doomed, "spec": {"clusterIP": "None"}}));
    let owned = |name: &str, owner: &str| {
        let uid = &account["metadata"]["uid"];
        let owner = json!({"apiVersion": "v1", "kind": "ServiceAccount", "name": owner, "uid": uid});
        json!({"metadata": {"name": name, "ownerReferences": [owner]}})
    };
    let token = |name: &str, account: &str| {
        let metadata = json!({"name": name, "annotations": {"kubernetes.io/service-account.name": account}});
        json!({"metadata": metadata, "type": "kubernetes.io/service-account-token"})
    };
    let lists = [CONFIGMAPS, SECRETS, "/api/v1/namespaces/default/endpoints"];
    // The second of each had no owner before the damage.
    for name in ["lost", "stale"] {
        for (list, object) in
            lists.iter().zip([owned(name, name), token(name, name), json!({"metadata": {"name": name}})])
        {
            server.made(list, object);
        }
    }
    // A lost object of another kind is not their owner.
    server.made(CONFIGMAPS, json!({"metadata": {"name": "namesake", "annotations": doomed["annotations"]}}));
    server.made(SECRETS, token("namesake", "namesake"));
    server.made(lists[2], json!({"metadata": {"name": "namesake"}}));
    server.made(CONFIGMAPS, owned("garbage", "namesake"));
    server.terminate();
    flip(&server, "QQQQ:");
    let said = expect(&server.data(), &["repair", &beside(&server, "new")], true, "it has lost ServiceAccount lost");
    assert_eq!(said.matches("dependent: ").count(), 3, "{said}");
    server.set_data(server.dir().join("new"));
    server.use_default_controllers();
    server.run();
    for list in lists {
        let get = |name| server.request("GET", &format!("{list}/{name}"), None);
        server.in_the_end("garbage is collected", || get("stale").status == 404);
        assert_eq!(get("lost").json()["metadata"]["labels"]["kube-apiserver/lost-owner"], "true", "{list}");
    }
}

#[test]
fn damaged_default_objects_allow_readiness() {
    let mut server = Server::start();
    server.terminate();
    flip(&server, "\"uid\"");
    server.run();
    let binding = "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings/system:public-info-viewer";
    assert_eq!([binding, "/readyz"].map(|path| server.request("GET", path, None).status), [500, 200]);
}

#[test]
fn zeroed_page_prints_no_panic() {
    let mut server = Server::start();
    create(&server, "hit", "QQQQ:");
    for name in ["a", "b", "c"] {
        create(&server, name, &"x".repeat(3000));
    }
    server.terminate();
    let database = server.data().join("store/store.redb");
    let mut bytes = fs::read(&database).unwrap();
    bytes.chunks_mut(4096).filter(|page| page.windows(5).any(|it| it == b"QQQQ:")).for_each(|page| page.fill(0));
    fs::write(database, bytes).unwrap();
    let said = expect(&server.data(), &["check"], false, "damaged");
    assert!(!said.contains("panicked"), "{said}");
}
