//! The report in SARIF 2.1.0.

use std::{
    collections::BTreeSet,
    io::{self, Write},
};

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Serialize;
use serde_json::{Value, json};

use super::{Report, json::write_pretty, relative, text, visible};
use crate::{
    input::{Located, Position},
    outcome::{Outcome, Severity, Verdict},
};

const SCHEMA: &str = "https://docs.oasis-open.org/sarif/sarif/v2.1.0/errata01/os/schemas/sarif-schema-2.1.0.json";

const ESCAPED_IN_PATH: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'-').remove(b'.').remove(b'_').remove(b'~');

#[derive(Serialize)]
struct Log<'a> {
    #[serde(rename = "$schema")]
    schema: &'static str,
    version: &'static str,
    runs: [Run<'a>; 1],
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Run<'a> {
    tool: Value,
    column_kind: &'static str,
    invocations: Value,
    results: Results<'a>,
}

/// Made as they are written, because a result takes far more memory than its finding.
struct Results<'a>(&'a Report<'a>);

impl Serialize for Results<'_> {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let report = self.0;
        serializer.collect_seq(
            report.documents().flat_map(|(outcome, findings)| {
                findings.into_iter().map(move |located| result(report, outcome, &located))
            }),
        )
    }
}

pub(super) fn write(report: &Report<'_>, out: &mut dyn Write) -> io::Result<()> {
    let findings = report.outcomes.iter().flat_map(|outcome| &outcome.findings);
    let rules: BTreeSet<&str> = findings.map(|finding| finding.rule.name()).collect();
    let rules: Vec<Value> = rules.into_iter().map(|id| json!({"id": id})).collect();
    let skipped = report.outcomes.iter().filter(|found| found.findings.is_empty() && found.verdict != Verdict::Valid);
    let notes = (skipped.map(|outcome| text::verdict_line(report, outcome)))
        .chain(report.listed_files().map(|(file, reason)| format!("skipped: {file}: {}", reason.text())))
        .chain(report.reader.notes().iter().cloned())
        .chain([report.summary()]);
    let notes: Vec<Value> = notes.map(|note| json!({"level": "note", "message": message(&note)})).collect();
    let run = Run {
        tool: json!({"driver": {"name": "kube-apiserver validate", "version": env!("CARGO_PKG_VERSION"), "rules": rules}}),
        column_kind: "unicodeCodePoints",
        invocations: json!([{"executionSuccessful": true, "toolExecutionNotifications": notes}]),
        results: Results(report),
    };
    write_pretty(&Log { schema: SCHEMA, version: "2.1.0", runs: [run] }, out)
}

fn result(report: &Report<'_>, outcome: &Outcome, located: &Located<'_>) -> Value {
    let template = report.reader.piped_template(outcome.origin).map(|template| location(&template, None));
    let mut result = json!({
        "ruleId": located.finding.rule.name(),
        "level": match located.finding.severity {
            Severity::Error => "error",
            Severity::Warning => "warning",
            Severity::Unchecked => "note",
        },
        "message": message(&report.sentence(outcome, located)),
        "locations": [template.unwrap_or_else(|| location(&located.file, located.position))],
    });
    if let Some((origin, position)) = located.related {
        result["relatedLocations"] = json!([location(report.reader.name(origin), Some(position))]);
    }
    result
}

/// In a message, `[text](target)` would be a link, and `{0}` a placeholder.
fn message(text: &str) -> Value {
    json!({"text": visible(text).replace("](", "\\](").replace('{', "{{").replace('}', "}}")})
}

fn location(file: &str, position: Option<Position>) -> Value {
    let path = relative(file);
    let scheme = if path.starts_with('/') { "file://" } else { "" };
    let uri = format!("{scheme}{}", utf8_percent_encode(path, ESCAPED_IN_PATH));
    let mut physical = json!({"artifactLocation": {"uri": uri}});
    if let Some(Position { line, column }) = position {
        physical["region"] = json!({"startLine": line, "startColumn": column});
    }
    json!({"physicalLocation": physical})
}
