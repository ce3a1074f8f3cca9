//! Has the linker of a release build fold identical functions.

use std::env;

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    // Monomorphization produces many identical functions. For this target rustc ships a linker (lld) that
    // supports the option, and Rust does not guarantee that functions have distinct addresses.
    let is = |name: &str, value: &str| env::var(name).is_ok_and(|it| it == value);
    if is("PROFILE", "release") && is("TARGET", "x86_64-unknown-linux-gnu") {
        println!("cargo::rustc-link-arg-bins=-Wl,--icf=all");
    }
}
