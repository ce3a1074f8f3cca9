//! The `backup` and `restore` subcommands, and scheduled backups.

mod command_lines;
mod encrypted;
mod keys;
mod store_disk;
mod streams;

use std::{
    collections::BTreeMap,
    fs,
    os::unix::fs::{MetadataExt as _, symlink},
    path::{Path, PathBuf},
    process::Command,
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use integration_tests::{Server, binary, isolated};
use serde_json::{Value, json};

const MAPS: &str = "/api/v1/namespaces/default/configmaps";
const SECRETS: &str = "/api/v1/namespaces/default/secrets";

/// Runs a subcommand on a file and a data directory. Returns its output, as an error if it failed.
fn run(command: &str, file: &Path, data: &Path, more: &[&str]) -> Result<String, String> {
    let mut program = isolated(binary());
    let output = program.arg(command).arg(file).arg("--data-dir").arg(data).args(more).output().expect("it runs");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(matches!(output.status.code(), Some(0 | 1)), "{text}");
    if output.status.success() { Ok(text) } else { Err(text) }
}

#[track_caller]
fn assert_refused(outcome: Result<String, String>, reason: &str) {
    let text = outcome.expect_err(reason);
    assert!(text.contains(reason), "{reason}: {text}");
}

/// Returns every path below a directory, with the content of files.
fn tree(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for path in fs::read_dir(dir).expect("a directory").map(|entry| entry.expect("an entry").path()) {
        if path.is_dir() {
            found.extend(tree(&path));
        }
        found.insert(path.clone(), fs::read(path).unwrap_or_default());
    }
    found
}

fn names(dir: &Path) -> Vec<String> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let mut names: Vec<_> = entries.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect();
    names.sort();
    names
}

fn create_map(server: &Server, name: &str) -> Value {
    server.made(MAPS, json!({"metadata": {"name": name}}))
}

fn has_map(server: &Server, name: &str) -> bool {
    server.request("GET", &format!("{MAPS}/{name}"), None).status == 200
}

/// Writes an encryption configuration with the key of the stored formats, and returns the flag for it.
fn encryption_flag(dir: &Path) -> String {
    let keys = json!([{"name": "test", "secret": "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA="}]);
    let config = json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration",
        "resources": [{"resources": ["secrets"], "providers": [{"aesgcm": {"keys": keys}}]}]});
    let path = dir.join("encryption.json");
    fs::write(&path, config.to_string()).expect("written");
    format!("--encryption-provider-config={}", path.display())
}

fn start_encrypted() -> Server {
    let mut server = Server::prepare();
    server.set_arguments(&[&encryption_flag(server.dir())]);
    // Longer than the address of a Unix socket.
    server.set_data(server.dir().join("d".repeat(120)));
    server.run();
    server.made(SECRETS, json!({"metadata": {"name": "password"}, "data": {"k": "c2VjcmV0"}}));
    server
}

#[test]
#[ignore = "needs kubectl"]
fn lost_machine_comes_back() {
    let (old, mut new) = (start_encrypted(), Server::prepare());
    let accounts = "/api/v1/namespaces/default/serviceaccounts";
    old.made(accounts, json!({"metadata": {"name": "robot"}}));
    let token = old.made(&format!("{accounts}/robot/token"), json!({"spec": {}}))["status"]["token"].clone();
    let (file, kubeconfig) = (new.dir().join("backup.tar"), new.dir().join("old.kubeconfig"));
    fs::copy(old.data().join("admin.kubeconfig"), &kubeconfig).unwrap();
    let said = run("backup", &file, &old.data(), &[]).unwrap();
    assert!(said.contains("Included: --encryption-provider-config") && !said.contains("Warning"), "{said}");
    assert_eq!(file.metadata().unwrap().mode() & 0o777, 0o600);
    let seen = create_map(&old, "later")["metadata"]["resourceVersion"].as_str().unwrap().to_owned();
    drop(old);

    let mut check = isolated("sh");
    check.args(["-c", "mkdir unpacked && cd unpacked && tar -xf ../backup.tar && sha256sum -c SHA256SUMS"]);
    assert!(check.current_dir(new.dir()).output().unwrap().status.success(), "standard tools read it");

    fs::create_dir_all(new.dir().join("volume/lost+found")).unwrap();
    symlink("volume", new.data()).unwrap();
    let said = run("restore", &file, &new.data(), &[]).unwrap();
    assert!(new.data().is_symlink());
    let flag = said.split_whitespace().find(|word| word.starts_with("--encryption-provider-config=")).expect(&said);
    new.set_arguments(&[flag, "--external-hostname=new.example"]);
    new.run();
    let (kubeconfig, address) = (kubeconfig.to_str().unwrap(), format!("--server=https://127.0.0.1:{}", new.port()));
    let get = ["get", "secret/password", "-o=jsonpath={.data.k}", "--tls-server-name=new.example"];
    assert_eq!(new.kubectl(&[&["--kubeconfig", kubeconfig, &address][..], &get].concat()), "c2VjcmV0");
    assert_eq!(new.ask(token.as_str().unwrap(), "GET", "/api", None).status, 200);
    assert!(!has_map(&new, "later"));
    let watch = new.request("GET", &format!("{MAPS}?watch=1&timeoutSeconds=5&resourceVersion={seen}"), None).text();
    assert!(watch.contains("\"code\":410"), "{watch}");
}

