//! JSONPath in the dialect of client-go, for printer columns and references to fields.

mod parse;

pub use parse::SyntaxError;

use crate::{Str, Value};

/// A parsed path.
#[derive(Clone, Debug, PartialEq)]
pub struct JsonPath(Vec<Step>);

#[derive(Clone, Debug, PartialEq)]
enum Step {
    Member(Str),
    /// `..`: this value and its descendants, unless they are empty.
    Recurse,
    /// `.*`
    All,
    Index(i64),
    Slice {
        start: i64,
        end: Option<i64>,
        step: i64,
    },
    Union(Vec<JsonPath>),
    /// `[?(path)]`
    Exists(JsonPath),
    /// `[?(left operator right)]`. An unknown operator fails only when it is evaluated.
    Compare(JsonPath, String, JsonPath),
    Literal(Value),
    /// A bare word, which parses but has no value.
    Word,
}

/// The maximum number of intermediate matches; any more are ignored.
const MAX_VALUES: usize = 10_000;

impl JsonPath {
    /// Parses a path that is written without its braces, such as `.spec.ports[0].name`.
    ///
    /// # Errors
    /// The path is malformed.
    pub fn parse(text: &str) -> Result<Self, SyntaxError> {
        parse::path(text, 0)
    }

    /// Returns the first match. There is none if any step fails, as an index out of range does.
    pub fn first<'a>(&'a self, root: &'a Value) -> Option<&'a Value> {
        self.find(&[root])?.first().copied()
    }

    fn find<'a>(&'a self, input: &[&'a Value]) -> Option<Vec<&'a Value>> {
        self.0.iter().try_fold(input.to_vec(), |found, step| step.find(&found))
    }
}

impl Step {
    fn find<'a>(&'a self, input: &[&'a Value]) -> Option<Vec<&'a Value>> {
        let mut out = Vec::new();
        match self {
            Step::Word => return None,
            Step::Literal(text @ Value::String(_)) => out.push(text),
            Step::Union(paths) => {
                for path in paths {
                    if out.len() < MAX_VALUES {
                        out.extend(path.find(input)?);
                    }
                }
            }
            _ => {
                for value in input {
                    if out.len() < MAX_VALUES {
                        self.walk(value, &mut out)?;
                    }
                }
            }
        }
        out.truncate(MAX_VALUES);
        Some(out)
    }

    fn walk<'a>(&'a self, value: &'a Value, out: &mut Vec<&'a Value>) -> Option<()> {
        match self {
            Step::Member(name) => out.extend(value.get(name)),
            Step::Recurse => below(value, out),
            Step::All => out.extend(children(value)),
            Step::Literal(literal) => out.push(literal),
            Step::Index(_) | Step::Slice { .. } if value.is_null() => {}
            Step::Index(index) => {
                let list = value.as_array()?;
                out.push(list.get(position(list, *index)?)?);
            }
            Step::Slice { start, end, step } => {
                let list = value.as_array()?;
                let end = end.map_or(Some(list.len()), |end| position(list, end))?;
                let step = usize::try_from(*step).ok().filter(|step| *step > 0)?;
                out.extend(list.get(position(list, *start)?..end)?.iter().step_by(step));
            }
            Step::Exists(path) => {
                let exists = |item: &&Value| path.find(&[*item]).is_none_or(|found| !found.is_empty());
                out.extend(value.as_array()?.iter().filter(exists));
            }
            Step::Compare(left, operator, right) => {
                for item in value.as_array()? {
                    if holds(item, left, operator, right)? {
                        out.push(item);
                    }
                }
            }
            Step::Union(_) | Step::Word => return None,
        }
        Some(())
    }
}

fn children(value: &Value) -> impl Iterator<Item = &Value> {
    let list = value.as_array().unwrap_or_default().iter();
    list.chain(value.as_object().into_iter().flat_map(|m| m.values()))
}

fn below<'a>(value: &'a Value, out: &mut Vec<&'a Value>) {
    let has_parts = children(value).next().is_some() || value.as_str().is_some_and(|text| !text.is_empty());
    if has_parts && out.len() < MAX_VALUES {
        out.push(value);
        children(value).for_each(|child| below(child, out));
    }
}

