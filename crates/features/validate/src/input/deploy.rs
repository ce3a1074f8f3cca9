//! The reader as a server uses it, for the manifests that it applies to itself.

use std::{
    fmt,
    path::{Path, PathBuf},
};

use apimachinery::Value;

use super::{
    Input, InputError, Locator, MAX_BYTES, MAX_DOCUMENTS, Reader,
    file::SourceFile,
    parse,
    skip::SkipReason,
    split,
    walk::{self, Candidate, Kind},
};
use crate::{
    boundary::Boundary,
    outcome::{Origin, Outcome, Severity},
};

/// What editors and `mkfs` leave in a directory.
const LEFTOVERS: &str = r"/(\.[^/]+|lost\+found/)$";

/// A finding on one line, without the values of Secrets.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Remark {
    /// The file.
    pub file: String,
    /// The line, unless the finding is about the whole file.
    pub line: Option<usize>,
    /// How much it matters.
    pub severity: Severity,
    /// The object and the field, as far as they are known, and what is wrong.
    pub message: String,
}

impl Remark {
    /// Returns `FILE:LINE`, or the file alone.
    pub fn place(&self) -> String {
        self.line.map_or_else(|| self.file.clone(), |line| format!("{}:{line}", self.file))
    }
}

impl fmt::Display for Remark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.place(), self.message)
    }
}

/// The YAML and JSON files in and below a directory. It is the operator's own, so its links may lead anywhere, and git
/// is not asked about it.
pub struct Listing(Vec<Candidate>);

impl Listing {
    /// Lists a directory by its absolute path, without hidden files. A link that cannot be followed is listed, and is
    /// skipped when it is read.
    ///
    /// # Errors
    /// It does not exist.
    pub fn of(directory: &Path) -> Result<Listing, InputError> {
        let ignored = Reader::new(&[LEFTOVERS.to_owned()])?.ignored;
        let mut candidates = walk::candidates(&anywhere(), &[directory.to_owned()], &ignored)?;
        candidates.retain(|candidate| match candidate.kind {
            Kind::Skipped(reason) => reason == SkipReason::UnreadableLink,
            _ => true,
        });
        Ok(Listing(candidates))
    }

    /// Returns the files.
    pub fn paths(&self) -> impl Iterator<Item = &PathBuf> {
        self.0.iter().map(|candidate| &candidate.path)
    }

    /// Takes out the files for which `is_wanted` holds, in their order.
    pub fn take(&mut self, mut is_wanted: impl FnMut(&Path) -> bool) -> Listing {
        Listing(self.0.extract_if(.., |candidate| is_wanted(&candidate.path)).collect())
    }

    /// Reads the files.
    ///
    /// # Errors
    /// They are over a limit.
    pub fn read(self, reader: &mut Reader) -> Result<Input, InputError> {
        reader.read_candidates(self.0).map(|counted| reader.load(counted))
    }
}

fn anywhere() -> Boundary {
    Boundary::default().with(["/"])
}

impl Reader {
    /// Returns whether the limits leave room for further bytes and documents.
    pub fn has_room_for(&self, bytes: usize, documents: usize) -> bool {
        self.bytes + bytes <= MAX_BYTES && self.entries.len() + documents <= MAX_DOCUMENTS
    }

    /// Returns the name of a document's file.
    pub fn file_of(&self, origin: Origin) -> &str {
        self.name(origin)
    }

    /// Returns the files that were left out, each with the reason.
    pub fn skipped_files(&self) -> impl Iterator<Item = (&str, &'static str)> {
        self.skipped.iter().map(|(file, reason)| (file.as_str(), reason.text()))
    }

    /// Gives findings their lines.
    pub fn remarks(&self, mut outcomes: Vec<Outcome>) -> Vec<Remark> {
        outcomes.sort_by_key(|outcome| outcome.origin);
        let (mut locator, mut remarks) = (Locator::new(self, &outcomes), Vec::new());
        for outcome in &outcomes {
            let object = format!("{} {}", outcome.identity.kind, outcome.identity.name);
            for located in locator.locate(outcome) {
                let mut parts = vec![object.trim(), &located.field, &located.message];
                parts.retain(|part| !part.is_empty());
                remarks.push(Remark {
                    message: parts.join(": "),
                    file: located.file,
                    line: located.position.map(|position| position.line),
                    severity: located.finding.severity,
                });
            }
        }
        remarks
    }
}

/// Returns all values in a file's content, also those that are no manifests, and the warnings about its text.
///
/// # Errors
/// The first document that cannot be parsed, or not to its end.
pub fn values(path: &Path, content: &[u8]) -> Result<(Vec<Value>, Vec<Remark>), Remark> {
    let file = SourceFile::new(path.display().to_string(), content);
    let remark = |offset: Option<usize>, severity, message| {
        let line = offset.map(|offset| file.position(offset).line);
        Remark { file: file.name.clone(), line, severity, message }
    };
    let too_many = || remark(None, Severity::Error, format!("it has more than {MAX_DOCUMENTS} documents"));
    let (mut objects, mut values, mut warnings) = (Vec::new(), Vec::new(), Vec::new());
    for piece in split::pieces(&file, MAX_DOCUMENTS).ok_or_else(too_many)? {
        parse::objects(&file, &piece, &mut objects, usize::MAX);
    }
    for object in objects {
        for finding in object.findings.into_iter().filter(|finding| finding.offset.is_some()) {
            if object.value.is_none() || object.has_rest && finding.severity != Severity::Warning {
                return Err(remark(finding.offset, Severity::Error, finding.message));
            }
            warnings.push(remark(finding.offset, Severity::Warning, finding.message));
        }
        values.extend(object.value);
    }
    Ok((values, warnings))
}
