//! Splits a file at its BEGIN lines, decodes each part as Go does, and finds the cause where that fails.

use apimachinery::codec::{pem, text};

const BEGIN: &str = "-----BEGIN";
const END: &str = "-----END";
const DASHES: &str = "-----";

/// A block, or what is left of one.
pub(super) struct Section {
    /// The line at which it begins, from 1.
    pub(super) line: usize,
    pub(super) block: Option<Block>,
    /// Why it is damaged or unusable.
    pub(super) fault: Option<String>,
    pub(super) used: bool,
}

/// A decoded block.
pub(super) struct Block {
    pub(super) label: String,
    pub(super) headers: bool,
    pub(super) encrypted: bool,
    pub(super) der: Vec<u8>,
}

impl Section {
    /// Returns why the block is not used. It quotes nothing but the label, since the content may be secret.
    pub(super) fn cause(&self) -> String {
        let label = self.block.as_ref().map_or("", |block| block.label.as_str());
        self.fault.clone().unwrap_or_else(|| format!("a block of type {label:?} is not expected here"))
    }

    fn damaged(line: usize, fault: &str) -> Self {
        Section { line, block: None, fault: Some(fault.to_owned()), used: false }
    }

    /// Decodes the lines from a BEGIN to an END.
    fn decode(line: usize, lines: &[&str]) -> Self {
        let text = lines.join("\n");
        let Some((block, _)) = pem::first(text.as_bytes()) else { return Section::damaged(line, damage(lines)) };
        let label = String::from_utf8_lossy(block.label).into_owned();
        let encrypted = label.starts_with("ENCRYPTED ") || text.contains("4,ENCRYPTED");
        let block = Block { label, headers: block.headers, encrypted, der: block.der };
        Section { line, block: Some(block), fault: None, used: false }
    }
}

/// Returns the blocks in order. Text between them is commentary.
pub(super) fn sections(content: &[u8]) -> Vec<Section> {
    // Files that were joined have byte order marks in the middle too.
    let text = text::decode(content).0.replace('\u{feff}', "");
    let mut sections = Vec::new();
    let mut open: Option<(usize, Vec<&str>)> = None;
    let truncated = |(line, _)| Section::damaged(line, "the block is truncated: it has no END line");
    for (number, line) in (1..).zip(text.lines()).flat_map(|(number, line)| unglued(line).map(move |l| (number, l))) {
        if line.contains(BEGIN) {
            sections.extend(open.replace((number, Vec::new())).map(truncated));
        }
        if let Some((_, lines)) = &mut open {
            lines.push(line);
        }
        if line.contains(END) {
            sections.push(match open.take() {
                Some((start, lines)) => Section::decode(start, &lines),
                None => Section::damaged(number, "an END line has no BEGIN line"),
            });
        }
    }
    sections.extend(open.map(truncated));
    // A block in another encoding than the file's looks like commentary. Without its zero bytes, UTF-16 is ASCII.
    let narrowed: String = content.iter().filter(|byte| **byte != 0).map(|byte| char::from(*byte)).collect();
    if !sections.is_empty() && narrowed.matches(BEGIN).count() > text.matches(BEGIN).count() {
        let line = 1 + text.lines().take_while(|line| line.is_ascii() && !line.contains('\0')).count();
        sections.push(Section::damaged(line, "files in different encodings were joined; save each as UTF-8 first"));
    }
    sections
}

/// Describes a file that has no blocks.
pub(super) fn form(content: &[u8]) -> &'static str {
    match content.trim_ascii() {
        [] => "the file is empty",
        [0x30, 0x81..=0x83, ..] | [0x30, _, 0x02, 0x01, ..] => "the file is binary (DER or PKCS #12), not PEM",
        text if text.starts_with(b"LS0tLS1CRUdJT") => "the file is PEM that is encoded in base64 once more",
        _ => "the file has no PEM block",
    }
}

/// Splits an END line from the BEGIN line that follows it without a line break.
fn unglued(line: &str) -> impl Iterator<Item = &str> {
    let at = line.rfind(BEGIN).filter(|at| line.starts_with(END) && line[..*at].ends_with(DASHES));
    let (first, second) = line.split_at(at.unwrap_or(line.len()));
    std::iter::once(first).chain(at.map(|_| second))
}

/// Returns why the lines from a BEGIN to an END are no block.
fn damage(lines: &[&str]) -> &'static str {
    let [first, .., last] = lines else { return "the block is on one line: its line breaks are lost or escaped" };
    let label = |line: &str, marker| Some(line.trim_end().strip_prefix(marker)?.strip_suffix(DASHES)?.to_owned());
    match (label(first, "-----BEGIN "), label(last, "-----END ")) {
        _ if first.trim_start().starts_with(BEGIN) && !first.starts_with(BEGIN) => "the BEGIN line is indented",
        _ if !first.starts_with(BEGIN) => "the BEGIN line has text before its dashes",
        (None, _) => "the BEGIN line is malformed",
        (_, None) => "the END line is indented, truncated or followed by text",
        (Some(begin), Some(end)) if begin != end => "the BEGIN and END lines name different types",
        _ => "the content is not valid base64",
    }
}