#[test]
fn stopped_server_is_backed_up_unchanged() {
    let mut server = start_encrypted();
    create_map(&server, "journaled");
    let (data, file) = (server.data(), server.dir().join("backup.tar"));
    run("backup", &file, &data, &[]).unwrap();
    assert_refused(run("restore", &file, &data, &["--force"]), "in use by another process");
    create_map(&server, "last");
    server.kill();
    let before = tree(&data);
    let said = run("backup", &file, &data, &[]).unwrap();
    assert!(said.contains("Included: --encryption-provider-config"), "{said}");
    assert_refused(run("restore", &file, &data, &[]), "is not empty");
    assert!(tree(&data) == before);

    server.run();
    create_map(&server, "later");
    server.terminate();
    let store = fs::read(data.join("store/store.redb")).unwrap();
    run("restore", &file, &data, &["--force"]).unwrap();
    let aside = names(&data).into_iter().find(|name| name.starts_with("replaced-")).unwrap();
    assert!(fs::read(data.join(&aside).join("store/store.redb")).unwrap() == store);
    assert!(data.join(aside).join("pki/ca.key").exists());
    server.run();
    assert!(has_map(&server, "last") && !has_map(&server, "later"));
    server.terminate();

    fs::remove_file(server.dir().join("encryption.json")).unwrap();
    let said = run("backup", &server.dir().join("keyless.tar"), &data, &[]).unwrap();
    assert!(said.contains("without which 1 encrypted objects are lost"), "{said}");
}

#[test]
#[ignore = "needs etcd"]
fn bad_input_changes_nothing() {
    let mut server = Server::start();
    let (dir, data) = (server.dir().to_owned(), server.data());
    let (good, bad, target) = (dir.join("good.tar"), dir.join("bad.tar"), dir.join("new/data"));
    let snapshot = server.request("GET", "/debug/storage/snapshot", None).body;
    server.terminate();
    run("backup", &good, &data, &[]).unwrap();
    let bytes = fs::read(&good).unwrap();
    let changed = |bytes: &[u8], at: usize, to: u8| [&bytes[..at], &[to], &bytes[at + 1..]].concat();
    let (middle, format) = (bytes.len() / 2, bytes.windows(11).position(|text| text == b"\"format\": 1").unwrap());
    for (content, reason) in [
        (Vec::new(), "it is empty"),
        (b"something else".to_vec(), "not a backup or snapshot"),
        (bytes[..middle].to_vec(), "truncated"),
        (bytes[..bytes.len() - 1].to_vec(), "truncated"),
        (changed(&bytes, middle, !bytes[middle]), "the checksum of store.snapshot does not match"),
        (changed(&bytes, format + 10, b'2'), "a newer version wrote it"),
        (snapshot[..snapshot.len() - 1].to_vec(), "cannot use"),
        (changed(&snapshot, 9000, !snapshot[9000]), "checksum"),
    ] {
        fs::write(&bad, content).unwrap();
        assert_refused(run("restore", &bad, &target, &[]), reason);
        assert_refused(run("restore", &bad, &target, &["--verify-only"]), reason);
    }
    let before = tree(&dir);
    run("restore", &good, &target, &["--verify-only"]).unwrap();
    assert_refused(run("restore", &good, &good, &[]), "is not a directory");
    assert_refused(run("restore", &good, &target, &["--etcd-servers=http://127.0.0.1:1"]), "etcdctl snapshot");
    assert_refused(run("backup", &good, &data, &["--etcd-servers=http://127.0.0.1:1"]), "etcdctl snapshot save");
    assert_refused(run("backup", &good, &target, &[]), "holds no store");
    assert_refused(run("backup", &dir.join("tokens.csv"), &data, &[]), "exists and is not a backup");
    assert_refused(run("backup", &data.join("pki/backup.tar"), &data, &[]), "inside the pki directory");
    assert_refused(run("backup", &target, &data, &[]), "No such file or directory");
    // A limit on file sizes fails writes as a full disk does.
    let mut limited = isolated("sh");
    limited.args(["-c", "trap '' XFSZ; ulimit -f 64; exec \"$@\"", "-"]).arg(binary()).arg("restore").arg(&good);
    let output = limited.arg("--force").arg("--data-dir").arg(&data).output().unwrap();
    assert!(String::from_utf8_lossy(&output.stderr).contains("File too large"), "{output:?}");
    assert!(tree(&dir) == before);
}

#[test]
fn interrupted_restore_never_starts() {
    let mut server = Server::start();
    create_map(&server, "kept");
    server.terminate();
    let (data, file) = (server.data(), server.dir().join("backup.tar"));
    run("backup", &file, &data, &[]).unwrap();
    // The state before the last move.
    fs::create_dir_all(data.join("restore.partial/new")).unwrap();
    fs::rename(data.join("store"), data.join("restore.partial/new/store")).unwrap();
    let said = server.run_in_vain();
    assert!(said.contains("run `kube-apiserver restore` again"), "{said}");
    run("restore", &file, &data, &[]).unwrap();
    assert!(!data.join("restore.partial").exists());
    server.run();
    assert!(has_map(&server, "kept"));
}

