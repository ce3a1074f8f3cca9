//! Takes the documentation of built-in types from k8s-openapi's source files, so the server can serve it without a copy
//! in this repository. That crate compiles only for one Kubernetes release, which a program that uses this library must
//! be free to choose. It is therefore read, and never compiled.
//!
//! The output is `docs.txt`, with records that are sorted bytewise: `release:definition US member US text RS`. The
//! member is empty for a definition's own description. A later release has only the texts that it changed.

mod locate;
mod schema;

use std::{
    collections::BTreeMap,
    env,
    error::Error,
    fs,
    ops::RangeInclusive,
    path::{Path, PathBuf},
};

/// The releases that k8s-openapi has, from `OLDEST_EXACT` in `apimachinery::compatibility` on. Later ones get the texts
/// of the last.
const RELEASES: RangeInclusive<u32> = 36..=37;
/// The record terminator, which occurs in no description.
const RECORD: char = '\u{1e}';
/// The separator within a record.
const UNIT: char = '\u{1f}';

/// Descriptions by `definition US member`.
type Texts = BTreeMap<String, String>;

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=build");
    let out = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets OUT_DIR"));
    let source = locate::k8s_openapi(&out)?;
    let (mut records, mut earlier) = (Vec::new(), Texts::new());
    for release in RELEASES {
        let (directory, mut texts) = (source.join(format!("src/v1_{release}")), Texts::new());
        read(&directory, &mut texts)?;
        assert!(!texts.is_empty(), "{} has no descriptions", directory.display());
        let changed = texts.iter().filter(|(key, text)| earlier.get(*key) != Some(*text));
        records.extend(changed.map(|(key, text)| format!("{release}:{key}{UNIT}{text}{RECORD}")));
        earlier = texts;
    }
    Ok(fs::write(out.join("docs.txt"), records.concat())?)
}

/// Adds the descriptions in a source file, or in all those of a directory.
fn read(path: &Path, texts: &mut Texts) -> Result<(), Box<dyn Error>> {
    if path.is_dir() {
        return fs::read_dir(path)?.try_for_each(|entry| read(&entry?.path(), texts));
    }
    let at_path = |error: &dyn Error| format!("{}: {error}", path.display());
    let source = fs::read_to_string(path).map_err(|error| at_path(&error))?;
    for definition in schema::definitions(&source).map_err(|error| at_path(&error))? {
        let keyed = |(member, text)| (format!("{}{UNIT}{member}", definition.name), text);
        texts.extend(definition.descriptions.into_iter().map(keyed));
    }
    Ok(())
}
