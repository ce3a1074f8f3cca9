//! A library server with a certificate from the `certificate` subcommand.

use integration_tests::shown_certificate;

use super::*;
use crate::service_certificates::{issue, issued};

#[test]
#[ignore = "needs kubectl"]
fn renewal_fails_no_request() {
    let mut cluster = Cluster::ours();
    let (data, dir) = (cluster.server().data(), cluster.dir.path().join("tls"));
    let bundle = issue(&data, &dir, &[]).unwrap();
    let (port, token) = cluster.register_lamps();
    let kubeconfig = format!("--kubeconfig={}", cluster.kubeconfig("lamps", &token));
    let flags = [kubeconfig.as_str(), "--tls-cert-file=tls/tls.crt", "--tls-private-key-file=tls/tls.key"];
    let patch = json!({"spec": {"insecureSkipTLSVerify": false, "caBundle": bundle}});
    cluster.kubectl(&format!("patch apiservice v1.sample.test --type=merge -p {patch}"), "");
    let sample = cluster.start_sample("lamp-apiserver", port, &flags);
    let status = || send(cluster.port, "GET", LAMPS, "", b"").unwrap().status;
    wait_for("the API is available", || status() == 200);
    for _ in 0..2 {
        let old = issued(&dir);
        assert_eq!(issue(&data, &dir, &[]).unwrap(), bundle);
        assert_ne!(issued(&dir).key, old.key);
        wait_for("the new certificate is served", || {
            assert_eq!(status(), 200);
            shown_certificate(port).unwrap() == issued(&dir).der()
        });
    }
    // Only a new connection verifies the new certificate.
    drop(sample);
    let _sample = cluster.start_sample("lamp-apiserver", port, &flags);
    wait_for("the API is available again", || status() == 200);
}
