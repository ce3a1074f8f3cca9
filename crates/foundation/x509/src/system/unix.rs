//! Reads roots from files, by the rules of Go's `root_unix.go` and with the paths of its `root_linux.go`.

use std::{
    collections::HashSet,
    env,
    ffi::OsStr,
    fs,
    path::{Path, PathBuf},
};

use crate::{
    Roots,
    pem::{Bundle, Pem},
};

/// Only the first of these that can be read counts.
pub(super) const BUNDLES: [&str; 6] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/pki/tls/cacert.pem",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "/etc/ssl/cert.pem",
];
/// All of these count.
pub(super) const DIRECTORIES: [&str; 2] = ["/etc/ssl/certs", "/etc/pki/tls/certs"];

/// Reads the roots, given the values of the two variables, and what applies in the place of an empty one.
pub(super) fn load(file: &OsStr, list: &OsStr, (bundles, directories): (&[&str], &[&str])) -> Roots {
    let paths = |names: &[&str]| names.iter().map(PathBuf::from).collect::<Vec<_>>();
    let bundles = if file.is_empty() { paths(bundles) } else { vec![file.into()] };
    let directories = if list.is_empty() { paths(directories) } else { env::split_paths(list).collect() };
    let bundle = bundles.iter().find_map(|path| fs::read(path).ok());
    let others = directories.iter().flat_map(|directory| files_in(directory)).filter_map(|path| fs::read(path).ok());
    let mut found = Vec::new();
    for content in bundle.into_iter().chain(others) {
        found.extend(Pem::parse(&content).authorities(Bundle::Servers).unwrap_or_default());
    }
    // Most systems have each root both in the bundle and in a file of its own.
    let mut seen = HashSet::new();
    found.retain(|(der, _)| seen.insert(der.to_vec()));
    Roots::of_found(found)
}

/// Lists a directory by name, without the links to its own entries.
fn files_in(directory: &Path) -> Vec<PathBuf> {
    let is_alias =
        |path: &PathBuf| fs::read_link(path).is_ok_and(|target| !target.as_os_str().as_encoded_bytes().contains(&b'/'));
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let mut paths: Vec<_> = entries.map(|entry| entry.path()).filter(|path| !is_alias(path)).collect();
    paths.sort();
    paths
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn each_variable_replaces_its_own_half() {
        let root = tempfile::tempdir().unwrap();
        let path = |name: &str| root.path().join(name).to_str().unwrap().to_owned();
        let names = ["first", "second", "own", "usual/a", "usual/below/b", "one/c", "two/d"];
        for name in names {
            let mut parameters = rcgen::CertificateParams::default();
            parameters.distinguished_name.push(rcgen::DnType::CommonName, name);
            let pem = parameters.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap().pem();
            fs::create_dir_all(root.path().join(name).parent().unwrap()).unwrap();
            fs::write(path(name), format!("-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n{pem}"))
                .unwrap();
        }
        fs::write(path("usual/README"), "no certificate").unwrap();
        symlink("../first", path("two/link")).unwrap();
        let check = |file: &str, list: &str, expect: &[&str]| {
            let (absent, first, second, usual) = (path("absent"), path("first"), path("second"), path("usual"));
            let roots = load(file.as_ref(), list.as_ref(), (&[&absent, &first, &second], &[&absent, &usual]));
            let name = |subject: &[u8]| names.into_iter().find(|name| subject.ends_with(name.as_bytes())).unwrap();
            assert_eq!(roots.subjects().map(name).collect::<Vec<_>>(), expect, "{file} and {list}");
        };
        let both = format!("{}::{}", path("one"), path("two"));
        check("", "", &["first", "usual/a"]);
        check(&path("own"), "", &["own", "usual/a"]);
        check(&path("absent"), "", &["usual/a"]);
        check("", &both, &["first", "one/c", "two/d"]);
        check(&path("own"), &both, &["own", "one/c", "two/d", "first"]);
        check(&path("own"), &path("absent"), &["own"]);
    }
}
