//! YAML errors, with go-yaml's messages (libyaml's, without the context).

use std::fmt;

use granit_parser::{ErrorKind, ScanError};

/// A YAML error. Its message matches upstream's: `yaml: line 2: did not find expected key`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct YamlError {
    /// What precedes the text.
    prefix: &'static str,
    text: String,
    /// The line, if the text does not name it.
    line: Option<usize>,
    cause: Option<SyntaxCause>,
}

/// The cause of a syntax error, where go-yaml's message does not tell it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyntaxCause {
    /// A tab stands where only spaces may.
    Tab,
    /// The first text of a block scalar is indented less than an empty line before it, or than its header says.
    BlockIndentation,
}

impl YamlError {
    pub(super) fn new(text: impl Into<String>) -> Self {
        YamlError { prefix: "yaml: ", text: text.into(), line: None, cause: None }
    }

    /// Returns the cause, if it is one of those that the message does not tell.
    pub fn cause(&self) -> Option<SyntaxCause> {
        self.cause
    }

    /// Marks an error of the conversion to JSON, which is not go-yaml's.
    pub(super) fn without_prefix(self) -> Self {
        YamlError { prefix: "", ..self }
    }

    pub(super) fn at(self, line: usize) -> Self {
        YamlError { line: Some(line), ..self }
    }

    /// Returns the error with its line in place of the input that it quotes, which in a file may be a secret.
    pub(crate) fn without_input(self) -> Self {
        let Some(line) = self.line else { return self };
        let problem = self.text.split(['\'', '`', ':']).next().unwrap_or_default().trim_end();
        YamlError::new(format!("line {line}: {}", if problem == "anchor" { "anchor contains itself" } else { problem }))
    }

    /// Returns the error with a line even if that is the first, which go-yaml omits.
    pub(crate) fn with_first_line(self) -> Self {
        if self.text.starts_with("line ") { self } else { YamlError::new(format!("line 1: {}", self.text)) }
    }

    /// Creates the error for a file that is not in a Unicode encoding.
    pub(crate) fn encoding(line: usize) -> Self {
        YamlError::new(format!("line {line}: invalid UTF-8: save the file as UTF-8"))
    }

    /// Creates the error for a file in YAML's JSON subset from the message of the JSON parser, which names no line.
    pub(crate) fn of_json(message: &str, line: usize) -> Self {
        YamlError { prefix: "", text: format!("{message} (line {line})"), line: None, cause: None }
    }

    /// Converts a scanner or parser error. `flow` is the enclosing flow collection (`[` or `{`).
    ///
    /// go-yaml numbers lines from 0 in parser errors and from 1 in scanner errors, and omits line 0.
    pub(super) fn from_scan(error: &ScanError, source: &str, flow: Option<char>) -> Self {
        let cause = cause(error, source);
        let kind = match (error.kind(), cause) {
            (ErrorKind::InvalidBlockScalarIndent, Some(SyntaxCause::BlockIndentation)) => {
                &ErrorKind::InvalidIndentation
            }
            (kind, _) => kind,
        };
        let (text, layer, place) = words(kind, source, flow);
        let line = match place {
            Place::Here => error.marker().line().saturating_sub(1),
            Place::NextLine => error.marker().line(),
            Place::EndOfText => source.matches('\n').count(),
            Place::End => source.lines().count(),
        };
        let error = match (line, layer) {
            (0, _) => YamlError::new(text),
            (line, Layer::Parser) => YamlError::new(format!("line {line}: {text}")),
            (line, Layer::Scanner) => YamlError::new(format!("line {}: {text}", line + 1)),
        };
        YamlError { cause, ..error }
    }
}

fn cause(error: &ScanError, source: &str) -> Option<SyntaxCause> {
    use ErrorKind as K;
    let next = error.marker().byte_offset().and_then(|at| source.as_bytes().get(at));
    match error.kind() {
        K::InvalidBlockScalarIndent if next != Some(&b'\t') => Some(SyntaxCause::BlockIndentation),
        K::InvalidBlockScalarIndent
        | K::TabNotAllowed
        | K::TabInBlockIndentation
        | K::TabInIndentation
        | K::TabInPlainScalar
        | K::TabAtBlockScalarStart => Some(SyntaxCause::Tab),
        _ => None,
    }
}

impl fmt::Display for YamlError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.prefix, self.text)
    }
}

impl std::error::Error for YamlError {}

/// The libyaml layer that would report the error.
#[derive(Clone, Copy)]
enum Layer {
    Scanner,
    Parser,
}

const CANNOT_START: &str = "found character that cannot start any token";
const NO_COLON: &str = "could not find expected ':'";
const NO_NODE: &str = "did not find expected node content";
const NO_KEY: &str = "did not find expected key";
const FLOW_MAPPING: &str = "did not find expected ',' or '}'";
const FLOW_SEQUENCE: &str = "did not find expected ',' or ']'";

/// The position libyaml would report, relative to our scanner's.
#[derive(Clone, Copy)]
enum Place {
    Here,
    NextLine,
    /// On the last line.
    EndOfText,
    /// After the last line.
    End,
}

