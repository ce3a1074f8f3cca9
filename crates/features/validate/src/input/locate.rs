//! Gives findings their places and source lines, without the values of Secrets.

use std::{collections::HashMap, ops::Range};

use super::{
    Entry, Provenance, Reader,
    file::{Position, SourceFile},
    outline::{NodeId, Outline},
    secret::{self, Words},
    veil::Veil,
};
use crate::outcome::{Finding, Origin, Outcome, Rule};

/// The most bytes of a source line that are shown before and after the place.
const MAX_BEFORE: usize = 100;
const MAX_AFTER: usize = 120;

/// The most bytes of a message or a field that are shown.
const MAX_MESSAGE: usize = 4096;

/// A finding as a report may show it.
pub(crate) struct Located<'a> {
    pub(crate) finding: &'a Finding,
    pub(crate) file: String,
    pub(crate) field: String,
    pub(crate) message: String,
    /// `None` for a file that could not be read, and where the line of a template is not known.
    pub(crate) position: Option<Position>,
    /// `None` also where the line may hold a Secret.
    pub(crate) excerpt: Option<Excerpt>,
    /// Where the related document begins.
    pub(crate) related: Option<(Origin, Position)>,
}

/// A source line, in three parts.
pub(crate) struct Excerpt {
    pub(crate) before: String,
    pub(crate) marked: String,
    pub(crate) after: String,
}

/// Locates findings. It keeps the outline of one document, so outcomes should come in the order of their origins.
pub(crate) struct Locator<'a> {
    reader: &'a Reader,
    current: Option<Parsed<'a>>,
    /// Where the documents that findings refer to begin.
    starts: HashMap<Origin, Position>,
    /// The values of all Secrets, once a message needs them.
    words: Option<Words>,
}

struct Parsed<'a> {
    file: &'a SourceFile,
    range: Range<usize>,
    outline: Outline,
    veil: Veil,
}

impl<'a> Locator<'a> {
    pub(crate) fn new(reader: &'a Reader, outcomes: &[Outcome]) -> Locator<'a> {
        let mut locator = Locator { reader, current: None, starts: HashMap::new(), words: None };
        // In order and beforehand, so that two lists that refer to each other are not parsed for every item.
        let findings = outcomes.iter().flat_map(|outcome| &outcome.findings);
        let mut related: Vec<Origin> = findings.filter_map(|finding| finding.related).collect();
        related.sort_unstable();
        for origin in related {
            let source = reader.entries[origin.0].provenance.as_ref().and_then(|provenance| provenance.1.source);
            let entry = &reader.entries[source.unwrap_or(origin).0];
            let parsed = Parsed::cached(&mut locator.current, reader, entry);
            let start = parsed.outline.item(&entry.item).map_or(entry.range.start, |root| parsed.span(root).start);
            locator.starts.insert(origin, parsed.file.position(if entry.provenance.is_some() { 0 } else { start }));
        }
        locator
    }

    /// Returns the findings of a document, in the order of their places.
    pub(crate) fn locate<'o>(&mut self, outcome: &'o Outcome) -> Vec<Located<'o>> {
        if outcome.findings.is_empty() {
            return Vec::new();
        }
        let entry = &self.reader.entries[outcome.origin.0];
        let parsed = Parsed::cached(&mut self.current, self.reader, entry);
        let root = parsed.outline.item(&entry.item);
        let has_secret = root.is_some_and(|root| parsed.veil.has_secret(&parsed.outline, root));
        let mut located = Vec::new();
        for finding in &outcome.findings {
            let span = match (finding.offset, root) {
                (Some(offset), _) => Some(parsed.token(offset)),
                (None, Some(root)) => Some(parsed.span(parsed.outline.find(root, finding))),
                (None, None) => entry.is_parsed.then(|| parsed.token(entry.range.start)),
            };
            let (mut field, mut message) = (finding.field.clone(), finding.message.clone());
            // The reader's own messages quote no value.
            let may_quote = finding.offset.is_none() && finding.rule != Rule::Syntax;
            if may_quote && has_secret {
                message = parsed.veil.words.mask(&secret::without_character(&message));
            }
            if has_secret && field.contains([':', '=', ' ']) {
                field = parsed.veil.words.mask(&field);
            }
            // A policy may have any Secret as its parameter, and the old object.
            let is_partly_known = !parsed.outline.is_whole && outcome.identity.kind == "Secret";
            if may_quote
                && (is_partly_known
                    || finding.rule == Rule::Render && message.starts_with("cannot")
                    || message.contains("AdmissionPolicy")
                    || message.contains("policy '"))
            {
                message = self.words.get_or_insert_with(|| Words::of_secrets(&self.reader.secrets)).mask(&message);
            }
            located.push(Located {
                finding,
                file: self.reader.name(outcome.origin).to_owned(),
                field: clipped(field),
                message: clipped(message),
                position: span.as_ref().map(|span| parsed.file.position(span.start)),
                excerpt: span.and_then(|span| parsed.excerpt(span)),
                related: finding.related.and_then(|origin| Some((origin, *self.starts.get(&origin)?))),
            });
        }
        if let Some(provenance) = &entry.provenance {
            trace(self.reader, &provenance.1, (parsed, root), &mut located);
        }
        located.sort_by_key(|located| located.position);
        located
    }
}

