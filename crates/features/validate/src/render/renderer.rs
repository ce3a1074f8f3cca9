//! Runs kustomize and helm with a clean environment, and with no files but the repository's and their own.

use std::{
    env,
    ffi::OsStr,
    fs, io,
    path::{Path, PathBuf},
    process::Command,
};

use super::chart_copy::MAX_BYTES;
use crate::{
    boundary::Boundary,
    git,
    program::{self, Failure},
    sandbox::Sandbox,
};

/// The address space of a renderer, of which Go reserves a part without using it.
const MAX_MEMORY: u64 = 4 << 30;
/// Each thread takes address space, so their number must not grow with the machine.
const THREADS: (&str, &str) = ("GOMAXPROCS", "2");

/// What programs need in order to start.
const SYSTEM: [&str; 15] = [
    "/bin",
    "/dev/urandom",
    "/etc/ld.so.cache",
    "/home/linuxbrew/.linuxbrew/Cellar",
    "/lib",
    "/lib64",
    "/nix/store",
    "/usr/bin",
    "/usr/lib",
    "/usr/lib64",
    "/usr/libexec",
    "/usr/local/bin",
    "/usr/local/lib",
    "/usr/sbin",
    "/usr/share/zoneinfo",
];

/// What a download needs in order to find and to verify a server.
const FOR_NETWORK: [&str; 15] = [
    "/etc/ca-certificates",
    "/etc/gai.conf",
    "/etc/host.conf",
    "/etc/hosts",
    "/etc/nsswitch.conf",
    "/etc/pki/ca-trust",
    "/etc/pki/tls/certs",
    "/etc/resolv.conf",
    "/etc/services",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
    "/etc/ssl/certs",
    "/usr/local/share/ca-certificates",
    "/usr/share/ca-certificates",
    "/var/lib/ca-certificates",
];

/// What a download needs of the environment, in either case.
const FOR_DOWNLOADS: [&str; 6] = ["HTTPS_PROXY", "HTTP_PROXY", "NO_PROXY", "PATH", "SSL_CERT_DIR", "SSL_CERT_FILE"];

/// How renderers are run.
#[derive(Clone, Copy)]
pub(crate) struct Renderer<'a> {
    pub(crate) boundary: &'a Boundary,
    /// If not, they keep the user's environment and rights, and only their input is checked.
    pub(crate) is_confined: bool,
}

impl Renderer<'_> {
    /// Returns what a renderer prints, or why it has failed. It may write below `scratch`.
    pub(super) fn output(self, command: Command, scratch: &Path) -> Result<Vec<u8>, Failure> {
        let name = command.get_program().to_owned();
        self.run(command, scratch).map_err(|failure| self.explain(&name, failure, scratch))
    }

    /// Adds advice to a failure if the program does not even start.
    fn explain(self, name: &OsStr, failure: Failure, scratch: &Path) -> Failure {
        let mut probe = Command::new(name);
        probe.arg("--help");
        if !self.is_confined || self.run(probe, scratch).is_ok() {
            return failure;
        }
        let advice = "put the program itself on PATH instead of a wrapper, or pass --confine-renderers=false";
        let said = format!("{failure}\n{} does not start while it is confined; {advice}", name.display());
        Failure { said, is_refusal: false }
    }

    /// Runs `helm pull`. It has the network, but no file of the repository.
    pub(super) fn download(self, mut command: Command, scratch: &Path) -> io::Result<()> {
        program::find("helm").ok_or_else(|| io::Error::other("PATH has no helm"))?;
        let mut sandbox = None;
        if self.is_confined {
            let kept =
                env::vars_os().filter(|(name, _)| FOR_DOWNLOADS.iter().any(|kept| name.eq_ignore_ascii_case(kept)));
            command.env_clear().envs(kept).env("HOME", scratch).envs([THREADS]).current_dir(scratch);
            let sandbox = sandbox.insert(bare_sandbox(scratch));
            sandbox.has_network = true;
            sandbox.readable.extend(FOR_NETWORK.map(PathBuf::from));
            sandbox.readable.extend(env::var_os("SSL_CERT_FILE").map(PathBuf::from));
            sandbox.readable.extend(env::var_os("SSL_CERT_DIR").iter().flat_map(env::split_paths));
        }
        // Helm files a chart under the digest that its server claims, so no two downloads share a cache.
        let places = ["HELM_CACHE_HOME", "HELM_CONTENT_CACHE", "HELM_REPOSITORY_CACHE", "TMPDIR"];
        command.envs(places.map(|name| (name, scratch))).env("KUBECONFIG", "/dev/null");
        program::output_in_group(command, sandbox.as_ref())
            .map(drop)
            .map_err(|failure| self.explain("helm".as_ref(), failure, scratch))
            .map_err(|failure| io::Error::other(failure.said.trim_start_matches("Error: ")))
    }

    fn run(self, mut command: Command, scratch: &Path) -> Result<Vec<u8>, Failure> {
        let mut sandbox = None;
        if self.is_confined {
            command.env_clear().envs(env::var_os("PATH").map(|path| ("PATH", path))).env("HOME", scratch);
            command.envs([THREADS]);
            let failure = |error| Failure { said: format!("cannot confine the renderer: {error}"), is_refusal: false };
            sandbox = Some(self.sandbox(scratch).map_err(failure)?);
        }
        // Some builds of kubectl ask the current cluster for its version.
        command.env("KUBECONFIG", "/dev/null").env("TMPDIR", scratch);
        program::output_in_group(command, sandbox.as_ref())
    }

    fn sandbox(self, scratch: &Path) -> io::Result<Sandbox> {
        let mut sandbox = bare_sandbox(scratch);
        for root in self.boundary.roots() {
            if !root.join(".git").exists() {
                sandbox.readable.push(root.clone());
                continue;
            }
            // Rules have no exceptions, and one for a link would hold for its target.
            sandbox.listable.push(root.clone());
            let entries = fs::read_dir(root)?.flatten().map(|entry| entry.path());
            sandbox.readable.extend(entries.filter(|path| !path.is_symlink() && !git::is_metadata(path)));
        }
        Ok(sandbox)
    }
}

/// Returns a sandbox with only the system's programs and a scratch directory.
fn bare_sandbox(scratch: &Path) -> Sandbox {
    let programs = ["helm", "kubectl", "kustomize"].into_iter().filter_map(program::find);
    Sandbox {
        writable: vec![scratch.to_owned(), "/dev/null".into()],
        readable: SYSTEM.into_iter().map(PathBuf::from).chain(programs).collect(),
        max_memory: Some(MAX_MEMORY),
        max_file_size: Some(MAX_BYTES),
        ..Sandbox::default()
    }
}
