//! Reads manifests from files, directories and standard input, and later finds the places of their findings.
//!
//! Values come from the server's YAML reader, which keeps no positions. A document is parsed again for those, into an
//! outline, only if it has a finding.

mod counted;
pub mod deploy;
mod field;
mod file;
mod kubectl;
mod locate;
mod outline;
mod parallel;
mod parse;
mod rendered;
mod secret;
mod skip;
mod split;
#[cfg(test)]
pub(crate) mod tests;
mod veil;
mod walk;

use std::{
    collections::HashSet,
    fs::File,
    io::{self, Read},
    ops::Range,
    path::PathBuf,
    sync::Arc,
};

use apimachinery::Value;
use regex_automata::meta::Regex;

pub(crate) use self::{
    counted::Counted,
    file::Position,
    locate::{Located, Locator},
    rendered::Provenance,
    skip::SkipReason,
    walk::files,
};
use self::{
    file::SourceFile,
    parallel::Parsing,
    parse::Object,
    walk::{Candidate, Kind},
};
use crate::{
    boundary::{Boundary, LEADS_OUTSIDE},
    document::Document,
    outcome::{Identity, Membership, Origin, Outcome, Verdict},
};

/// The most text that one reader takes, with what aliases repeat.
const MAX_BYTES: usize = 128 << 20;

/// The most documents that one reader takes.
const MAX_DOCUMENTS: usize = 200_000;

/// Reads inputs, and keeps their text for the report.
#[derive(Default)]
pub struct Reader {
    ignored: Vec<Regex>,
    files: Vec<SourceFile>,
    /// By origin.
    entries: Vec<Entry>,
    skipped: Vec<(String, SkipReason)>,
    /// Every Secret, because a policy can quote one in the message for another object.
    secrets: Vec<Value>,
    bytes: usize,
    /// The estimated memory of all values, in bytes.
    memory: usize,
    has_read_stdin: bool,
    /// Directories, and what reports write in their place.
    aliases: Vec<(PathBuf, String)>,
    notes: Vec<String>,
    /// Where links may lead, besides the paths that are read and their repositories. The documents have yet to be loaded.
    pub(crate) allowed: Boundary,
    /// Whether manifests that git ignores are skipped in directories.
    pub(crate) skips_git_ignored: bool,
    /// The number of findings that exceptions have removed.
    pub(crate) excepted: usize,
    /// The clusters that were rendered.
    pub(crate) clusters: Vec<Membership>,
}

/// The documents of some paths, in their order.
#[derive(Debug, Default)]
pub struct Input {
    /// The objects to judge.
    pub documents: Vec<Document>,
    /// What could not be read as an object with a kind.
    pub refused: Vec<Outcome>,
}

/// A reason not to judge anything.
#[derive(Debug, thiserror::Error)]
pub enum InputError {
    /// A pattern of file names is not a regular expression.
    #[error("invalid file name pattern {0:?}: {1}")]
    Pattern(String, String),
    /// A named path does not exist.
    #[error("cannot read {0}: {1}")]
    Path(String, io::Error),
    /// Standard input was named for two purposes.
    #[error("standard input can be read only once")]
    StdinTwice,
    /// With this file, there is too much text.
    #[error("{0}: the input exceeds the limit of {limit} MiB; validate it in parts", limit = MAX_BYTES >> 20)]
    TooLarge(String),
    /// With this file, there are too many documents.
    #[error("{0}: the input exceeds the limit of {MAX_DOCUMENTS} documents; validate it in parts")]
    TooMany(String),
    /// There is nothing to judge. The text says where, and what was skipped.
    #[error("no manifests found in {0}")]
    Empty(String),
}

/// Where a document is written.
#[derive(Clone)]
struct Entry {
    file: usize,
    /// The YAML or JSON document in the file's text.
    range: Range<usize>,
    /// The path of the item in a `List`, such as `items[2]`, or nothing.
    item: String,
    is_parsed: bool,
    /// Whether its value is built again when it is loaded.
    is_shed: bool,
    names_namespace: bool,
    unit: Option<Arc<str>>,
    /// What it was rendered from, with the name of that file.
    provenance: Option<Arc<(String, Provenance)>>,
}

impl Reader {
    /// Creates a reader that skips the files whose paths match one of the regular expressions.
    ///
    /// # Errors
    /// A pattern is invalid.
    pub fn new(ignored: &[String]) -> Result<Reader, InputError> {
        let compile = |pattern: &String| {
            Regex::new(pattern).map_err(|error| {
                let cause = error.syntax_error().map_or_else(|| error.to_string(), ToString::to_string);
                let cause = cause.lines().last().unwrap_or_default().trim_start_matches("error: ");
                InputError::Pattern(pattern.clone(), cause.to_owned())
            })
        };
        Ok(Reader { ignored: ignored.iter().map(compile).collect::<Result<_, _>>()?, ..Reader::default() })
    }

