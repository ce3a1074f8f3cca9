//! Determines the build's commit, tree state and time. Packagers building outside a checkout set these in
//! `KUBE_GIT_COMMIT`, `KUBE_GIT_TREE_STATE` and `SOURCE_DATE_EPOCH`. For release builds, also configures the linker to
//! fold identical functions, pack relocations, and order functions by the script in `KUBE_LINKER_SCRIPT`.

use std::{
    env,
    process::Command,
    time::{SystemTime, UNIX_EPOCH},
};

/// The server's sources; changes to them can make the tree dirty.
const SOURCES: [&str; 9] = [
    "build.rs",
    "Cargo.toml",
    "Cargo.lock",
    "src",
    "generic-server/src",
    "crates",
    "kube-core/src",
    "apiextensions/src",
    "aggregator/src",
];

fn main() {
    for name in ["KUBE_GIT_COMMIT", "KUBE_GIT_TREE_STATE", "SOURCE_DATE_EPOCH", "KUBE_LINKER_SCRIPT"] {
        println!("cargo::rerun-if-env-changed={name}");
    }
    for path in SOURCES {
        println!("cargo::rerun-if-changed={path}");
    }
    if let Some(head) = git(&["rev-parse", "--git-path", "logs/HEAD"]) {
        println!("cargo::rerun-if-changed={head}");
    }
    let commit = given("KUBE_GIT_COMMIT").or_else(|| git(&["rev-parse", "HEAD"])).unwrap_or_default();
    let state = given("KUBE_GIT_TREE_STATE").or_else(|| {
        let changes = git(&["status", "--porcelain", "--untracked-files=no"])?;
        Some(if changes.is_empty() { "clean" } else { "dirty" }.to_owned())
    });
    let state = state.unwrap_or_default();
    println!("cargo::rustc-env=BUILD_COMMIT={commit}");
    println!("cargo::rustc-env=BUILD_TREE_STATE={state}");
    println!("cargo::rustc-env=BUILD_SECONDS={}", seconds(&state));
    // Monomorphization produces many identical functions. For this target rustc ships a linker (lld) that
    // supports the option, and Rust does not guarantee that functions have distinct addresses.
    let is = |name: &str, value: &str| env::var(name).is_ok_and(|it| it == value);
    if is("PROFILE", "release") && is("TARGET", "x86_64-unknown-linux-gnu") {
        println!("cargo::rustc-link-arg-bins=-Wl,--icf=all");
        // Group the code that a default server runs, so less of the executable is resident (tools/build-dist).
        if let Some(script) = given("KUBE_LINKER_SCRIPT") {
            println!("cargo::rerun-if-changed={script}");
            println!("cargo::rustc-link-arg-bins=-T{script}");
        }
        // Packed relocations save loading a megabyte at each startup. They need loader support (glibc 2.36).
        if glibc().is_some_and(|version| version >= (2, 36)) {
            println!("cargo::rustc-link-arg-bins=-Wl,-z,pack-relative-relocs");
        }
    }
}

/// Returns the version of the host's C library.
fn glibc() -> Option<(u32, u32)> {
    let output = Command::new("getconf").arg("GNU_LIBC_VERSION").output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    let (major, minor) = text.trim().strip_prefix("glibc ")?.split_once('.')?;
    Some((major.parse().ok()?, minor.split('.').next()?.parse().ok()?))
}

fn given(name: &str) -> Option<String> {
    env::var(name).ok().filter(|value| !value.is_empty())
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
    let output = Command::new("git").args(arguments).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
