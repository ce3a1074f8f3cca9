//! `--backup-url` and `restore URL`, with a directory as the destination.

mod keys;
mod mistakes;
mod programs;
mod repairs;

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::Instant,
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use integration_tests::{Server, binary, isolated};
use serde_json::json;

/// A private key, with its public key in a comment.
pub(crate) const IDENTITY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/formats/age-identity.txt");
const MAPS: &str = "/api/v1/namespaces/default/configmaps";

pub(crate) fn recipient_flag() -> String {
    format!("--backup-recipient={}", word_after(&fs::read_to_string(IDENTITY).expect("read"), "public key: "))
}

#[track_caller]
fn word_after(text: &str, start: &str) -> String {
    text.rsplit_once(start).expect(text).1.split_whitespace().next().expect(text).to_owned()
}

#[track_caller]
fn assert_has(text: &str, part: &str) {
    assert!(text.contains(part), "{part}: {text}");
}

struct Remote(tempfile::TempDir);

impl Remote {
    fn new() -> Self {
        Remote(tempfile::tempdir().expect("a directory"))
    }

    fn url(&self) -> String {
        format!("file://{}", self.0.path().display())
    }

    fn configure(&self, server: &mut Server, more: &[&str]) {
        let (url, recipient) = (format!("--backup-url={}", self.url()), recipient_flag());
        server.set_arguments(&[&[&*url, &recipient, "--backup-url-interval=20ms"], more].concat());
    }

    fn start(&self, more: &[&str]) -> Server {
        let mut server = Server::prepare();
        self.configure(&mut server, more);
        server.run();
        wait_for_upload(&server);
        server
    }

    /// Runs `restore`. Returns its output, as an error if it failed.
    fn command(&self, flags: &[&str]) -> Result<String, String> {
        run(&[&["restore", &self.url(), "--identity", IDENTITY], flags].concat())
    }

    /// Returns a restored server, before its start.
    fn restore(&self, flags: &[&str]) -> Server {
        let server = Server::prepare();
        self.command(&[&[&*format!("--data-dir={}", server.data().display())], flags].concat()).expect("restored");
        server
    }

    /// Returns the names of the ConfigMaps that a restored server has.
    fn restored_maps(&self, flags: &[&str]) -> Vec<String> {
        let mut server = self.restore(flags);
        server.run();
        maps(&server)
    }

    /// Returns the objects whose names have a text, in order.
    fn objects(&self, text: &str) -> Vec<PathBuf> {
        let mut found = files(self.0.path());
        found.retain(|path| path.to_string_lossy().contains(text) && path.extension().is_some_and(|it| it == "age"));
        found.sort();
        found
    }

    /// Returns the flag for the last time that can be restored.
    fn at_end(&self) -> String {
        format!("--at={}", word_after(&self.command(&["--list"]).expect("listed"), " to "))
    }
}

/// Runs a subcommand. Returns its output, as an error if it failed.
pub(crate) fn run(arguments: &[&str]) -> Result<String, String> {
    let output = isolated(binary()).args(arguments).output().expect("it runs");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(matches!(output.status.code(), Some(0 | 1)), "{text}");
    if output.status.success() { Ok(text) } else { Err(text) }
}

