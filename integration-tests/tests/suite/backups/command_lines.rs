//! The command that `restore` prints, and the flags that subcommands take from the data directory.

use std::{
    io::{BufRead as _, BufReader},
    process::{Child, Stdio},
};

use integration_tests::{Authority, Etcd, free_port, isolated, send};

use super::*;

/// A server that a shell has started. It is killed on drop.
struct Started(Child);

impl Started {
    fn by_shell(dir: &Path, flags: &str) -> Self {
        let mut shell = isolated("sh");
        shell.arg("-c").arg(format!("exec \"$0\" {flags} 2>&1")).arg(binary()).current_dir(dir);
        let mut server = Started(shell.stdout(Stdio::piped()).spawn().expect("it starts"));
        let lines = BufReader::new(server.0.stdout.as_mut().expect("a pipe")).lines().map_while(Result::ok);
        let log: Vec<_> = lines.take_while(|line| line != "ready").collect();
        assert!(log.iter().any(|line| line.contains("serving")), "{log:#?}");
        server
    }
}

impl Drop for Started {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

#[test]
fn printed_command_needs_nothing_of_the_old_machine() {
    let (old, new, port) = (tempfile::tempdir().unwrap(), Server::prepare(), free_port());
    let (ca, at) = (Authority::new("ca"), old.path().display());
    let issued = ca.issue("a", &[], &["a.example"]);
    let kubeconfig = "---\n{current-context: c, contexts: [{name: c, context: {cluster: c, user: u}}], \
        clusters: [{name: c, cluster: {server: 'https://127.0.0.1:1', certificate-authority: ../ca.pem}}], \
        users: [{name: u, user: {client-certificate: ../a.crt, client-key: ../a.key}}]}";
    let admission = format!(
        "---\n{{apiVersion: apiserver.config.k8s.io/v1, kind: AdmissionConfiguration, plugins: [\
        {{name: PodSecurity, path: security.yaml}}, {{name: ValidatingAdmissionWebhook, configuration: \
        {{apiVersion: apiserver.config.k8s.io/v1, kind: WebhookAdmissionConfiguration, \
        kubeConfigFile: '{at}/etc/hook', staticManifestsDir: '{at}/empty'}}}}]}}"
    );
    let security = "---\n{apiVersion: pod-security.admission.config.k8s.io/v1, kind: PodSecurityConfiguration, \
        defaults: {enforce: restricted}}";
    ["etc", "empty"].iter().for_each(|dir| fs::create_dir(old.path().join(dir)).unwrap());
    for (name, content) in [
        ("it's, tokens", "admintoken,admin,admin,system:masters"),
        ("ca.pem", &ca.pem()),
        ("a.crt", &issued.certificate),
        ("a.key", &issued.key),
        ("etc/hook", kubeconfig),
        ("etc/admission.yaml", &admission),
        ("etc/security.yaml", security),
    ] {
        fs::write(old.path().join(name), content).unwrap();
    }
    let flags = format!(
        "--bind-address 127.0.0.1 --secure_port={port} --token-auth-file=\"it's, tokens\" --controllers= \
        --service-account-issuer=https://a,b --service-account-issuer=c '--cors-allowed-origins=\"^a{{1,2}}\\.b$\"' \
        --tls-sni-cert-key=a.crt,a.key:a.example --authentication-token-webhook-config-file=etc/hook \
        --admission-control-config-file=etc/admission.yaml --feature-gates=ManifestBasedAdmissionControlConfig=true \
        --disable-admission-plugins=ServiceAccount --etcd-prefix=/k8s --allow-privileged"
    );
    let shown = || {
        let text = send(port, "GET", "/flagz", "text/plain", b"").unwrap().text().replace([':', '='], " ");
        let lines = text.lines().skip_while(|line| !line.starts_with("admission-control"));
        lines.map(|line| line.split_whitespace().map(str::to_owned).collect::<Vec<_>>()).collect::<Vec<_>>()
    };
    let server = Started::by_shell(old.path(), &flags);
    let (before, file) = (shown(), new.dir().join("backup.tar"));
    let said = run("backup", &file, &old.path().join("data"), &[]).unwrap();
    assert!(!said.contains("Warning"), "{said}");
    drop(server);
    // The stopped server's relative paths are found from any directory.
    assert!(!run("backup", &file, &old.path().join("data"), &[]).unwrap().contains("Warning"));
    old.close().unwrap();

    let said = run("restore", &file, &new.dir().join("new data"), &[]).unwrap();
    let printed = said.lines().find_map(|line| line.strip_prefix("  kube-apiserver ")).expect(&said);
    let _server = Started::by_shell(new.dir(), printed);
    let differing = shown().into_iter().zip(&before).filter(|(after, before)| after != *before);
    let differing: Vec<_> = differing.map(|(after, _)| after[0].clone()).collect();
    let files = "admission-control-config-file authentication-token-webhook-config-file data-dir tls-sni-cert-key";
    assert_eq!(differing.join(" "), format!("{files} token-auth-file"));
    let pod = json!({"metadata": {"name": "a"}, "spec": {"containers": [{"name": "a", "image": "a"}]}}).to_string();
    let reply = send(port, "POST", "/api/v1/namespaces/default/pods", "application/json", pod.as_bytes()).unwrap();
    assert!(reply.text().contains("violates PodSecurity"), "{}", reply.text());
}

#[test]
fn drill_serves_the_backup_and_changes_nothing() {
    let mut live = Server::prepare();
    let (dir, port) = (live.dir().to_owned(), free_port());
    fs::write(dir.join("audit.yaml"), "---\n{apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{level: Metadata}]}")
        .unwrap();
    let named = [("backup-dir", "backups"), ("audit-policy-file", "audit.yaml"), ("audit-log-path", "audit.log")];
    let [schedule, policy, log] = named.map(|(flag, name)| format!("--{flag}={}", dir.join(name).display()));
    let keys = encryption_flag(&dir);
    live.set_arguments(&[&schedule, "--backup-interval=1s", &policy, &log, &keys, "--simulate-nodes=1"]);
    live.run();
    live.made(SECRETS, json!({"metadata": {"name": "password"}}));
    run("backup", &dir.join("backup.tar"), &live.data(), &[]).unwrap();
    live.terminate();
    let said = run("restore", &dir.join("backup.tar"), &dir.join("drill"), &[]).unwrap();
    let printed: Vec<_> = said.lines().filter_map(|line| line.strip_prefix("  kube-apiserver ")).collect();
    let [after_loss, drill] = printed[..] else { panic!("{said}") };
    assert!(after_loss.contains(&schedule) && !after_loss.contains("--read-only"), "{said}");

    let before = tree(&dir);
    // Another machine has other names.
    let server = Started::by_shell(&dir, &format!("{drill} --secure-port={port} --tls-san=drill.test"));
    let ask = |method: &str, path: &str, body: &str| {
        send(port, method, path, "application/json", body.as_bytes()).unwrap().status
    };
    let (secret, map) = (format!("{SECRETS}/password"), r#"{"metadata": {"name": "a"}}"#);
    assert_eq!([ask("GET", "/readyz", ""), ask("GET", &secret, ""), ask("GET", SECRETS, "")], [200; 3]);
    assert_eq!([ask("POST", MAPS, map), ask("DELETE", &secret, "")], [403; 2]);
    assert_eq!(ask("POST", &format!("{MAPS}?dryRun=All"), map), 201);
    assert_eq!([ask("POST", "/debug/storage/fork", ""), ask("PUT", "/debug/storage/snapshot", "")], [404; 2]);
    live.set_data(dir.join("drill"));
    drop(server);
    assert!(tree(&dir) == before);

    // It does not read a store that is being written.
    live.run();
    let mut second = Server::prepare();
    second.set_data(dir.join("drill"));
    second.set_arguments(&["--read-only"]);
    assert!(second.run_in_vain().contains("in use by another process"));
}

/// Returns the paths below a directory that do not belong to a user.
fn foreign(dir: &Path, user: u32) -> Vec<PathBuf> {
    let paths = tree(dir).into_keys().chain([dir.to_owned()]);
    paths.filter(|path| path.symlink_metadata().expect("it exists").uid() != user).collect()
}

/// Run by root, it also shows that the files go to the service's user.
#[test]
#[ignore = "needs etcd"]
fn commands_take_server_flags_and_keep_owners() {
    let (etcd, mut server) = (Etcd::start(), Server::prepare());
    let home = server.dir().join("service");
    let (data, backups, servers) = (home.join("data"), home.join("backups"), format!("--etcd-servers={}", etcd.url()));
    let (schedule, keys) = (format!("--backup-dir={}", backups.display()), encryption_flag(server.dir()));
    let snapshot = format!("--from-snapshot={}", server.dir().join("gone").display());
    let flags = ["--etcd-prefix=/k8s", &keys, &schedule, "--backup-retention=2", "--history=1h", &snapshot];
    server.set_data(data.clone());
    server.set_arguments(&flags[..5]);
    server.run_until(|line| line.contains("scheduled backup written"));
    create_map(&server, "kept");
    server.terminate();
    let user = match home.metadata().unwrap().uid() {
        0 => 54321,
        own => own,
    };
    assert!(Command::new("chown").args(["-R", &user.to_string()]).arg(server.dir()).status().unwrap().success());
    let check = |arguments: &[&str], flags: &[&str]| {
        let mut command = isolated(binary());
        let output = command.arg(arguments[0]).args(flags).args(&arguments[1..]).current_dir(&home).output().unwrap();
        assert!(output.status.success(), "{arguments:?}: {output:?}");
        assert_eq!(foreign(&home, user), [""; 0].map(PathBuf::from), "{arguments:?}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    };

    server.run();
    run("backup", &backups.join("running.tar"), &data, &flags).unwrap();
    create_map(&server, "by-root");
    server.terminate();
    check(&["check"], &flags[..2]);
    for flags in [&flags[..], &[]] {
        assert!(check(&["backup", "backups/stopped.tar"], flags).contains("Included: --encryption-provider-config"));
        assert!(check(&["kubeconfig", "--user=a"], flags).contains(&format!("https://127.0.0.1:{}", server.port())));
        check(&["restore", "backups/stopped.tar", "--force"], flags);
    }
    check(&["repair", "repaired", "--from-backup=backups/running.tar"], &flags);
    check(&["restore", "backups/running.tar", "--data-dir=missing/data"], &[]);
    check(&["migrate", "--to=etcd", &servers], &flags[2..]);
    assert!(etcd.get("/k8s/configmaps/default/kept").is_some(), "the recorded prefix is used");
    // This saves the wait for their leases.
    let forget_servers = || {
        for leases in ["/k8s/masterleases", "/k8s/leases"] {
            let [key, end] = ["/", "0"].map(|end| STANDARD.encode(format!("{leases}{end}")));
            etcd.call("/v3/kv/deleterange", &json!({"key": key, "range_end": end})).unwrap();
        }
    };
    forget_servers();
    check(&["migrate", "--to=embedded", &servers, "--data-dir=absent/data"], &flags);

    // A server on etcd records its flags too.
    server.set_arguments(&["--etcd-prefix=/k8s", &keys, &servers]);
    server.run();
    server.terminate();
    fs::remove_dir_all(data.join("store")).unwrap();
    forget_servers();
    check(&["migrate", "--to=embedded"], &[]);
    assert!(check(&["backup", "backups/stopped.tar"], &[]).contains("Wrote and verified"));
}
