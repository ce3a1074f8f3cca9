//! Splits a file into its documents, as kubectl does: at lines of three dashes, and between JSON objects.
//!
//! Unlike `yaml::documents`, this goes on after a bad separator, and keeps the white space that belongs to a document.

use std::ops::Range;

use serde::de::IgnoredAny;

use super::{
    file::SourceFile,
    kubectl::{self, Obstacle},
};

/// How Helm begins the comment that names a document's template.
const SOURCE: &str = "# Source: ";

/// The text of one document.
pub(super) struct Piece {
    pub(super) range: Range<usize>,
    /// The offset of a line that begins with three dashes and goes on, which kubectl refuses.
    pub(super) bad_separator: Option<usize>,
    /// The name in Helm's comment before it.
    pub(super) template: Option<Range<usize>>,
    /// The first thing in or beside it that kubectl cannot read, with its offset.
    pub(super) obstacle: Option<(usize, Obstacle)>,
}

/// Returns the documents that have more than comments, or `None` if there are more than `max`.
pub(super) fn pieces(file: &SourceFile, max: usize) -> Option<Vec<Piece>> {
    let text = &*file.text;
    let mut splitter =
        Splitter { text, max, pieces: Vec::new(), start: 0, content: None, bad_separator: None, template: None };
    let (mut end, mut follows_brace) = (0, false);
    for whole in text.split_inclusive('\n') {
        end += whole.len();
        // Concatenated files may each begin with a byte order mark.
        let line = whole.trim_start_matches('\u{feff}');
        let (start, trimmed) = (end - line.len(), line.trim_ascii());
        if let Some(rest) = line.strip_prefix("---") {
            if is_blank(rest) {
                splitter.close(end - whole.len(), end)?;
                continue;
            }
            // More dashes are the armor of a key that lacks its indentation, and that stays with its Secret.
            if !rest.starts_with('-') {
                splitter.close(end - whole.len(), start)?;
            }
            splitter.bad_separator.get_or_insert(start);
        } else if splitter.content.is_none() && trimmed.len() < 1024 && line.starts_with(SOURCE) {
            splitter.template = Some(start + SOURCE.len()..start + trimmed.len()).filter(|name| name.start < name.end);
            continue;
        } else if is_blank(line) || splitter.content.is_none() && (trimmed == "..." || line.starts_with('%')) {
            continue;
        } else if follows_brace && line.starts_with('{') && splitter.json_start().is_some() {
            // No JSON value goes on like this, so a broken one does not take the next with it.
            splitter.close(end - whole.len(), start)?;
        }
        splitter.content.get_or_insert(start);
        follows_brace = trimmed.ends_with('}');
    }
    splitter.close(end, end)?;
    kubectl::mark_obstacles(file, &mut splitter.pieces);
    Some(splitter.pieces)
}

fn is_blank(line: &str) -> bool {
    matches!(line.trim_ascii_start().bytes().next(), None | Some(b'#'))
}

struct Splitter<'a> {
    text: &'a str,
    max: usize,
    pieces: Vec<Piece>,
    /// Where the current document begins.
    start: usize,
    /// Its first line that is not a comment.
    content: Option<usize>,
    bad_separator: Option<usize>,
    template: Option<Range<usize>>,
}

impl Splitter<'_> {
    fn json_start(&self) -> Option<usize> {
        self.content
            .filter(|at| self.text[*at..].bytes().take(80).find(|byte| !byte.is_ascii_whitespace()) == Some(b'{'))
    }

    /// Ends the current document at `end`, and begins another at `next`.
    fn close(&mut self, end: usize, next: usize) -> Option<()> {
        if let Some(start) = self.json_start().filter(|_| self.bad_separator.is_none()) {
            let text = self.text;
            let mut values = serde_json::Deserializer::from_str(&text[start..end]).into_iter::<IgnoredAny>();
            while let Some(Ok(_)) = values.next() {
                let rest = text[start + values.byte_offset()..end].trim_ascii_start();
                if !rest.starts_with('{') {
                    break;
                }
                self.push(end - rest.len())?;
                self.start = end - rest.len();
            }
        }
        if self.content.take().is_some() {
            self.push(end)?;
        }
        // Helm copies a file of CRDs as it is, so one comment stands for all its documents.
        self.template.take_if(|name| !self.text[name.clone()].contains("/crds/"));
        self.start = next;
        Some(())
    }

    fn push(&mut self, end: usize) -> Option<()> {
        let start = end - self.text[self.start..end].trim_start_matches('\u{feff}').len();
        let (bad_separator, template) = (self.bad_separator.take(), self.template.clone());
        self.pieces.push(Piece { range: start..end, bad_separator, template, obstacle: None });
        (self.pieces.len() <= self.max).then_some(())
    }
}
