use rcgen::{CertificateParams, KeyPair, PublicKeyData as _};

use super::*;

/// Returns a certificate and its key.
fn pair(algorithm: &'static rcgen::SignatureAlgorithm) -> (String, KeyPair) {
    let key = KeyPair::generate_for(algorithm).expect("a key");
    (CertificateParams::default().self_signed(&key).expect("a certificate").pem(), key)
}

fn p256() -> (String, KeyPair) {
    pair(&rcgen::PKCS_ECDSA_P256_SHA256)
}

fn skipped(pem: &Pem) -> Vec<String> {
    pem.skipped().map(|(line, cause)| format!("{line}: {cause}")).collect()
}

#[test]
fn bundles_are_read_as_saved() {
    let (one, two) = (p256().0, p256().0);
    let both = format!("{one}{two}");
    let utf16 = |bytes: fn(u16) -> [u8; 2]| format!("\u{feff}{both}").encode_utf16().flat_map(bytes).collect();
    for content in [
        both.replace('\n', "\r\n").into_bytes(),
        both.replace('\n', "\r").into_bytes(),
        both.replace('\n', " \t\n").into_bytes(),
        format!("\u{feff}{one}\u{feff}{two}").into_bytes(),
        format!("{}{}", one.trim_end(), two.trim_end()).into_bytes(),
        [b"Bag Attributes\n  name: caf\xe9\n", one.as_bytes(), b"\n# next\n", two.as_bytes()].concat(),
        utf16(u16::to_le_bytes),
        utf16(u16::to_be_bytes),
    ] {
        let mut pem = Pem::parse(&content);
        let found = pem.authorities(Bundle::Clients).map(|found| found.len());
        assert_eq!((found, skipped(&pem)), (Ok(2), vec![]), "{}", String::from_utf8_lossy(&content));
    }
}

#[test]
fn block_in_another_encoding_is_reported() {
    let one = p256().0;
    let utf16 = |bytes: fn(u16) -> [u8; 2]| format!("\u{feff}{one}").encode_utf16().flat_map(bytes).collect();
    let (plain, little, big): (_, Vec<u8>, _) = (one.as_bytes(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes));
    for parts in [[plain, &little], [plain, &little[2..]], [&little, plain], [&little, &big]] {
        let mut pem = Pem::parse(&parts.concat());
        assert_eq!(pem.authorities(Bundle::Clients).map(|found| found.len()), Ok(1));
        let cause = "files in different encodings were joined; save each as UTF-8 first";
        assert_eq!(skipped(&pem), [format!("{}: {cause}", one.lines().count() + 1)]);
    }
}

#[test]
fn skipped_blocks_have_line_and_cause() {
    let ((good, key), bad) = (p256(), p256().0);
    let prefixed = |prefix: &str| bad.lines().map(|line| format!("{prefix}{line}\n")).collect::<String>();
    for (block, cause) in [
        (prefixed("  "), "the BEGIN line is indented"),
        (prefixed("# "), "the BEGIN line has text before its dashes"),
        (format!("{}\n", &bad[..200]), "the block is truncated: it has no END line"),
        (format!("{}\n", bad.replace('\n', "\\n")), "the block is on one line: its line breaks are lost or escaped"),
        (bad.replacen("\nM", "\n!", 1), "the content is not valid base64"),
        (bad.replace("END CERTIFICATE", "END KEY"), "the BEGIN and END lines name different types"),
        (bad.replacen("-----\n", "-----\nName: value\n\n", 1), "the certificate has PEM headers"),
        ("-----END CERTIFICATE-----\n".to_owned(), "an END line has no BEGIN line"),
        (key.serialize_pem(), "a block of type \"PRIVATE KEY\" is not expected here"),
    ] {
        let mut pem = Pem::parse(format!("# CAs\n\n{block}{good}").as_bytes());
        assert_eq!(pem.authorities(Bundle::Clients).map(|found| found.len()), Ok(1), "{block}");
        assert_eq!(skipped(&pem), [format!("3: {cause}")]);
    }
}

