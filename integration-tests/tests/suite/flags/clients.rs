//! Client certificates for kubelets, aggregated servers and etcd. Each test starts with a certificate that the other
//! side rejects, then replaces the file.

use integration_tests::{Answer, Authority, Etcd, Webhook, free_port};
use serde_json::json;

use super::{DEFAULT, create_pod, get, pair, prepare, start, write};

fn client_of(authority: &Authority) -> String {
    pair(&authority.issue("client", &[], &[]))
}

fn untrusted() -> String {
    client_of(&Authority::new("other"))
}

#[test]
fn the_kubelet_client_certificate_is_reloaded() {
    let clients = Authority::new("clients");
    let kubelet = Webhook::serve_mutual(&["127.0.0.1"], &clients, |_, _| Answer::Raw(200, "a line".into()));
    let flags = format!(
        "--kubelet-client-certificate={{dir}}/own --kubelet-client-key={{dir}}/own --kubelet-port={} \
         --kubelet-certificate-authority={{dir}}/ca --kubelet-preferred-address-types=ExternalIP",
        kubelet.port()
    );
    let server = start(&flags, &[("own", &untrusted()), ("ca", &kubelet.authority())]);
    let addresses =
        json!([{"type": "InternalIP", "address": "127.0.0.2"}, {"type": "ExternalIP", "address": "127.0.0.1"}]);
    server.made("/api/v1/nodes", json!({"metadata": {"name": "n"}, "status": {"addresses": addresses}}));
    create_pod(&server);
    let log = format!("{DEFAULT}/pods/p/log");
    assert_eq!(get(&server, &log).status, 500);
    write(&server, "own", &client_of(&clients));
    server.in_the_end("the new certificate", || get(&server, &log).text() == "a line");
}

#[test]
fn the_proxy_client_certificate_is_reloaded() {
    let clients = Authority::new("clients");
    let backend = Webhook::serve_mutual(&["s.default.svc"], &clients, |_, _| Answer::Json(json!({})));
    let server =
        start("--proxy-client-cert-file={dir}/own --proxy-client-key-file={dir}/own", &[("own", &untrusted())]);
    let spec = json!({"type": "ExternalName", "externalName": "127.0.0.1"});
    server.made(&format!("{DEFAULT}/services"), json!({"metadata": {"name": "s"}, "spec": spec}));
    let spec = json!({"group": "x.test", "version": "v1", "groupPriorityMinimum": 1, "versionPriority": 1,
        "caBundle": backend.bundle(), "service": {"namespace": "default", "name": "s", "port": backend.port()}});
    let path = "/apis/apiregistration.k8s.io/v1/apiservices";
    server.made(path, json!({"metadata": {"name": "v1.x.test"}, "spec": spec}));
    server.in_the_end("the rejection", || get(&server, path).text().contains("FailedDiscoveryCheck"));
    write(&server, "own", &client_of(&clients));
    server.in_the_end("the new certificate", || get(&server, "/apis/x.test/v1/things").status == 200);
}

#[test]
#[ignore = "needs etcd"]
fn the_etcd_client_certificate_is_reloaded() {
    let clients = Authority::new("etcd");
    let url = format!("https://127.0.0.1:{}", free_port());
    let mut server = prepare(&format!(
        "--etcd-servers={url} --etcd-cafile={{dir}}/ca --etcd-certfile={{dir}}/own --etcd-keyfile={{dir}}/own \
         --etcd-prefix=/other --storage-backend=etcd3"
    ));
    server.set_version("1.36"); // so that a start does not wait for etcd
    write(&server, "ca", &clients.pem());
    write(&server, "etcd", &pair(&clients.issue("member", &[], &["127.0.0.1"])));
    write(&server, "own", &untrusted());
    let dir = server.dir().display();
    let etcd = Etcd::start_with(|plain| {
        vec![
            format!("--listen-client-urls={plain},{url}"),
            format!("--cert-file={dir}/etcd"),
            format!("--key-file={dir}/etcd"),
            format!("--trusted-ca-file={dir}/ca"),
            "--client-cert-auth".to_owned(),
        ]
    });
    server.run_until(|line| line.contains("serving"));
    assert_eq!(get(&server, "/livez/etcd").status, 500);
    write(&server, "own", &client_of(&clients));
    server.in_the_end("the new certificate", || etcd.get("/other/namespaces/default").is_some());
}
