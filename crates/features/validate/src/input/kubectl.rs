//! Finds the YAML that the server reads, but kubectl does not.
//!
//! The server's parser follows YAML 1.2, and kubectl's go-yaml a stricter reading of 1.1. kubectl also splits a file
//! into documents by rules of its own. `tokens` has the differences within a document.

mod tokens;

use apimachinery::codec::yaml;
use serde::de::IgnoredAny;

use super::{file::SourceFile, split::Piece};

/// Something that kubectl refuses, or reads otherwise than the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Obstacle {
    Tab,
    TabInBlock,
    EscapedSlash,
    EscapedSurrogate,
    QuestionMark,
    LeadingColon,
    DistantColon,
    AnchorName,
    Directive,
    EndWithoutDocument,
    TouchingComment,
    ByteOrderMark,
    NoSeparator,
    YamlAfterJson,
    BareReturns,
}

impl Obstacle {
    /// Returns a message that quotes nothing of the file.
    pub(super) fn message(self) -> String {
        let (what, remedy) = match self {
            Obstacle::Tab => ("a tab here", "use spaces"),
            Obstacle::TabInBlock => ("a tab at the start of a block's text", "give the block's indentation, as in |2"),
            Obstacle::EscapedSlash => ("the escape \\/ in YAML", "write the slash alone"),
            Obstacle::EscapedSurrogate => ("an escaped surrogate pair in YAML", "write the character itself"),
            Obstacle::QuestionMark => ("an unquoted ? inside [] or {}", "quote the value"),
            Obstacle::LeadingColon => ("a leading : inside [] or {}", "quote the value"),
            Obstacle::DistantColon => ("a colon on a later line than its key", "join the lines"),
            Obstacle::AnchorName => ("this anchor's name", "use only ASCII letters, digits, - and _"),
            Obstacle::Directive => ("a directive such as %YAML", "remove the line"),
            Obstacle::EndWithoutDocument => ("... where no document has begun", "remove the line"),
            Obstacle::TouchingComment => ("a comment that touches ---", "put a space before it"),
            Obstacle::ByteOrderMark => ("a byte order mark here", "remove it"),
            Obstacle::NoSeparator => ("a further document here", "put a line with only --- before it"),
            Obstacle::YamlAfterJson => ("YAML after several JSON objects", "put a line with --- between all of them"),
            Obstacle::BareReturns => ("--- in a file whose lines end in CR alone", "save it with LF or CR LF"),
        };
        format!("kubectl cannot read {what}; {remedy}")
    }
}

/// Gives each document its first obstacle. One between documents goes to the next, or else to the last.
pub(super) fn mark_obstacles(file: &SourceFile, pieces: &mut [Piece]) {
    let text = &*file.text;
    let Some(last) = pieces.len().checked_sub(1) else { return };
    let starts: Vec<usize> = pieces.iter().map(|piece| piece.range.start).collect();
    let mut mark = |offset: usize, obstacle| {
        let index = pieces.partition_point(|piece| piece.range.end <= offset).min(last);
        pieces[index].obstacle.get_or_insert((offset, obstacle));
    };
    // To kubectl, such a file is one line.
    if file.has_bare_returns && (text.starts_with("---") || text.contains("\n---")) {
        let is_bad_separator = text.strip_prefix("---").is_some_and(|rest| !rest.trim_ascii_start().starts_with('#'));
        if last > 0 || is_bad_separator {
            mark(starts.get(1).copied().unwrap_or(0), Obstacle::BareReturns);
        } else if let Some((offset, obstacle)) = tokens::first_obstacle(&text[starts[0]..]) {
            mark(starts[0] + offset, obstacle);
        }
        return;
    }
    let (objects, mut start) = leading_json(text);
    if objects > 1 && start < text.len() {
        return mark(start, Obstacle::YamlAfterJson);
    }
    while start < text.len() {
        let (length, separator) = first_chunk(&text[start..]);
        let end = start + length;
        if let Some((offset, obstacle)) = tokens::first_obstacle(&text[start..end]) {
            mark(start + offset, obstacle);
        }
        let first = starts.partition_point(|at| *at < start);
        // A stream of JSON needs no separators once its syntax error is mended.
        let is_broken_json = |second: usize| start == 0 && yaml::decode(&text.as_bytes()[..second]).is_err();
        if let Some(second) = starts.get(first + 1).filter(|at| **at < end && !is_broken_json(**at)) {
            mark(*second, Obstacle::NoSeparator);
        }
        start = end + separator;
    }
}

/// Returns the number of JSON values that a file begins with, and the offset of what kubectl then reads as YAML.
fn leading_json(text: &str) -> (usize, usize) {
    if !text.trim_ascii_start().starts_with('{') {
        return (0, 0);
    }
    let mut values = serde_json::Deserializer::from_str(text).into_iter::<IgnoredAny>();
    let (mut count, mut end) = (0, 0);
    while let Some(Ok(_)) = values.next() {
        count += 1;
        end = values.byte_offset();
    }
    match text[end..].trim_ascii_start() {
        "" => (count, text.len()),
        _ if count > 1 => (count, text.len() - text[end..].trim_ascii_start().len()),
        // kubectl skips the white space up to the end of the line.
        _ => {
            let rest = text[end..].trim_start_matches([' ', '\t']);
            (count, text.len() - rest.strip_prefix('\n').unwrap_or(rest).len())
        }
    }
}

/// Returns the length of the text that kubectl gives its parser first, and that of the separator after it. A separator
/// on the first line is part of that text.
fn first_chunk(text: &str) -> (usize, usize) {
    let Some(end) = text.find("\n---").map(|at| at + 1) else { return (text.len(), 0) };
    (end, text[end..].split_inclusive('\n').next().map_or(0, str::len))
}
