//! The report as one JSON object.

use std::io::{self, Write};

use serde::Serialize;

use super::{Report, coverage, severity_name, verdict_name};
use crate::{
    input::Located,
    outcome::{Outcome, Severity, Totals},
};

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Whole<'a> {
    findings: Vec<Finding<'a>>,
    documents: Vec<Document<'a>>,
    skipped_files: Vec<SkippedFile<'a>>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    notes: &'a [String],
    #[serde(skip_serializing_if = "Vec::is_empty")]
    clusters: Vec<coverage::Row>,
    summary: Summary,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Object<'a> {
    file: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    unit: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    template: Option<&'a str>,
    api_version: &'a str,
    kind: &'a str,
    namespace: &'a str,
    name: &'a str,
}

#[derive(Serialize)]
struct Finding<'a> {
    severity: &'static str,
    rule: &'static str,
    #[serde(flatten)]
    object: Object<'a>,
    line: Option<usize>,
    column: Option<usize>,
    field: String,
    message: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    source: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    related: Option<Related<'a>>,
}

#[derive(Serialize)]
struct Related<'a> {
    file: &'a str,
    line: usize,
    column: usize,
}

#[derive(Serialize)]
struct Document<'a> {
    #[serde(flatten)]
    object: Object<'a>,
    verdict: &'static str,
}

#[derive(Serialize)]
struct SkippedFile<'a> {
    file: &'a str,
    reason: &'static str,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Summary {
    valid: usize,
    invalid: usize,
    not_fully_checked: usize,
    skipped: usize,
    skipped_files: usize,
    errors: usize,
    warnings: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    excepted: Option<std::num::NonZeroUsize>,
}

pub(super) fn write(report: &Report<'_>, out: &mut dyn Write) -> io::Result<()> {
    let (mut findings, mut documents) = (Vec::new(), Vec::new());
    for (outcome, located) in report.documents() {
        findings.extend(located.into_iter().map(|located| finding(report, outcome, located)));
        documents.push(Document { object: object(report, outcome), verdict: verdict_name(outcome.verdict) });
    }
    let files = report.reader.skipped();
    let Totals { valid, invalid, not_fully_checked, skipped } = Totals::of(report.outcomes);
    let (errors, warnings) = (report.count(Severity::Error), report.count(Severity::Warning));
    let excepted = report.reader.excepted.try_into().ok();
    let summary =
        Summary { valid, invalid, not_fully_checked, skipped, skipped_files: files.len(), errors, warnings, excepted };
    let skipped_files = files.iter().map(|(file, reason)| SkippedFile { file, reason: reason.text() }).collect();
    let (notes, clusters) = (report.reader.notes(), coverage::rows(report));
    write_pretty(&Whole { findings, documents, skipped_files, notes, clusters, summary }, out)
}

fn object<'a>(report: &Report<'a>, outcome: &'a Outcome) -> Object<'a> {
    // Every finding repeats these, and an invalid one can be as long as its document.
    let short = |text: &'a str| &text[..text.floor_char_boundary(512)];
    let identity = &outcome.identity;
    Object {
        file: report.reader.name(outcome.origin).to_owned(),
        unit: report.reader.unit(outcome.origin).map(|unit| &**unit),
        template: report.reader.template(outcome.origin),
        api_version: short(&identity.api_version),
        kind: short(&identity.kind),
        namespace: short(&identity.namespace),
        name: short(&identity.name),
    }
}

fn finding<'a>(report: &Report<'a>, outcome: &'a Outcome, located: Located<'a>) -> Finding<'a> {
    let Located { finding, file, field, message, position, excerpt, related } = located;
    Finding {
        severity: severity_name(finding.severity),
        rule: finding.rule.name(),
        object: Object { file, ..object(report, outcome) },
        line: position.map(|at| at.line),
        column: position.map(|at| at.column),
        field,
        message,
        source: excerpt.map(|excerpt| excerpt.before + &excerpt.marked + &excerpt.after),
        related: related.map(|(origin, at)| Related {
            file: report.reader.name(origin),
            line: at.line,
            column: at.column,
        }),
    }
}

/// Writes indented JSON that is also safe in a terminal and in a CI log.
pub(super) fn write_pretty(value: &impl Serialize, out: &mut dyn Write) -> io::Result<()> {
    serde_json::to_writer_pretty(Escaping(&mut *out), value)?;
    writeln!(out)
}

/// Gives JSON's escapes to what JSON allows in a string, but a terminal or a CI runner acts on.
struct Escaping<'a>(&'a mut dyn Write);

impl Write for Escaping<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if bytes.is_ascii() && !bytes.contains(&0x7f) && !bytes.contains(&b'#') {
            return self.0.write_all(bytes).map(|()| bytes.len());
        }
        // The serializer writes whole characters, and those below U+0020 have their escapes already.
        let text = generic_server::logging::escaped(&String::from_utf8_lossy(bytes).replace('\x7f', "\\u007f"));
        self.0.write_all(text.replace("##", "#\\u0023").as_bytes()).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}
