//! Flags for TLS, response headers and the server's published address.

use std::{net::TcpStream, sync::Arc};

use integration_tests::{Authority, Server, tls_config};
use rustls::{ClientConnection, NamedGroup};

use super::{DEFAULT, get, get_with, pair, start};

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
