//! A backup holds the keys in use, and is called verified only if they decrypt it.

use integration_tests::{Authority, TokenKey};

use super::*;

/// Returns an encryption configuration. Each key is a name and the byte that it consists of.
fn configuration(keys: &[(&str, u8)]) -> String {
    let keys: Vec<_> =
        keys.iter().map(|(name, byte)| json!({"name": name, "secret": STANDARD.encode([*byte; 32])})).collect();
    let rules = json!([{"resources": ["secrets"], "providers": [{"aescbc": {"keys": keys}}]}]);
    json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration", "resources": rules})
        .to_string()
}

/// Replaces a file in one step, and returns the flag that names it.
fn put(server: &Server, flag: &str, content: &str) -> String {
    let (new, path) = (server.dir().join("new"), server.dir().join(flag));
    fs::write(&new, content).and_then(|()| fs::rename(new, &path)).expect("written");
    format!("--{flag}={}", path.display())
}

fn put_keys(server: &Server, keys: &[(&str, u8)]) -> String {
    put(server, "encryption-provider-config", &configuration(keys))
}

fn create_secret(server: &Server, name: &str) {
    server.made(SECRETS, json!({"metadata": {"name": name}}));
}

fn entry(file: &Path, name: &str) -> String {
    let output = Command::new("tar").arg("-xOf").arg(file).arg(name).output().expect("tar runs");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).expect("text")
}

#[test]
fn running_server_saves_what_it_uses() {
    let mut server = Server::prepare();
    let (data, file, ca) = (server.data(), server.dir().join("backup.tar"), Authority::new("new"));
    let (first, second) = (ca.issue("a", &[], &["a"]), ca.issue("b", &[], &["b"]));
    let mut used = BTreeMap::from([
        ("encryption-provider-config", configuration(&[("a", 1)])),
        ("kubelet-certificate-authority", Authority::new("kubelets").pem()),
        ("client-ca-file", Authority::new("old").pem()),
        ("root-ca-file", Authority::new("old").pem()),
        ("tls-cert-file", first.certificate),
        ("tls-private-key-file", first.key),
    ]);
    let flags: Vec<_> = used.iter().map(|(flag, content)| put(&server, flag, content)).collect();
    let flags = flags.iter().map(String::as_str).chain(["--controllers=root-ca-cert-publisher"]);
    server.set_arguments(&flags.collect::<Vec<_>>());
    server.run();
    create_secret(&server, "a");
    assert!(!run("backup", &file, &data, &[]).unwrap().contains("Warning"));
    let generated = ["pki/sa.key", "pki/ca.key", "pki/front-proxy-ca.key"].map(|name| (name, entry(&file, name)));

    // The server ignores the first three changes, and reloads the others.
    put_keys(&server, &[("a", 2)]);
    put(&server, "kubelet-certificate-authority", &ca.pem());
    fs::write(data.join("pki/sa.key"), TokenKey::new("").pem()).unwrap();
    let (client, root) = (("client-ca-file", ca.pem()), ("root-ca-file", ca.pem()));
    for (flag, content) in [client, root, ("tls-cert-file", second.certificate), ("tls-private-key-file", second.key)] {
        put(&server, flag, &content);
        used.insert(flag, content);
    }
    server.in_the_end("the files are reloaded", || {
        let saved = |flag: &&str| entry(&file, &format!("flag-files/{flag}/{flag}")) == used[flag];
        run("backup", &file, &data, &[]).is_ok() && used.keys().all(saved)
    });
    for flag in used.keys() {
        put(&server, flag, "damaged");
    }
    fs::remove_file(server.dir().join("tokens.csv")).unwrap();
    fs::remove_file(data.join("pki/ca.key")).unwrap();
    fs::write(data.join("pki/front-proxy-ca.key"), "damaged").unwrap();

    let said = run("backup", &file, &data, &[]).unwrap();
    assert!(said.contains("Wrote and verified") && said.contains("tokens.csv was changed or removed"), "{said}");
    for (flag, content) in &used {
        assert_eq!(entry(&file, &format!("flag-files/{flag}/{flag}")), *content);
    }
    generated.iter().for_each(|(name, content)| assert_eq!(entry(&file, name), *content));
    assert!(entry(&file, "flag-files/token-auth-file/tokens.csv").contains("admintoken"));
}

