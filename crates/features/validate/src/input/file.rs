//! A file's text, and the lines and columns of its offsets.

use std::{borrow::Cow, collections::HashMap, ops::Range, sync::OnceLock};

use apimachinery::codec::text;

/// The distance between the offsets whose positions are kept. Lines are no guide, because one can be the whole file.
const STRIDE: usize = 256;

pub(super) struct SourceFile {
    pub(super) name: String,
    pub(super) is_stdin: bool,
    /// UTF-8 without a byte order mark, in which `\n` ends every line, as kubectl passes it to the parser.
    pub(super) text: String,
    /// The warning for bytes that were not text, and are now U+FFFD.
    pub(super) malformed: Option<String>,
    /// Whether its lines ended in a carriage return alone.
    pub(super) has_bare_returns: bool,
    /// Where the name of a document's template is written, by the document's start.
    pub(super) templates: HashMap<usize, Range<usize>>,
    marks: OnceLock<Vec<Position>>,
}

/// A line, and a column in characters. Both count from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Position {
    pub(crate) line: usize,
    pub(crate) column: usize,
}

impl Position {
    fn after(self, bytes: &[u8]) -> Position {
        bytes.iter().fold(self, |at, byte| match *byte {
            b'\n' => Position { line: at.line + 1, column: 1 },
            0x80..0xc0 => at,
            _ => Position { column: at.column + 1, ..at },
        })
    }
}

impl SourceFile {
    pub(super) fn new(name: String, bytes: &[u8]) -> SourceFile {
        let (mut text, malformed) = text::decode(&without_doubled_returns(bytes));
        if !text.ends_with('\n') {
            text.reserve_exact(1);
            text.push('\n');
        }
        let malformed = malformed.map(|warning| warning.cause);
        let has_bare_returns = bytes.contains(&b'\r') && !bytes.trim_ascii_end().contains(&b'\n');
        let (templates, marks) = (HashMap::new(), OnceLock::new());
        SourceFile { name, is_stdin: false, text, malformed, has_bare_returns, templates, marks }
    }

    pub(super) fn position(&self, offset: usize) -> Position {
        let bytes = self.text.as_bytes();
        let marks = self.marks.get_or_init(|| {
            let mut marks = vec![Position { line: 1, column: 1 }];
            for chunk in bytes.chunks(STRIDE) {
                marks.push(marks[marks.len() - 1].after(chunk));
            }
            marks
        });
        marks[offset / STRIDE].after(&bytes[offset - offset % STRIDE..offset])
    }

    /// Returns the offset of the first character that is not blank in a line of a document, counted from 1.
    pub(super) fn offset_of_line(&self, document: &Range<usize>, line: usize) -> usize {
        let text = self.text[document.clone()].trim_end();
        let before: usize = text.split_inclusive('\n').take(line.saturating_sub(1)).map(str::len).sum();
        document.start + text.len() - text[before..].trim_start_matches([' ', '\t']).len()
    }

    /// Returns the template that a document of Helm's output comes from.
    pub(super) fn template(&self, document: &Range<usize>) -> Option<&str> {
        self.templates.get(&document.start).map(|name| &self.text[name.clone()])
    }
}

/// Makes one line end of CR CR LF, which a second conversion to Windows' line ends leaves. kubectl reads it so, because
/// it removes one CR when it splits a file into lines, and its parser the other.
fn without_doubled_returns(bytes: &[u8]) -> Cow<'_, [u8]> {
    let doubled: &[u8] = match bytes {
        [0xff, 0xfe, ..] => b"\r\0\r\0\n\0",
        [0xfe, 0xff, ..] => b"\0\r\0\r\0\n",
        _ => b"\r\r\n",
    };
    if !bytes.contains(&b'\r') {
        return Cow::Borrowed(bytes);
    }
    let width = doubled.len() / 3;
    let kept = bytes.chunks(width).enumerate().filter(|(index, _)| !bytes[index * width..].starts_with(doubled));
    kept.flat_map(|(_, unit)| unit).copied().collect()
}
