//! Decodes JSON into a [`Value`]. Not recursive: nesting uses the heap, not the stack.

use std::{fmt::Write as _, sync::Arc};

use super::{
    JsonError,
    depth::{UPSTREAM_DEPTH, max_depth, max_enveloped_depth},
    lexer::{Fault, Lexer},
    strict::{Container, Finding, Strict, Typed},
};
use crate::{
    Map, Str, Value,
    stacks::{self, Lent},
};

/// Decodes one JSON document. The last duplicate field wins; invalid UTF-8 in strings becomes U+FFFD.
pub fn decode(bytes: &[u8]) -> Result<Value, JsonError> {
    let mut parser = Parser { max_depth: max_enveloped_depth(), ..Parser::new(bytes, None) };
    let value = parser.document().map_err(|fault| *fault)?;
    parser.too_deep.map_or(Ok(value), |fault| Err(*fault))
}

/// Decodes JSON as Go does into a struct rather than a generic map: objects under a duplicate key are merged. Otherwise
/// like [`decode_strict`], except that values deeper than [`max_depth`] become `null` instead of failing, up to
/// upstream's depth limit. Also returns whether anything was truncated; if so, the caller must ensure that the
/// truncated subtrees are dropped.
pub fn decode_shallow(bytes: &[u8]) -> Result<(Value, Vec<String>, bool), JsonError> {
    decode_shallow_as(bytes, None)
}

/// Like [`decode_shallow`]. Given the type, only the fields of structs are merged: a map's last value replaces the others.
pub fn decode_shallow_as(bytes: &[u8], of: Option<&dyn Typed>) -> Result<(Value, Vec<String>, bool), JsonError> {
    let mut parser = Parser::new(bytes, None);
    let mut value = parser.document().map_err(|fault| *fault)?;
    let mut repeated = Vec::new();
    if parser.has_duplicates {
        repeated = duplicates(bytes)?;
        let mut merging = Parser { merges: true, ..Parser::new(bytes, Some(Strict::for_types(of))) };
        value = merging.document().map_err(|fault| *fault)?;
    }
    Ok((value, repeated, parser.too_deep.is_some()))
}

/// Decodes one JSON document and reports up to 100 duplicate fields in input order, with upstream's message: `duplicate
/// field "spec.containers[0].image"`.
pub fn decode_strict(bytes: &[u8]) -> Result<(Value, Vec<String>), JsonError> {
    let mut parser = Parser::new(bytes, None);
    let value = parser.document().map_err(|fault| *fault)?;
    if let Some(fault) = parser.too_deep {
        return Err(*fault);
    }
    Ok((value, if parser.has_duplicates { duplicates(bytes)? } else { Vec::new() }))
}

/// Decodes what was encoded from a tree, however deep that was.
pub(crate) fn decode_own(text: &str) -> Value {
    Parser { max_depth: usize::MAX, ..Parser::new(text.as_bytes(), None) }.document().expect("the encoder writes JSON")
}

/// Decodes a string literal.
pub(crate) fn unquote(literal: &str) -> Option<Str> {
    Lexer::new(literal.as_bytes()).string().ok()
}

fn duplicates(bytes: &[u8]) -> Result<Vec<String>, JsonError> {
    Ok(findings(bytes, Strict::new(None))?.iter().map(ToString::to_string).collect())
}

/// Returns up to 100 strict decoding errors for a built-in type, in input order. Parses the input again, so call it
/// only when errors are known to exist.
pub fn strict_findings(bytes: &[u8], of: &dyn Typed) -> Result<Vec<Finding>, JsonError> {
    findings(bytes, Strict::new(Some(of)))
}

fn findings(bytes: &[u8], strict: Strict<'_>) -> Result<Vec<Finding>, JsonError> {
    let mut parser = Parser::new(bytes, Some(strict));
    parser.document().map_err(|fault| *fault)?;
    Ok(parser.strict.map_or_else(Vec::new, |s| s.findings))
}

/// An open object or list: where its members or items begin on the parser's stacks.
#[derive(Clone, Copy)]
enum Open {
    Object(usize),
    Array(usize),
}

