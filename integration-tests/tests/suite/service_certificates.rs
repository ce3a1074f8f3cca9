//! The `certificate` subcommand, and its CA in backups.

use std::{
    collections::BTreeMap,
    fs::{self, Permissions},
    os::unix::fs::{MetadataExt as _, PermissionsExt as _},
    path::{Path, PathBuf},
    thread,
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use integration_tests::{Authority, Issued, Server, raw_with, send};

use crate::continuous::{IDENTITY, recipient_flag, run, wait_for_upload};

const CA_KEY: &str = "pki/service-ca.key";

fn text(path: &Path) -> &str {
    path.to_str().expect("UTF-8")
}

/// Issues a certificate for the Service `lamps` into a directory, and returns the `caBundle`.
pub(crate) fn issue(data: &Path, dir: &Path, more: &[&str]) -> Result<String, String> {
    let command = ["certificate", "--service=lamps", "--data-dir", text(data), "--output-dir", text(dir)];
    run(&[&command[..], more].concat()).map(|said| said.lines().next().expect("a line").to_owned())
}

pub(crate) fn issued(dir: &Path) -> Issued {
    let read = |name: &str| fs::read_to_string(dir.join(name)).expect("a file");
    Issued { certificate: read("tls.crt"), key: read("tls.key") }
}

fn contents(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = fs::read_dir(dir).expect("a directory").map(|entry| entry.expect("an entry").path());
    paths.map(|path| (path.clone(), fs::read(path).unwrap_or_default())).collect()
}

#[test]
fn concurrent_runs_share_one_ca_that_nothing_else_trusts() {
    let mut server = Server::start();
    let (data, dir) = (server.data(), server.dir().join("tls"));
    let bundles = thread::scope(|scope| {
        let dirs = ["tls", "tls", "tls", "a", "b", "c"].map(|name| server.dir().join(name));
        let data = &data;
        let runs = dirs.map(|dir| scope.spawn(move || issue(data, &dir, &["--service=front-proxy-client"])));
        runs.map(|run| run.join().unwrap().unwrap())
    });
    let ca = fs::read_to_string(data.join("pki/service-ca.crt")).unwrap();
    assert!(bundles.iter().all(|bundle| *bundle == STANDARD.encode(&ca)), "{bundles:?}");
    server.terminate();
    server.run();
    let request = b"GET /api HTTP/1.1\r\nHost: a\r\nConnection: close\r\nX-Remote-User: jane\r\n\r\n";
    assert_eq!(raw_with(server.port(), &issued(&dir), request).unwrap().status, 401);
    let published = server.request("GET", "/api/v1/configmaps", None).text();
    assert!(published.contains("BEGIN CERTIFICATE") && !published.contains(ca.lines().nth(1).unwrap()));

    let said = run(&["certificate", "--service=a", "--secret=123", "--data-dir", text(&data)]).unwrap();
    let manifest = said.split_once("Issued a").unwrap().0.as_bytes();
    let secret = send(server.port(), "POST", "/api/v1/namespaces/default/secrets", "application/yaml", manifest);
    assert_eq!(secret.unwrap().json()["data"]["ca.crt"], bundles[0]);
}

#[test]
fn bad_input_changes_nothing() {
    let root = tempfile::tempdir().unwrap();
    let (data, pki, dir) = (root.path(), root.path().join("pki"), root.path().join("tls"));
    assert!(issue(data, &dir, &[]).unwrap_err().contains("--data-dir") && contents(data).is_empty());
    fs::create_dir(&pki).unwrap();
    fs::create_dir(&dir).unwrap();
    let refused = |flag: &str, reason: &str| {
        let before = (contents(&pki), contents(&dir));
        let said = issue(data, &dir, &[flag]).expect_err(flag);
        assert!(said.contains(reason) && before == (contents(&pki), contents(&dir)), "{flag}: {said}");
    };
    let foreign_files_stay = || {
        for name in ["ca.crt", "tls.crt", "tls.key"] {
            fs::write(dir.join(name), Authority::new("other").pem()).unwrap();
            refused("--ttl=1h", "is not from the CA");
            fs::remove_file(dir.join(name)).unwrap();
        }
    };
    foreign_files_stay();
    let flags = "--service= --service=a.b --namespace=A --host= --host=a:443 --host=a,b --host=10.0.0.256 --ttl=0s \
                 --ttl=-1h --ttl=87601h --secret=a --output-dir=";
    for flag in flags.split(' ') {
        refused(flag, flag.split_once('=').unwrap().0);
    }
    refused(&format!("--output-dir={}", pki.display()), "the server's own keys");
    let bundle = issue(data, &data.join("other"), &[]).unwrap();
    foreign_files_stay();

    issue(data, &dir, &["--host=::1"]).unwrap();
    refused("--ttl=1h", "is valid for ::1");
    refused("--service=other", "is valid for lamps.default.svc");
    let key = dir.join("tls.key");
    assert_eq!(key.metadata().unwrap().mode() & 0o777, 0o600);
    fs::set_permissions(&key, Permissions::from_mode(0o640)).unwrap();
    assert_eq!(issue(data, &dir, &["--host=::1", "--host=*.Example.com"]).unwrap(), bundle);
    assert_eq!(key.metadata().unwrap().mode() & 0o777, 0o640);

    fs::remove_file(dir.join("tls.crt")).unwrap();
    fs::write(data.join(CA_KEY), "damaged").unwrap();
    refused("--ttl=1h", "put the file back");
    fs::remove_file(data.join(CA_KEY)).unwrap();
    refused("--ttl=1h", "service-ca.key is missing");
}

#[test]
fn ca_comes_back_from_backups() {
    let (mut server, remote) = (Server::prepare(), tempfile::tempdir().unwrap());
    let url = format!("file://{}", remote.path().display());
    server.set_arguments(&[&format!("--backup-url={url}"), &recipient_flag(), "--backup-url-interval=20ms"]);
    server.run();
    wait_for_upload(&server);
    let (data, dir, file) = (server.data(), server.dir().join("tls"), server.dir().join("backup.tar"));
    let bundle = issue(&data, &dir, &[]).unwrap();
    wait_for_upload(&server);
    let backup = |file: &Path| run(&["backup", text(file), "--data-dir", text(&data)]);
    assert!(!backup(&file).unwrap().contains("Warning"));
    server.terminate();
    for (name, source) in [("file", vec![text(&file)]), ("url", vec![url.as_str(), "--identity", IDENTITY])] {
        let restored = server.dir().join(name);
        run(&[vec!["restore", "--data-dir", text(&restored)], source].concat()).unwrap();
        assert_eq!(issue(&restored, &dir, &[]).unwrap(), bundle, "{name}");
    }

    let files = [CA_KEY, "pki/service-ca.crt"].map(|name| data.join(name));
    files.iter().for_each(|path| fs::rename(path, path.with_added_extension("gone")).unwrap());
    assert!(issue(&data, &server.dir().join("empty"), &[]).unwrap_err().contains("put them back"));
    files.iter().for_each(|path| fs::rename(path.with_added_extension("gone"), path).unwrap());

    // The loss of the key stops neither the server nor its backups, and costs no backup that has it.
    fs::remove_file(data.join(CA_KEY)).unwrap();
    assert!(backup(&file).unwrap_err().contains(CA_KEY));
    fs::write(data.join(CA_KEY), "damaged").unwrap();
    assert!(backup(&server.dir().join("other.tar")).unwrap().contains(CA_KEY));
    server.run();
    wait_for_upload(&server);
    assert!(server.log().contains("service-ca.key is damaged"));
    server.terminate();
    let repaired = server.dir().join("repaired");
    run(&["repair", text(&repaired), "--data-dir", text(&data), "--from-backup", text(&file)]).unwrap();
    assert_eq!(issue(&repaired, &dir, &[]).unwrap(), bundle);
}
