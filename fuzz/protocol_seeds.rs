//! Seeds for the targets that do not read API objects: expressions, certificates, tokens and streams.

use base64::{Engine as _, engine::general_purpose::STANDARD};

const EXPRESSIONS: &[&str] = &[
    "self.a.exists(x, x == 1) && has(self.m.k) || !(n < 0 ? true : false)",
    "self.?m[?'k'].orValue('') + s.substring(1, 3).upperAscii().replace('a', 'b', 2).split(' ').join('-')",
    "[1, 2, 3].map(x, x * n).filter(x, x % 2 == 0).sum() + {'a': 1u, ?'b': optional.none()}.size()",
    "'%s %d %.2f %x %e'.format([s, 1, 2.5, b'\\xff', 1e10]) + strings.quote(r'\\n' + \"\\u00e9\")",
    "s.matches('^a.*[b-c]+$') && s.findAll('.', 2).isSorted() && s.charAt(2).indexOf('a', 0) < s.lastIndexOf('b')",
    "timestamp('2026-01-31T00:00:00Z').getDayOfYear('Europe/Paris') + (duration('1h2m') - duration('3s')).getSeconds()",
    "url('https://u@[::1]:80/a%20b?c=d#e').getQuery()['c'][0] == string(cidr('10.0.0.1/8').masked().ip())",
    "quantity('1.5Gi').add(quantity('12e6')).sub(n).asApproximateFloat() > double(semver('v1.2', true).major())",
    "cel.bind(x, lists.range(5).reverse(), x.slice(1, 3).sortBy(y, -y).distinct() + [[1], [2]].flatten())",
    "self.m.transformMap(k, v, v + k).all(k, v, sets.contains([k], [v]) || type(v) != null_type)",
    "format.named('uri').value().validate(s).hasValue() && jsonpatch.escapeKey('a/b') in [dyn(int('1')), bytes(s)]",
];

const CERTIFICATES: &[&str] = &[
    include_str!("constrained.pem"),
    include_str!("request.pem"),
    include_str!("../crates/foundation/x509/src/testdata/bmp.crt"),
    include_str!("../crates/foundation/x509/src/testdata/ca.crt"),
    include_str!("../crates/foundation/x509/src/testdata/t61.crt"),
    include_str!("../crates/foundation/x509/src/testdata/v1.crt"),
];

const TOKENS: &[&str] = &[
    "e30.e30.",
    concat!(r#"{"alg":"ES256","kid":"a","crit":[],"jwk":{"kty":"EC"}}"#, "\0", r#"{"iss":"a","exp":1}"#, "\0sig"),
    r#"{"keys":[{"kty":"RSA","use":"sig","n":"_____________________w","e":"AQAB"}]}"#,
    r#"{"keys":[{"kty":"EC","crv":"P-256","x":"axfR8uEsQkf4vOblY6RA8ncDfYEt6zOg9KE5RdiYwpY",
        "y":"T-NC4v4af5uO5-tKfA-eFivOM1drMV7Oy7ZAaDe_UfU"}]}"#,
];

/// Returns a SPDY frame. The first word is a stream ID, or the version and type of a control frame.
fn spdy(first: u32, flags: u8, payload: &[u8]) -> Vec<u8> {
    let length = u8::try_from(payload.len()).expect("a short frame");
    [&first.to_be_bytes()[..], &[flags, 0, 0, length], payload].concat()
}

/// Returns a WebSocket frame whose mask changes nothing.
fn websocket(first: u8, payload: &[u8]) -> Vec<u8> {
    let length = u8::try_from(payload.len()).expect("a short frame");
    [&[first, 0x80 | length, 0, 0, 0, 0], payload].concat()
}

/// Returns each seed with the name of its target.
pub(crate) fn seeds() -> Vec<(&'static str, Vec<u8>)> {
    const CONTROL: u32 = 0x8003_0000;
    const ZLIB: &[u8] = b"\x78\x20\xe3\xc6\xa7\xc2";
    /// A stored block with the header `a: b`, and a flush.
    const HEADERS: &[u8] = b"\0\x0e\0\xf1\xff\0\0\0\x01\0\0\0\x01a\0\0\0\x01b\0\0\0\xff\xff";

    let mut seeds: Vec<_> = EXPRESSIONS.iter().map(|text| ("cel", text.as_bytes().to_vec())).collect();
    seeds.extend(TOKENS.iter().map(|text| ("jwt", text.as_bytes().to_vec())));
    for pem in CERTIFICATES {
        let encoded: String = pem.lines().filter(|line| !line.starts_with('-')).collect();
        seeds.push(("x509", STANDARD.decode(encoded).expect("one PEM block")));
        seeds.push(("x509", pem.as_bytes().to_vec()));
    }
    let opened = [
        vec![7],
        spdy(CONTROL | 1, 0, &[&[0, 0, 0, 1, 0, 0, 0, 0, 0, 0], ZLIB, HEADERS].concat()),
        spdy(CONTROL | 1, 0, &[&[0, 0, 0, 3, 0, 0, 0, 0, 0, 0], HEADERS].concat()),
        spdy(CONTROL | 4, 0, &[0, 0, 0, 1, 0, 0, 0, 7, 0, 1, 0, 0]),
        spdy(CONTROL | 6, 0, &[0, 0, 0, 1]),
        spdy(1, 1, b"data"),
        spdy(CONTROL | 3, 0, &[0, 0, 0, 3, 0, 0, 0, 5]),
        spdy(CONTROL | 7, 0, &[0; 8]),
    ];
    seeds.push(("spdy", opened.concat()));
    let client = [
        websocket(0x02, b"\0in"),
        websocket(0x89, b"ping"),
        websocket(0x80, b"put"),
        websocket(0x82, b"\x04{\"Width\":80,\"Height\":24}"),
        websocket(0x82, &[255, 0]),
        websocket(0x81, &[b'a'; 120]),
    ]
    .concat();
    let kubelet = [
        spdy(CONTROL | 2, 0, &[&[0, 0, 0, 1], ZLIB, HEADERS].concat()),
        spdy(CONTROL | 2, 0, &[&[0, 0, 0, 3], HEADERS].concat()),
        spdy(3, 1, b"output"),
        spdy(1, 1, br#"{"status":"Failure","reason":"NonZeroExitCode","details":{"causes":[{"reason":"ExitCode"}]}}"#),
    ]
    .concat();
    for choice in [1, 2, 0x1b] {
        let length = u8::try_from(client.len()).expect("a few short frames");
        seeds.push(("websocket", [&[choice, length], &client[..], &kubelet].concat()));
    }
    seeds
}