fn files(dir: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    paths.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

/// Waits until the destination has every write so far.
pub(crate) fn wait_for_upload(server: &Server) {
    let since = Instant::now();
    server.in_the_end("an upload", || since.elapsed().as_secs_f64() > server.metric("apiserver_backup_lag_seconds"));
}

fn create(server: &Server, name: &str) {
    server.made(MAPS, json!({"metadata": {"name": name}}));
}

fn upload(server: &Server, name: &str) {
    create(server, name);
    wait_for_upload(server);
}

fn maps(server: &Server) -> Vec<String> {
    let list = server.request("GET", MAPS, None).json();
    let items = list["items"].as_array().expect("a list");
    items.iter().map(|item| item["metadata"]["name"].as_str().expect("a name").to_owned()).collect()
}

#[test]
fn lost_machine_comes_back_and_goes_on_uploading() {
    let remote = Remote::new();
    let old = remote.start(&[]);
    let accounts = "/api/v1/namespaces/default/serviceaccounts";
    old.made(accounts, json!({"metadata": {"name": "robot"}}));
    let token = old.made(&format!("{accounts}/robot/token"), json!({"spec": {}}))["status"]["token"].clone();
    upload(&old, "deleted");
    old.request("DELETE", &format!("{MAPS}/deleted"), None);
    upload(&old, "first");
    let before = old.request("GET", MAPS, None).json();
    drop(old);

    let mut new = remote.restore(&[]);
    // Only the shutdown uploads.
    remote.configure(&mut new, &["--backup-url-interval=1m"]);
    new.run();
    new.in_the_end("a base", || new.log().contains("uploaded a base"));
    assert_eq!(new.request("GET", MAPS, None).json()["items"], before["items"]);
    assert_eq!(new.ask(token.as_str().unwrap(), "GET", "/api", None).status, 200);
    create(&new, "second");
    new.terminate();
    assert_eq!(remote.restored_maps(&[]), ["first", "second"]);
    assert_eq!(remote.command(&["--list"]).unwrap().matches("Restorable: ").count(), 1);
    assert!(remote.objects("").iter().all(|path| fs::read(path).unwrap().starts_with(b"age-encryption.org/v1\n")));
}

#[test]
fn restore_of_an_earlier_time_makes_a_branch() {
    let remote = Remote::new();
    let old = remote.start(&[]);
    upload(&old, "both");
    let (at, first) = (remote.at_end(), word_after(&remote.command(&["--list"]).unwrap(), "Generation "));
    upload(&old, "old");
    let mut new = remote.restore(&[&at]);
    remote.configure(&mut new, &[]);
    new.run();
    upload(&new, "new");
    assert_eq!(maps(&new), ["both", "new"]);
    let choice = format!("--generation={first}");
    assert_has(&remote.command(&["--verify-only"]).unwrap_err(), &choice);
    assert_eq!(remote.restored_maps(&[&choice]), ["both", "old"]);
    for (time, why) in
        [("2001-01-01T00:00:00Z", "before the earliest"), ("9001-01-01T00:00:00Z", "future"), ("", "not a time")]
    {
        assert_has(&remote.command(&["--verify-only", &choice, &format!("--at={time}")]).unwrap_err(), why);
    }
}

#[test]
fn damage_is_named_and_the_last_good_moment_is_offered() {
    let remote = Remote::new();
    let server = remote.start(&[]);
    upload(&server, "kept");
    let (good, intact) = (remote.at_end(), remote.objects("segment_").len());
    upload(&server, "lost");
    upload(&server, "later");
    drop(server);
    let refused = |why: &str| {
        let said = remote.command(&["--verify-only"]).unwrap_err();
        [why, "are lost", &good].iter().for_each(|part| assert_has(&said, part));
    };
    let segments = remote.objects("segment_");
    let (segment, next) = (&segments[intact], &segments[intact + 1]);
    let mut bytes = fs::read(segment).unwrap();
    bytes[200] ^= 1;
    for content in [&bytes[..], &bytes[..100], &[]] {
        fs::write(segment, content).unwrap();
        refused(&format!("{} is damaged", segment.file_name().unwrap().display()));
    }
    fs::remove_file(segment).unwrap();
    refused(&format!("segment {} of", intact + 1));
    let [from, to] = [2, 1].map(|more| format!("segment_{:06}", intact + more));
    fs::rename(next, next.to_str().unwrap().replace(&from, &to)).unwrap();
    refused("does not follow the previous object");
    assert_eq!(remote.restored_maps(&[&good]), ["kept"]);

    fs::write(&remote.objects("base_")[0], "x").unwrap();
    assert_has(&remote.command(&["--verify-only"]).unwrap_err(), "No earlier moment");
    fs::rename(remote.0.path().join("v1"), remote.0.path().join("v2")).unwrap();
    assert_has(&remote.command(&["--list"]).unwrap_err(), "a newer version wrote");
}

#[test]
fn single_file_is_encrypted_on_request() {
    let (mut server, mut restored, dir) = (Server::prepare(), Server::prepare(), tempfile::tempdir().unwrap());
    server.run();
    create(&server, "a");
    let run = |command: &str, server: &Server, flags: &[&str]| {
        let mut program = isolated(binary());
        program.current_dir(&dir).args([command, "cluster.age", "--data-dir"]).arg(server.data()).args(flags);
        let output = program.output().unwrap();
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        if output.status.success() { Ok(text) } else { Err(text) }
    };
    assert_has(&run("backup", &server, &["--backup-recipient="]).unwrap_err(), "--backup-recipient");
    run("backup", &server, &[&recipient_flag()]).unwrap();
    assert_has(&run("backup", &server, &[&recipient_flag()]).unwrap_err(), "replaces no file");
    let [file] = &files(dir.path())[..] else { panic!("a draft is left") };
    let content = fs::read(file).unwrap();
    assert!(!String::from_utf8_lossy(&content).contains("PRIVATE KEY"));

    assert_has(&run("restore", &restored, &[]).unwrap_err(), "pass --identity");
    fs::write(file, &content[..content.len() - 1]).unwrap();
    assert_has(&run("restore", &restored, &["--identity", IDENTITY]).unwrap_err(), "cannot decrypt");
    fs::write(file, &content).unwrap();
    assert!(!run("restore", &restored, &["--identity", IDENTITY]).unwrap().contains("--backup-recipient"));
    restored.run();
    assert_eq!(maps(&restored), ["a"]);
}

#[test]
fn outage_beyond_compaction_ends_with_a_new_base() {
    let remote = Remote::new();
    let server = remote.start(&["--etcd-compaction-interval=300ms"]);
    // A file in the directory's place stops even root.
    let (dir, aside) = (remote.0.path().join("v1"), remote.0.path().join("aside"));
    fs::rename(&dir, &aside).unwrap();
    let block = || fs::write(&dir, "").inspect_err(|_| drop(fs::remove_dir_all(&dir))).is_ok();
    server.in_the_end("an outage", block);
    create(&server, "a");
    server.in_the_end("a failure", || server.metric("apiserver_backup_upload_failures_total") > 0.0);
    let version = server.made(MAPS, json!({"metadata": {"name": "b"}}))["metadata"]["resourceVersion"].clone();
    create(&server, "c");
    let past = format!("{MAPS}?resourceVersionMatch=Exact&limit=1&resourceVersion={}", version.as_str().unwrap());
    server.in_the_end("a compaction", || server.request("GET", &past, None).status == 410);
    assert_has(&server.log(), "continuous backup failed");
    fs::remove_file(&dir).unwrap();
    wait_for_upload(&server);
    assert_eq!(remote.restored_maps(&[]), ["a", "b", "c"]);

    // An emptied destination is noticed too.
    fs::rename(&dir, aside.join("again")).unwrap();
    server.in_the_end("another base", || remote.objects("base_").iter().any(|path| path.starts_with(&dir)));
    assert_has(&server.log(), "begins anew");
    remote.command(&["--verify-only"]).unwrap();
}

#[test]
fn new_key_is_uploaded_with_what_it_encrypts() {
    let remote = Remote::new();
    let path = remote.0.path().join("encryption.json");
    let use_keys = |names: &[u8]| {
        let key = |name: &u8| json!({"name": name.to_string(), "secret": STANDARD.encode([*name; 32])});
        let providers = json!([{"aesgcm": {"keys": names.iter().map(key).collect::<Vec<_>>()}}]);
        let config = json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration",
            "resources": [{"resources": ["configmaps"], "providers": providers}]});
        fs::write(&path, config.to_string()).unwrap();
    };
    use_keys(&[1]);
    let flag = format!("--encryption-provider-config={}", path.display());
    let server = remote.start(&[&flag, "--encryption-provider-config-automatic-reload"]);
    upload(&server, "old");
    // No write follows this moment before the key changes.
    let now = || String::from_utf8(Command::new("date").args(["-u", "+--at=%FT%TZ"]).output().unwrap().stdout).unwrap();
    let written = now();
    server.in_the_end("the next second", || now() != written);
    let before = now();
    wait_for_upload(&server);
    use_keys(&[2, 1]);
    server.in_the_end("a new base", || server.log().contains("keys or configuration files changed"));
    upload(&server, "new");
    let mut new = remote.restore(&[]);
    let restored = new.data().join("flag-files/encryption-provider-config/encryption.json");
    new.set_arguments(&[&format!("--encryption-provider-config={}", restored.display())]);
    new.run();
    assert_eq!(maps(&new), ["new", "old"]);

    let earlier = remote.restore(&[before.trim()]);
    let keys =
        fs::read_to_string(earlier.data().join("flag-files/encryption-provider-config/encryption.json")).unwrap();
    assert_eq!(keys.matches("secret").count(), 1, "{keys}");
}