/// Resolves an index, which counts from the end if it is negative.
fn position(list: &[Value], index: i64) -> Option<usize> {
    usize::try_from(if index < 0 { index + list.len() as i64 } else { index }).ok()
}

/// Evaluates a comparison, which fails for several values, and for values of different types.
fn holds(item: &Value, left: &JsonPath, operator: &str, right: &JsonPath) -> Option<bool> {
    let left = left.find(&[item])?;
    if left.is_empty() {
        return Some(false);
    }
    let order = match (&left[..], &right.find(&[item])?[..]) {
        ([_], []) => return Some(false),
        ([Value::String(a)], [Value::String(b)]) => a.as_str().cmp(b.as_str()),
        ([Value::Int(a)], [Value::Int(b)]) => a.cmp(b),
        ([Value::Float(a)], [Value::Float(b)]) => a.partial_cmp(b)?,
        ([Value::Bool(a)], [Value::Bool(b)]) if matches!(operator, "==" | "!=") => a.cmp(b),
        _ => return None,
    };
    match operator {
        "==" => Some(order.is_eq()),
        "!=" => Some(order.is_ne()),
        "<" => Some(order.is_lt()),
        "<=" => Some(order.is_le()),
        ">" => Some(order.is_gt()),
        ">=" => Some(order.is_ge()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::json;

    #[test]
    fn paths_find_what_client_gos_do() {
        let object = json::decode(
            br#"{"spec":{"a.b":1,"list":[{"n":"x","v":1},{"n":"y","v":2},{"n":"z"}]},
                "status":{"conditions":[{"type":"Ready","status":"True"},{"type":"Live","status":"False"}]}}"#,
        )
        .expect("JSON");
        let check = |text: &str, expect: &str| {
            let path = JsonPath::parse(text).expect(text);
            let found = path.find(&[&object]).map_or(Value::Null, |found| found.into_iter().cloned().collect());
            assert_eq!(found, json::decode(expect.as_bytes()).expect("JSON"), "{text}");
        };
        check(".spec.list[0].n", r#"["x"]"#);
        check(".spec.list[-1].n", r#"["z"]"#);
        check(".spec.list[*].v", "[1,2]");
        check(".spec.list[0:2].n", r#"["x","y"]"#);
        check(".spec.list[2, 0].n", r#"["z","x"]"#);
        check(".spec.list[7].n", "null");
        check(r".spec.a\.b", "[1]");
        check(r".spec['a\.b']", "[1]");
        check(".spec['a.b']", "[]");
        check(r#".status.conditions[?(@.type=="Ready")].status"#, r#"["True"]"#);
        check(".status.conditions[?(@.type != 'Ready')].type", r#"["Live"]"#);
        check(".status.conditions[?(@.type='Ready')].type", "null");
        check(".spec.list[?(@.v>1)].n", r#"["y"]"#);
        check(".spec.list[?(@.v>'1')].n", "null");
        check(".spec.list[?(@.v)].n", r#"["x","y"]"#);
        check("..v", "[1,2]");
        check(".missing.path", "[]");
    }

    #[test]
    fn malformed_paths_are_refused() {
        for (path, message) in [
            (".spec[", "unterminated array"),
            (".spec[x]", "invalid array index x"),
            (".a[?(@", "unterminated filter"),
            (".a[?(@.b)", "unclosed array expect ]"),
            (".a....b", "invalid multiple recursive descent"),
            (".a | length", "unrecognized character in action: U+007C '|'"),
            ("1.2.3", "cannot parse number 1.2.3"),
            (r"'\q'", r"unquote string '\q' error invalid syntax"),
        ] {
            assert_eq!(JsonPath::parse(path).map_err(|error| error.to_string()), Err(message.to_owned()), "{path}");
        }
    }
}
