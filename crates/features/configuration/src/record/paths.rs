//! Which flags hold paths, and where in their values.

use std::path::{Path, PathBuf};

use flags::{Parsed, ValueKind};

use super::ENCRYPTION;
use crate::flags::FLAGS;

const SNI: &str = "tls-sni-cert-key";
/// The flags that name a file for the server to read, beside those that end in `file`.
const OTHER_INPUTS: [&str; 8] = [
    ENCRYPTION,
    "allow-metric-labels-manifest",
    "authentication-config",
    "authorization-config",
    "kubelet-certificate-authority",
    "kubelet-client-certificate",
    "kubelet-client-key",
    "storage-compression-config",
];
/// The flags that name a directory, a socket or a file to write.
const PLACES: [&str; 7] = [
    "activity-report",
    "audit-log-path",
    "backup-dir",
    "cert-dir",
    "debug-socket-path",
    "manifests-dir",
    "service-account-signing-endpoint",
];
/// The files in `--cert-dir`.
pub const CERTIFICATE_FILES: [&str; 2] = ["apiserver.crt", "apiserver.key"];

fn is_input(flag: &str) -> bool {
    flag.ends_with("file") || OTHER_INPUTS.contains(&flag)
}

/// Returns the files that a server with these flags reads.
pub(super) fn files(flags: &Parsed) -> Vec<(&'static str, PathBuf)> {
    let mut files = Vec::new();
    for flag in FLAGS.iter().filter(|flag| flags.is_given(flag.name)) {
        let paths: Vec<PathBuf> = match flag.name {
            SNI => flags.pairs(SNI).into_iter().flat_map(|pair| [pair.certificate.into(), pair.key.into()]).collect(),
            "cert-dir" if flags.text("tls-cert-file").is_empty() => {
                CERTIFICATE_FILES.map(|name| Path::new(&flags.text("cert-dir")).join(name)).into()
            }
            name if !is_input(name) => continue,
            name if flag.kind == ValueKind::StringArray => flags.list(name).into_iter().map(PathBuf::from).collect(),
            name => vec![flags.text(name).into()],
        };
        files.extend(paths.into_iter().filter(|path| !path.as_os_str().is_empty()).map(|path| (flag.name, path)));
    }
    files
}

/// Replaces each path in a flag's value.
pub(super) fn replace(flag: &str, value: &str, new: impl Fn(&Path) -> PathBuf) -> String {
    let new = |path: &str| new(Path::new(path)).to_string_lossy().into_owned();
    match (flag, value) {
        (_, "") | ("audit-log-path", "-") => value.to_owned(),
        ("service-account-signing-endpoint", _) if value.starts_with('@') => value.to_owned(),
        (SNI, _) => {
            let (files, names) = value.split_at(value.find(':').unwrap_or(value.len()));
            let files: Vec<_> = files.split(',').map(|path| new(path.trim())).collect();
            // The flag has no way to escape these.
            if files.iter().any(|path| path.contains([',', ':'])) { value.to_owned() } else { files.join(",") + names }
        }
        _ if is_input(flag) || PLACES.contains(&flag) => new(value),
        _ => value.to_owned(),
    }
}