struct Parser<'a, 's> {
    lexer: Lexer<'a>,
    open: Vec<Open>,
    /// The members and items of all open objects and lists, innermost last. The last member's value is pending while it
    /// is parsed.
    stacks: Lent,
    has_duplicates: bool,
    /// Whether objects with a duplicate name are merged.
    merges: bool,
    max_depth: usize,
    /// The error for the first container that is too deep for a value.
    too_deep: Option<Fault>,
    /// The state of the second pass, which collects strict decoding errors.
    strict: Option<Strict<'s>>,
}

impl<'a, 's> Parser<'a, 's> {
    fn new(bytes: &'a [u8], strict: Option<Strict<'s>>) -> Self {
        Parser {
            lexer: Lexer::new(bytes),
            open: Vec::with_capacity(16),
            stacks: stacks::borrow(),
            has_duplicates: false,
            merges: false,
            max_depth: max_depth(),
            too_deep: None,
            strict,
        }
    }

    fn document(&mut self) -> Result<Value, Fault> {
        let root = loop {
            // Descend until a value is complete, then ascend through the containers that end with it.
            if let Some(value) = self.value()?
                && let Some(root) = self.put(value)?
            {
                break root;
            }
        };
        if self.lexer.peek().is_some() {
            return Err(self.lexer.refuse("after top-level value"));
        }
        Ok(root)
    }

    /// Reads a scalar or an empty container, or opens a container and returns `None`.
    #[inline]
    fn value(&mut self) -> Result<Option<Value>, Fault> {
        let value = match self.lexer.peek() {
            Some(b'"') => Value::String(self.lexer.string()?),
            Some(b'{') => return self.begin_object(),
            Some(b'[') => return self.begin_array(),
            Some(b'-' | b'0'..=b'9') => self.lexer.number()?,
            Some(b't') => {
                self.lexer.literal("true")?;
                Value::Bool(true)
            }
            Some(b'f') => {
                self.lexer.literal("false")?;
                Value::Bool(false)
            }
            Some(b'n') => {
                self.lexer.literal("null")?;
                Value::Null
            }
            _ => return Err(self.lexer.refuse("looking for beginning of value")),
        };
        Ok(Some(value))
    }

    fn begin_object(&mut self) -> Result<Option<Value>, Fault> {
        self.deeper()?;
        self.lexer.bump();
        if self.lexer.peek() == Some(b'}') {
            self.lexer.bump();
            return Ok(Some(Value::Object(Map::new())));
        }
        self.open(Open::Object(self.stacks.members.len()));
        self.key()?;
        Ok(None)
    }

    fn begin_array(&mut self) -> Result<Option<Value>, Fault> {
        self.deeper()?;
        self.lexer.bump();
        if self.lexer.peek() == Some(b']') {
            self.lexer.bump();
            return Ok(Some(Value::Array(Arc::default())));
        }
        self.open(Open::Array(self.stacks.values.len()));
        Ok(None)
    }

    fn open(&mut self, container: Open) {
        if let Some(strict) = &mut self.strict {
            let in_object = matches!(self.open.last(), Some(Open::Object(_)));
            strict.enter(self.stacks.members.last().filter(|_| in_object).map(|(name, _)| name));
        }
        self.open.push(container);
    }

    fn close(&mut self) {
        self.lexer.bump();
        self.open.pop();
        if let Some(strict) = &mut self.strict {
            strict.leave();
        }
    }

    #[inline]
    fn deeper(&mut self) -> Result<(), Fault> {
        if self.open.len() >= self.max_depth {
            let fault = self.lexer.refuse("exceeded max depth");
            if self.open.len() >= UPSTREAM_DEPTH.max(self.max_depth) {
                return Err(fault);
            }
            self.too_deep.get_or_insert(fault);
        }
        Ok(())
    }

    /// Reads `"name":` of the innermost open object.
    #[inline]
    fn key(&mut self) -> Result<(), Fault> {
        if self.lexer.peek() != Some(b'"') {
            return Err(self.lexer.refuse("looking for beginning of object key string"));
        }
        let name = self.lexer.string()?;
        if self.lexer.peek() != Some(b':') {
            return Err(self.lexer.refuse("after object key"));
        }
        self.lexer.bump();
        self.stacks.members.push((name, Value::Null));
        if let Some(mut strict) = self.strict.take() {
            if let Some((name, _)) = self.stacks.members.last() {
                strict.member(name, || self.path());
            }
            self.strict = Some(strict);
        }
        Ok(())
    }

