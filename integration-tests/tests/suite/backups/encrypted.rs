//! Encrypted backups: on a schedule, in a repair, and when a command is killed.

use std::{
    io::{BufRead as _, BufReader},
    process::Stdio,
};

use integration_tests::isolated;

use super::*;
use crate::continuous::{IDENTITY, recipient_flag};

const VALUE: &str = "precious-value";

fn create_precious(server: &Server) {
    server.made(MAPS, json!({"metadata": {"name": "precious"}, "data": {"a": VALUE}}));
}

#[track_caller]
fn assert_nothing_in_clear(dir: &Path) {
    for path in names(dir).into_iter().map(|name| dir.join(name)).filter(|path| !path.is_symlink()) {
        if path.is_dir() {
            assert_nothing_in_clear(&path);
        } else {
            let content = String::from_utf8_lossy(&fs::read(&path).expect("readable")).into_owned();
            assert!(!content.contains("PRIVATE KEY") && !content.contains(VALUE), "{}", path.display());
        }
    }
}

/// Returns a stopped server, its encrypted backup file, and the URL of its continuous backup.
fn backed_up() -> (Server, [String; 2]) {
    let mut server = Server::prepare();
    let (file, url) = (server.dir().join("backup.age"), format!("file://{}/remote", server.dir().display()));
    server.set_arguments(&[&format!("--backup-url={url}"), &recipient_flag()]);
    server.run();
    server.in_the_end("a base", || server.log().contains("uploaded a base"));
    create_precious(&server);
    server.terminate();
    run("backup", &file, &server.data(), &[&recipient_flag()]).expect("a backup");
    (server, [file.display().to_string(), url])
}

#[test]
fn schedule_rotates_encrypted_backups() {
    let mut server = Server::prepare();
    let dir = server.dir().join("backups");
    let (flag, recipient) = (format!("--backup-dir={}", dir.display()), recipient_flag().replace("-rec", "-dir-rec"));
    let backups = || names(&dir).into_iter().filter(|name| name.starts_with("kube-")).collect::<Vec<_>>();
    let run_until_one_more = |server: &mut Server, more: &[&str]| {
        let before = backups();
        server.set_arguments(&[&[&*flag, "--backup-retention=1"], more].concat());
        server.run();
        let is_logged = |name: &String| !before.contains(name) && server.log().contains(&format!("backups/{name}"));
        server.in_the_end("a backup", || backups().iter().any(is_logged));
        server.terminate();
    };
    // Each of these makes the next backup due.
    let age_last = || {
        let last = backups().pop().unwrap();
        fs::rename(dir.join(&last), dir.join(last.replace("apiserver-20", "apiserver-19"))).unwrap();
    };
    let damage_last = || fs::write(dir.join(backups().pop().unwrap()), "damaged").unwrap();

    run_until_one_more(&mut server, &[]);
    age_last();
    run_until_one_more(&mut server, &[&recipient]);
    assert_nothing_in_clear(&dir);
    damage_last();
    run_until_one_more(&mut server, &[&recipient]);
    assert_eq!(backups().len(), 1);

    let key = fs::read(server.data().join("pki/sa.key")).unwrap();
    fs::remove_file(server.data().join("pki/sa.key")).unwrap();
    for _ in 0..2 {
        age_last();
        run_until_one_more(&mut server, &[&recipient]);
    }
    assert_eq!(backups().len(), 2, "the last backup with the lost key stays");
    let copy = server.dir().join("copy");
    run("restore", &dir.join(&backups()[0]), &copy, &["--identity", IDENTITY]).unwrap();
    assert_eq!(fs::read(copy.join("pki/sa.key")).unwrap(), key);
}

#[test]
fn repair_takes_encrypted_backups() {
    let (mut server, sources) = backed_up();
    let data = server.data();
    for (path, mut content) in tree(&data.join("store")) {
        for at in 0..content.len() {
            if content[at] == b'p' && content[at..].starts_with(VALUE.as_bytes()) {
                content[at] = b'P';
            }
        }
        fs::write(path, content).unwrap();
    }
    for (number, source) in sources.iter().enumerate() {
        let new = server.dir().join(format!("repaired{number}"));
        assert_refused(run("repair", &new, &data, &["--from-backup", source]), "pass --identity");
        let said = run("repair", &new, &data, &["--from-backup", source, "--identity", IDENTITY]).unwrap();
        assert!(said.contains("from backup: /registry/configmaps/default/precious"), "{said}");
        server.set_data(new);
    }
    server.run();
    assert_eq!(server.request("GET", &format!("{MAPS}/precious"), None).json()["data"]["a"], VALUE);
}

#[test]
fn terminated_commands_leave_all_or_nothing() {
    let (server, [file, _]) = backed_up();
    let data = server.data().display().to_string();
    for arguments in
        [&["restore", &file, "--data-dir=new"][..], &["repair", "new", "--data-dir", &data, "--from-backup", &file]]
    {
        for phase in 0.. {
            let (dir, mut command) = (tempfile::tempdir().unwrap(), isolated(binary()));
            command.args(arguments).args(["--identity", IDENTITY]).current_dir(&dir).env("TMPDIR", dir.path());
            let mut child = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
            let line = BufReader::new(child.stderr.take().unwrap()).lines().nth(phase);
            assert!(Command::new("sh").args(["-c", &format!("kill {}", child.id())]).status().unwrap().success());
            if child.wait().unwrap().success() {
                assert!(dir.path().join("new/pki/sa.key").exists() && dir.path().join("new/store").exists());
            } else {
                assert!(line.is_some(), "{arguments:?} fails by itself");
                assert_nothing_in_clear(dir.path());
            }
            if line.is_none() {
                break;
            }
        }
    }
}

#[test]
fn killed_commands_leave_no_keys() {
    let (server, [file, url]) = backed_up();
    let (data, recipient) = (server.data().display().to_string(), recipient_flag());
    for arguments in [
        ["restore", &file, "--verify-only", "--identity", IDENTITY],
        ["restore", &url, "--verify-only", "--identity", IDENTITY],
        ["backup", "new.age", "--data-dir", &data, &recipient],
    ] {
        // Each line announces a phase.
        for phase in 0.. {
            let (dir, mut command) = (tempfile::tempdir().unwrap(), isolated(binary()));
            command.args(arguments).current_dir(&dir).env("TMPDIR", dir.path());
            let mut child = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
            let line = BufReader::new(child.stderr.take().unwrap()).lines().nth(phase);
            child.kill().unwrap();
            child.wait().unwrap();
            assert_nothing_in_clear(dir.path());
            let Some(line) = line else { break };
            assert!(!line.unwrap().starts_with("Error"), "{arguments:?}");
        }
    }
}
