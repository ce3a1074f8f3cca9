//! What a directory holds at one moment.

use std::{
    collections::{HashMap, HashSet},
    path::Path,
};

use apimachinery::{
    codec::json,
    meta::{GroupKind, Meta, kind_of},
};
use reload::Stamp;
use validate::{
    Document, Finding, Identity, Outcome, Rule, Severity, Verdict,
    engine::sequence::{Rank, ranks},
    input::{
        Input, Reader,
        deploy::{Listing, Remark},
    },
};

use crate::{client::namespace_of, kustomizations};

/// An object's kind, namespace and name.
pub(crate) type Key = (GroupKind, String, String);

pub(crate) struct Manifest {
    pub(crate) document: Document,
    pub(crate) key: Key,
    pub(crate) hash: String,
    pub(crate) rank: Rank,
}

pub(crate) struct Contents {
    /// The files' state before they were read.
    pub(crate) stamp: Stamp,
    pub(crate) reader: Reader,
    /// The objects of the files without errors, in order.
    pub(crate) manifests: Vec<Manifest>,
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
    /// Reads a directory. Blocks.
    pub(crate) fn read(directory: &Path) -> Contents {
        let (stamp, mut reader, mut remarks) = (stamp(directory), Reader::default(), Vec::new());
        let kustomizations = kustomizations::errors(directory);
        if !kustomizations.is_empty() {
            let (manifests, errors, warnings) = Default::default();
            return Contents { stamp, reader, manifests, errors, warnings, kustomizations };
        }
        let of_file = |file, severity, message| Remark { file, line: None, severity, message };
        let input = Listing::of(directory).and_then(|listing| listing.read(&mut reader));
        let Input { mut documents, refused: mut outcomes } = input.unwrap_or_else(|error| {
            remarks.push(of_file(directory.display().to_string(), Severity::Error, error.to_string()));
            Input::default()
        });
        for (file, reason) in reader.skipped_files() {
            remarks.push(of_file(file.to_owned(), Severity::Warning, format!("skipped: {reason}")));
        }
        outcomes.extend(documents.iter().map(|document| outcome(document, document.findings.clone())));
        remarks.extend(reader.remarks(outcomes));
        let (mut warnings, errors): (Vec<_>, Vec<_>) =
            remarks.into_iter().partition(|remark| remark.severity == Severity::Warning);

        // The rest of such a file may be as unfinished as the part that shows it.
        let broken: HashSet<&str> = errors.iter().map(|error| error.file.as_str()).collect();
        documents.retain(|document| !broken.contains(reader.file_of(document.origin)));
        let (manifests, repeated) = in_order(documents, &reader);
        warnings.extend(reader.remarks(repeated));
        Contents { stamp, reader, manifests, errors, warnings, kustomizations }
    }
}

/// Sorts the documents, and keeps the last one for each object, since two would undo each other at every start. Also
/// returns the warnings about that.
fn in_order(documents: Vec<Document>, reader: &Reader) -> (Vec<Manifest>, Vec<Outcome>) {
    let ranks = ranks(&documents.iter().map(|document| &document.value).collect::<Vec<_>>());
    let (mut by_key, mut manifests, mut repeated) = (HashMap::new(), Vec::new(), Vec::new());
    for (document, rank) in documents.into_iter().zip(ranks) {
        let (object, file) = (&document.value, reader.file_of(document.origin));
        let key = (kind_of(object).group_kind(), namespace_of(object).to_owned(), Meta::of(object).name().to_owned());
        let hash = reload::hash(&json::encode(object));
        if key.2.is_empty() {
            // It describes no object, and gets an error of its own.
            manifests.push(Manifest { document, key, hash, rank });
        } else if let Some(earlier) = by_key.insert(key.clone(), Manifest { document, key, hash: hash.clone(), rank })
            && earlier.hash != hash
        {
            let message = format!("skipped: a later document in {file} describes the same object");
            repeated.push(outcome(&earlier.document, vec![warning(message)]));
        }
    }
    manifests.extend(by_key.into_values());
    manifests.sort_by_key(|manifest| (manifest.rank, manifest.document.origin));
    (manifests, repeated)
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