    /// Adds a complete value to the innermost open container and closes any that end after it. `Some` is the root.
    #[inline]
    fn put(&mut self, mut value: Value) -> Result<Option<Value>, Fault> {
        loop {
            match self.open.last() {
                None => return Ok(Some(value)),
                Some(&Open::Object(first)) => {
                    if let Some(waiting) = self.stacks.members.last_mut() {
                        std::mem::forget(std::mem::replace(&mut waiting.1, value)); // a null, which needs no drop
                    }
                    match self.lexer.peek() {
                        Some(b',') => {
                            self.lexer.bump();
                            self.key()?;
                            return Ok(None);
                        }
                        Some(b'}') => value = self.close_object(first),
                        _ => return Err(self.lexer.refuse("after object key:value pair")),
                    }
                }
                Some(&Open::Array(first)) => {
                    self.stacks.values.push(value);
                    match self.lexer.peek() {
                        Some(b',') => {
                            self.lexer.bump();
                            return Ok(None);
                        }
                        Some(b']') => {
                            self.close();
                            value = Value::Array(Arc::new(stacks::pop_from(&mut self.stacks.values, first)));
                            if self.open.len() >= self.max_depth {
                                value = Value::Null;
                            }
                        }
                        _ => return Err(self.lexer.refuse("after array element")),
                    }
                }
            }
        }
    }

    fn close_object(&mut self, first: usize) -> Value {
        let container = self.strict.as_ref().and_then(Strict::container);
        self.close();
        let written = self.stacks.members.len() - first;
        let members = self.stacks.members.split_off(first);
        let map = if self.merges { merged(members, container) } else { Map::from_entries(members) };
        self.has_duplicates |= map.len() < written;
        if self.open.len() >= self.max_depth { Value::Null } else { Value::Object(map) }
    }

    /// Returns the path of the member whose name was just read.
    fn path(&self) -> String {
        let mut path = String::new();
        // An open object's pending member is the last one before those of the next open object.
        let (mut members_end, mut items_end) = (self.stacks.members.len(), self.stacks.values.len());
        let mut steps: Vec<Result<&Str, usize>> = Vec::with_capacity(self.open.len());
        for open in self.open.iter().rev() {
            match *open {
                Open::Object(first) => {
                    steps.push(Ok(&self.stacks.members[members_end - 1].0));
                    members_end = first;
                }
                Open::Array(first) => {
                    steps.push(Err(items_end - first)); // the item being read is not on the stack yet
                    items_end = first;
                }
            }
        }
        for step in steps.into_iter().rev() {
            match step {
                Ok(name) if path.is_empty() => path.push_str(name),
                Ok(name) => {
                    path.push('.');
                    path.push_str(name);
                }
                Err(index) => write!(path, "[{index}]").expect("a String takes all writes"),
            }
        }
        path
    }
}

/// Resolves duplicate members: the last wins, except that trailing objects or lists are merged. All duplicates of a
/// name are merged at once to avoid quadratic time on hostile input.
fn merged(mut members: Vec<(Str, Value)>, container: Option<Container<'_>>) -> Map {
    let fields = match container {
        Some(Container::Each(_) | Container::Other) => return Map::from_entries(members),
        Some(Container::Object(fields)) => Some(fields),
        None => None,
    };
    members.sort_by(|a, b| a.0.cmp(&b.0)); // stable: duplicate names keep their order
    let mut entries: Vec<(Str, Value)> = Vec::with_capacity(members.len());
    let mut rest = members.into_iter().peekable();
    while let Some((name, first)) = rest.next() {
        let later = std::iter::from_fn(|| rest.next_if(|(n, _)| *n == name)).map(|(_, value)| value);
        let counts = |value: &Value| !value.is_null() || !fields.is_some_and(|fields| fields.ignores_null(&name));
        let values = std::iter::once(first).chain(later.filter(counts)).collect();
        let inner = fields.map(|fields| fields.field(&name).map_or(Container::Other, Typed::container));
        entries.push((name, overlaid(values, inner)));
    }
    Map::from_sorted(entries)
}

