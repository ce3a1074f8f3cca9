//! Flags for TLS, response headers and the server's published address.

use std::{net::TcpStream, sync::Arc};

use integration_tests::{Authority, Server, send, tls_config};
use rustls::{
    CipherSuite, ClientConfig, ClientConnection, HandshakeKind, NamedGroup,
    crypto::aws_lc_rs,
    pki_types::{CertificateDer, pem::PemObject as _},
    version::TLS12,
};
use serde_json::json;

use super::{DEFAULT, get, get_with, pair, prepare, start};

fn handshake(server: &Server, name: &'static str) -> ClientConnection {
    let mut config = tls_config();
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    let mut session = ClientConnection::new(Arc::new(config), name.try_into().expect("a name")).expect("a session");
    let mut tcp = TcpStream::connect(("127.0.0.1", server.port())).expect("a connection");
    session.complete_io(&mut tcp).expect("a handshake");
    session
}

#[test]
fn sni_certificates_are_selected_by_name_and_by_local_address() {
    let authority = Authority::new("servers");
    let implicit = authority.issue("common.test", &[], &["a.test", "b.test"]);
    let explicit = authority.issue("explicit", &[], &["c.test", "localhost"]);
    let flags = "--tls-sni-cert-key={dir}/a,{dir}/a --tls-sni-cert-key={dir}/b,{dir}/b:b.test,127.0.0.1";
    let server = start(flags, &[("a", &pair(&implicit)), ("b", &pair(&explicit))]);
    let selected = |name| {
        let shown = handshake(&server, name).peer_certificates().unwrap()[0].to_vec();
        [&implicit, &explicit].iter().position(|issued| issued.der() == shown)
    };
    assert_eq!(["localhost", "other.test"].map(selected), [None; 2]);
    assert_eq!(["a.test", "common.test"].map(selected), [Some(0); 2]);
    assert_eq!(["b.test", "c.test", "127.0.0.1"].map(selected), [Some(1); 3]);
}

#[test]
fn tls_flags_limit_the_negotiation() {
    let server = start("--disable-http2-serving --tls-curve-preferences=24", &[]);
    let session = handshake(&server, "localhost");
    assert_eq!(session.alpn_protocol(), Some(&b"http/1.1"[..]));
    assert_eq!(session.negotiated_key_exchange_group().unwrap().name(), NamedGroup::secp384r1);
}

#[test]
fn handshake_takes_the_key_that_the_client_has_sent() {
    use aws_lc_rs::kx_group::{SECP256R1, SECP384R1, X25519, X25519MLKEM768};

    let authority = Authority::new("servers");
    let own = pair(&authority.issue("server", &[], &["localhost"]));
    let mut roots = rustls::RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(authority.pem().as_bytes()).unwrap()).unwrap();
    for flag in ["", "--tls-curve-preferences=24,23,29,4588"] {
        let flags = format!("--tls-cert-file={{dir}}/own --tls-private-key-file={{dir}}/own {flag}");
        let server = start(&flags, &[("own", &own)]);
        // rustls sends a key for its post-quantum group, or else for the first that it lists.
        for (kx_groups, expected) in [
            (vec![X25519, SECP256R1, SECP384R1], X25519),
            (vec![SECP256R1, SECP384R1, X25519], SECP256R1),
            (vec![SECP384R1, X25519], SECP384R1),
            (vec![X25519MLKEM768, X25519, SECP384R1], X25519MLKEM768),
            (vec![X25519, X25519MLKEM768], X25519MLKEM768),
        ] {
            let provider = rustls::crypto::CryptoProvider { kx_groups, ..aws_lc_rs::default_provider() };
            let client = ClientConfig::builder_with_provider(Arc::new(provider));
            let client = client.with_safe_default_protocol_versions().unwrap().with_root_certificates(roots.clone());
            let name = "localhost".try_into().unwrap();
            let mut session = ClientConnection::new(Arc::new(client.with_no_client_auth()), name).unwrap();
            session.complete_io(&mut TcpStream::connect(("127.0.0.1", server.port())).unwrap()).unwrap();
            let group = session.negotiated_key_exchange_group().unwrap().name();
            assert_eq!((group, session.handshake_kind()), (expected.name(), Some(HandshakeKind::Full)), "{flag}");
        }
    }
}

