//! Rereads the scalars that the parser cannot read as go-yaml does: those with a line or paragraph separator, which it
//! is given as a line feed, and those with the escape `\'`, which it is given as `\"`.

use granit_parser::{Event, ScalarStyle, Span};

use super::{
    input::parser,
    source::{SEPARATORS, Source},
};

/// Returns a scalar's text, unless it is `parsed`.
pub(super) fn reread(source: &Source<'_>, parsed: &str, style: ScalarStyle, span: Span) -> Option<String> {
    if !source.has_separators() && !matches!(style, ScalarStyle::DoubleQuoted { .. }) {
        return None;
    }
    let range = span.byte_range().filter(|range| range.start <= range.end)?;
    let has_separator = || !source.separators(&range).is_empty();
    match style {
        ScalarStyle::Literal { .. } | ScalarStyle::Folded { .. } => {
            // The span lacks the empty lines after the header.
            let start = if parsed.chars().all(is_space) { range.end } else { range.start };
            let range = source.text[..start].trim_end_matches(is_space).len()..range.end;
            (!source.separators(&range).is_empty()).then(|| block(&source.written(&range), parsed))
        }
        // An omitted node has the span of another token.
        ScalarStyle::Plain { .. } if parsed.contains(is_space) && has_separator() => {
            Some(flow(&source.written(&range), false))
        }
        ScalarStyle::SingleQuoted { .. } if has_separator() => {
            Some(flow(source.written(&range).strip_prefix('\'')?.strip_suffix('\'')?, false).replace("''", "'"))
        }
        ScalarStyle::DoubleQuoted { .. }
            if has_separator() || parsed.contains('"') && source.text[range.clone()].contains("\\'") =>
        {
            let line = flow(&source.written(&range), true);
            parser(&line).map_while(Result::ok).find_map(|(event, _)| match event {
                Event::Scalar { value: text, .. } => Some(text.into_owned()),
                _ => None,
            })
        }
        _ => None,
    }
}

fn is_break(c: char) -> bool {
    c == '\n' || SEPARATORS.contains(&c)
}

fn is_space(c: char) -> bool {
    c == ' ' || c == '\t' || is_break(c)
}

/// Splits a text into its leading white space and the rest.
fn split_space(text: &str) -> (&str, &str) {
    text.split_at(text.find(|c| !is_space(c)).unwrap_or(text.len()))
}

/// Folds the lines of a plain or quoted scalar. If it `has_escapes`, the result is one line with standard escapes.
fn flow(mut rest: &str, has_escapes: bool) -> String {
    let mut out = String::with_capacity(rest.len());
    while let Some(c) = rest.chars().next() {
        let after = &rest[c.len_utf8()..];
        let escaped = after.chars().next().filter(|_| has_escapes && c == '\\');
        if let Some(escaped) = escaped.filter(|escaped| !is_break(*escaped)) {
            out.extend((escaped != '\'').then_some(c).into_iter().chain([escaped]));
            rest = &after[escaped.len_utf8()..];
        } else if escaped.is_some() || is_space(c) {
            let space;
            (space, rest) = split_space(if escaped.is_some() { after } else { rest });
            let mut breaks = space.matches(is_break).peekable();
            match breaks.next() {
                _ if escaped.is_some() => {}
                None => out.push_str(space),
                Some("\n") => out.extend(breaks.peek().is_none().then_some(' ')),
                Some(separator) => out.push_str(separator),
            }
            out.extend(breaks.map(|kept| if has_escapes && kept == "\n" { "\\n" } else { kept }));
        } else {
            out.push(c);
            rest = after;
        }
    }
    out
}

/// Puts the separators back into a block scalar. `written` begins at the end of the header. Both texts have the same
/// words, and between two words the parser has kept either every line break, or all but a first that it folded.
fn block(mut written: &str, mut parsed: &str) -> String {
    let mut out = String::with_capacity(written.len());
    while !parsed.is_empty() {
        let ((spacing, more), (mut space, rest)) = (split_space(written), split_space(parsed));
        let mut breaks = spacing.chars().filter(|c| is_break(*c));
        if out.is_empty() {
            breaks.next();
        } else if !rest.is_empty()
            && breaks.clone().count() > space.matches('\n').count()
            && let Some(separator) = breaks.next().filter(|first| *first != '\n')
        {
            // A separator is never folded. If it was alone, it has become the last space.
            let at = space.find('\n').unwrap_or(space.len().saturating_sub(1));
            out.push_str(&space[..at]);
            out.push(separator);
            space = space[at..].trim_start_matches(' ');
        }
        out.extend(space.chars().map(|c| if c == '\n' { breaks.next().unwrap_or(c) } else { c }));
        let word = rest.find(is_space).unwrap_or(rest.len());
        out.push_str(&rest[..word]);
        (written, parsed) = (more.get(word..).unwrap_or_default(), &rest[word..]);
    }
    out
}
