//! Reads arbitrary bytes as a backup's archive, a continuous backup's segment or object name, or an encrypted value.
//! The first byte chooses. Checksums and compression are added here, since the fuzzer will not guess them.
#![no_main]
#![allow(dead_code)] // what the server alone calls

// The archive's reader finds what it needs of these crates in `archive`.
extern crate self as configuration;
extern crate self as pki;
extern crate self as platform;

mod archive;
#[path = "../../crates/features/continuous-backup/src/names.rs"]
mod names;
#[path = "../../crates/features/continuous-backup/src/segment.rs"]
mod segment;
#[path = "../../crates/features/continuous-backup/src/time.rs"]
mod time;

use std::{
    io::{Read as _, Write as _},
    path::{Component, Path},
    sync::LazyLock,
};

use archive::{ROOT_KEYS, VERSION, host, record};
use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use libfuzzer_sys::fuzz_target;
use names::{ChainId, GenerationId, Hash, Name, Writer};
use storage::encrypt::{Keyring, Readability};

fuzz_target!(|bytes: &[u8]| match bytes {
    [0, low, high, flip, entries @ ..] => tar_archive(entries, u16::from_le_bytes([*low, *high]).into(), *flip),
    [1, entries @ ..] => log_segment(entries),
    [2, text @ ..] => name(&String::from_utf8_lossy(text)),
    [3, stored @ ..] => envelope(stored),
    _ => {}
});

/// Builds an archive of names and contents that are separated by 0xff. If `at` lies in a header, bits are flipped there
/// before it gets its checksum.
fn sealed(entries: &[u8], at: usize, flip: u8) -> Vec<u8> {
    let (mut parts, mut out, mut sums) = (entries.split(|byte| *byte == 0xff).take(32), Vec::new(), Vec::new());
    while let (Some(name), Some(content)) = (parts.next(), parts.next()) {
        let content = if name == b"SHA256SUMS" { [&sums, content].concat() } else { content.to_vec() };
        let (mut header, name) = (tar::Header::new_ustar(), &name[..name.len().min(100)]);
        header.as_mut_bytes()[..name.len()].copy_from_slice(name);
        header.set_size(content.len() as u64);
        if let Some(byte) = header.as_mut_bytes().get_mut(at.wrapping_sub(out.len())) {
            *byte ^= flip;
        }
        header.set_cksum();
        writeln!(sums, "{}  {}", Hash::of(&content), String::from_utf8_lossy(&header.path_bytes())).expect("memory");
        out.extend([&header.as_bytes()[..], &content].concat());
        out.resize(out.len().next_multiple_of(512), 0);
    }
    [out, vec![0; 1024]].concat()
}

/// An accepted archive has the entries that the tar library finds, no path leaves the target, and damage is noticed.
fn tar_archive(entries: &[u8], at: usize, flip: u8) {
    let mut bytes = sealed(entries, at, flip);
    let Some(read) = archive::read(&bytes) else { return };
    let (files, snapshot, listed) = &read;
    for name in files.keys().chain(listed) {
        assert!(Path::new(name).components().all(|part| matches!(part, Component::Normal(_))), "{name}");
    }
    let mut expected = archive::Contents::new();
    for entry in tar::Archive::new(&bytes[..]).entries().expect("an archive") {
        let mut entry = entry.expect("an entry");
        match String::from_utf8_lossy(&entry.path_bytes()).into_owned().as_str() {
            "manifest.json" | "SHA256SUMS" => {}
            "store.snapshot" => {
                assert_eq!(*snapshot, entry.raw_file_position()..entry.raw_file_position() + entry.size())
            }
            name => drop(entry.read_to_end(expected.entry(name.into()).or_default()).expect("content")),
        }
    }
    assert_eq!(*files, expected);
    let at = at % bytes.len();
    assert_eq!(archive::read(&bytes[..at]), None);
    bytes[at] ^= flip;
    assert!(archive::read(&bytes).is_none_or(|damaged| damaged == read));
}

/// The entries that are read encode to the input, and to all of it unless there is an error.
fn log_segment(entries: &[u8]) {
    let previous = Name::Branch(GenerationId { store: 1, number: 2, nonce: 3 });
    let content =
        zstd::bulk::compress(&[segment::first_line(&previous).as_bytes(), entries].concat(), 1).expect("a frame");
    let (mut decoder, mut again) = (segment::Decoder::new(&content, &previous).expect("a segment"), Vec::new());
    while let Ok(entry) = decoder.next_entry() {
        let Some(entry) = entry else { return assert_eq!(again, entries) };
        segment::encode(&entry, &mut again);
    }
    assert!(entries.starts_with(&again) && again.len() < entries.len());
}

/// A name has one spelling, and lies in the directory of its format.
fn name(text: &str) {
    if let Some(name) = Name::parse(text) {
        assert_eq!((name.to_string().as_str(), names::format_of(text)), (text, Some(names::FORMAT)));
        assert!(!text.contains(".."));
    }
    if let Some((chain, file)) = ChainId::split(text) {
        assert_eq!(format!("{}/{file}", chain.directory()), text);
        let _ = Writer::parse(file);
    }
}

/// An authenticated value is readable only if it was encrypted with the key, and for its place.
fn envelope(stored: &[u8]) {
    static KEYRING: LazyLock<Keyring> = LazyLock::new(|| {
        let keys = format!("{{keys: [{{name: k, secret: {}=}}]}}", "A".repeat(43));
        let config = format!(
            "apiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration\nresources:\n\
             - {{resources: [secrets], providers: [aesgcm: {keys}, aescbc: {keys}, secretbox: {keys}]}}"
        );
        Keyring::parse(config.as_bytes()).expect("a configuration")
    });
    let is_readable = |key, stored: &[u8]| KEYRING.test(Some(("", "secrets")), key, stored) == Readability::Readable;
    assert!(!is_readable("/other", stored) || stored.starts_with(b"k8s:enc:aescbc:v1:k:"));
    let (key, mut text) = (UnboundKey::new(&AES_256_GCM, &[0; 32]).expect("a key"), [b"k8s\0", stored].concat());
    let nonce = Nonce::assume_unique_for_key([0; 12]);
    LessSafeKey::new(key).seal_in_place_append_tag(nonce, Aad::from("/own"), &mut text).expect("a short value");
    let sealed = [&b"k8s:enc:aesgcm:v1:k:"[..], &[0; 12], &text].concat();
    assert!(is_readable("/own", &sealed) && !is_readable("/other", &sealed));
}
