//! Asks cargo where k8s-openapi's source is, because it does not tell a build script.
//!
//! The question is about a package that depends on nothing else. One about this workspace would download the tests'
//! dependencies, and would fail in a vendored copy of this crate.

use std::{
    env,
    error::Error,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use serde_json::Value;

/// Names the directory, for build systems that do not keep their sources where cargo's configuration says.
const VARIABLE: &str = "K8S_OPENAPI_SOURCE_DIR";

/// The version must be the one in the workspace's manifest.
const MANIFEST: &str = r#"
package = { name = "locate", edition = "2024" }
lib.path = "lib.rs"
dependencies.k8s-openapi = { version = "0.29", default-features = false }
workspace = {}
"#;

/// Returns the crate's directory. `out` is the build script's own directory.
pub(crate) fn k8s_openapi(out: &Path) -> Result<PathBuf, Box<dyn Error>> {
    println!("cargo::rerun-if-env-changed={VARIABLE}");
    if let Some(directory) = env::var_os(VARIABLE) {
        return Ok(directory.into());
    }
    // The project's lock file and cargo's configuration are above this crate, or above `out` if it is a git dependency.
    let this_crate = PathBuf::from(env::var_os("CARGO_MANIFEST_DIR").expect("cargo sets CARGO_MANIFEST_DIR"));
    let projects = [this_crate.as_path(), out];
    // Cargo has usually fetched the source, but does not promise that for a dependency that it does not compile.
    let attempts = [&["--offline"][..], &[]].into_iter().flat_map(|flags| projects.map(|project| (project, flags)));
    for (project, flags) in attempts {
        match ask_cargo(&out.join("locate"), project, flags) {
            Ok(directory) => return Ok(directory),
            Err(error) => eprintln!("cargo metadata in {}: {error}", project.display()),
        }
    }
    Err(format!("cargo cannot find the source of k8s-openapi; set {VARIABLE} to its directory").into())
}

/// Writes the package to `scratch`, and resolves it with the lock file and the configuration that apply in `project`.
fn ask_cargo(scratch: &Path, project: &Path, flags: &[&str]) -> Result<PathBuf, Box<dyn Error>> {
    let lock = project.ancestors().find_map(|directory| fs::read(directory.join("Cargo.lock")).ok());
    fs::create_dir_all(scratch)?;
    fs::write(scratch.join("Cargo.toml"), MANIFEST)?;
    fs::write(scratch.join("Cargo.lock"), lock.unwrap_or_default())?;
    let output = Command::new(env::var("CARGO")?)
        .args(["metadata", "--format-version=1", "--filter-platform", &env::var("HOST")?, "--manifest-path"])
        .arg(scratch.join("Cargo.toml"))
        .args(flags)
        .current_dir(project)
        .output()?;
    if !output.status.success() {
        return Err(String::from_utf8_lossy(&output.stderr).into());
    }
    let metadata: Value = serde_json::from_slice(&output.stdout)?;
    let package = metadata["packages"].as_array().into_iter().flatten().find(|it| it["name"] == "k8s-openapi");
    let manifest = package.and_then(|it| it["manifest_path"].as_str()).ok_or("it lists no k8s-openapi")?;
    Ok(Path::new(manifest).with_file_name(""))
}
