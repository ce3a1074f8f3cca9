//! What was found about each document.

use bytes::Bytes;

/// Where a document was read. Only the reader that gave out the number knows what it stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Origin(pub usize);

/// What was found about one document.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// The document.
    pub origin: Origin,
    /// The object that it describes.
    pub identity: Identity,
    /// The conclusion from its findings.
    pub verdict: Verdict,
    /// One finding for each cause.
    pub findings: Vec<Finding>,
    /// The object as it would be stored, as JSON, if that was asked for and the server accepted it.
    pub stored: Option<Bytes>,
}

/// Names an object. What a document does not say is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Identity {
    /// The group and version, such as `apps/v1`.
    pub api_version: String,
    /// The kind.
    pub kind: String,
    /// The namespace that the object goes to. It is empty for a cluster-scoped kind.
    pub namespace: String,
    /// The name, or else the `generateName`.
    pub name: String,
}

/// The conclusion about a document.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// A cluster would accept it, perhaps with warnings.
    Valid,
    /// It has an error.
    Invalid,
    /// No error was found, but a cluster would check more, as with a webhook.
    NotFullyChecked,
    /// It was left out, as a flag asked.
    Skipped,
}

impl Verdict {
    /// Returns the conclusion from a document's findings.
    pub(crate) fn of(findings: &[Finding]) -> Verdict {
        match findings.iter().map(|finding| finding.severity).min() {
            Some(Severity::Error) => Verdict::Invalid,
            Some(Severity::Unchecked) => Verdict::NotFullyChecked,
            Some(Severity::Warning) | None => Verdict::Valid,
        }
    }
}

/// One thing that is wrong with a document, or that could not be checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// How much it matters.
    pub severity: Severity,
    /// The check that found it.
    pub rule: Rule,
    /// The field as the server writes it, such as `spec.containers[0].image` or `metadata.labels[a.io/b]`. It is empty
    /// for the whole document, and may name a field that the document lacks.
    pub field: String,
    /// The server's message, without the field in front. It may hold values of Secrets, which reports mask.
    pub message: String,
    /// Another document that is part of the cause, such as the first of two for one object.
    pub related: Option<Origin>,
    /// The offset in the file's text, if the reader found it there. Otherwise the field gives the place.
    pub offset: Option<usize>,
}

/// How much a finding matters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// A cluster would refuse the object, or its pods.
    Error,
    /// A cluster would check something that cannot be checked here.
    Unchecked,
    /// A cluster would accept the object with a warning.
    Warning,
}

/// The kinds of checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rule {
    /// The file cannot be read, or its text is not YAML or JSON, or not an object with a kind.
    Syntax,
    /// The schema does not have the field.
    UnknownField,
    /// The field is written twice.
    DuplicateField,
    /// Two documents describe one object.
    DuplicateObject,
    /// The kind is not served, or is rejected by a flag.
    Kind,
    /// The API is deprecated or removed.
    Deprecation,
    /// A value has the wrong type, or fails validation.
    Validation,
    /// An admission plugin or policy objects.
    Admission,
    /// The user may not make the request.
    Authorization,
    /// A webhook or another server has a say.
    Webhook,
    /// The server sent a warning.
    Warning,
    /// A kustomization or a chart cannot be rendered, or not all of it.
    Render,
}

impl Rule {
    /// Returns the name in reports for programs.
    pub fn name(self) -> &'static str {
        match self {
            Rule::Syntax => "syntax",
            Rule::UnknownField => "unknown-field",
            Rule::DuplicateField => "duplicate-field",
            Rule::DuplicateObject => "duplicate-object",
            Rule::Kind => "kind",
            Rule::Deprecation => "deprecation",
            Rule::Validation => "validation",
            Rule::Admission => "admission",
            Rule::Authorization => "authorization",
            Rule::Webhook => "webhook",
            Rule::Warning => "warning",
            Rule::Render => "render",
        }
    }
}

/// How many documents have each verdict.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// The number of [`Verdict::Valid`].
    pub valid: usize,
    /// The number of [`Verdict::Invalid`].
    pub invalid: usize,
    /// The number of [`Verdict::NotFullyChecked`].
    pub not_fully_checked: usize,
    /// The number of [`Verdict::Skipped`].
    pub skipped: usize,
}

impl Totals {
    /// Counts the verdicts.
    pub fn of(outcomes: &[Outcome]) -> Totals {
        let count = |verdict| outcomes.iter().filter(|outcome| outcome.verdict == verdict).count();
        Totals {
            valid: count(Verdict::Valid),
            invalid: count(Verdict::Invalid),
            not_fully_checked: count(Verdict::NotFullyChecked),
            skipped: count(Verdict::Skipped),
        }
    }
}

/// The outcomes that belong to a cluster.
pub(crate) struct Membership {
    pub(crate) name: String,
    pub(crate) is_deployed: bool,
    pub(crate) units: usize,
    pub(crate) origins: Vec<Origin>,
}
