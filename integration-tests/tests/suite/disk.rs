//! The embedded store's disk when full, in use by another process, written by a newer version, or corrupt.

mod damage;
pub(crate) mod full;

use std::{fs, path::PathBuf, process::Command};

use integration_tests::Server;
use serde_json::{Value, json};

const CONFIGMAPS: &str = "/api/v1/namespaces/default/configmaps";

/// A small dedicated file system. Mounting it requires root, if only in a user namespace.
pub(crate) struct Small(tempfile::TempDir);

impl Small {
    pub(crate) fn mount(size: &str) -> Small {
        let folder = tempfile::tempdir().expect("a folder");
        let mounted = Command::new("mount")
            .args(["-t", "tmpfs", "-o", &format!("size={size}"), "tmpfs"])
            .arg(folder.path())
            .status()
            .is_ok_and(|status| status.success());
        assert!(mounted, "cannot mount a tmpfs: run the test under `unshare --map-root-user --mount`");
        Small(folder)
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }
}

impl Drop for Small {
    fn drop(&mut self) {
        let unmounted = Command::new("umount").arg("-l").arg(self.0.path()).status();
        assert!(unmounted.is_ok_and(|status| status.success()));
    }
}

fn configmap(name: &str) -> Value {
    json!({"metadata": {"name": name}, "data": {"k": "x".repeat(100_000)}})
}

#[test]
#[ignore = "mounts a file system; `make test-extended` runs it in a user namespace"]
fn a_full_disk_refuses_writes_with_a_clear_status_and_goes_on_when_there_is_room() {
    let disk = Small::mount("40m");
    let mut server = Server::prepare();
    server.set_data(disk.path("data"));
    server.run();
    fs::write(disk.path("filler"), vec![1; 16 << 20]).expect("room for it");
    let mut written = 0;
    let refused = loop {
        let reply = server.request("POST", CONFIGMAPS, Some(&configmap(&format!("c{written}"))));
        if reply.status != 201 {
            break reply;
        }
        written += 1;
        assert!(written < 1000, "the disk fills up");
    };
    let status = refused.json();
    assert!(refused.status >= 500 && status["kind"] == "Status", "{}", refused.text());
    assert!(status["message"].as_str().is_some_and(|why| why.contains("out of space")), "{status}");
    // Reads continue, and the server stays ready.
    let list = server.request("GET", CONFIGMAPS, None).json();
    assert_eq!(list["items"].as_array().map(Vec::len), Some(written));
    assert_eq!(server.request("GET", "/readyz", None).text(), "ok");
    let findings = crate::check::check(server.dir(), &[&format!("--data-dir={}", server.data().display())]);
    assert!(findings.contains("full: "), "{findings}");
    fs::remove_file(disk.path("filler")).expect("removed");
    assert_eq!(server.request("POST", CONFIGMAPS, Some(&configmap("again"))).status, 201);
    assert_eq!(server.request("GET", "/readyz", None).text(), "ok");
    // All acknowledged writes survive a restart.
    server.kill();
    server.run();
    let list = server.request("GET", CONFIGMAPS, None).json();
    assert_eq!(list["items"].as_array().map(Vec::len), Some(written + 1));
    server.kill();
}

#[test]
fn a_data_folder_in_use_is_refused() {
    let first = Server::start();
    let mut second = Server::prepare();
    second.set_data(first.data());
    let said = second.run_in_vain();
    assert!(said.contains("is in use by another process"), "{said}");
    assert_eq!(first.request("GET", "/readyz", None).text(), "ok");
}

#[test]
fn a_newer_format_and_a_damaged_store_are_refused_and_left_alone() {
    let mut server = Server::start();
    server.request("POST", CONFIGMAPS, Some(&configmap("kept")));
    server.kill();
    let format = server.data().join("store/FORMAT");
    let known = fs::read_to_string(&format).expect("the format");
    let (head, version) = known.trim_end().rsplit_once(' ').expect("a version");
    fs::write(&format, format!("{head} 99\n")).expect("written");
    let said = server.run_in_vain();
    assert!(said.contains(&format!("format 99, this version reads up to {version}")), "{said}");
    fs::write(&format, &known).expect("written");
    // A corrupt database is reported, and not replaced with a new one.
    let database = server.data().join("store/store.redb");
    let good = fs::read(&database).expect("the database");
    let mut bad = good.clone();
    bad[..4096].fill(0xa5);
    fs::write(&database, &bad).expect("written");
    let said = server.run_in_vain();
    assert!(said.contains("the store is damaged"), "{said}");
    assert!(fs::read(&database).expect("the database") == bad, "left as it was");
    fs::write(&database, &good).expect("written");
    server.run();
    assert_eq!(server.request("GET", &format!("{CONFIGMAPS}/kept"), None).status, 200);
}
