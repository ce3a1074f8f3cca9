//! Takes the documentation of built-in types from k8s-openapi's source files, so the server can serve it without a copy
//! in this repository. That crate has several releases' texts, but compiles only one, and slowly.
//!
//! The output is `docs.txt`, with records that are sorted bytewise: `release:definition US member US text RS`. The
//! member is empty for a definition's own description. A later release has only the texts that it changed.

mod locate;

use std::{
    collections::BTreeMap,
    env, fs, io,
    path::{Path, PathBuf},
};

/// The oldest release whose texts are served: `apimachinery::compatibility::BINARY`.
const FIRST: u32 = 36;
/// The record terminator, which occurs in no description.
const RECORD: char = '\u{1e}';
/// The separator within a record.
const UNIT: char = '\u{1f}';

/// Descriptions by `definition US member`.
type Texts = BTreeMap<String, String>;

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed=build");
    let source = locate::k8s_openapi()?;
    let releases = (FIRST..100).map(|release| (release, source.join(format!("src/v1_{release}"))));
    let (mut records, mut earlier) = (Vec::new(), Texts::new());
    for (release, directory) in releases.take_while(|(_, directory)| directory.is_dir()) {
        let mut texts = Texts::new();
        read_directory(&directory, &mut texts)?;
        let changed = texts.iter().filter(|(key, text)| earlier.get(*key) != Some(*text));
        records.extend(changed.map(|(key, text)| format!("{release}:{key}{UNIT}{text}{RECORD}")));
        earlier = texts;
    }
    assert!(!records.is_empty(), "{} has no descriptions of Kubernetes 1.{FIRST}", source.display());
    let out = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets OUT_DIR"));
    fs::write(out.join("docs.txt"), records.concat())
}

fn read_directory(directory: &Path, texts: &mut Texts) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() {
            read_directory(&path, texts)?;
        } else {
            read_schema(&fs::read_to_string(path)?, texts);
        }
    }
    Ok(())
}

/// Reads a file's implementation of `JsonSchema`. It is generated, so indentation tells what a line belongs to.
fn read_schema(source: &str, texts: &mut Texts) {
    let Some((_, schema)) = source.rsplit_once("fn schema_name()") else { return };
    let (definition, mut member) = (first_literal(schema), String::new());
    for line in schema.lines() {
        let code = line.trim_start();
        match (line.len() - code.len(), code.split_once("\"description\"")) {
            (16, _) => member = first_literal(code),
            (12, Some((_, text))) => drop(texts.insert(format!("{definition}{UNIT}"), first_literal(text))),
            (20, Some((_, text))) => drop(texts.insert(format!("{definition}{UNIT}{member}"), first_literal(text))),
            _ => {}
        }
    }
}

/// Returns the value of the first string literal in Rust code.
fn first_literal(code: &str) -> String {
    let mut rest = code.chars().skip_while(|c| *c != '"').skip(1);
    let next = || match rest.next()? {
        '"' => None,
        '\\' => Some(match rest.next()? {
            'n' => '\n',
            't' => '\t',
            escaped @ ('"' | '\\') => escaped,
            other => panic!("k8s-openapi has the unexpected escape \\{other}"),
        }),
        plain => Some(plain),
    };
    std::iter::from_fn(next).collect()
}