    /// Reads files, directories and, for `-`, standard input. A file that is reached twice is read once. A link in a
    /// directory is refused if it leads out of these paths and their repositories.
    ///
    /// # Errors
    /// A path does not exist, or the input is over a limit.
    pub(crate) fn count(&mut self, paths: &[PathBuf]) -> Result<Counted, InputError> {
        self.read_candidates(walk::candidates(&self.allowed.around(paths), paths, &self.ignored)?)
    }

    /// Like [`count`](Self::count), without the patches of kustomizations.
    pub(crate) fn read_manifests(&mut self, paths: &[PathBuf]) -> Result<Counted, InputError> {
        let boundary = self.allowed.around(paths);
        let mut candidates = walk::candidates(&boundary, paths, &self.ignored)?;
        if self.skips_git_ignored {
            walk::skip_untracked(paths, &mut candidates);
        } else {
            walk::skip_untracked_links(&mut candidates);
        }
        walk::skip_patches(&boundary, &mut candidates);
        self.read_candidates(candidates)
    }

    /// Reads as kubeconform does, to which a missing path is one more invalid document.
    pub(crate) fn read_existing(&mut self, paths: &[PathBuf]) -> Result<Counted, InputError> {
        let (found, missing): (Vec<_>, Vec<_>) =
            paths.iter().cloned().partition(|path| path.as_os_str() == "-" || path.try_exists().unwrap_or(true));
        let boundary = self.allowed.around(paths);
        let mut candidates = walk::candidates(&boundary, &found, &self.ignored)?;
        walk::skip_patches(&boundary, &mut candidates);
        candidates.extend(missing.into_iter().map(|path| Candidate {
            kind: Kind::Unreadable(format!("lstat {}: no such file or directory", path.display())),
            path,
        }));
        self.read_candidates(candidates)
    }

    fn read_candidates(&mut self, candidates: Vec<Candidate>) -> Result<Counted, InputError> {
        self.check_sizes(&candidates)?;
        let mut input = Input::default();
        for candidate in candidates {
            let name = self.shown(candidate.name().as_ref());
            let read = match candidate.kind {
                Kind::Skipped(reason) => {
                    self.skipped.push((name, reason));
                    continue;
                }
                Kind::Outside => Err(format!("it {LEADS_OUTSIDE}")),
                Kind::Unreadable(ref cause) => Err(cause.clone()),
                Kind::Stdin if self.has_read_stdin => return Err(InputError::StdinTwice),
                Kind::Stdin => {
                    self.has_read_stdin = true;
                    self.take(io::stdin().lock()).map_err(|error| error.to_string())
                }
                Kind::Named | Kind::Found => {
                    File::open(&candidate.path).and_then(|file| self.take(file)).map_err(|error| error.to_string())
                }
            };
            match read {
                Ok(bytes) => self.add(&candidate, bytes, &mut input)?,
                Err(cause) => {
                    let object = Object::unparsed(0..0, None, format!("cannot read it: {cause}"));
                    self.keep(SourceFile::new(name, b""), vec![object], &mut input);
                }
            }
        }
        Ok(Counted(input))
    }

    /// Like [`read_manifests`](Self::read_manifests), for input that must not be empty: a program that failed upstream in a pipe prints
    /// nothing.
    ///
    /// # Errors
    /// Also if there is no document.
    pub(crate) fn read_some(&mut self, paths: &[PathBuf]) -> Result<Counted, InputError> {
        let before = self.skipped.len();
        let Counted(input) = self.read_manifests(paths)?;
        if !input.documents.is_empty() || !input.refused.is_empty() {
            return Ok(Counted(input));
        }
        let mut text = match paths {
            [path] if path.as_os_str() == "-" => "standard input".to_owned(),
            [path] => path.display().to_string(),
            _ => format!("{} paths", paths.len()),
        };
        let skipped = &self.skipped[before..];
        if !skipped.is_empty() {
            text += &format!(" (files skipped: {})", skipped.len());
        }
        if skipped.iter().any(|(_, reason)| *reason == SkipReason::HelmTemplate) {
            text += "; for a chart, use --render, or pipe the output of `helm template` to this command";
        }
        Err(InputError::Empty(text))
    }

    /// Keeps the values of a Secret from another source, such as a snapshot, out of reports.
    pub fn hide(&mut self, secret: &Value) {
        self.secrets.push(secret.clone());
    }

    /// Returns the name of a document's file, or `None` for standard input.
    pub(crate) fn path(&self, origin: Origin) -> Option<&str> {
        let file = &self.files[self.entries[origin.0].file];
        (!file.is_stdin).then_some(&*file.name)
    }

    /// Returns what reports call a document's file.
    pub(crate) fn name(&self, origin: Origin) -> &str {
        let entry = &self.entries[origin.0];
        entry.provenance.as_ref().map_or(&self.files[entry.file].name, |provenance| &provenance.0)
    }