#[test]
fn tls_12_follows_the_minimum_version_and_the_cipher_suites() {
    let authority = Authority::new("servers");
    let own = pair(&authority.issue("server", &[], &["localhost"]));
    let mut roots = rustls::RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(authority.pem().as_bytes()).unwrap()).unwrap();
    let client = ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()));
    let client = client.with_protocol_versions(&[&TLS12]).unwrap().with_root_certificates(roots).with_no_client_auth();
    let client = Arc::new(client);
    let suite = |flag: &str| {
        let server =
            start(&format!("--tls-cert-file={{dir}}/own --tls-private-key-file={{dir}}/own {flag}"), &[("own", &own)]);
        assert_eq!(get(&server, "/version").status, 200, "TLS 1.3 always works");
        let mut session = ClientConnection::new(client.clone(), "localhost".try_into().unwrap()).unwrap();
        session.complete_io(&mut TcpStream::connect(("127.0.0.1", server.port())).unwrap()).ok()?;
        session.negotiated_cipher_suite().map(|suite| suite.suite())
    };
    let chacha = CipherSuite::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256;
    assert_eq!(suite("--tls-cipher-suites=TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305"), Some(chacha));
    assert_eq!(suite("--tls-cipher-suites=TLS_AES_128_GCM_SHA256"), None);
    assert_eq!(suite("--tls-min-version=VersionTLS13"), None);
}

#[test]
fn port_is_shared_only_with_the_flag() {
    let first = start("--permit-port-sharing", &[]);
    let port = format!("--secure-port={}", first.port());
    assert!(prepare(&port).run_in_vain().contains("in use"));
    let _second = start(&format!("{port} --permit-port-sharing"), &[]);
    let port = first.port();
    drop(first);
    assert_eq!(send(port, "GET", "/readyz", "", b"").unwrap().status, 200);
}

#[test]
fn browsers_get_the_configured_headers() {
    let server = start("--cors-allowed-origins=//a.test$ --strict-transport-security-directives=max-age=60", &[]);
    let header = |origin: &str, name: &str| {
        let reply = get_with(&server, "/version", &format!("Origin: {origin}\r\n"));
        reply.headers.into_iter().find(|(known, _)| known == name).unwrap_or_default().1
    };
    assert_eq!(header("http://a.test", "access-control-allow-origin"), "http://a.test");
    assert_eq!(header("http://b.test", "access-control-allow-origin"), "");
    assert_eq!(header("http://b.test", "strict-transport-security"), "max-age=60");
}

#[test]
fn the_external_hostname_may_have_a_port_or_be_an_ipv6_address() {
    for (given, expected) in [("a.test", "a.test:PORT"), ("a.test:77", "a.test:77"), ("fd00::1", "[fd00::1]:PORT")] {
        let server = start(&format!("--external-hostname={given}"), &[]);
        let expected = expected.replace("PORT", &server.port().to_string());
        assert_eq!(get(&server, "/api").json()["serverAddressByClientCIDRs"][0]["serverAddress"], expected);
    }
}

#[test]
fn flags_shape_the_kubernetes_service() {
    let server = start("--kubernetes-service-node-port=30443 --endpoint-reconciler-type=none", &[]);
    assert_eq!(get(&server, &format!("{DEFAULT}/services/kubernetes")).json()["spec"]["ports"][0]["nodePort"], 30443);
    assert_eq!(get(&server, &format!("{DEFAULT}/endpoints/kubernetes")).status, 404);
}

#[test]
fn master_count_reconciler_keeps_that_many_addresses() {
    let mut server =
        start("--endpoint-reconciler-type=master-count --apiserver-count=2 --advertise-address=192.0.2.1", &[]);
    let addresses = |server: &Server| {
        get(server, &format!("{DEFAULT}/endpoints/kubernetes")).json()["subsets"][0]["addresses"].take()
    };
    // A server that is killed leaves its address behind, and one that stops removes it.
    for (own, is_killed, expected) in [(2, true, [1, 2]), (3, true, [2, 3]), (4, false, [2, 4])] {
        if is_killed {
            server.kill();
        } else {
            server.terminate();
        }
        let address = format!("--advertise-address=192.0.2.{own}");
        server.set_arguments(&["--endpoint-reconciler-type=master-count", "--apiserver-count=2", &address]);
        server.run();
        let expected = json!(expected.map(|host| json!({"ip": format!("192.0.2.{host}")})));
        server.in_the_end(&expected.to_string(), || addresses(&server) == expected);
    }
}

#[test]
fn forward_compatible_emulation_serves_newer_versions() {
    for (flag, status) in [("", 404), ("--emulation-forward-compatible", 200)] {
        let server = start(&format!("--emulated-version=1.34 --runtime-config=api/beta=true {flag}"), &[]);
        assert_eq!(get(&server, "/apis/admissionregistration.k8s.io/v1/mutatingadmissionpolicies").status, status);
    }
}
