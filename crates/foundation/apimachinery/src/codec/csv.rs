//! Lines of CSV (RFC 4180), each of which is one record.

use std::io::Cursor;

use csv::{ReaderBuilder, Terminator};

/// Separates the lines for the reader. No UTF-8 has this byte, so a record that runs past its line is an error.
const BETWEEN_LINES: u8 = 0xff;

/// A line has a quote that does not enclose a whole field.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a double quote is not closed, or does not enclose a whole field")]
pub struct MisplacedQuote;

/// Returns the fields of each line. An empty line has none. What follows an error has no meaning.
pub fn records(lines: &[&str]) -> impl Iterator<Item = Result<Vec<String>, MisplacedQuote>> {
    let input: Vec<u8> = lines.iter().flat_map(|line| [BETWEEN_LINES].into_iter().chain(line.bytes())).collect();
    let mut builder = ReaderBuilder::new();
    builder.has_headers(false).flexible(true).terminator(Terminator::Any(BETWEEN_LINES));
    let mut records = builder.from_reader(Cursor::new(input)).into_records();
    lines.iter().map(move |line| {
        if line.is_empty() {
            return Ok(Vec::new());
        }
        let record = records.next().and_then(Result::ok).ok_or(MisplacedQuote)?;
        let fields: Vec<String> = record.iter().map(str::to_owned).collect();
        if spells(line, &fields) { Ok(fields) } else { Err(MisplacedQuote) }
    })
}

/// Returns whether a line is exactly these fields. The reader never refuses a quote, and would make other names of
/// `ann, "dev,qa"` than were meant.
fn spells(line: &str, fields: &[String]) -> bool {
    let rest = fields.iter().enumerate().try_fold(line, |rest, (index, field)| {
        let rest = if index == 0 { rest } else { rest.strip_prefix(',')? };
        if rest.starts_with('"') || field.contains('"') {
            rest.strip_prefix(&format!("\"{}\"", field.replace('"', "\"\"")))
        } else {
            rest.strip_prefix(field)
        }
    });
    rest == Some("")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_line_is_one_record() {
        let lines = ["\u{feff}a,b,c", "", "d, e,\"f,g\"", "\"a\"\"b\",\"\"", "\"\"", "a,", "a\n,\r"];
        let expect: [&[&str]; 7] =
            [&["\u{feff}a", "b", "c"], &[], &["d", " e", "f,g"], &["a\"b", ""], &[""], &["a", ""], &["a\n", "\r"]];
        assert_eq!(records(&lines).collect::<Result<Vec<_>, _>>().unwrap(), expect);
    }

    #[test]
    fn accepts_only_the_grammar() {
        let field = r#"(?:[^",]*|"(?:[^"]|"")*")"#;
        let grammar = regex_automata::meta::Regex::new(&format!("^{field}(?:,{field})*$")).unwrap();
        for number in 0..3_usize.pow(6) {
            let line: String = (0..6).map(|place| ['a', ',', '"'][number / 3_usize.pow(place) % 3]).collect();
            for lines in [&[line.as_str()][..], &[&line, "b\""]] {
                assert_eq!(records(lines).next().unwrap().is_ok(), grammar.is_match(&line), "{lines:?}");
            }
        }
    }
}
