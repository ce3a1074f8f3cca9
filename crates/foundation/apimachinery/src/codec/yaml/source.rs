//! The text of a YAML stream, with the line breaks and indentation of YAML 1.1 rewritten for a YAML 1.2 parser.

use std::{borrow::Cow, ops::Range};

use encoding_rs::UTF_8;
use granit_parser::{Event, StructureStyle};

use super::{YamlError, input::parser};

/// The line and paragraph separators. They end a line, but stay in a scalar as they are.
pub(super) const SEPARATORS: [char; 2] = ['\u{2028}', '\u{2029}'];
/// A line break that is read as a line feed.
const NEXT_LINE: char = '\u{85}';

/// The text that the parser reads.
pub(super) struct Source<'a> {
    pub(super) text: Cow<'a, str>,
    /// The offsets of the line feeds that stand for separators, in order.
    separators: Vec<(usize, char)>,
}

impl<'a> Source<'a> {
    /// Reads UTF-8, or UTF-16 after a byte order mark, if all its characters are allowed in YAML.
    pub(super) fn read(bytes: &'a [u8]) -> Result<Self, YamlError> {
        let (text, encoding, is_malformed) = UTF_8.decode(bytes);
        if is_malformed {
            return Err(YamlError::new(match std::str::from_utf8(bytes) {
                Err(error) if encoding == UTF_8 => match bytes[error.valid_up_to()] {
                    0x80..0xc0 | 0xf8.. => "invalid leading UTF-8 octet",
                    _ if error.error_len().is_none() => "incomplete UTF-8 octet sequence",
                    _ => "invalid trailing UTF-8 octet",
                },
                _ => "incomplete UTF-16 character",
            }));
        }
        let refused = |c: char| match c {
            '\t' | '\n' | '\r' | ' '..='~' | NEXT_LINE | '\u{feff}' => false,
            c => c < '\u{a0}' || matches!(c, '\u{fffe}' | '\u{ffff}'),
        };
        if let Some(at) = text.find(refused) {
            return Err(YamlError::new("control characters are not allowed").at(1 + text[..at].matches('\n').count()));
        }
        if text.is_ascii() || !text.contains(|c| c == NEXT_LINE || SEPARATORS.contains(&c)) {
            return Ok(Source { text, separators: Vec::new() });
        }
        let (mut rewritten, mut separators) = (String::with_capacity(text.len()), Vec::new());
        for c in text.replace("\r\n", "\n").chars() {
            let is_separator = SEPARATORS.contains(&c);
            if is_separator {
                separators.push((rewritten.len(), c));
            }
            rewritten.push(if is_separator || matches!(c, '\r' | NEXT_LINE) { '\n' } else { c });
        }
        Ok(Source { text: rewritten.into(), separators })
    }

    pub(super) fn has_separators(&self) -> bool {
        !self.separators.is_empty()
    }

    /// Returns the separators in a range of the text, with their offsets.
    pub(super) fn separators(&self, range: &Range<usize>) -> &[(usize, char)] {
        let index = |offset| self.separators.partition_point(|(at, _)| *at < offset);
        &self.separators[index(range.start)..index(range.end)]
    }

    /// Returns a range of the text with its separators, and with line feeds for all other line breaks.
    pub(super) fn written(&self, range: &Range<usize>) -> String {
        let (mut written, mut from) = (String::new(), range.start);
        for &(at, separator) in self.separators(range) {
            written.push_str(&self.text[from..at]);
            written.push(separator);
            from = at + 1;
        }
        (written + &self.text[from..range.end]).replace("\r\n", "\n").replace('\r', "\n")
    }

    /// Returns the text with spaces for the tabs that indent lines in flow collections, where indentation means
    /// nothing. Returns `None` if there are no such tabs.
    pub(super) fn untabbed(&self) -> Option<Source<'static>> {
        let spaced = Some(indented_with_spaces(&self.text)).filter(|spaced| *spaced != self.text)?;
        let (mut text, mut depth) = (String::with_capacity(spaced.len()), 0_usize);
        let mut parser = parser(&spaced);
        while let Some(Ok((event, span))) = parser.next_event() {
            let from = if depth > 0 { spaced.as_str() } else { &*self.text };
            text.push_str(from.get(text.len()..span.start.byte_offset()?).unwrap_or_default());
            match event {
                Event::SequenceStart { style, .. } | Event::MappingStart { style, .. } => {
                    depth += usize::from(depth > 0 || style == StructureStyle::Flow);
                }
                Event::SequenceEnd { .. } | Event::MappingEnd { .. } => depth = depth.saturating_sub(1),
                _ => {}
            }
        }
        text.push_str(&self.text[text.len()..]);
        (text != self.text).then(|| Source { text: text.into(), separators: self.separators.clone() })
    }
}

/// Replaces each tab before a line's content with a space.
fn indented_with_spaces(text: &str) -> String {
    let mut is_indentation = true;
    let replace = |c: char| {
        is_indentation = matches!(c, '\n' | '\r') || is_indentation && matches!(c, ' ' | '\t');
        if is_indentation && c == '\t' { ' ' } else { c }
    };
    text.chars().map(replace).collect()
}
