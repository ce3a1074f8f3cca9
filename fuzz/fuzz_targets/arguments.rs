//! Reads arbitrary text as the command line in a backup's manifest, in its current form and in that of earlier
//! releases. Arguments are separated by zero bytes.
#![no_main]

/// Stands for the server's table, with a flag of each kind and those that a record treats specially.
mod flags {
    use ::flags::{Flag, Parsed, Parser, ValueKind::*};

    pub static FLAGS: &[Flag] = &[
        Flag::new("a", Bool, "", ""),
        Flag::new("b", Int, "", ""),
        Flag::new("c", Float, "", ""),
        Flag::new("d", Duration, "", ""),
        Flag::new("e", Ip, "", ""),
        Flag::new("f", Strings, "", ""),
        Flag::new("g", PortRange, "", ""),
        Flag::new("h", Map, "", ""),
        Flag::new("i", Claims, "", ""),
        Flag::new("j", StringToString, "", ""),
        Flag::new("k", FeatureGates, "", ""),
        Flag::new("l", Int32Slice, "", ""),
        Flag::new("m", Quantity, "0", ""),
        Flag::new("n", Pattern, "", ""),
        Flag::new("o", Version, "false", ""),
        Flag::new("v", Level, "", ""),
        Flag::new("file", StringArray, "", ""),
        Flag::new("cert-dir", String, "", ""),
        Flag::new("tls-cert-file", String, "", ""),
        Flag::new("tls-sni-cert-key", NamedCertKey, "", ""),
    ];

    pub fn parse_all(words: impl IntoIterator<Item = std::ffi::OsString>, own: &'static [Flag], most: usize) -> Parsed {
        Parser::new("server", FLAGS).with(own).operands(most).parse(words)
    }
}

#[path = "../../crates/features/configuration/src/record/paths.rs"]
mod paths;
#[path = "../../crates/features/configuration/src/record/shown.rs"]
mod shown;

use std::path::{Path, PathBuf};

use libfuzzer_sys::fuzz_target;

const ENCRYPTION: &str = "encryption-provider-config";

fuzz_target!(|text: &str| {
    let given = flags::parse_all(text.split('\0').map(Into::into), &[], 0);
    let again = given.with_arguments(given.arguments());
    assert!(again.arguments().eq(given.arguments()));
    assert_eq!(shown::of(&again), shown::of(&given));

    // A restore moves every file, and loses no flag.
    let move_paths = |(flag, value)| (flag, paths::replace(flag, value, |_| "/new".into()));
    let moved: Vec<_> = given.arguments().map(move_paths).collect();
    let moved = given.with_arguments(moved.iter().map(|(flag, value)| (*flag, value.as_str())));
    assert_eq!(moved.arguments().count(), given.arguments().count());
    for (flag, path) in paths::files(&moved) {
        let is_in_working_dir = flag == "cert-dir" && path.parent() == Some(Path::new(""));
        assert!(path.starts_with("/new") || is_in_working_dir, "--{flag} still names {path:?}");
    }

    let mut words = text.trim_start_matches('-').split('\0');
    if let Some((flag, value)) = words.next().and_then(|word| word.split_once('=')) {
        assert!(!shown::values(flag, value, &words.map(PathBuf::from).collect::<Vec<_>>()).is_empty());
    }
});