fn words(kind: &ErrorKind, source: &str, flow: Option<char>) -> (String, Layer, Place) {
    use ErrorKind as K;
    let place = match kind {
        K::UnexpectedEofFlowSequence
        | K::UnexpectedEofFlowMapping
        | K::UnexpectedEofImplicitFlowMapping
        | K::UnclosedFlowCollection { .. } => Place::End,
        K::UnclosedQuotedScalar => Place::EndOfText,
        K::SimpleKeyExpected
        | K::InvalidSimpleKey
        | K::UnexpectedEndOfPlainScalar
        | K::TabInPlainScalar
        | K::TabAtBlockScalarStart => Place::NextLine,
        _ => Place::Here,
    };
    if matches!(kind, K::UnclosedFlowCollection { .. }) && source.trim_end().ends_with(['[', '{', ',']) {
        return (NO_NODE.to_owned(), Layer::Parser, place);
    }
    let (text, layer) = match (kind, flow) {
        (
            K::MappingValueNotAllowed
            | K::InvalidColonPlacement
            | K::InvalidTrailingSingleQuotedScalar
            | K::InvalidTrailingDoubleQuotedScalar,
            Some(open),
        ) => (if open == '[' { FLOW_SEQUENCE } else { FLOW_MAPPING }.to_owned(), Layer::Parser),
        (kind, _) => block_words(kind),
    };
    (text, layer, place)
}

fn block_words(kind: &ErrorKind) -> (String, Layer) {
    use ErrorKind as K;
    use Layer::{Parser, Scanner};
    let (text, layer) = match kind {
        K::UnexpectedEofFlowSequence | K::ExpectedFlowSequenceSeparator => (FLOW_SEQUENCE, Parser),
        K::UnexpectedEofFlowMapping | K::UnexpectedEofImplicitFlowMapping | K::ExpectedFlowMappingSeparator => {
            (FLOW_MAPPING, Parser)
        }
        K::UnclosedFlowCollection { open: '{' } | K::MismatchedFlowCollectionEnd { open: '{', .. } => {
            (FLOW_MAPPING, Parser)
        }
        K::UnclosedFlowCollection { .. } | K::MismatchedFlowCollectionEnd { .. } => (FLOW_SEQUENCE, Parser),
        K::MisplacedFlowCollectionEnd | K::ExpectedNodeContent => (NO_NODE, Parser),
        K::UnexpectedEofBlockMapping | K::ExpectedBlockMappingKey | K::InvalidIndentation => (NO_KEY, Parser),
        K::UnexpectedEofBlockSequence | K::ExpectedBlockSequenceEntry => {
            ("did not find expected '-' indicator", Parser)
        }
        K::ExpectedDocumentStart | K::MissingDocumentEndBeforeDirective | K::InvalidDocumentEnd => {
            ("did not find expected <document start>", Parser)
        }
        K::DuplicateVersionDirective => ("found duplicate %YAML directive", Parser),
        K::UnsupportedYamlMajorVersion => ("found incompatible YAML document", Parser),
        K::DuplicateTagDirective => ("found duplicate %TAG directive", Parser),
        K::UndeclaredTagHandle => ("found undefined tag handle", Parser),
        K::RecursionLimitExceeded => ("exceeded max depth of 10000", Scanner),
        K::SimpleKeyExpected | K::InvalidSimpleKey | K::UnexpectedEndOfPlainScalar => (NO_COLON, Scanner),
        K::UnexpectedCharacter { .. }
        | K::TabNotAllowed
        | K::TabInBlockIndentation
        | K::TabInIndentation
        | K::PlainScalarStartsWithDashFlowIndicator => (CANNOT_START, Scanner),
        K::TabInPlainScalar => ("found a tab character that violates indentation", Scanner),
        K::TabAtBlockScalarStart | K::InvalidBlockScalarIndent => {
            ("found a tab character where an indentation space is expected", Scanner)
        }
        K::MappingValueNotAllowed | K::InvalidColonPlacement | K::InvalidMappingValueWhitespace => {
            ("mapping values are not allowed in this context", Scanner)
        }
        K::FlowMappingValueAdjacentCollection => ("mapping values are not allowed in this context", Scanner),
        K::MappingKeyNotAllowed => ("mapping keys are not allowed in this context", Scanner),
        K::BlockSequenceEntryNotAllowed | K::BlockEntryInFlowCollection | K::InvalidBlockEntryWhitespace => {
            ("block sequence entries are not allowed in this context", Scanner)
        }
        K::ZeroBlockScalarIndent => ("found an indentation indicator equal to 0", Scanner),
        K::InvalidBlockScalarHeader | K::InvalidDirectiveTerminator => {
            ("did not find expected comment or line break", Scanner)
        }
        K::DocumentIndicatorInQuotedScalar => ("found unexpected document indicator", Scanner),
        K::UnclosedQuotedScalar => ("found unexpected end of stream", Scanner),
        K::UnknownQuotedScalarEscape => ("found unknown escape character", Scanner),
        K::InvalidQuotedScalarHexEscape | K::InvalidLowSurrogateHexEscape => {
            ("did not find expected hexdecimal number", Scanner)
        }
        K::InvalidLowSurrogate | K::MissingLowSurrogate | K::UnpairedLowSurrogate | K::InvalidUnicodeEscape => {
            ("found invalid Unicode character escape code", Scanner)
        }
        K::MissingAnchorOrAliasName => ("did not find expected alphabetic or numeric character", Scanner),
        K::MissingTagUri => ("did not find expected tag URI", Scanner),
        K::UnclosedVerbatimTag => ("did not find the expected '>'", Scanner),
        K::ExpectedTagBang | K::ExpectedTagDirectiveBang => ("did not find expected '!'", Scanner),
        K::InvalidTagTerminator | K::InvalidTagDirectiveTerminator => {
            ("did not find expected whitespace or line break", Scanner)
        }
        K::InvalidTrailingSingleQuotedScalar | K::InvalidTrailingDoubleQuotedScalar => (NO_KEY, Parser),
        other => return (other.to_string(), Scanner),
    };
    (text.to_owned(), layer)
}
