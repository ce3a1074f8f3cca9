//! The reports of kubeconform, for the scripts that read them.

use std::{
    io::{self, Write},
    time::Duration,
};

use serde::Serialize;

use super::{buffered, headline, json::write_pretty, junit::escaped, sorted, visible};
use crate::{
    input::{Located, Locator, Reader},
    outcome::{Finding, Identity, Outcome, Rule, Severity, Verdict},
};

/// A report in one of kubeconform's formats.
pub struct KubeconformReport<'a> {
    /// The reader that gave out the outcomes' origins.
    pub reader: &'a Reader,
    /// In any order.
    pub outcomes: &'a [Outcome],
    /// One of [`Self::FORMATS`].
    pub format: &'a str,
    /// Whether valid and skipped documents are listed.
    pub verbose: bool,
    /// Whether it ends with the totals.
    pub has_summary: bool,
    /// How long the run took.
    pub elapsed: Duration,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
enum Status {
    #[serde(rename = "statusValid")]
    Valid,
    #[serde(rename = "statusInvalid")]
    Invalid,
    /// It could not be compared with a schema.
    #[serde(rename = "statusError")]
    Error,
    #[serde(rename = "statusSkipped")]
    Skipped,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Resource<'a> {
    filename: &'a str,
    kind: &'a str,
    name: String,
    version: &'a str,
    status: Status,
    msg: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    validation_errors: Vec<Cause>,
    #[serde(skip)]
    namespace: &'a str,
}

#[derive(Serialize)]
struct Cause {
    path: String,
    msg: String,
}

#[derive(Serialize)]
struct Summary {
    valid: usize,
    invalid: usize,
    errors: usize,
    skipped: usize,
}

#[derive(Serialize)]
struct Whole<'a> {
    resources: Vec<&'a Resource<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    summary: Option<Summary>,
}

impl Summary {
    fn of(resources: &[Resource<'_>]) -> Summary {
        let count = |status| resources.iter().filter(|resource| resource.status == status).count();
        Summary {
            valid: count(Status::Valid),
            invalid: count(Status::Invalid),
            errors: count(Status::Error),
            skipped: count(Status::Skipped),
        }
    }
}

impl<'a> KubeconformReport<'a> {
    /// The names of the formats.
    pub const FORMATS: [&'static str; 5] = ["json", "junit", "pretty", "tap", "text"];

    /// Writes the report.
    ///
    /// # Errors
    /// Writing failed, other than because the reader of a pipe has gone.
    pub fn write(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut locator = Locator::new(self.reader, self.outcomes);
        let all: Vec<_> =
            sorted(self.outcomes).into_iter().map(|outcome| self.resource(outcome, locator.locate(outcome))).collect();
        let listed =
            all.iter().filter(|resource| self.verbose || matches!(resource.status, Status::Invalid | Status::Error));
        let whole = Whole { resources: listed.collect(), summary: self.has_summary.then(|| Summary::of(&all)) };
        buffered(out, |out| match self.format {
            "json" => write_pretty(&whole, out),
            "junit" => write_junit(&all, self.elapsed, out),
            "tap" => write_tap(&all, out),
            _ => self.write_text(&whole, out),
        })
    }

    fn resource(&self, outcome: &'a Outcome, mut findings: Vec<Located<'_>>) -> Resource<'a> {
        let Identity { api_version, kind, namespace, name } = &outcome.identity;
        let is_generated = findings.iter().any(|located| located.field == "metadata.generateName");
        let has_gap = outcome.findings.iter().any(leaves_values_unchecked);
        findings.retain(|located| located.finding.severity == Severity::Error);
        let (status, msg) = match (outcome.verdict, findings.iter().rev().find_map(|located| failure(located, kind))) {
            (Verdict::Invalid, Some(why)) => (Status::Error, why),
            (Verdict::Invalid, None) => {
                (Status::Invalid, findings.iter().map(headline).collect::<Vec<_>>().join(" - "))
            }
            (verdict, _) if verdict == Verdict::Skipped || has_gap => (Status::Skipped, String::new()),
            _ => (Status::Valid, String::new()),
        };
        let cause = |located: Located<'_>| Cause { path: pointer(&located.field), msg: located.message };
        Resource {
            filename: self.reader.name(outcome.origin),
            kind,
            name: if is_generated { format!("{name}{{{{ generateName }}}}") } else { name.clone() },
            version: api_version,
            status,
            msg,
            validation_errors: findings.into_iter().filter(|_| status == Status::Invalid).map(cause).collect(),
            namespace: if self.reader.names_namespace(outcome.origin) { namespace } else { "" },
        }
    }

