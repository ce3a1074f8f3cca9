//! Finds the lines of a document's keys and items, for messages.

use std::collections::HashMap;

use granit_parser::Event;

use super::input::parser;

/// Deeper places are not listed, which keeps the paths' total length linear in the text's.
const MAX_PATH: usize = 512;

/// An open collection: its path, and what comes next in it.
enum Open {
    List(String, usize),
    /// With the path of the member whose value is next.
    Mapping(String, Option<String>),
}

/// Returns the line of each key and item in the first document, by path (`rules[0].level`). A repeated key has its last
/// line. JSON is read as YAML, and a syntax error ends the search.
pub(crate) fn lines(source: &str) -> HashMap<String, usize> {
    let (mut lines, mut open) = (HashMap::new(), Vec::new());
    let mut parser = parser(source);
    while let Some(Ok((event, span))) = parser.next_event() {
        let key = match &event {
            Event::Scalar { value: text, .. } => text.as_ref(),
            Event::Alias { .. } | Event::SequenceStart { .. } | Event::MappingStart { .. } => "",
            Event::SequenceEnd { .. } | Event::MappingEnd { .. } => {
                open.pop();
                continue;
            }
            Event::DocumentEnd { .. } | Event::StreamEnd { .. } => break,
            _ => continue,
        };
        let mut place = |mut path: String| {
            if path.len() > MAX_PATH {
                path = "?".to_owned();
            }
            lines.insert(path.clone(), span.start.line());
            path
        };
        let path = match open.last_mut() {
            None => String::new(),
            Some(Open::List(path, next)) => {
                *next += 1;
                place(format!("{path}[{}]", *next - 1))
            }
            Some(Open::Mapping(path, member)) => member.take().unwrap_or_else(|| {
                let dot = if path.is_empty() { "" } else { "." };
                member.insert(place(format!("{path}{dot}{key}"))).clone()
            }),
        };
        match event {
            Event::SequenceStart { .. } => open.push(Open::List(path, 0)),
            Event::MappingStart { .. } => open.push(Open::Mapping(path, None)),
            _ => {}
        }
    }
    lines
}