    /// Returns the Helm template that a document comes from.
    pub(crate) fn template(&self, origin: Origin) -> Option<&str> {
        let entry = &self.entries[origin.0];
        self.files[entry.file].template(&entry.range)
    }

    pub(crate) fn skipped(&self) -> &[(String, SkipReason)] {
        &self.skipped
    }

    /// Forgets the skipped files after the first `count`.
    pub(crate) fn forget_skipped(&mut self, count: usize) {
        self.skipped.truncate(count);
    }

    /// Adds a remark about the whole run to the report.
    pub fn note(&mut self, text: String) {
        self.notes.push(text);
    }

    /// Returns those remarks.
    pub fn notes(&self) -> &[String] {
        &self.notes
    }

    /// Returns the number of files that have been read, or `None` if that was only standard input.
    pub(crate) fn files_read(&self) -> Option<usize> {
        (!self.has_read_stdin || self.files.len() > 1).then_some(self.files.len())
    }

    pub(crate) fn names_namespace(&self, origin: Origin) -> bool {
        self.entries[origin.0].names_namespace
    }

    /// Returns whether a document may have `${`. The text of a list is not searched again for each item.
    pub(crate) fn has_variables(&self, origin: Origin) -> bool {
        !self.entries[origin.0].item.is_empty() || self.text(origin).contains("${")
    }

    /// Reads at most one byte more than the limit leaves room for.
    fn take(&self, from: impl Read) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        from.take((MAX_BYTES - self.bytes) as u64 + 1).read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    fn add(&mut self, candidate: &Candidate, bytes: Vec<u8>, input: &mut Input) -> Result<(), InputError> {
        let total = self.bytes + bytes.len();
        if total > MAX_BYTES {
            return Err(InputError::TooLarge(candidate.name()));
        }
        let mut file = SourceFile::new(self.shown(candidate.name().as_ref()), &bytes);
        drop(bytes);
        file.is_stdin = candidate.kind == Kind::Stdin;
        let is_found = candidate.kind == Kind::Found;
        if is_found && skip::is_helm_template(&candidate.path, &file.text) {
            self.skipped.push((file.name, SkipReason::HelmTemplate));
            return Ok(());
        }
        let room = MAX_DOCUMENTS.saturating_sub(self.entries.len());
        let pieces = split::pieces(&file, room).ok_or_else(|| InputError::TooMany(candidate.name()))?;
        file.templates = pieces.iter().filter_map(|piece| Some((piece.range.start, piece.template.clone()?))).collect();
        let parsing = Parsing {
            file: &file,
            path: &candidate.path,
            room: room.into(),
            bytes: total.into(),
            memory: self.memory.into(),
            has_manifest: (!is_found).into(),
        };
        let objects = parsing.objects(&pieces)?;
        if parsing.has_manifest.into_inner() {
            (self.bytes, self.memory) = (parsing.bytes.into_inner(), parsing.memory.into_inner());
            self.keep(file, objects, input);
        } else {
            self.skipped.push((file.name, SkipReason::NotManifest));
        }
        Ok(())
    }

    fn keep(&mut self, file: SourceFile, objects: Vec<Object>, input: &mut Input) {
        for Object { range, item, value, findings, is_refused, is_shed, .. } in objects {
            let origin = Origin(self.entries.len());
            let names_namespace =
                value.as_ref().is_some_and(|value| value.str_at(&["metadata", "namespace"]).is_some());
            self.entries.push(Entry {
                file: self.files.len(),
                range,
                item,
                is_parsed: value.is_some(),
                is_shed,
                names_namespace,
                unit: None,
                provenance: None,
            });
            let value = value.unwrap_or_default();
            if value.str_at(&["kind"]) == Some("Secret") {
                self.hide(&value);
            }
            if is_refused {
                let identity = identity(&value);
                input.refused.push(Outcome { origin, identity, verdict: Verdict::Invalid, findings, stored: None });
            } else {
                input.documents.push(Document { value, origin, findings });
            }
        }
        self.files.push(file);
    }

    /// Returns the number of files that documents come from.
    pub(crate) fn count_files(&self, origins: impl Iterator<Item = Origin>) -> usize {
        origins.map(|origin| self.name(origin)).collect::<HashSet<_>>().len()
    }
}

fn identity(value: &Value) -> Identity {
    let text = |path: &[&str]| value.str_at(path).unwrap_or_default().to_owned();
    Identity {
        api_version: text(&["apiVersion"]),
        kind: text(&["kind"]),
        namespace: text(&["metadata", "namespace"]),
        name: text(&["metadata", "name"]),
    }
}

#[cfg(test)]
impl Reader {
    /// Reads the content of a named file.
    pub(crate) fn read_bytes(&mut self, name: &str, bytes: &[u8]) -> Result<Input, InputError> {
        let mut input = Input::default();
        self.add(&Candidate { path: name.into(), kind: Kind::Named }, bytes.to_vec(), &mut input)?;
        Ok(self.load(Counted(input)))
    }
}
