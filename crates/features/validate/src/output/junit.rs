//! The report as JUnit XML: a suite for each file, and a test case for each document.

use std::io::{self, Write};

use annotate_snippets::Renderer;
use apimachinery::go_text::escape_html;

use super::{Report, headline, object_name, place, text, verdict_name, visible};
use crate::{
    input::Located,
    outcome::{Outcome, Totals, Verdict},
};

pub(super) fn write(report: &Report<'_>, out: &mut dyn Write) -> io::Result<()> {
    let files: Vec<_> = report.listed_files().collect();
    let totals = Totals::of(report.outcomes);
    writeln!(out, r#"<?xml version="1.0" encoding="UTF-8"?>"#)?;
    let all = format!(r#"tests="{}" failures="{}" errors="0""#, report.outcomes.len() + files.len(), totals.invalid);
    writeln!(out, r#"<testsuites name="kube-apiserver validate" {all}>"#)?;
    let documents: Vec<_> = report.documents().collect();
    for suite in documents.chunk_by(|a, b| report.reader.name(a.0.origin) == report.reader.name(b.0.origin)) {
        let count = |verdict| suite.iter().filter(|(outcome, _)| outcome.verdict == verdict).count();
        let skipped = count(Verdict::Skipped) + count(Verdict::NotFullyChecked);
        let file = escaped(report.reader.name(suite[0].0.origin));
        writeln!(out, r#"  <testsuite name="{file}" {}>"#, counts(suite.len(), count(Verdict::Invalid), skipped))?;
        for (outcome, findings) in suite {
            write_case(report, outcome, findings, out)?;
        }
        writeln!(out, "  </testsuite>")?;
    }
    for (file, reason) in files {
        let (file, reason) = (escaped(file), escaped(reason.text()));
        writeln!(out, r#"  <testsuite name="{file}" {}>"#, counts(1, 0, 1))?;
        writeln!(out, r#"    <testcase name="{file}" classname="{file}"><skipped message="{reason}"/></testcase>"#)?;
        writeln!(out, "  </testsuite>")?;
    }
    for note in report.reader.notes() {
        let (counts, note) = (counts(0, 0, 0), escaped(note));
        writeln!(out, r#"  <testsuite name="note" {counts}><system-out>{note}</system-out></testsuite>"#)?;
    }
    writeln!(out, "</testsuites>")
}

fn counts(tests: usize, failures: usize, skipped: usize) -> String {
    format!(r#"tests="{tests}" failures="{failures}" errors="0" skipped="{skipped}""#)
}

fn write_case(report: &Report<'_>, outcome: &Outcome, findings: &[Located<'_>], out: &mut dyn Write) -> io::Result<()> {
    let file = escaped(report.reader.name(outcome.origin));
    let mut name = escaped(&object_name(&outcome.identity));
    if name.is_empty() {
        name =
            escaped(&place(report.reader.name(outcome.origin), findings.first().and_then(|located| located.position)));
    }
    write!(out, r#"    <testcase name="{name}" classname="{file}""#)?;
    if findings.is_empty() && outcome.verdict == Verdict::Valid {
        return writeln!(out, "/>");
    }
    let worst = findings.iter().min_by_key(|located| located.finding.severity);
    let message = worst.map_or_else(|| verdict_name(outcome.verdict).to_owned(), |worst| escaped(&headline(worst)));
    let rule = worst.map_or("", |located| located.finding.rule.name());
    let (element, attributes) = match outcome.verdict {
        Verdict::Valid => ("system-out", String::new()),
        Verdict::Invalid => ("failure", format!(r#" message="{message}" type="{rule}""#)),
        Verdict::NotFullyChecked | Verdict::Skipped => ("skipped", format!(r#" message="{message}""#)),
    };
    write!(out, ">\n      <{element}{attributes}>")?;
    for located in findings {
        for line in text::render(report, &Renderer::plain(), outcome, located).lines() {
            writeln!(out, "{}", escaped(line))?;
        }
    }
    writeln!(out, "</{element}>\n    </testcase>")
}

/// Escapes a line for an attribute or for character data. XML has no way to write most control characters.
pub(super) fn escaped(text: &str) -> String {
    escape_html(&visible(text)).replace('"', "&quot;").replace('\u{fffe}', "\\ufffe").replace('\u{ffff}', "\\uffff")
}