/// Returns what remains if Go decodes these values into one place, one after the other. It decodes a list into the items
/// that are there, which keep what the new ones lack.
fn overlaid(mut values: Vec<Value>, container: Option<Container<'_>>) -> Value {
    let carries_on = |earlier: &Value| match (earlier, values.last()) {
        (Value::Object(_), Some(Value::Object(_))) => true,
        (Value::Array(items), Some(Value::Array(_))) => !items.is_empty(),
        _ => false,
    };
    let start = values.iter().rposition(|value| !carries_on(value)).map_or(0, |reset| reset + 1);
    match (&values[start..], container) {
        (objects @ [_, .., Value::Object(_)], None | Some(Container::Object(_) | Container::Each(_))) => {
            Value::Object(merged(objects.iter().filter_map(Value::as_object).flatten().cloned().collect(), container))
        }
        (lists @ [_, .., Value::Array(last)], Some(Container::Each(of))) => {
            let mut by_index: Vec<Vec<Value>> = vec![Vec::new(); last.len()];
            for list in lists.iter().filter_map(Value::as_array) {
                for (place, item) in by_index.iter_mut().zip(list).filter(|(_, item)| !item.is_null()) {
                    place.push(item.clone());
                }
            }
            by_index.into_iter().map(|items| overlaid(items, Some(of.container()))).collect()
        }
        _ => values.pop().unwrap_or_default(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::MAX_DEPTH;
    use crate::{array, object};

    #[test]
    fn values_are_read() {
        for (text, want) in [
            ("null", Value::Null),
            (" true ", Value::Bool(true)),
            ("-0", Value::Int(0)),
            ("12", Value::Int(12)),
            ("9223372036854775807", Value::Int(i64::MAX)),
            ("9223372036854775808", Value::Float(9223372036854775808.0)),
            ("1.50", Value::Float(1.5)),
            ("1e3", Value::Float(1000.0)),
            (r#""""#, Value::from("")),
            (r#""a\n\"\\\/\u00e9\ud83d\ude00\ud800x""#, Value::from("a\n\"\\/é😀\u{fffd}x")),
            (r#""\ud800\u0041""#, Value::from("\u{fffd}A")),
            ("[]", array![]),
            ("{}", object! {}),
            ("[[],{}]", array![array![], object! {}]),
            (r#"[1, "a", [2 , {"b" : null}]]"#, array![1, "a", array![2, object! {"b" => Value::Null}]]),
            (r#"{"b":1,"a":{"c":[]},"b":2}"#, object! {"a" => object! {"c" => array![]}, "b" => 2}),
        ] {
            assert_eq!(decode(text.as_bytes()).as_ref(), Ok(&want), "{text}");
        }
        assert_eq!(decode(b"\"a\xe2\x82b\xff\""), Ok(Value::from("a\u{fffd}\u{fffd}b\u{fffd}")));
    }

    #[test]
    fn errors_read_like_gos() {
        for (text, want) in [
            ("", "unexpected end of JSON input"),
            ("  ", "unexpected end of JSON input"),
            ("{", "unexpected end of JSON input"),
            (r#"{"a""#, "unexpected end of JSON input"),
            (r#""abc"#, "unexpected end of JSON input"),
            (r#""\u12"#, "unexpected end of JSON input"),
            ("-", "unexpected end of JSON input"),
            ("1.", "unexpected end of JSON input"),
            ("tru", "unexpected end of JSON input"),
            ("metadata:", "invalid character 'm' looking for beginning of value"),
            ("[1,]", "invalid character ']' looking for beginning of value"),
            ("not", "invalid character 'o' in literal null (expecting 'u')"),
            ("trUe", "invalid character 'U' in literal true (expecting 'u')"),
            ("{} {", "invalid character '{' after top-level value"),
            ("01", "invalid character '1' after top-level value"),
            ("{a", "invalid character 'a' looking for beginning of object key string"),
            (r#"{"a":1,}"#, "invalid character '}' looking for beginning of object key string"),
            (r#"{"a" 1"#, "invalid character '1' after object key"),
            (r#"{"a":1 "b""#, "invalid character '\"' after object key:value pair"),
            ("[1 2", "invalid character '2' after array element"),
            ("\"a\nb\"", r"invalid character '\n' in string literal"),
            (r#""\x""#, "invalid character 'x' in string escape code"),
            (r#""\u12g4""#, r"invalid character 'g' in \u hexadecimal character escape"),
            ("-a", "invalid character 'a' in numeric literal"),
            ("1.x", "invalid character 'x' after decimal point in numeric literal"),
            ("1e+}", "invalid character '}' in exponent of numeric literal"),
            ("1e999", "json: cannot unmarshal number 1e999 into Go value of type float64"),
        ] {
            assert_eq!(decode(text.as_bytes()).expect_err(text).to_string(), want, "{text}");
        }
        assert_eq!(
            decode(b"\xae").expect_err("not JSON").to_string(),
            "invalid character '®' looking for beginning of value"
        );
    }

    #[test]
    fn nesting_has_an_end() {
        let nest = |n: usize| "[".repeat(n) + &"]".repeat(n);
        assert!(decode(nest(MAX_DEPTH).as_bytes()).is_ok());
        let error = decode(nest(MAX_DEPTH + 1).as_bytes()).expect_err("too deep");
        assert_eq!(error.to_string(), "invalid character '[' exceeded max depth");
        let text = nest(9000);
        assert!(decode(text.as_bytes()).is_err());
        let (value, _, cut) = decode_shallow(text.as_bytes()).expect("upstream reads it");
        assert!(cut);
        let mut depth = 0;
        let mut at = &value;
        while let Some(item) = at.as_array().and_then(|items| items.first()) {
            depth += 1;
            at = item;
        }
        assert_eq!((depth, at), (MAX_DEPTH, &Value::Null));
        assert!(decode_shallow(nest(10_001).as_bytes()).is_err());
        // A later error takes precedence, as it would in a parser with a higher depth limit.
        let error = decode((nest(9000) + "x").as_bytes()).expect_err("trailing");
        assert_eq!(error.to_string(), "invalid character 'x' after top-level value");
        let error = decode(r#"{"a":"#.repeat(100_000).as_bytes()).expect_err("too deep");
        assert_eq!(error.to_string(), "invalid character '{' exceeded max depth");
    }

    #[test]
    fn duplicates_are_named_in_the_order_of_the_text() {
        for (text, want) in [
            (r#"{"a":1,"b":{"a":2}}"#, &[][..]),
            (
                r#"{"metadata":{"name":"a","name":"b"},"data":{"k":"1","k":"2"},"data":{"z":"y"}}"#,
                &["metadata.name", "data.k", "data"],
            ),
            (r#"{"a":[0,{"b":[[1],[2,{"c":1,"c":2,"c":3}]]}]}"#, &["a[1].b[1][1].c"]),
            (r#"[{"a":1,"a":2},{"a":1,"a":2}]"#, &["[0].a", "[1].a"]),
        ] {
            let (value, texts) = decode_strict(text.as_bytes()).expect(text);
            let want: Vec<String> = want.iter().map(|path| format!("duplicate field \"{path}\"")).collect();
            assert_eq!(texts, want, "{text}");
            assert_eq!(Ok(value), decode(text.as_bytes()));
        }
    }

    #[test]
    fn repeated_objects_are_merged_as_into_gos_types() {
        let text = r#"{"data":{"k":"1","k":"2","m":{"a":1}},"x":{"o":0},"x":1,"data":{"z":"y","m":{"b":2}},"x":{"y":1},"data":{}}"#;
        let (value, repeated, cut) = decode_shallow(text.as_bytes()).expect("JSON");
        let data = object! {"k" => "2", "m" => object! {"a" => 1, "b" => 2}, "z" => "y"};
        assert_eq!(value, object! {"data" => data, "x" => object! {"y" => 1}});
        assert_eq!((repeated.len(), cut), (3, false));
        let members: Vec<String> = (0..100_000).map(|i| format!(r#""a":{{"k{i}":{i}}}"#)).collect();
        let (value, _, _) = decode_shallow(format!("{{{}}}", members.join(",")).as_bytes()).expect("JSON");
        assert_eq!(value.get("a").and_then(Value::as_object).map(Map::len), Some(100_000));
    }

    #[test]
    fn no_more_than_a_hundred_duplicates_are_named() {
        let members: Vec<String> = (0..150).map(|i| format!(r#""k{i}":1,"k{i}":2"#)).collect();
        let (_, names) = decode_strict(format!("{{{}}}", members.join(",")).as_bytes()).expect("JSON");
        assert_eq!(names.len(), 100);
    }
}
