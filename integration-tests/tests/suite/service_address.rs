//! Pods verify the server at the `kubernetes` Service's stored address, whatever `--service-cluster-ip-range` says now.

use std::fs;

use integration_tests::{Etcd, Server, shown_certificate};
use x509::{Certificate, Purpose, Roots};

const SERVICE: &str = "/api/v1/namespaces/default/services/kubernetes";
const RANGE: &str = "--service-cluster-ip-range=10.96.0.0/12";

fn is_valid_for(server: &Server, host: &str) -> bool {
    let roots = Roots::from_pem(&fs::read(server.data().join("pki/ca.crt")).expect("a file")).expect("a CA");
    let leaf = Certificate::parse(&shown_certificate(server.port()).expect("a handshake")).expect("a certificate");
    roots.verify(&leaf, &[], Purpose::Server(host), leaf.not_after()).is_ok()
}

fn address(server: &Server) -> String {
    server.in_the_end("the Service", || server.request("GET", SERVICE, None).status == 200);
    server.request("GET", SERVICE, None).json()["spec"]["clusterIP"].as_str().expect("an address").to_owned()
}

fn start(arguments: &[&str]) -> Server {
    let mut server = Server::prepare();
    server.set_arguments(arguments);
    server.run();
    server
}

fn restart(server: &mut Server, arguments: &[&str]) {
    server.kill();
    server.set_arguments(arguments);
    server.run();
}

#[test]
fn changed_range_keeps_service_address() {
    for (before, after) in [(&[][..], &[RANGE][..]), (&[RANGE], &[])] {
        let mut server = start(&[before, &["--tls-san=192.0.2.77,old.example"]].concat());
        let address = address(&server);
        assert!(is_valid_for(&server, "192.0.2.77"));

        restart(&mut server, after);
        assert!(is_valid_for(&server, &address), "{after:?}");
        assert!(!is_valid_for(&server, "192.0.2.77") && !is_valid_for(&server, "old.example"));

        let issued = shown_certificate(server.port()).expect("a handshake");
        restart(&mut server, after);
        assert!(shown_certificate(server.port()).expect("a handshake") == issued, "a plain restart issues none");

        fs::remove_file(server.data().join("pki/apiserver.crt")).expect("a file");
        restart(&mut server, after);
        assert!(is_valid_for(&server, &address), "the store is the source");
    }
}

#[test]
#[ignore = "needs etcd"]
fn new_replica_learns_service_address() {
    let etcd = Etcd::start();
    let store = format!("--etcd-servers={}", etcd.url());
    let address = address(&start(&[&store, RANGE]));
    let second = start(&[&store]);
    second.in_the_end("the address", || is_valid_for(&second, &address));
}