#[test]
fn expired_chain_is_deleted_after_a_grace_period() {
    let remote = Remote::new();
    let server = remote.start(&["--backup-url-retention=1s"]);
    let write_until = |what: &str, holds: &dyn Fn() -> bool| {
        server.in_the_end(what, || {
            server.made(MAPS, json!({"metadata": {"generateName": "a"}}));
            holds()
        });
    };
    write_until("an expiry", &|| !remote.objects("/000001/expired_").is_empty());
    assert_eq!(remote.objects("/000001/base_").len(), 1);
    let mark = &remote.objects("/000001/expired_")[0];
    fs::copy(mark, mark.with_file_name("expired_20010101T000000.000000Z.age")).unwrap();
    write_until("a deletion", &|| !mark.parent().unwrap().exists());
    wait_for_upload(&server);
    assert_eq!(remote.restored_maps(&[]), maps(&server));
}

#[test]
fn idle_exit_uploads_first() {
    let (remote, mut server) = (Remote::new(), Server::prepare());
    remote.configure(&mut server, &["--backup-url-interval=1m", "--idle-exit=1s"]);
    server.use_socket_activation();
    server.spawn();
    let client = integration_tests::Watch::open(server.port(), &format!("{MAPS}?watch=1")).unwrap();
    server.in_the_end("a base", || server.log().contains("uploaded a base"));
    create(&server, "last");
    drop(client);
    server.wait_for_exit();
    assert_eq!(remote.restored_maps(&[]), ["last"]);
}

#[test]
fn mistakes_stop_the_start_and_show_no_secret() {
    let (remote, mut server) = (Remote::new(), Server::prepare());
    let inside = format!("--backup-url=file://{}/copy", server.data().display());
    for (flag, why) in [
        ("--backup-url=/mnt", "expected s3://BUCKET/PREFIX"),
        ("--backup-url=file://relative/path", "expected s3://BUCKET/PREFIX"),
        ("--backup-url=file:///a?key=HIDDEN", "takes no credentials"),
        ("--backup-recipient=AGE-SECRET-KEY-1HIDDEN", "value 2 is not an X25519 or post-quantum public key"),
        ("--backup-url-interval=0", "between 10ms and 1m"),
        (&inside, "inside --data-dir"),
    ] {
        remote.configure(&mut server, &[flag]);
        let said = server.run_in_vain();
        assert!(said.contains(why) && !said.contains("HIDDEN"), "{flag}: {said}");
    }
    server.set_arguments(&[&format!("--backup-url={}", remote.url())]);
    assert_has(&server.run_in_vain(), "needs --backup-recipient");
    assert!(!server.data().join("flags.json").exists());
    assert_has(&remote.command(&["--list"]).unwrap_err(), "holds no backup");
}
