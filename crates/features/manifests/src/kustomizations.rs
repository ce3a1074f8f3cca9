//! Finds kustomizations. The server does not render them, and cannot tell which files they leave out or change.

use std::{
    collections::{BTreeSet, HashSet},
    fs::File,
    io::Read as _,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use apimachinery::Value;
use validate::{
    Severity,
    input::deploy::{self, Remark},
};

const NAMES: [&str; 3] = ["kustomization.yaml", "kustomization.yml", "Kustomization"];
/// The size in bytes beyond which a file counts as a kustomization by its name alone.
const MAX_FILE: u64 = 16 << 20;

/// Returns an error for each kustomization in and below a directory. Blocks.
pub(crate) fn errors(top: &Path) -> Vec<Remark> {
    const MESSAGE: &str = "nothing is applied from a directory with a kustomization; render it into an empty directory \
        with `kubectl kustomize`, and serve that directory instead. Do not just delete the kustomization, because the \
        server would then apply every file, including those that it leaves out";
    let error = |file: PathBuf| Remark {
        file: file.display().to_string(),
        line: None,
        severity: Severity::Error,
        message: MESSAGE.to_owned(),
    };
    files(top).into_iter().filter(|file| !has_only_manifests(file)).map(error).collect()
}

/// Returns the files in and below a directory that are named like a kustomization. The listing of manifests lacks those
/// without an extension, and has a file only once if several names link to it. Blocks.
pub(crate) fn files(top: &Path) -> Vec<PathBuf> {
    let (mut found, mut seen, mut pending) = (Vec::new(), HashSet::new(), BTreeSet::from([top.to_owned()]));
    while let Some(directory) = pending.pop_first() {
        if seen.insert(directory.metadata().ok().map(|metadata| (metadata.dev(), metadata.ino()))) {
            let entries = directory.read_dir().into_iter().flatten().flatten();
            for entry in entries.filter(|entry| !entry.file_name().as_encoded_bytes().starts_with(b".")) {
                let path = entry.path();
                if path.is_dir() {
                    pending.insert(path);
                // kustomize finds any case on macOS and Windows. A broken link counts.
                } else if NAMES.iter().any(|name| entry.file_name().eq_ignore_ascii_case(name))
                    && (path.is_file() || !path.exists())
                {
                    found.push(path);
                }
            }
        }
    }
    found.sort();
    found
}

/// Returns whether a file only has the name of a kustomization, as one with Flux's kind of that name may.
fn has_only_manifests(file: &Path) -> bool {
    let mut content = Vec::new();
    let size = File::open(file).and_then(|opened| opened.take(MAX_FILE + 1).read_to_end(&mut content));
    if !size.is_ok_and(|size| size as u64 <= MAX_FILE) {
        return false;
    }
    let Ok((mut documents, _)) = deploy::values(file, &content) else { return false };
    documents.retain(|document| !document.is_null());
    !documents.is_empty() && documents.iter().all(is_manifest)
}

/// kustomize accepts no `apiVersion` but its own.
fn is_manifest(document: &Value) -> bool {
    let is_foreign = |version: &str| !version.is_empty() && !version.starts_with("kustomize.config.");
    document.str_at(&["apiVersion"]).is_some_and(is_foreign)
        && document.get("metadata").is_some()
        && ["resources", "bases", "components"].iter().all(|list| document.get(list).is_none())
}