#[test]
fn bundle_rules_follow_the_consumer() {
    let count = |text: &str, rules| Pem::parse(text.as_bytes()).authorities(rules).map(|found| found.len()).ok();
    let malformed = format!("-----BEGIN CERTIFICATE-----\nAQID\n-----END CERTIFICATE-----\n{}", p256().0);
    assert_eq!((count(&malformed, Bundle::Clients), count(&malformed, Bundle::Servers)), (None, Some(1)));
    let relabeled = p256().0.replace("CERTIFICATE", "X509 CERTIFICATE");
    assert_eq!((count(&relabeled, Bundle::Servers), count(&relabeled, Bundle::Etcd)), (None, Some(1)));
}

#[test]
fn keys_are_found_by_content() {
    let other = p256().1.serialize_pem();
    for algorithm in [&rcgen::PKCS_RSA_SHA256, &rcgen::PKCS_ECDSA_P521_SHA512, &rcgen::PKCS_ED25519] {
        let (certificate, key) = pair(algorithm);
        for label in ["PRIVATE KEY", "RSA PRIVATE KEY", "EC PRIVATE KEY", "ED25519 PRIVATE KEY"] {
            let key = key.serialize_pem().replace("PRIVATE KEY", label).replacen("-----\n", "-----\nName: a\n\n", 1);
            let mut pem = Pem::parse(format!("{other}{certificate}{key}").as_bytes());
            let chain = pem.chain().expect("a certificate");
            pem.certified(chain, &crate::provider()).expect("its key");
            assert_eq!(skipped(&pem), ["1: the key does not belong to the certificate"]);
        }
    }
}

#[test]
fn missing_key_has_a_cause() {
    let (certificate, key) = p256();
    let (_, leaf) = Pem::parse(certificate.as_bytes()).chain().expect("a certificate");
    let block = |label: &str, headers: &str| format!("-----BEGIN {label}-----\n{headers}AQID\n-----END {label}-----\n");
    let encrypted = "line 1: the key is encrypted with a passphrase";
    for (content, cause) in [
        (Vec::new(), "the file is empty"),
        (key.serialize_der(), "the file is binary (DER or PKCS #12), not PEM"),
        (b"LS0tLS1CRUdJTiBQUklWQVRFIEtFWS0tLS0t".to_vec(), "the file is PEM that is encoded in base64 once more"),
        (block("ENCRYPTED PRIVATE KEY", "").into_bytes(), encrypted),
        (block("RSA PRIVATE KEY", "Proc-Type: 4,ENCRYPTED\n\n").into_bytes(), encrypted),
        (certificate.into_bytes(), "line 1: a block of type \"CERTIFICATE\" is not expected here"),
    ] {
        let error = Pem::parse(&content).key_for(&leaf, &crate::provider()).err();
        assert_eq!(error, Some(PemError::Missing(format!("no private key: {cause}"))));
    }
}

#[test]
fn token_keys_come_from_any_block() {
    let (rsa, (certificate, certified), private) = (pair(&rcgen::PKCS_RSA_SHA256).1, p256(), p256().1);
    let text = [
        pair(&rcgen::PKCS_ED25519).1.public_key_pem(),
        rsa.public_key_pem().replace("PUBLIC KEY", "RSA PUBLIC KEY"),
        certificate,
        private.serialize_pem(),
    ];
    let mut pem = Pem::parse(text.concat().as_bytes());
    let expect = [&rsa, &certified, &private].map(|key| key.subject_public_key_info());
    assert_eq!(pem.token_public_keys().expect("keys"), expect);
    assert_eq!(skipped(&pem), ["1: tokens need an RSA key, or an ECDSA key on P-256, P-384 or P-521"]);
}

#[test]
fn mislabeled_signing_key_is_last_choice() {
    let (first, second) = (p256().1, p256().1);
    let mislabeled = first.serialize_pem().replace("PRIVATE KEY", "RSA PRIVATE KEY");
    let chosen = |text: &str| Pem::parse(text.as_bytes()).token_signing_key().expect("a key").der.secret_der().to_vec();
    assert_eq!(chosen(&mislabeled), first.serialize_der());
    assert_eq!(
        chosen(&format!("{mislabeled}{}{}", second.serialize_pem(), first.serialize_pem())),
        second.serialize_der()
    );
}
