//! What a directory holds at one moment.

use std::{
    collections::{HashMap, HashSet},
    path::{Path, PathBuf},
};

use apimachinery::{
    Value,
    codec::json,
    meta::{Meta, kind_of},
};
use reload::Stamp;
use validate::{
    Document, Finding, Identity, Outcome, Rule, Severity, Verdict,
    engine::sequence::{Rank, essence, ranks},
    input::{
        Input, InputError, Reader,
        deploy::{Listing, Remark},
    },
};

use crate::{
    client::namespace_of,
    key::Key,
    kustomizations,
    summaries::{Described, Summaries, Summary},
};

pub(crate) struct Manifest {
    pub(crate) document: Document,
    pub(crate) key: Key,
    pub(crate) hash: String,
    /// Relative to the directory.
    pub(crate) file: String,
    pub(crate) rank: Rank,
}

/// The document that counts for an object.
pub(crate) struct Description {
    pub(crate) hash: String,
    /// Relative to the directory.
    pub(crate) file: String,
}

pub(crate) struct Contents {
    directory: PathBuf,
    /// The files' state before they were read.
    pub(crate) stamp: Stamp,
    pub(crate) reader: Reader,
    /// The objects of the files without errors.
    pub(crate) described: HashMap<Key, Description>,
    /// Those of them whose files had to be parsed, in order.
    pub(crate) manifests: Vec<Manifest>,
    pub(crate) summaries: Summaries,
    pub(crate) skipped: Vec<PathBuf>,
    pub(crate) errors: Vec<Remark>,
    pub(crate) warnings: Vec<Remark>,
    /// If there is one, no file has been read.
    pub(crate) kustomizations: Vec<Remark>,
}

/// Returns what changes along with a directory's manifests. Blocks.
pub(crate) fn stamp(directory: &Path) -> Stamp {
    let Ok(listing) = Listing::of(directory) else { return Stamp::of([directory]) };
    Stamp::of(listing.paths().chain(&kustomizations::files(directory)))
}

impl Contents {
    /// Reads a directory, except for the files that are as `known` has them. Their objects must have been applied. Blocks.
    pub(crate) fn read(directory: &Path, mut known: Summaries) -> Contents {
        let mut contents = Contents {
            directory: directory.to_owned(),
            stamp: stamp(directory),
            reader: Reader::default(),
            described: HashMap::new(),
            manifests: Vec::new(),
            summaries: Summaries::new(),
            skipped: Vec::new(),
            errors: Vec::new(),
            warnings: Vec::new(),
            kustomizations: kustomizations::errors(directory),
        };
        if !contents.kustomizations.is_empty() {
            return contents;
        }
        let mut stamps = HashMap::new();
        let changed = Listing::of(directory).map(|mut listing| {
            listing.take(|path| match known.remove(path).and_then(|summary| summary.confirmed(path)) {
                Some(summary) => {
                    contents.summaries.insert(path.to_owned(), summary);
                    false
                }
                None => {
                    stamps.insert(path.to_owned(), Stamp::of([path]));
                    true
                }
            })
        });
        let input = changed.and_then(|listing| listing.read(&mut contents.reader));
        let unchanged = || contents.summaries.values();
        let (bytes, documents) = (unchanged().map(|it| it.size).sum(), unchanged().map(|it| it.objects.len()).sum());
        if documents > 0 && !contents.reader.has_room_for(bytes, documents) {
            // This gives the error that the next start would give.
            return Contents::read(directory, Summaries::new());
        }
        for object in contents.summaries.values().flat_map(|summary| &summary.objects) {
            if is_secret(&object.essence) {
                contents.reader.hide(&object.essence);
            }
        }
        let documents = contents.usable(input);
        contents.describe(documents, stamps);
        contents
    }

    /// Returns whether every file could be read.
    pub(crate) fn is_whole(&self) -> bool {
        self.errors.is_empty() && self.kustomizations.is_empty()
    }

    /// Returns whether a file, or a directory above it, has an error. It then still speaks for its objects.
    pub(crate) fn is_broken(&self, file: &str) -> bool {
        self.errors.iter().any(|error| self.directory.join(file).starts_with(&error.file))
    }

    /// Returns the file of each object, also without its namespace, since only the server knows which kinds have one.
    pub(crate) fn files(&self) -> HashMap<Key, &str> {
        let mut files = HashMap::new();
        for ((kind, namespace, name), Description { file, .. }) in &self.described {
            for namespace in [namespace.clone(), String::new()] {
                let first = files.entry((kind.clone(), namespace, name.clone())).or_insert(file.as_str());
                *first = (*first).min(file.as_str());
            }
        }
        files
    }

    /// Returns the directories that have a manifest, at any depth.
    pub(crate) fn populated_directories(&self) -> HashSet<PathBuf> {
        let files = self.described.values().map(|description| Path::new(&description.file));
        let relative: HashSet<&Path> = files.flat_map(|file| file.ancestors().skip(1)).collect();
        relative.into_iter().map(|path| self.directory.join(path)).collect()
    }