    fn write_text(&self, whole: &Whole<'_>, out: &mut dyn Write) -> io::Result<()> {
        let is_pretty = self.format == "pretty";
        for Resource { filename, kind, name, status, msg, .. } in &whole.resources {
            let (color, mark, words) = match status {
                Status::Valid => (32, '✔', format!("{kind} {name} is valid")),
                Status::Invalid => (31, '✖', format!("{kind} {name} is invalid: {msg}")),
                Status::Error if kind.is_empty() || name.is_empty() => (31, '✖', format!("failed validation: {msg}")),
                Status::Error if is_pretty => (31, '✖', format!("{kind} failed validation: {name} {msg}")),
                Status::Error => (31, '✖', format!("{kind} {name} failed validation: {msg}")),
                Status::Skipped if is_pretty => (33, '-', format!("{kind} {name} skipped")),
                Status::Skipped => (33, '-', format!("{name} {kind} skipped")),
            };
            // A line that begins with colons would be a command of a CI runner.
            let (file, words) = (visible(filename).replace("::", ":\\:"), visible(&words));
            match is_pretty {
                true => writeln!(out, "\x1b[{color}m{mark}\x1b[0m {file}: \x1b[{color}m{words}\x1b[0m")?,
                false => writeln!(out, "{file} - {words}")?,
            }
        }
        let Some(Summary { valid, invalid, errors, skipped }) = whole.summary else { return Ok(()) };
        let counted = |count: usize, noun: &str| format!("{count} {noun}{}", if count > 1 { "s" } else { "" });
        let source = self
            .reader
            .files_read()
            .map_or("parsing stdin".to_owned(), |files| format!("in {}", counted(files, "file")));
        let found = counted(self.outcomes.len(), "resource");
        writeln!(
            out,
            "Summary: {found} found {source} - Valid: {valid}, Invalid: {invalid}, Errors: {errors}, Skipped: {skipped}"
        )
    }
}

/// Returns whether a finding says that some of the document itself was not checked. What admission would say depends on
/// the rest of a cluster, which kubeconform does not judge either.
fn leaves_values_unchecked(finding: &Finding) -> bool {
    let is_of_cluster = finding.rule == Rule::Admission || finding.rule == Rule::Webhook && finding.field.is_empty();
    finding.severity == Severity::Unchecked && !is_of_cluster
}

/// Returns kubeconform's words for an error that keeps it from using a schema.
fn failure(located: &Located<'_>, kind: &str) -> Option<String> {
    let Located { field, message, .. } = located;
    Some(match located.finding.rule {
        Rule::Syntax if message.ends_with("not set") => {
            format!("error while parsing: missing '{}' key", if field.is_empty() { "kind" } else { field })
        }
        Rule::Syntax if located.position.is_none() => message.trim_start_matches("cannot read it: ").to_owned(),
        Rule::Syntax | Rule::DuplicateField => format!("error unmarshalling resource: {}", headline(located)),
        Rule::Kind if message.starts_with("prohibited") => message.clone(),
        Rule::Kind | Rule::Deprecation => format!("could not find schema for {kind}"),
        _ => return None,
    })
}

/// Returns the JSON pointer of a field.
fn pointer(field: &str) -> String {
    let steps = field.split_inclusive(']').flat_map(|part| {
        let (names, key) = part.split_once('[').unwrap_or((part, ""));
        names.split('.').chain([key.trim_end_matches(']')])
    });
    steps
        .filter(|step| !step.is_empty())
        .flat_map(|step| ["/".to_owned(), step.replace('~', "~0").replace('/', "~1")])
        .collect()
}

fn write_tap(resources: &[Resource<'_>], out: &mut dyn Write) -> io::Result<()> {
    writeln!(out, "TAP version 13")?;
    for (number, Resource { filename, kind, name, version, status, msg, namespace, .. }) in (1..).zip(resources) {
        let object = format!("{filename} ({version}/{kind}/{namespace}/{name})");
        let (result, words, directive) = match status {
            Status::Valid => ("ok", object, ""),
            Status::Skipped => ("ok", object, " # skip"),
            Status::Invalid => ("not ok", format!("{object}: {msg}"), ""),
            Status::Error => ("not ok", format!("{filename}: {msg}"), ""),
        };
        writeln!(out, "{result} {number} - {}{directive}", visible(&words).replace('#', "\\#"))?;
    }
    writeln!(out, "1..{}", resources.len())
}

fn write_junit(resources: &[Resource<'_>], elapsed: Duration, out: &mut dyn Write) -> io::Result<()> {
    let (Summary { invalid, errors, skipped, .. }, time, tests) =
        (Summary::of(resources), elapsed.as_secs_f64(), resources.len());
    let counts = format!(r#"tests="{tests}" failures="{invalid}" disabled="{skipped}" errors="{errors}""#);
    writeln!(out, r#"<testsuites name="kubeconform" time="{time:.3}" {counts}>"#)?;
    for (id, suite) in (1..).zip(resources.chunk_by(|one, other| one.filename == other.filename)) {
        let (Summary { invalid, errors, skipped, .. }, tests) = (Summary::of(suite), suite.len());
        let counts =
            format!(r#"tests="{tests}" failures="{invalid}" errors="{errors}" disabled="0" skipped="{skipped}""#);
        writeln!(out, r#"  <testsuite name="{}" id="{id}" {counts}>"#, escaped(suite[0].filename))?;
        for Resource { kind, name, version, status, msg, namespace, .. } in suite {
            let (name, class) =
                (escaped(format!("{namespace}/{name}").trim_start_matches('/')), escaped(&format!("{kind}@{version}")));
            let result = match status {
                Status::Valid => String::new(),
                Status::Skipped => r#"<skipped message=""></skipped>"#.to_owned(),
                Status::Invalid => format!(r#"<failure message="{}" type=""></failure>"#, escaped(msg)),
                Status::Error => format!(r#"<error message="{}" type=""></error>"#, escaped(msg)),
            };
            writeln!(out, r#"    <testcase name="{name}" classname="{class}" time="0">{result}</testcase>"#)?;
        }
        writeln!(out, "  </testsuite>")?;
    }
    writeln!(out, "</testsuites>")
}
