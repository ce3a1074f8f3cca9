//! Writes what was found, for people and for programs.
//!
//! File names, fields, messages and source lines are the users' text. Every format escapes the characters that a
//! terminal, a parser or a CI runner would act on.

mod coverage;
mod github;
mod json;
mod junit;
mod kubeconform;
mod progress;
mod sarif;
#[cfg(test)]
mod tests;
mod text;

use std::{
    env,
    io::{self, BufWriter, IsTerminal, Write},
    path::Path,
    str::FromStr,
};

use apimachinery::codec::yaml;

pub(crate) use self::progress::Progress;
pub use self::{coverage::count_unchecked, kubeconform::KubeconformReport};
use crate::{
    input::{Located, Locator, Position, Reader, SkipReason},
    outcome::{Identity, Outcome, Severity, Totals, Verdict},
};

/// The form of a report.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Format {
    /// As a compiler shows errors.
    #[default]
    Text,
    /// One JSON object.
    Json,
    /// JUnit XML, with a test case for each document.
    Junit,
    /// SARIF 2.1.0, for code scanning.
    Sarif,
    /// The workflow commands that make annotations in GitHub Actions.
    Github,
}

impl Format {
    /// The names that [`FromStr`] takes, besides kubeconform's `pretty` for text.
    pub(crate) const NAMES: [&'static str; 5] = ["text", "json", "junit", "sarif", "github"];
}

impl FromStr for Format {
    type Err = String;

    fn from_str(name: &str) -> Result<Format, String> {
        match name {
            "text" | "pretty" => Ok(Format::Text),
            "json" => Ok(Format::Json),
            "junit" => Ok(Format::Junit),
            "sarif" => Ok(Format::Sarif),
            "github" => Ok(Format::Github),
            _ => Err(format!("unknown format {name:?}: use one of {}", Format::NAMES.join(", "))),
        }
    }
}

/// The outcomes of a run, and how to show them.
pub struct Report<'a> {
    /// The reader that gave out the outcomes' origins.
    pub reader: &'a Reader,
    /// In any order.
    pub outcomes: &'a [Outcome],
    /// The form.
    pub format: Format,
    /// Whether text also lists the valid documents and the skipped files.
    pub verbose: bool,
    /// Whether text has colors.
    pub colored: bool,
}

impl<'a> Report<'a> {
    /// Writes the report.
    ///
    /// # Errors
    /// Writing failed, other than because the reader of a pipe has gone.
    pub fn write(&self, out: &mut dyn Write) -> io::Result<()> {
        buffered(out, |out| match self.format {
            Format::Text => text::write(self, out),
            Format::Json => json::write(self, out),
            Format::Junit => junit::write(self, out),
            Format::Sarif => sarif::write(self, out),
            Format::Github => github::write(self, out),
        })
    }

    /// Returns the documents in the order of the input, each with its findings.
    fn documents(&self) -> impl Iterator<Item = (&'a Outcome, Vec<Located<'a>>)> + use<'a> {
        let mut locator = Locator::new(self.reader, self.outcomes);
        sorted(self.outcomes).into_iter().map(move |outcome| (outcome, locator.locate(outcome)))
    }

    /// Returns the skipped files that are worth a line. A template is, because it is a manifest that was not checked.
    fn listed_files(&self) -> impl Iterator<Item = &(String, SkipReason)> {
        self.reader
            .skipped()
            .iter()
            .filter(|(_, reason)| self.verbose || matches!(reason, SkipReason::HelmTemplate | SkipReason::Unused))
    }

    fn count(&self, severity: Severity) -> usize {
        self.outcomes.iter().flat_map(|outcome| &outcome.findings).filter(|found| found.severity == severity).count()
    }

    fn summary(&self) -> String {
        let Totals { valid, invalid, not_fully_checked, skipped } = Totals::of(self.outcomes);
        let files = self.reader.count_files(self.outcomes.iter().map(|outcome| outcome.origin));
        let (documents, files) = (counted(self.outcomes.len(), "document"), counted(files, "file"));
        let mut line = format!("{documents} in {files}: {valid} valid, {invalid} invalid");
        for (count, words) in [(not_fully_checked, "not fully checked"), (skipped, "skipped")] {
            line.extend((count > 0).then(|| format!(", {count} {words}")));
        }
        for (count, noun) in [(self.count(Severity::Error), "error"), (self.count(Severity::Warning), "warning")] {
            line.extend((count > 0).then(|| format!("; {}", counted(count, noun))));
        }
        if self.reader.excepted > 0 {
            line += &format!("; {} removed by exceptions", counted(self.reader.excepted, "finding"));
        }
        let files = self.reader.skipped().len();
        line.extend((files > 0).then(|| format!("; {} skipped", counted(files, "file"))));
        line
    }

    /// Returns what a finding's place and message leave out: the object, its template, and the related document.
    fn notes(&self, outcome: &Outcome, located: &Located<'_>) -> Vec<String> {
        let object = Some(object_name(&outcome.identity)).filter(|name| !name.is_empty());
        let notes = [
            object.map(|name| format!("in {name}")),
            self.reader.unit(outcome.origin).map(|unit| format!("in the unit {unit}")),
            self.reader
                .template(outcome.origin)
                .filter(|template| !self.reader.is_rendered(outcome.origin) || !located.file.ends_with(template))
                .map(|template| format!("from the template {template}")),
            located.related.map(|(origin, position)| {
                let template = self.reader.template(origin).map(|template| format!(" ({template})"));
                format!("see also {}{}", place(self.reader.name(origin), Some(position)), template.unwrap_or_default())
            }),
        ];
        notes.into_iter().flatten().collect()
    }

    /// Returns a finding's field, message and notes as one text.
    fn sentence(&self, outcome: &Outcome, located: &Located<'_>) -> String {
        let notes = self.notes(outcome, located);
        if notes.is_empty() { headline(located) } else { format!("{} ({})", headline(located), notes.join(", ")) }
    }
}

