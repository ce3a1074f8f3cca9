//! Every limit in the product's code has been reviewed: `limits.tsv` says why a user need not be surprised by it.
//! For whatever is shared, it also says what frees it if its holder never moves.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
};

use crate::readme::{pages, read};

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
const TABLE: &str = include_str!("../limits.tsv");

/// A constant's file, and its name.
type Constant = (String, String);

/// Returns the table's rows, whose columns its comments describe.
fn rows() -> impl Iterator<Item = Vec<&'static str>> {
    TABLE.lines().filter(|line| !line.starts_with('#')).map(|line| line.split('\t').collect())
}

/// Returns the product's code without its tests, by the table's names for the files.
fn sources() -> BTreeMap<String, String> {
    let mut sources = BTreeMap::new();
    for directory in ["aggregator", "apiextensions", "crates", "generic-server", "kube-core", "src"] {
        collect(directory, &mut sources);
    }
    sources
}

fn collect(path: &str, sources: &mut BTreeMap<String, String>) {
    let whole = Path::new(ROOT).join(path);
    if whole.is_dir() {
        for entry in fs::read_dir(whole).expect("a directory") {
            let name = entry.expect("an entry").file_name().into_string().expect("a name");
            if !["tests", "tests.rs", "benches", "examples", "samples"].contains(&name.as_str()) {
                collect(&format!("{path}/{name}"), sources);
            }
        }
    } else if let Some(file) = path.strip_suffix(".rs") {
        let in_layer = file.strip_prefix("crates/").and_then(|it| it.split_once('/'));
        let file = in_layer.map_or(file, |(_, file)| file).replace("/src/", "/");
        let code = fs::read_to_string(whole).expect("a source file");
        let code = code.split("\nmod tests {\n").next().unwrap_or_default();
        sources.insert(file, code.to_owned());
    }
}

/// Returns the names of the constants that are not text.
fn constants_in(code: &str) -> impl Iterator<Item = &str> {
    let declared = code.lines().filter_map(|line| line.split_once("const ")?.1.split_once(": "));
    declared.filter(|(_, kind)| !kind.starts_with('&')).map(|(name, _)| name)
}

#[test]
fn every_limit_is_classified() {
    let mut constants = BTreeSet::new();
    for (file, code) in sources() {
        constants.extend(constants_in(&code).map(|name| (file.clone(), name.to_owned())));
    }
    let limits = rows().filter(|row| row[0] != "shared");
    let listed: BTreeSet<Constant> =
        limits.flat_map(|row| row[2].split(' ').map(move |name| (row[1].to_owned(), name.to_owned()))).collect();
    let is_limit = |(_, name): &&Constant| name.split('_').any(|word| word == "MAX" || word == "LIMIT");
    let new: Vec<_> = constants.difference(&listed).filter(is_limit).collect();
    let gone: Vec<_> = listed.difference(&constants).collect();
    assert!(new.is_empty() && gone.is_empty(), "in integration-tests/tests/limits.tsv, add {new:?}, remove {gone:?}");
}

#[test]
fn whatever_is_shared_is_listed() {
    const SIGNS: [&str; 4] = ["Semaphore::new(", "Semaphore::const_new(", "_window_size(", "capacity::by_"];
    let shares = |code: &str| {
        SIGNS.iter().any(|sign| code.contains(sign)) || constants_in(code).any(|name| name.ends_with("WORKERS"))
    };
    let sources = sources();
    let listed: BTreeSet<_> = rows().filter(|row| row[0] == "shared").flat_map(|row| row[1].split(' ')).collect();
    let sharing = sources.iter().filter(|(_, code)| shares(code)).map(|(file, _)| file.as_str());
    let new: Vec<_> = sharing.filter(|file| !listed.contains(file)).collect();
    let gone: Vec<_> = listed.iter().filter(|file| !sources.contains_key(**file)).collect();
    assert!(new.is_empty() && gone.is_empty(), "in the shared rows of limits.tsv, add {new:?}, remove {gone:?}");
}

#[test]
fn documented_limits_are_in_the_manual() {
    let manual: String = pages(&Path::new(ROOT).join("docs")).iter().map(|page| read(page)).collect();
    for row in rows() {
        match row[..] {
            ["documented", _, names, words] => assert!(manual.contains(words), "{names}: the manual lacks {words:?}"),
            ["upstream" | "ample" | "internal", _, _] => {}
            ["shared", _, _, _, _, _] if !row.contains(&"") => {}
            _ => panic!("a malformed row: {row:?}"),
        }
    }
}
