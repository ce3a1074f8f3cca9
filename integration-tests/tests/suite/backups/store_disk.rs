//! Restores into a data directory whose store is on a disk of its own.

use integration_tests::isolated;

use super::*;

/// Returns a stopped server and its backup, which has the ConfigMap `saved` and lacks `later`.
fn backed_up() -> (Server, PathBuf) {
    let mut server = Server::start();
    let file = server.dir().join("backup.tar");
    create_map(&server, "saved");
    run("backup", &file, &server.data(), &[]).expect("a backup");
    create_map(&server, "later");
    server.terminate();
    (server, file)
}

#[test]
fn linked_store_stays_on_its_disk() {
    let (mut server, file) = backed_up();
    let (store, disk) = (server.data().join("store"), server.dir().join("disk"));
    fs::rename(&store, &disk).and_then(|()| symlink(&disk, &store)).unwrap();
    let mut old = names(&disk);
    old.retain(|name| name != "LOCK");
    fs::write(disk.join("notes"), "").unwrap();
    assert_refused(run("restore", &file, &server.data(), &[]), "not empty");
    run("restore", &file, &server.data(), &["--force"]).unwrap();
    assert!(store.is_symlink() && disk.join("notes").exists() && !disk.join("restore.partial").exists());
    assert_eq!(fs::read(disk.join("flags.json")).unwrap(), fs::read(server.data().join("flags.json")).unwrap());
    let aside = names(&server.data()).into_iter().find(|name| name.starts_with("replaced-")).unwrap();
    assert_eq!(names(&server.data().join(aside).join("store")), old);
    server.run();
    assert!(has_map(&server, "saved") && !has_map(&server, "later"));

    let copy = server.dir().join("copy");
    fs::create_dir(&copy).and_then(|()| symlink(&disk, copy.join("store"))).unwrap();
    assert_refused(run("restore", &file, &copy, &["--force"]), "in use");
}

#[test]
#[ignore = "needs user namespaces"]
fn empty_mount_needs_no_force() {
    let (mut server, file) = backed_up();
    let script =
        r#"mkdir -p disk/lost+found new/store && mount --bind disk new/store && "$0" restore "$1" --data-dir=new"#;
    let mut command = isolated("unshare");
    command.args(["--map-root-user", "--mount", "sh", "-c", script]).arg(binary()).arg(file);
    let output = command.current_dir(server.dir()).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    server.set_data(server.dir().join("new"));
    fs::rename(server.dir().join("disk"), server.data().join("store")).unwrap();
    server.run();
    assert!(has_map(&server, "saved"));
}
