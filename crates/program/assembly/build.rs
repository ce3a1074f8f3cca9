//! Determines the build's release, commit, tree state and time. Packagers building outside a checkout set these in
//! `KUBE_APISERVER_RELEASE`, `KUBE_GIT_COMMIT`, `KUBE_GIT_TREE_STATE` and `SOURCE_DATE_EPOCH`.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Command,
    time::{SystemTime, UNIX_EPOCH},
};

fn main() {
    for name in ["KUBE_APISERVER_RELEASE", "KUBE_GIT_COMMIT", "KUBE_GIT_TREE_STATE", "SOURCE_DATE_EPOCH"] {
        println!("cargo::rerun-if-env-changed={name}");
    }
    for path in sources() {
        println!("cargo::rerun-if-changed={}", path.display());
    }
    for name in ["logs/HEAD", "refs/tags"] {
        if let Some(path) = git(&["rev-parse", "--git-path", name]) {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    let commit = given("KUBE_GIT_COMMIT").or_else(|| git(&["rev-parse", "HEAD"])).unwrap_or_default();
    let state = given("KUBE_GIT_TREE_STATE").or_else(|| {
        let changes = git(&["status", "--porcelain", "--untracked-files=no"])?;
        Some(if changes.is_empty() { "clean" } else { "dirty" }.to_owned())
    });
    let state = state.unwrap_or_default();
    let release = given("KUBE_APISERVER_RELEASE").or_else(|| release_tag(&state)).unwrap_or_default();
    println!("cargo::rustc-env=BUILD_RELEASE={release}");
    println!("cargo::rustc-env=BUILD_COMMIT={commit}");
    println!("cargo::rustc-env=BUILD_TREE_STATE={state}");
    println!("cargo::rustc-env=BUILD_SECONDS={}", seconds(&state));
}

/// Lists the server's sources; changes to them can make the tree dirty.
fn sources() -> impl Iterator<Item = PathBuf> {
    let root = Path::new("../../..");
    let top = [".", "aggregator", "apiextensions", "generic-server", "kube-core"].map(|name| root.join(name));
    let within = |folder: PathBuf| fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    let supporting = within(root.join("crates")).flat_map(within);
    let of_crates = supporting.chain(top).flat_map(|it| ["Cargo.toml", "build.rs", "src"].map(|name| it.join(name)));
    // Cargo takes a missing path for a changed one.
    of_crates.chain([root.join("Cargo.lock")]).filter(|path| path.exists())
}

fn given(name: &str) -> Option<String> {
    env::var(name).ok().filter(|value| !value.is_empty())
}

/// Returns the tag `vVERSION-DATE` of a clean checkout.
fn release_tag(state: &str) -> Option<String> {
    if state != "clean" {
        return None;
    }
    git(&["describe", "--tags", "--exact-match", concat!("--match=v", env!("CARGO_PKG_VERSION"), "-[0-9]*")])
}

/// Returns the build time. A clean checkout uses its commit time, for reproducibility.
fn seconds(state: &str) -> i64 {
    let given = given("SOURCE_DATE_EPOCH").and_then(|text| text.parse().ok());
    let of_commit = || (state == "clean").then(|| git(&["log", "-1", "--format=%ct"])?.parse().ok()).flatten();
    let now = || SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs().cast_signed());
    given.or_else(of_commit).unwrap_or_else(now)
}

/// Returns the output of a git command, if this is a checkout.
fn git(arguments: &[&str]) -> Option<String> {
    // Sources that are unpacked or vendored inside another repository must not report its commit.
    if run_git(&["rev-parse", "--show-prefix"])? != "crates/program/assembly/" {
        return None;
    }
    run_git(arguments)
}

fn run_git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
