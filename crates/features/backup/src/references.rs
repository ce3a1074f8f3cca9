//! The files that configuration files refer to: kubeconfigs, their certificates, and the settings of admission plugins.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use apimachinery::{Value, codec::yaml, config::read_document};
use configuration::record::Record;

/// The flags whose files can name further files.
const REFERRING_FLAGS: [&str; 6] = [
    "admission-control-config-file",
    "audit-webhook-config-file",
    "authentication-token-webhook-config-file",
    "authorization-config",
    "authorization-webhook-config-file",
    "egress-selector-config-file",
];

/// What a field holds.
#[derive(Clone, Copy)]
enum Kind {
    /// A file, relative to the directory of the file that names it.
    Sibling,
    /// A file or a directory, relative to the working directory.
    File,
    Directory,
}

/// The fields that hold paths, each after the name of the field that contains it, if that matters.
const FIELDS: [(Option<&str>, &str, Kind); 10] = [
    (Some("plugins"), "path", Kind::Sibling),
    (Some("cluster"), "certificate-authority", Kind::Sibling),
    (Some("user"), "client-certificate", Kind::Sibling),
    (Some("user"), "client-key", Kind::Sibling),
    (Some("user"), "tokenFile", Kind::Sibling),
    (Some("tlsConfig"), "caBundle", Kind::File),
    (Some("tlsConfig"), "clientCert", Kind::File),
    (Some("tlsConfig"), "clientKey", Kind::File),
    (None, "kubeConfigFile", Kind::File),
    (None, "staticManifestsDir", Kind::Directory),
];

/// An absolute path that a configuration file refers to.
pub(super) enum Reference {
    File(PathBuf),
    Directory(PathBuf),
}

/// Returns whether a flag's file can name further files.
pub(super) fn may_refer(flag: &str) -> bool {
    REFERRING_FLAGS.contains(&flag)
}

/// Returns what the content of a flag's file at `path` refers to.
pub(super) fn find(record: &Record, flag: &str, path: &Path, content: &[u8]) -> Vec<Reference> {
    let mut found = Vec::new();
    visit(record, flag, path, content, &mut |kind, path, _| {
        found.push(if matches!(kind, Kind::Directory) { Reference::Directory(path) } else { Reference::File(path) });
    });
    found
}

/// Returns the content with the paths that `restored` has a replacement for, or `None` if there are none.
pub(super) fn rewrite(
    record: &Record,
    flag: &str,
    path: &Path,
    content: &[u8],
    restored: impl Fn(&Path) -> Option<PathBuf>,
) -> Option<Vec<u8>> {
    let mut is_changed = false;
    let document = visit(record, flag, path, content, &mut |_, path, field| {
        if let Some(new) = restored(&path) {
            (*field, is_changed) = (Value::from(&*new.to_string_lossy()), true);
        }
    });
    document.filter(|_| is_changed).map(|document| yaml::encode(&document))
}

/// Passes each field that holds a path to `each`, with the absolute path. Returns the document afterward.
fn visit(
    record: &Record,
    flag: &str,
    path: &Path,
    content: &[u8],
    each: &mut dyn FnMut(Kind, PathBuf, &mut Value),
) -> Option<Value> {
    let mut document = may_refer(flag).then(|| read_document(content).ok())??;
    let mut pending = vec![("", "", &mut document)];
    while let Some((parent, name, value)) = pending.pop() {
        match value {
            Value::Object(members) => pending.extend(members.iter_mut().map(|(key, it)| (name, key.as_str(), it))),
            Value::Array(items) => pending.extend(Arc::make_mut(items).iter_mut().map(|item| (parent, name, item))),
            _ => {
                // Some of these files are read without regard to case.
                let field = FIELDS.iter().find(|(outer, inner, _)| {
                    inner.eq_ignore_ascii_case(name) && outer.is_none_or(|outer| outer.eq_ignore_ascii_case(parent))
                });
                let Some(((.., kind), text)) = field.zip(value.as_str().filter(|text| !text.is_empty())) else {
                    continue;
                };
                let named =
                    if matches!(kind, Kind::Sibling) { path.with_file_name("").join(text) } else { text.into() };
                each(*kind, record.resolve(&named), value);
            }
        }
    }
    Some(document)
}