/// Moves the findings of a rendered document to the manifest or patch that has the same text in that field, or else to
/// the nearest place in the manifest.
fn trace(
    reader: &Reader,
    provenance: &Provenance,
    (rendered, root): (&Parsed<'_>, Option<NodeId>),
    findings: &mut [Located<'_>],
) {
    let Some((source, root)) = provenance.source.zip(root) else {
        let template = crate::kustomization::read_text(&provenance.file).unwrap_or_default();
        for located in findings {
            located.position = located.excerpt.as_ref().and_then(|excerpt| only_line(&template, excerpt));
        }
        return;
    };
    let mut open: Vec<_> = findings.iter_mut().collect();
    for origin in [&source].into_iter().chain(&provenance.patches) {
        let (entry, mut slot) = (&reader.entries[origin.0], None);
        let parsed = Parsed::cached(&mut slot, reader, entry);
        let Some(start) = parsed.outline.item(&entry.item) else { continue };
        open.retain_mut(|located| {
            let node = parsed.outline.find(start, located.finding);
            let is_same =
                parsed.outline.text(node) == rendered.outline.text(rendered.outline.find(root, located.finding));
            if is_same || *origin == source {
                let span = parsed.span(node);
                located.file.clone_from(&parsed.file.name);
                (located.position, located.excerpt) = (Some(parsed.file.position(span.start)), parsed.excerpt(span));
            }
            !is_same
        });
    }
}

/// Returns the place of the one line of a template that is the rendered line, or else has its key.
fn only_line(template: &str, Excerpt { before, marked, after }: &Excerpt) -> Option<Position> {
    let rendered = format!("{before}{marked}{after}");
    let starts = [rendered.trim(), rendered.trim().split_inclusive(':').next()?];
    starts.into_iter().find_map(|start| {
        let mut lines = (1..).zip(template.lines()).filter(|(_, text)| text.trim_start().starts_with(start));
        let (line, text) = lines.next()?;
        lines.next().is_none().then(|| Position { line, column: text.len() - text.trim_start().len() + 1 })
    })
}

impl<'a> Parsed<'a> {
    /// Returns an entry's document, which is parsed unless it is the one in `slot`.
    fn cached<'s>(slot: &'s mut Option<Parsed<'a>>, reader: &'a Reader, entry: &Entry) -> &'s Parsed<'a> {
        let (file, range) = (&reader.files[entry.file], &entry.range);
        slot.take_if(|parsed| !std::ptr::eq(parsed.file, file) || parsed.range != *range);
        slot.get_or_insert_with(|| {
            let outline = if entry.is_parsed { Outline::parse(&file.text, range) } else { Outline::default() };
            let veil = Veil::of(&file.text, range, &outline);
            Parsed { file, range: range.clone(), outline, veil }
        })
    }

    /// Returns the text to mark for a node: a scalar, a bracket, or the first scalar of a block.
    fn span(&self, id: NodeId) -> Range<usize> {
        let (outline, start) = (&self.outline, self.outline[id].span.start);
        if outline.text(id).is_none() && self.file.text[start..].starts_with(['{', '[']) {
            return start..start + 1;
        }
        let is_written = |id: &NodeId| outline.text(*id).is_some() && !outline[*id].span.is_empty();
        let Some(scalar) = (id..outline[id].end).find(is_written) else { return self.token(start) };
        let span = &outline[scalar].span;
        span.end - self.file.text[span.clone()].trim_start().len()..span.end
    }

    /// Returns the word at an offset.
    fn token(&self, offset: usize) -> Range<usize> {
        let end = self.file.text.floor_char_boundary(self.range.end.min(offset + MAX_AFTER));
        let rest = self.file.text.get(offset..end).unwrap_or_default();
        offset..offset + rest.find([' ', '\t', '\n', ':']).unwrap_or(rest.len())
    }

    /// Returns the line on which a span begins, as far as it is near and in the same document.
    fn excerpt(&self, span: Range<usize>) -> Option<Excerpt> {
        // The veil knows nothing of the lines between documents.
        if self.veil.hides_all() || !(self.range.start..=self.range.end).contains(&span.start) {
            return None;
        }
        let text = &self.file.text;
        let from = text.ceil_char_boundary(self.range.start.max(span.start.saturating_sub(MAX_BEFORE)));
        let to = text.floor_char_boundary(self.range.end.min(span.start + MAX_AFTER));
        let start = text[from..span.start].rfind('\n').map_or(from, |at| from + at + 1);
        let end = text[span.start..to].find('\n').map_or(to, |at| span.start + at);
        let dots = |is_cut: bool| if is_cut { "..." } else { "" };
        let (cut_before, cut_after) = (
            start > self.range.start && !text[..start].ends_with('\n'),
            end < self.range.end && !text[end..].starts_with('\n'),
        );
        Some(Excerpt {
            before: dots(cut_before).to_owned() + &self.veil.apply(text, start..span.start),
            marked: self.veil.apply(text, span.start..span.end.min(end)),
            after: self.veil.apply(text, span.end.min(end)..end) + dots(cut_after),
        })
    }
}

fn clipped(mut text: String) -> String {
    if text.len() > MAX_MESSAGE {
        text.truncate(text.floor_char_boundary(MAX_MESSAGE));
        text.push_str("...");
        text.shrink_to_fit();
    }
    text
}
