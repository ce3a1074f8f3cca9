//! Parses JSONPath, with client-go's messages.

use super::{JsonPath, Step};
use crate::{Value, go_text};

/// Why a path is malformed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct SyntaxError(String);

type Parsed<T> = Result<T, SyntaxError>;

/// How deeply brackets may nest. The end of a filter is its first parenthesis, so real paths have two levels at most.
const MAX_DEPTH: usize = 16;

fn fail<T>(message: impl Into<String>) -> Parsed<T> {
    Err(SyntaxError(message.into()))
}

/// Parses the template `{text}`, and returns its first action. The text may close that and open others.
pub(super) fn path(text: &str, depth: usize) -> Parsed<JsonPath> {
    if depth > MAX_DEPTH {
        return fail("too deeply nested");
    }
    let template = format!("{text}}}");
    let mut reader = Reader { rest: &template, depth };
    let first = reader.action()?;
    while let Some((_, rest)) = reader.rest.split_once('{') {
        reader.rest = rest;
        reader.action()?;
    }
    Ok(first)
}

struct Reader<'a> {
    rest: &'a str,
    depth: usize,
}

impl<'a> Reader<'a> {
    /// Parses steps, and the brace that closes them.
    fn action(&mut self) -> Parsed<JsonPath> {
        let mut steps = Vec::new();
        while !self.skip("}") {
            if self.skip("[?(") {
                steps.push(self.filter()?);
            } else if self.skip("..") {
                if steps.last() == Some(&Step::Recurse) {
                    return fail("invalid multiple recursive descent");
                }
                steps.push(Step::Recurse);
                if self.rest.starts_with(begins_word) {
                    steps.push(self.member());
                }
            } else if self.skip(".") {
                steps.push(self.member());
            } else if self.skip("[") {
                steps.extend(self.brackets()?);
            } else if !(self.skip(" ") || self.skip("@") || self.skip("$")) {
                steps.push(self.literal()?);
            }
        }
        Ok(JsonPath(steps))
    }

    fn skip(&mut self, token: &str) -> bool {
        let rest = self.rest.strip_prefix(token);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    /// Takes characters up to the first for which `ends` holds.
    fn until(&mut self, mut ends: impl FnMut(char) -> bool) -> &'a str {
        let end = self.rest.char_indices().find(|(_, c)| ends(*c)).map_or(self.rest.len(), |(i, _)| i);
        let (taken, rest) = self.rest.split_at(end);
        self.rest = rest;
        taken
    }

    /// Parses a name, in which a backslash escapes the next character.
    fn member(&mut self) -> Step {
        let mut is_escaped = false;
        let name = self.until(|c| {
            let ends = !is_escaped && ends_word(c);
            is_escaped = !is_escaped && c == '\\';
            ends
        });
        if name == "*" { Step::All } else { Step::Member(name.replace('\\', "").into()) }
    }

    fn literal(&mut self) -> Parsed<Step> {
        match self.rest.chars().next() {
            None | Some('\r' | '\n') => fail("unclosed action"),
            Some(quote @ ('"' | '\'')) => self.quoted(quote),
            Some('+' | '-' | '0'..='9') => {
                let mut is_first = true;
                let text = self.until(|c| !(std::mem::take(&mut is_first) || c == '.' || c.is_ascii_digit()));
                match (text.parse::<i64>(), text.parse::<f64>()) {
                    (Ok(number), _) => Ok(Step::Literal(Value::Int(number))),
                    (_, Ok(number)) if number.is_finite() => Ok(Step::Literal(Value::Float(number))),
                    _ => fail(format!("cannot parse number {text}")),
                }
            }
            Some(c) if begins_word(c) => {
                Ok(self.until(ends_word).parse::<bool>().map_or(Step::Word, |flag| Step::Literal(Value::Bool(flag))))
            }
            Some(c) => {
                let shown = if go_text::is_print(c) { format!(" '{c}'") } else { String::new() };
                fail(format!("unrecognized character in action: U+{:04X}{shown}", u32::from(c)))
            }
        }
    }

    fn quoted(&mut self, quote: char) -> Parsed<Step> {
        self.rest = &self.rest[1..];
        let mut previous = quote;
        let text = self.until(|c| (std::mem::replace(&mut previous, c) != '\\' && c == quote) || c == '\n');
        let Some(rest) = self.rest.strip_prefix(quote) else { return fail("unterminated quoted string") };
        self.rest = rest;
        match unescape(text, quote) {
            Some(text) => Ok(Step::Literal(text.into())),
            None => fail(format!("unquote string {quote}{text}{quote} error invalid syntax")),
        }
    }

