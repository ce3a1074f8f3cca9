//! Finds the files that must not be applied as they are, because a kustomization would change them.

use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    fs::File,
    io::Read as _,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use apimachinery::Value;
use generic_server::config_files::plain_io_error;
use validate::{
    Severity,
    input::deploy::{self, Remark},
};

const NAMES: [&str; 3] = ["kustomization.yaml", "kustomization.yml", "Kustomization"];
/// The fields that list manifests and the directories of other kustomizations.
const LISTS: [&str; 3] = ["resources", "bases", "components"];
/// The fields that change nothing by themselves. Any other counts as a change, even one that kustomize adds later.
const INERT: [&str; 10] = [
    "apiVersion",
    "bases",
    "configurations",
    "crds",
    "generatorOptions",
    "kind",
    "metadata",
    "openapi",
    "resources",
    "sortOptions",
];
/// The fields that can set the namespace of all resources.
const NAMESPACING: [&str; 3] = ["namespace", "components", "transformers"];
/// The size of a kustomization file in bytes.
const MAX_FILE: u64 = 16 << 20;

/// The device and inode, which are the same through every link.
type FileId = (u64, u64);

/// What the kustomizations in a directory keep from being applied.
#[derive(Default)]
pub(crate) struct Withheld {
    /// Files, and directories with all that is below them.
    paths: HashSet<FileId>,
    /// One for each kustomization that is a cause.
    pub(crate) remarks: Vec<Remark>,
    /// Whether one of them could not be opened.
    pub(crate) is_incomplete: bool,
    /// Whether the one at the top may set a namespace. Any other file may be a resource that it has commented out, and that
    /// was never meant for `default`.
    pub(crate) sets_namespace: bool,
}

impl Withheld {
    /// Reads the kustomizations in and below a directory. Blocks.
    pub(crate) fn find(top: &Path) -> Withheld {
        let all: BTreeMap<_, _> = files(top).into_iter().map(|file| (file.clone(), read(&file))).collect();
        // One that cannot be read may be an overlay of any other.
        let is_any_unknown = all.values().any(Result::is_err);
        let (mut withheld, mut pending) = (Withheld::default(), Vec::new());
        for (file, kustomization) in all {
            let directory = file.with_file_name("");
            match kustomization {
                Ok(Some(Kustomization { changes, inputs })) if is_any_unknown || !changes.is_empty() => {
                    withheld.sets_namespace |=
                        directory == top && changes.iter().any(|field| NAMESPACING.contains(&&*field.to_lowercase()));
                    if !changes.is_empty() {
                        let message = format!(
                            "none of this kustomization's resources is applied, because it would change them ({}); \
                             replace it and them with the output of `kubectl kustomize`",
                            Vec::from_iter(changes).join(", ")
                        );
                        withheld.remarks.push(error(&file, message));
                    }
                    // A subdirectory's other files are typically resources and patches that are commented out. The top
                    // directory is also the place for unrelated manifests.
                    pending.extend(if directory == top { inputs } else { vec![directory] });
                }
                Ok(_) => {}
                Err(mut remark) => {
                    remark.message +=
                        "; until this kustomization can be read, no kustomization's resources are applied";
                    withheld.is_incomplete |= File::open(&file).is_err();
                    withheld.remarks.push(remark);
                    pending.push(directory);
                }
            }
        }
        while let Some(path) = pending.pop() {
            if id(&path).is_some_and(|id| withheld.paths.insert(id)) {
                pending.extend(files_in(&path).filter_map(|file| read(&file).ok()?).flat_map(|found| found.inputs));
            }
        }
        withheld
    }

    /// Returns whether a file is withheld. Blocks.
    pub(crate) fn covers(&self, file: &Path) -> bool {
        let is_within = |path: &Path| path.ancestors().filter_map(id).any(|id| self.paths.contains(&id));
        !self.paths.is_empty() && (is_within(file) || file.canonicalize().is_ok_and(|target| is_within(&target)))
    }
}

