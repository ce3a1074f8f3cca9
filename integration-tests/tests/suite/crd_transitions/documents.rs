//! The OpenAPI documents of CRDs, with and without the memory to keep them.

use std::io::Read as _;

use integration_tests::{Reply, Server, crd, raw};
use serde_json::json;

use super::CRDS;

const GROUPS: u64 = 6;

fn get(server: &Server, path: &str, accept: &str, encoding: &str) -> Reply {
    let request = format!(
        "GET {path} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer admintoken\r\nConnection: close\r\n\
         Accept: {accept}\r\nAccept-Encoding: {encoding}\r\n\r\n"
    );
    let reply = raw(server.port(), request.as_bytes()).expect("a reply");
    assert_eq!(reply.status, 200, "{path}");
    reply
}

fn is_gzip(reply: &Reply) -> bool {
    reply.headers.iter().any(|(name, value)| name == "content-encoding" && value == "gzip")
}

fn unpacked(reply: &Reply) -> Vec<u8> {
    if !is_gzip(reply) {
        return reply.body.clone();
    }
    let mut text = Vec::new();
    flate2::read::GzDecoder::new(&reply.body[..]).read_to_end(&mut text).expect("a gzip member");
    text
}

/// Returns all documents of the CRDs, and whether the last was compressed in advance, as only kept pieces are.
fn documents(server: &Server) -> (Vec<Vec<u8>>, bool) {
    let media = |version: &str| {
        ["application/json".to_owned(), format!("application/com.github.proto-openapi.spec.{version}@v1.0+protobuf")]
    };
    let mut all = Vec::new();
    for group in 0..GROUPS {
        let path = format!("/openapi/v3/apis/g{group}.test/v1");
        for accept in media("v3") {
            let (plain, packed) = (get(server, &path, &accept, "identity"), get(server, &path, &accept, "gzip"));
            assert!(!is_gzip(&plain) && plain.body == unpacked(&packed), "{path}");
            all.push(plain.body);
        }
    }
    all.extend(media("v2").map(|accept| get(server, "/openapi/v2", &accept, "identity").body));
    let packed = get(server, "/openapi/v2", "application/json", "gzip");
    all.push(unpacked(&packed));
    (all, packed.headers.iter().any(|(name, _)| name == "content-length"))
}

#[test]
fn documents_beyond_the_budget_are_the_same() {
    let mut server = Server::start();
    for number in 0..2 * GROUPS {
        let noise = (0..1000_u64).map(|i| (number * 1000 + i).wrapping_mul(0x9e37_79b9_7f4a_7c15).to_string());
        let size = json!({"type": "integer", "default": number, "description": noise.collect::<String>()});
        let version = crd::version("v1", true, crd::spec_schema(json!({"size": size})));
        let name = format!("k{number}s.g{}.test", number % GROUPS);
        server.made(CRDS, crd::definition(&name, &format!("K{number}"), "Namespaced", &[version]));
    }
    let (expected, is_kept) = documents(&server);
    assert!(is_kept && is_gzip(&get(&server, "/openapi/v3/apis/g0.test/v1", "application/json", "gzip")));
    let first: serde_json::Value = serde_json::from_slice(&expected[0]).expect("JSON");
    assert!(["k0s", "k6s"].iter().all(|plural| first["paths"][format!("/apis/g0.test/v1/{plural}")].is_object()));
    server.kill();
    server.set_env("GOMEMLIMIT", "1MiB");
    server.run();
    let (found, is_kept) = documents(&server);
    assert!(!is_kept, "64 KiB cannot hold them");
    assert!(found == expected);
}