    /// Parses what follows `[`: a union, a quoted name, an index or a slice.
    fn brackets(&mut self) -> Parsed<Vec<Step>> {
        let text = self.until(|c| matches!(c, ']' | '\n'));
        if !self.skip("]") {
            return fail("unterminated array");
        }
        if text.contains(',') {
            let parts = text.split(',').map(|part| path(&format!("[{}]", part.trim_matches(' ')), self.depth + 1));
            return Ok(vec![Step::Union(parts.collect::<Parsed<_>>()?)]);
        }
        match text.strip_prefix('\'').and_then(|text| text.strip_suffix('\'')) {
            // A dot separates members even within the quotes.
            Some(name) if !name.contains('\'') => Ok(path(&format!(".{name}"), self.depth + 1)?.0),
            _ => Ok(vec![slice(if text == "*" { ":" } else { text })?]),
        }
    }

    /// Parses what follows `[?(`. Only the first quoted string may contain a closing parenthesis.
    fn filter(&mut self) -> Parsed<Step> {
        let (mut quote, mut is_open, mut previous) = (None, false, '(');
        let text = self.until(|c| {
            if quote.is_none() && matches!(c, '"' | '\'') {
                (quote, is_open) = (Some(c), true);
            } else if quote == Some(c) && previous != '\\' {
                is_open = false;
            }
            previous = c;
            c == '\n' || (c == ')' && !is_open)
        });
        if !self.skip(")") {
            return fail("unterminated filter");
        }
        if !self.skip("]") {
            return fail("unclosed array expect ]");
        }
        let is_operator = |c: char| matches!(c, '!' | '<' | '>' | '=');
        let (left, rest) = text.split_at(text.find(is_operator).unwrap_or(0));
        // The right side has at least one character, even if that is part of the operator.
        let length = rest.find(|c| !is_operator(c)).unwrap_or(rest.len().saturating_sub(1));
        let depth = self.depth + 1;
        if left.is_empty() || length == 0 {
            return Ok(Step::Exists(path(text, depth)?));
        }
        let (operator, right) = rest.split_at(length);
        Ok(Step::Compare(path(left, depth)?, operator.to_owned(), path(right, depth)?))
    }
}

fn begins_word(c: char) -> bool {
    c == '_' || c.is_alphanumeric()
}

fn ends_word(c: char) -> bool {
    " \t\r\n.,[]$@{}".contains(c)
}

/// Parses `index` or `start:end:step`, where each number is optional.
fn slice(text: &str) -> Parsed<Step> {
    let is_digits = |part: &str| part.strip_prefix('-').unwrap_or(part).bytes().all(|b| b.is_ascii_digit());
    if text.split(':').count() > 3 || !text.split(':').all(is_digits) {
        return fail(format!("invalid array index {text}"));
    }
    let number = |part: &str| match part {
        "" => Ok(None),
        _ => part.parse::<i64>().map(Some).or_else(|_| fail(format!("array index {part} is not a number"))),
    };
    let numbers = text.split(':').map(number).collect::<Parsed<Vec<_>>>()?;
    let at = |i: usize| numbers.get(i).copied().flatten();
    let start = at(0).unwrap_or(0);
    Ok(match numbers.len() {
        1 => Step::Index(start),
        _ => Step::Slice { start, end: at(1), step: at(2).unwrap_or(1) },
    })
}

/// Resolves Go's escapes. A byte above 127 is read as the character of that number.
fn unescape(text: &str, quote: char) -> Option<String> {
    let (mut out, mut rest) = (String::new(), text);
    while let Some((plain, escape)) = rest.split_once('\\') {
        out.push_str(plain);
        let code = |digits: std::ops::Range<usize>, radix: u32| {
            let end = digits.end;
            let digits = escape.get(digits).filter(|digits| !digits.starts_with('+'))?;
            Some((char::from_u32(u32::from_str_radix(digits, radix).ok()?)?, end))
        };
        let (c, length) = match escape.chars().next()? {
            'x' => code(1..3, 16)?,
            'u' => code(1..5, 16)?,
            'U' => code(1..9, 16)?,
            '0'..='3' => code(0..3, 8)?,
            c if c == quote || c == '\\' => (c, 1),
            c => (char::from(b"\x07\x08\x0c\n\r\t\x0b"["abfnrtv".find(c)?]), 1),
        };
        out.push(c);
        rest = &escape[length..];
    }
    Some(out + rest)
}