    /// Records the errors and warnings of the input, and returns the documents of the files without errors.
    fn usable(&mut self, input: Result<Input, InputError>) -> Vec<Document> {
        let of_file = |file, severity, message| Remark { file, line: None, severity, message };
        let mut remarks = Vec::new();
        let Input { mut documents, refused: mut outcomes } = input.unwrap_or_else(|error| {
            remarks.push(of_file(self.directory.display().to_string(), Severity::Error, error.to_string()));
            Input::default()
        });
        for (file, reason) in self.reader.skipped_files() {
            remarks.push(of_file(file.to_owned(), Severity::Warning, format!("skipped: {reason}")));
            self.skipped.push(file.into());
        }
        outcomes.extend(documents.iter().map(|document| outcome(document, document.findings.clone())));
        remarks.extend(self.reader.remarks(outcomes));
        (self.warnings, self.errors) = remarks.into_iter().partition(|remark| remark.severity == Severity::Warning);

        // The rest of such a file may be as unfinished as the part that shows it.
        let broken: HashSet<&str> = self.errors.iter().map(|error| error.file.as_str()).collect();
        documents.retain(|document| !broken.contains(self.reader.file_of(document.origin)));
        documents
    }

    /// Joins the parsed documents with the unchanged ones, and summarizes their files, whose `stamps` are given.
    fn describe(&mut self, documents: Vec<Document>, mut stamps: HashMap<PathBuf, Stamp>) {
        let parsed: Vec<_> = documents
            .iter()
            .map(|document| (PathBuf::from(self.reader.file_of(document.origin)), described(&document.value)))
            .collect();
        let unchanged =
            self.summaries.iter().flat_map(|(path, it)| it.objects.iter().map(move |object| (path, object)));
        let all: Vec<_> = parsed.iter().map(|(path, object)| (path, object)).chain(unchanged).collect();
        let ranks = ranks(&all.iter().map(|(_, object)| &object.essence).collect::<Vec<_>>());

        // The last document for an object counts, since two would undo each other at every start.
        let mut order: Vec<usize> = (0..all.len()).collect();
        order.sort_by_key(|index| all[*index].0);
        let (mut last, mut repeated) = (HashMap::new(), Vec::new());
        for index in order {
            let (path, Described { key, hash, .. }) = all[index];
            let Some(earlier) = last.insert(key, index) else { continue };
            if key.2.is_empty() || all[earlier].1.hash == *hash {
                continue;
            }
            let message = format!("skipped: a later document in {} describes the same object", path.display());
            if let Some(document) = documents.get(earlier) {
                repeated.push(outcome(document, vec![warning(message)]));
            } else {
                let (file, message) =
                    (all[earlier].0.display().to_string(), format!("{} {}: {message}", key.0.kind, key.2));
                self.warnings.push(Remark { file, line: None, severity: Severity::Warning, message });
            }
        }
        self.warnings.extend(self.reader.remarks(repeated));
        for (key, index) in &last {
            let (path, object) = all[*index];
            let file = path.strip_prefix(&self.directory).unwrap_or(path).display().to_string();
            self.described.insert((*key).clone(), Description { hash: object.hash.clone(), file });
        }
        for (index, document) in documents.into_iter().enumerate() {
            let Described { key, hash, .. } = all[index].1;
            // Without a name it describes no object, and gets an error of its own.
            if key.2.is_empty() || last[key] == index {
                let file = self.described[key].file.clone();
                self.manifests.push(Manifest {
                    document,
                    key: key.clone(),
                    hash: hash.clone(),
                    file,
                    rank: ranks[index],
                });
            }
        }
        self.manifests.sort_by_key(|manifest| (manifest.rank, manifest.document.origin));

        let mut by_file: HashMap<PathBuf, Vec<Described>> = HashMap::new();
        for (path, object) in parsed {
            by_file.entry(path).or_default().push(object);
        }
        for (path, objects) in by_file {
            if let Some(summary) = stamps.remove(&path).and_then(|stamp| Summary::new(&path, stamp, objects)) {
                self.summaries.insert(path, summary);
            }
        }
    }
}

fn described(object: &Value) -> Described {
    Described {
        key: (kind_of(object).group_kind(), namespace_of(object).to_owned(), Meta::of(object).name().to_owned()),
        hash: reload::hash(&json::encode(object)),
        essence: if is_secret(object) { object.clone() } else { essence(object) },
    }
}

fn is_secret(object: &Value) -> bool {
    object.str_at(&["kind"]) == Some("Secret")
}

pub(crate) fn warning(message: String) -> Finding {
    let (severity, rule) = (Severity::Warning, Rule::Warning);
    Finding { severity, rule, field: String::new(), message, related: None, offset: None }
}

/// Attaches findings to a document, so that the reader can find their lines.
pub(crate) fn outcome(Document { value, origin, .. }: &Document, findings: Vec<Finding>) -> Outcome {
    let (kind, name) = (kind_of(value).kind.to_string(), Meta::of(value).name().to_owned());
    let identity = Identity { kind, name, ..Identity::default() };
    Outcome { origin: *origin, identity, verdict: Verdict::Invalid, findings, stored: None }
}
