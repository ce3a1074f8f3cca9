//! The ways to reach etcd: address forms, TLS, and a user that is limited to the prefix.

use integration_tests::{Authority, Etcd, Server, free_port, isolated};
use serde_json::json;

const MAPS: &str = "/api/v1/namespaces/default/configmaps";

/// Prepares a server with the files `ca` and `pair`. Returns it, its TLS flags, and etcd's.
fn with_certificates() -> (Server, Vec<String>, Vec<String>) {
    let server = Server::prepare();
    let (authority, dir) = (Authority::new("etcd"), server.dir().display());
    let issued = authority.issue("tenant", &[], &["127.0.0.1", "localhost"]);
    std::fs::write(format!("{dir}/ca"), authority.pem()).expect("written");
    std::fs::write(format!("{dir}/pair"), issued.certificate + &issued.key).expect("written");
    let flags = |names: [&str; 3]| {
        names
            .iter()
            .zip(["ca", "pair", "pair"])
            .map(|(name, file)| format!("--{name}={dir}/{file}"))
            .collect::<Vec<_>>()
    };
    let own = flags(["etcd-cafile", "etcd-certfile", "etcd-keyfile"]);
    let mut etcds = flags(["trusted-ca-file", "cert-file", "key-file"]);
    etcds.push("--client-cert-auth".to_owned());
    (server, own, etcds)
}

fn run(server: &mut Server, flags: &[String]) {
    server.set_arguments(&flags.iter().map(String::as_str).collect::<Vec<_>>());
    server.run();
}

#[test]
#[ignore = "needs etcd"]
fn address_forms() {
    let (mut server, tls, serving) = with_certificates();
    let secure = format!("127.0.0.1:{}", free_port());
    let etcd = Etcd::start_with(|plain| {
        let listen = format!("--listen-client-urls={plain},https://{secure},unix://plain.sock:0,unixs://localhost:0");
        [serving, vec![listen]].concat()
    });
    let (plain, dir) = (etcd.url().replace("http://", ""), etcd.dir().display());
    let forms: [(String, &[String]); 5] = [
        (plain.clone(), &[]),
        (secure, &tls),
        (format!("http://root:hunter2@{plain}/,https://root:hunter2@127.0.0.1:{}", free_port()), &tls),
        (format!("unix://{dir}/plain.sock:0"), &[]),
        (format!("unixs:{dir}/localhost:0"), &tls),
    ];
    for (n, (address, flags)) in forms.into_iter().enumerate() {
        run(&mut server, &[&[format!("--etcd-servers={address}")], flags].concat());
        server.made(MAPS, json!({"metadata": {"name": format!("m{n}")}}));
        assert!(etcd.get(&format!("/registry/configmaps/default/m{n}")).is_some(), "{address}");
        if address.contains("hunter2") {
            server.in_the_end("logged", || server.log().contains("member is unhealthy"));
            assert!(!server.log().contains("hunter2"), "{}", server.log());
        }
        server.kill();
    }
}

#[test]
#[ignore = "needs etcd"]
fn user_limited_to_the_prefix() {
    let (mut server, mut flags, serving) = with_certificates();
    let url = format!("https://127.0.0.1:{}", free_port());
    let etcd = Etcd::start_with(|plain| [serving, vec![format!("--listen-client-urls={plain},{url}")]].concat());
    let etcdctl = |line: &str| {
        let mut command = isolated("etcdctl");
        let done = command.arg(format!("--endpoints={}", etcd.url())).args(line.split(' ')).output().expect("etcdctl");
        assert!(done.status.success(), "{line}: {}", String::from_utf8_lossy(&done.stderr));
    };
    etcdctl("user add root:root");
    etcdctl("user grant-role root root");
    etcdctl("user add tenant --no-password");
    etcdctl("role add tenant");
    etcdctl("role grant-permission tenant --prefix readwrite /tenant/");
    etcdctl("user grant-role tenant tenant");
    etcdctl("auth enable");
    flags.extend([format!("--etcd-servers={url}"), "--etcd-prefix=/tenant".to_owned(), "--event-ttl=0".to_owned()]);
    run(&mut server, &flags);
    let version = |name: &str| {
        let made = server.made(MAPS, json!({"metadata": {"name": name}}));
        made["metadata"]["resourceVersion"].as_str().expect("a version").to_owned()
    };
    let (old, new) = (version("a"), version("b"));
    let event = json!({"metadata": {"name": "e"}, "involvedObject": {"namespace": "default"}});
    server.made("/api/v1/namespaces/default/events", event);
    server.kill();
    etcdctl(&format!("--user=root:root compact {new}"));
    server.run();
    let exact = |version: &str| {
        server.request("GET", &format!("{MAPS}?resourceVersion={version}&resourceVersionMatch=Exact"), None).status
    };
    assert_eq!((exact(&old), exact(&new)), (410, 200));
    let watch = server.request("GET", &format!("{MAPS}?watch=1&timeoutSeconds=1&resourceVersion={old}"), None);
    assert_eq!(watch.json()["object"]["code"], 410, "{}", watch.text());
    assert_eq!(server.request("GET", "/api/v1/namespaces/default/events/e", None).status, 200);
}