#[test]
fn wrong_keys_are_not_verified() {
    let mut server = Server::prepare();
    let (data, file, other) = (server.data(), server.dir().join("backup.tar"), server.dir().join("other.tar"));
    server.set_arguments(&[&put_keys(&server, &[("a", 1)]), "--etcd-prefix=/k8s"]);
    server.run();
    create_secret(&server, "a");
    run("backup", &file, &data, &[]).unwrap();
    server.terminate();
    let good = fs::read(&file).unwrap();
    for (content, reason) in [(configuration(&[("a", 2)]), "/k8s/secrets/default/a"), ("{".to_owned(), "is invalid")] {
        put(&server, "encryption-provider-config", &content);
        assert_refused(run("backup", &file, &data, &[]), reason);
    }
    assert_refused(run("backup", &file, &data, &["--encryption-provider-config="]), "choose another name");
    let said = run("backup", &other, &data, &["--encryption-provider-config="]).unwrap();
    assert!(said.contains("1 encrypted objects are lost") && !said.contains("verified"), "{said}");
    assert!(fs::read(&file).unwrap() == good);

    // A rotation that has only begun.
    put_keys(&server, &[("b", 2), ("a", 1)]);
    assert!(run("backup", &other, &data, &[]).unwrap().contains("Wrote and verified"));

    // Earlier releases saved whatever was in the file.
    put_keys(&server, &[("a", 2)]);
    let repack = "mkdir x && cd x && tar -xf ../backup.tar && cp ../enc* flag-files/enc*/ && \
        all=$(tar -tf ../backup.tar | grep -v SUMS) && sha256sum $all >SHA256SUMS && \
        tar --format=ustar -cf ../other.tar $all SHA256SUMS";
    assert!(Command::new("sh").args(["-c", repack]).current_dir(server.dir()).status().unwrap().success());
    assert_refused(run("restore", &other, &data, &["--verify-only"]), "does not decrypt 1 objects");
    let said = run("restore", &other, &data, &["--force"]).unwrap();
    assert!(said.contains("with the original file") && !said.contains("Verified"), "{said}");
}

#[test]
#[ignore = "slow"]
fn last_whole_backup_outlives_lost_keys() {
    let mut server = Server::prepare();
    let (data, dir, file) = (server.data(), server.dir().join("backups"), server.dir().join("backup.tar"));
    let (keys, backups) = (put_keys(&server, &[("a", 1)]), format!("--backup-dir={}", dir.display()));
    let reload = "--encryption-provider-config-automatic-reload";
    server.set_arguments(&[&keys, reload, &backups, "--backup-interval=1s", "--backup-retention=2"]);
    server.run();
    create_secret(&server, "a");
    let scheduled = || names(&dir).into_iter().filter(|name| name.ends_with(".tar")).collect::<Vec<_>>();
    let wait_for = |more: usize| {
        let written = || server.log().matches("scheduled backup written").count();
        let goal = written() + more;
        server.in_the_end("further backups", || written() >= goal);
    };
    wait_for(2);
    put_keys(&server, &[("b", 2)]);
    server.in_the_end("the loss is noticed", || server.metric("apiserver_backup_unreadable_objects") == 1.0);
    wait_for(1);
    let said = run("backup", &file, &data, &[]).unwrap();
    assert!(said.contains("unreadable: /registry/secrets/default/a") && !said.contains("verified"), "{said}");
    server.terminate();
    assert!(run("backup", &file, &data, &[]).unwrap().contains("(1 unreadable)"));

    // The server does not become ready now.
    server.run_until(|line| line.contains("scheduled backup written"));
    server.terminate();
    let kept = scheduled();
    let is_whole = |name: &&String| {
        run("restore", &dir.join(name), &data, &["--verify-only"]).expect("it restores").starts_with("Verified")
    };
    assert_eq!(kept.iter().filter(is_whole).collect::<Vec<_>>(), [&kept[0]]);
    assert!(kept.len() <= 4, "{kept:?}");

    // A damaged backup does not count as the one that was due.
    for name in &kept {
        fs::File::options().write(true).open(dir.join(name)).unwrap().set_len(1000).unwrap();
    }
    server.set_arguments(&[&put_keys(&server, &[("a", 1)]), &backups, "--backup-retention=1"]);
    server.run_until(|line| line.contains("scheduled backup written"));
    let left = scheduled();
    assert!(left.len() == 1 && is_whole(&&left[0]), "{left:?}");
}
