//! Finds k8s-openapi's source, because cargo does not tell a build script where its dependencies are.

use std::{
    env, fs, io,
    path::{Path, PathBuf},
    process::Command,
};

/// The version requirement in the workspace's manifest.
const SERIES: &str = "0.29";
/// Names the directory, for build systems that keep sources elsewhere.
const VARIABLE: &str = "K8S_OPENAPI_SOURCE_DIR";

/// Returns the crate's directory.
pub(crate) fn k8s_openapi() -> io::Result<PathBuf> {
    println!("cargo::rerun-if-env-changed={VARIABLE}");
    // Cargo does not promise to fetch a dependency that it does not compile. Asking about one fetches it.
    let fetched = || {
        Command::new(env::var_os("CARGO")?).args(["info", &format!("k8s-openapi@{SERIES}")]).output().ok()?;
        search()
    };
    path_in(VARIABLE).or_else(search).or_else(fetched).ok_or_else(|| {
        io::Error::other(format!("the source of k8s-openapi {SERIES} was not found; set {VARIABLE} to its directory"))
    })
}

/// Looks in the vendor directories above this crate and its output, and then in cargo's registries.
fn search() -> Option<PathBuf> {
    let home = path_in("CARGO_HOME").or_else(|| Some(path_in("HOME")?.join(".cargo")));
    let mut sources = Vec::new();
    for start in ["CARGO_MANIFEST_DIR", "OUT_DIR"].into_iter().filter_map(path_in) {
        sources.extend(start.parent().map(Path::to_owned));
        for above in start.ancestors() {
            sources.extend(configured(&above.join(".cargo")));
            sources.push(above.join("vendor"));
        }
    }
    if let Some(home) = home {
        sources.extend(configured(&home));
        sources.extend(children(&home.join("registry/src")));
    }
    sources.iter().flat_map(|source| children(source)).find(|directory| is_the_crate(directory))
}

/// Returns the directory sources that the configuration in a `.cargo` directory names.
fn configured(cargo: &Path) -> Vec<PathBuf> {
    let text =
        ["config.toml", "config"].map(|name| fs::read_to_string(cargo.join(name)).unwrap_or_default()).join("\n");
    let values = text.lines().filter_map(|line| line.split_once('=')).filter(|(key, _)| key.contains("directory"));
    values.filter_map(|(_, value)| Some(cargo.parent()?.join(value.split(['"', '\'']).nth(1)?))).collect()
}

fn is_the_crate(directory: &Path) -> bool {
    let head = format!("name = \"k8s-openapi\"\nversion = \"{SERIES}.");
    directory.file_name().is_some_and(|name| name.to_string_lossy().starts_with("k8s-openapi"))
        && fs::read_to_string(directory.join("Cargo.toml")).is_ok_and(|manifest| manifest.contains(&head))
}

fn children(directory: &Path) -> Vec<PathBuf> {
    let mut paths: Vec<_> = fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path()).collect();
    paths.sort();
    paths
}

fn path_in(variable: &str) -> Option<PathBuf> {
    env::var_os(variable).map(PathBuf::from)
}
