//! The report as the workflow commands from which GitHub Actions makes annotations.

use std::{
    collections::HashSet,
    io::{self, Write},
};

use super::{Report, headline, place, relative, text, visible};
use crate::outcome::{Severity, Verdict};

pub(super) fn write(report: &Report<'_>, out: &mut dyn Write) -> io::Result<()> {
    let mut shown = HashSet::new();
    for (outcome, findings) in report.documents() {
        for located in &findings {
            let command = match located.finding.severity {
                Severity::Error => "error",
                Severity::Warning => "warning",
                Severity::Unchecked => "notice",
            };
            // Units share their files, and a line needs each annotation once.
            if !report.verbose
                && report.reader.unit(outcome.origin).is_some()
                && !shown.insert((command, located.file.clone(), located.position, headline(located)))
            {
                continue;
            }
            let mut properties = String::new();
            if let Some(template) = report.reader.piped_template(outcome.origin) {
                properties = format!("file={},", property(&template));
            } else if report.reader.path(outcome.origin).is_some() {
                properties = format!("file={},", property(relative(&located.file)));
                properties.extend(located.position.map(|at| format!("line={},col={},", at.line, at.column)));
            }
            // The log shows only the message, so that has the place too.
            let place = place(&located.file, located.position);
            let message = data(&format!("{place}: {}", report.sentence(outcome, located)));
            writeln!(out, "::{command} {properties}title={}::{message}", located.finding.rule.name())?;
        }
        if report.verbose || findings.is_empty() && outcome.verdict != Verdict::Valid {
            writeln!(out, "{}", text::verdict_line(report, outcome))?;
        }
    }
    text::write_end(report, out)
}

fn data(text: &str) -> String {
    text.split('\n').map(|line| visible(line).replace('%', "%25")).collect::<Vec<_>>().join("%0A")
}

fn property(text: &str) -> String {
    data(text).replace(':', "%3A").replace(',', "%2C")
}