/// Returns whether to write colors to a stream.
pub fn is_colored(stream: &impl IsTerminal) -> bool {
    is_capable_terminal(stream) && env::var_os("NO_COLOR").is_none_or(|value| value.is_empty())
}

fn is_capable_terminal(stream: &impl IsTerminal) -> bool {
    stream.is_terminal() && env::var_os("TERM").is_none_or(|term| term != "dumb")
}

/// Writes the stored objects as a YAML stream, in the order of the input. Secrets are written whole.
///
/// # Errors
/// Writing failed, other than because the reader of a pipe has gone.
pub fn print_stored(outcomes: &[Outcome], out: &mut dyn Write) -> io::Result<()> {
    buffered(out, |out| {
        for stored in sorted(outcomes).into_iter().filter_map(|outcome| outcome.stored.as_ref()) {
            let object = apimachinery::json::decode(stored).map_err(io::Error::other)?;
            out.write_all(b"---\n")?;
            out.write_all(&yaml::encode(&object))?;
        }
        Ok(())
    })
}

fn buffered(out: &mut dyn Write, write: impl FnOnce(&mut dyn Write) -> io::Result<()>) -> io::Result<()> {
    let mut out = BufWriter::new(out);
    match write(&mut out).and_then(|()| out.flush()) {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        written => written,
    }
}

fn sorted(outcomes: &[Outcome]) -> Vec<&Outcome> {
    let mut sorted: Vec<&Outcome> = outcomes.iter().collect();
    sorted.sort_by_key(|outcome| outcome.origin);
    sorted
}

/// Returns `file:line:column`.
fn place(file: &str, position: Option<Position>) -> String {
    position.map_or_else(|| file.to_owned(), |at| format!("{file}:{}:{}", at.line, at.column))
}

pub(crate) fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// Returns `Deployment shop/web`, or as much of it as is known.
fn object_name(Identity { kind, namespace, name, .. }: &Identity) -> String {
    let slash = if namespace.is_empty() { "" } else { "/" };
    format!("{kind:.253} {namespace:.253}{slash}{name:.253}").trim().to_owned()
}

/// Returns a finding's field and message.
fn headline(Located { field, message, .. }: &Located<'_>) -> String {
    let is_named = message.strip_prefix("unknown field \"").is_some_and(|rest| rest.starts_with(field.as_str()));
    if field.is_empty() || is_named { message.clone() } else { format!("{field}: {message}") }
}

fn severity_name(severity: Severity) -> &'static str {
    match severity {
        Severity::Error => "error",
        Severity::Unchecked => "unchecked",
        Severity::Warning => "warning",
    }
}

fn verdict_name(verdict: Verdict) -> &'static str {
    match verdict {
        Verdict::Valid => "valid",
        Verdict::Invalid => "invalid",
        Verdict::NotFullyChecked => "not-fully-checked",
        Verdict::Skipped => "skipped",
    }
}

/// Returns a text as one line that shows every character. CI runners find their older commands anywhere in a line.
fn visible(text: &str) -> String {
    generic_server::logging::escaped(text).replace("##[", "##\\[").replace("##vso[", "##vso\\[")
}

/// Returns a path as code hosts want it: relative to the working directory, if it is inside.
fn relative(path: &str) -> &str {
    let inside = env::current_dir().ok().and_then(|directory| Path::new(path).strip_prefix(directory).ok()?.to_str());
    inside.unwrap_or(path).trim_start_matches("./")
}
