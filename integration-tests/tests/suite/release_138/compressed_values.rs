//! Values that a Go server has stored compressed are read in every release, and are corrupt only if damaged.

use std::io::Write as _;

use flate2::{Compression, write::DeflateEncoder};
use integration_tests::{Etcd, Server};
use serde_json::json;

const CONFIGMAPS: &str = "/api/v1/namespaces/default/configmaps";
const DEFLATE: u8 = 1;

fn key(name: &str) -> String {
    format!("/registry/configmaps/default/{name}")
}

fn crc32c(bytes: &[u8]) -> u32 {
    let shift = |crc: u32, _| (crc >> 1) ^ (0x82F6_3B78 * (crc & 1));
    !bytes.iter().fold(u32::MAX, |crc, byte| (0..8).fold(crc ^ u32::from(*byte), shift))
}

/// Returns a deflated ConfigMap with this much text, in a frame that names `algorithm`.
fn compressed(name: &str, text_bytes: usize, algorithm: u8) -> Vec<u8> {
    let metadata = json!({"name": name, "namespace": "default", "uid": name});
    let data = json!({"text": "a".repeat(text_bytes)});
    let plain = json!({"kind": "ConfigMap", "apiVersion": "v1", "metadata": metadata, "data": data}).to_string();

    let mut body = Vec::new();
    prost::encoding::encode_varint(plain.len() as u64, &mut body);
    let mut encoder = DeflateEncoder::new(body, Compression::fast());
    encoder.write_all(plain.as_bytes()).expect("written");
    let body = encoder.finish().expect("finished");

    let head = [0, b'k', b'8', b's', algorithm];
    let checksum = crc32c(&[&head[..], &body[..]].concat()).to_le_bytes();
    [&head[..], &checksum[..], &body[..]].concat()
}

fn start(etcd: &Etcd) -> Server {
    let mut server = Server::prepare();
    let gate = "--feature-gates=AllowUnsafeMalformedObjectDeletion=true";
    server.set_arguments(&[&format!("--etcd-servers={}", etcd.url()), gate]);
    server.run();
    server
}

#[test]
#[ignore = "needs etcd"]
fn compressed_objects_are_served_and_rewritten_plain() {
    let etcd = Etcd::start();
    etcd.put(&key("listed"), &compressed("listed", 50_000, DEFLATE));
    let server = start(&etcd);
    etcd.put(&key("watched"), &compressed("watched", 50_000, DEFLATE));

    let list = server.request("GET", CONFIGMAPS, None).json();
    for name in ["listed", "watched"] {
        let path = format!("{CONFIGMAPS}/{name}");
        let object = server.request("GET", &path, None).json();
        assert_eq!(object["data"]["text"].as_str().map(str::len), Some(50_000), "{name}");
        assert!(list["items"].as_array().expect("a list").iter().any(|item| item["metadata"] == object["metadata"]));

        // As upstream, even an update that changes nothing ends the compression.
        assert_eq!(server.request("PUT", &path, Some(&object)).status, 200);
        assert_eq!(etcd.get(&key(name)).expect("it is stored")[0], b'{');
    }
}

#[test]
#[ignore = "needs etcd"]
fn only_a_wrong_checksum_allows_an_unsafe_deletion() {
    let etcd = Etcd::start();
    let server = start(&etcd);
    let mut damaged = compressed("a", 100, DEFLATE);
    damaged[20] ^= 1;
    let unsafely = json!({"ignoreStoreReadErrorWithClusterBreakingPotential": true});
    for (stored, error, is_corrupt) in [
        (compressed("a", 100, 2), "unsupported storage compression algorithm", false),
        (compressed("a", 2 << 20, DEFLATE), "malformed storage compression frame", false),
        (damaged, "storage compression frame failed its checksum", true),
    ] {
        etcd.put(&key("a"), &stored);
        let path = format!("{CONFIGMAPS}/a");
        for read in [CONFIGMAPS, path.as_str()] {
            let reply = server.request("GET", read, None);
            let text = reply.text();
            assert!(reply.status == 500 && text.contains(error), "{text}");
            assert_eq!(text.contains("corrupt object"), is_corrupt, "{text}");
        }

        let deleted = server.request("DELETE", &path, Some(&unsafely));
        assert_eq!(deleted.status, if is_corrupt { 200 } else { 500 }, "{}", deleted.text());
        assert_eq!(etcd.get(&key("a")).is_none(), is_corrupt, "{error}");
    }
}