#[test]
#[ignore = "needs xz"]
fn snapshots_of_all_releases_are_restored() {
    for format in 1..=3 {
        let mut server = Server::prepare();
        let dir = server.dir().to_owned();
        let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/formats/format{format}.tar.xz"));
        assert!(Command::new("tar").arg("-xf").arg(archive).arg("-C").arg(&dir).status().unwrap().success());
        let stopped = tree(&dir.join("stopped"));
        let said = run("backup", &dir.join("backup.tar"), &dir.join("stopped"), &[]).unwrap();
        assert!(said.contains("has no flags.json"), "{said}");
        assert!(tree(&dir.join("stopped")) == stopped, "a backup does not upgrade the store");

        let snapshot = dir.join("snapshot");
        assert_refused(run("restore", &snapshot, &server.data(), &["--etcd-prefix=/other"]), "no keys under /other/");
        let said = run("restore", &snapshot, &server.data(), &[]).unwrap();
        assert!(said.contains("bare snapshot") && said.contains("--encryption-provider-config"), "{said}");
        server.set_arguments(&[&encryption_flag(&dir)]);
        server.run();
        assert_eq!(server.request("GET", "/api/v1/namespaces/kept", None).status, 200);
    }
}

#[test]
fn schedule_keeps_good_backups() {
    let mut server = Server::prepare();
    let dir = server.dir().join("backups");
    let flag = format!("--backup-dir={}", dir.display());
    let last_success = |server: &Server| server.metric("apiserver_backup_last_success_timestamp_seconds");
    let backups = || names(&dir).into_iter().filter(|name| name.ends_with(".tar")).collect::<Vec<_>>();
    server.set_arguments(&[&flag, "--backup-retention=2"]);
    server.run();
    server.in_the_end("the first backup", || last_success(&server) > 0.0);
    let (first, time) = (backups(), last_success(&server));
    assert_eq!(server.metric("apiserver_backup_size_bytes"), dir.join(&first[0]).metadata().unwrap().len() as f64);
    let copy = server.dir().join("copy");
    run("restore", &dir.join(&first[0]), &copy, &[]).unwrap();
    assert!(copy.join("pki/sa.key").exists());

    server.kill();
    server.run();
    server.in_the_end("the last backup is remembered", || last_success(&server) == time);
    server.terminate();
    assert_eq!(backups(), first, "a restart makes no backup");

    // A server that has lost its data rotates only its own backups.
    fs::remove_dir_all(server.data().join("store")).unwrap();
    fs::remove_file(server.data().join("flags.json")).unwrap();
    server.set_arguments(&[&flag, "--backup-retention=1", "--backup-interval=1s", &encryption_flag(server.dir())]);
    server.run();
    server.in_the_end("two more backups", || server.log().matches("scheduled backup written").count() >= 2);
    let id = server.data().join("store/backup-id");
    let own = fs::read(&id).unwrap();
    symlink("backup-id", server.dir().join("loop")).and_then(|()| fs::rename(server.dir().join("loop"), &id)).unwrap();
    let failures = || server.metric("apiserver_backup_failures_total");
    server.in_the_end("a failure is counted", || failures() > 0.0);
    let kept = backups();
    assert!(kept.len() == 2 && kept.contains(&first[0]), "{kept:?}");
    fs::write(server.dir().join("id"), own).and_then(|()| fs::rename(server.dir().join("id"), &id)).unwrap();
    server.in_the_end("a retry succeeds", || backups() != kept);
}

#[test]
fn schedule_flags_are_validated() {
    let mut server = Server::prepare();
    let dir = format!("--backup-dir={}", server.dir().join("backups").display());
    let file = format!("--backup-dir={}", server.dir().join("tokens.csv").display());
    let inside = format!("--backup-dir={}", server.data().join("pki/backups").display());
    for (flags, reason) in [
        (&[dir.as_str(), "--backup-interval=0"][..], "--backup-interval must be at least 1s"),
        (&[&dir, "--backup-retention=0"], "--backup-retention must be at least 1"),
        (&[&dir, "--etcd-servers=http://127.0.0.1:1"], "--backup-dir is for the embedded store"),
        (&["--backup-interval=1h"], "--backup-interval must be set with --backup-dir"),
        (&[&dir, "--backup-dir-recipient="], "--backup-dir-recipient must not be empty"),
        (&[&dir, "--backup-dir-recipient=age1"], "--backup-dir-recipient: value 1 is not"),
        (&[&dir, "--backup-recipient=age1"], "pass --backup-dir-recipient"),
        (&[&file], "Not a directory"),
        (&[&inside], "must not be inside the pki directory"),
    ] {
        server.set_arguments(flags);
        assert_refused(Err(server.run_in_vain()), reason);
    }
    assert!(!server.data().exists());
}