/// Returns the kustomization files in and below a directory. The listing of manifests lacks those without an extension,
/// and has a file only once if several directories link to it. Blocks.
pub(crate) fn files(top: &Path) -> Vec<PathBuf> {
    let (mut found, mut seen, mut pending) = (Vec::new(), HashSet::new(), BTreeSet::from([top.to_owned()]));
    while let Some(directory) = pending.pop_first() {
        if seen.insert(id(&directory)) {
            found.extend(files_in(&directory));
            let entries = directory.read_dir().into_iter().flatten().flatten();
            let visible = entries.filter(|entry| !entry.file_name().as_encoded_bytes().starts_with(b"."));
            pending.extend(visible.map(|entry| entry.path()).filter(|path| path.is_dir()));
        }
    }
    found
}

/// A broken link counts, as a kustomization that cannot be read.
fn files_in(directory: &Path) -> impl Iterator<Item = PathBuf> {
    NAMES.iter().map(|name| directory.join(name)).filter(|path| path.is_file() || path.is_symlink() && !path.exists())
}

fn id(path: &Path) -> Option<FileId> {
    path.metadata().ok().map(|metadata| (metadata.dev(), metadata.ino()))
}

#[derive(Default)]
struct Kustomization {
    /// The fields by which it changes its resources.
    changes: BTreeSet<String>,
    /// The files and directories that it names.
    inputs: Vec<PathBuf>,
}

/// Returns `None` if the file only has the name of a kustomization, as one with Flux's kind of that name may.
fn read(file: &Path) -> Result<Option<Kustomization>, Remark> {
    let mut content = Vec::new();
    let size = File::open(file).and_then(|opened| opened.take(MAX_FILE + 1).read_to_end(&mut content));
    if size.map_err(|cause| error(file, plain_io_error(&cause)))? as u64 > MAX_FILE {
        return Err(error(file, format!("it is larger than {} MiB", MAX_FILE >> 20)));
    }
    let (documents, _) = deploy::values(file, &content)?;
    // kustomize refuses this too. It is what a failed write leaves of an overlay.
    if documents.iter().all(Value::is_null) {
        return Err(error(file, "it is empty"));
    }
    let mut found: Option<Kustomization> = None;
    for document in documents.iter().filter(|it| !it.is_null() && !is_manifest(it)) {
        let Kustomization { changes, inputs } = found.get_or_insert_default();
        let fields = document.as_object().ok_or_else(|| error(file, "it is not a mapping"))?;
        for (name, value) in fields.iter().filter(|(_, value)| !is_empty(value)) {
            // kustomize ignores the case of a field's name.
            let is_among = |names: &[&str]| names.iter().any(|known| known.eq_ignore_ascii_case(name));
            if !is_among(&INERT) {
                changes.insert(name.to_string());
            }
            // Patches and the files of generators are named in many fields, the latter perhaps after `key=`.
            let names = strings(value).into_iter().flat_map(|text| [Some(text), text.split('=').nth(1)]).flatten();
            let paths = names.filter_map(|name| file.with_file_name(name).canonicalize().ok());
            inputs.extend(paths.filter(|path| is_among(&LISTS) || path.is_file()));
        }
    }
    Ok(found)
}

fn is_manifest(document: &Value) -> bool {
    document.str_at(&["apiVersion"]).is_some_and(|version| !version.starts_with("kustomize.config."))
        && document.get("metadata").is_some()
        && LISTS.iter().all(|list| document.get(list).is_none())
}

fn is_empty(value: &Value) -> bool {
    value.is_null()
        || value.as_str() == Some("")
        || value.as_array().is_some_and(<[Value]>::is_empty)
        || value.as_object().is_some_and(|members| members.is_empty())
}

fn strings(value: &Value) -> Vec<&str> {
    let (mut found, mut pending) = (Vec::new(), vec![value]);
    while let Some(value) = pending.pop() {
        found.extend(value.as_str());
        pending.extend(value.as_array().unwrap_or_default());
        pending.extend(value.as_object().into_iter().flat_map(|members| members.values()));
    }
    found
}

fn error(file: &Path, message: impl ToString) -> Remark {
    Remark { file: file.display().to_string(), line: None, severity: Severity::Error, message: message.to_string() }
}
