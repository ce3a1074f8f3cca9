//! What a [`Value`] forgets of its JSON: the digits of numbers, and the order and repetitions of members.

use std::collections::HashMap;

use super::{decode, encode_into, scan, write_string};
use crate::{Map, Value};

/// Returns the notation of each number in a JSON text that is no 64-bit integer, by the bits of its value.
pub(crate) fn float_notations(mut text: &[u8]) -> HashMap<u64, &[u8]> {
    let mut notations = HashMap::new();
    while let Some(start) = text.iter().position(|byte| matches!(byte, b'"' | b'-' | b'0'..=b'9'))
        && let Some(end) = scan::skip_value(text, start)
    {
        if text[start] != b'"'
            && let Ok(Value::Float(number)) = decode(&text[start..end])
        {
            notations.insert(number.to_bits(), &text[start..end]);
        }
        text = &text[end..];
    }
    notations
}

/// Reads texts as trees that can be rearranged, and writes the result with the text of each part that is left whole.
#[derive(Default)]
pub(crate) struct Spellings<'t> {
    /// In a tree, each number is an index into these.
    numbers: Vec<&'t [u8]>,
    /// Objects by their [`address`]. They are held here, so a change copies one and no address is used twice.
    objects: HashMap<usize, (Map, &'t [u8])>,
}

impl<'t> Spellings<'t> {
    /// Consumes the value at the start of valid JSON.
    pub(crate) fn read(&mut self, rest: &mut &'t [u8]) -> Option<Value> {
        let start = rest.trim_ascii_start();
        *rest = start;
        let first = *start.first()?;
        if !matches!(first, b'{' | b'[') {
            let text = rest.split_off(..scan::skip_value(start, 0)?)?;
            if !matches!(first, b'-' | b'0'..=b'9') {
                return decode(text).ok();
            }
            self.numbers.push(text);
            return i64::try_from(self.numbers.len() - 1).ok().map(Value::Int);
        }
        // The items, or the names and values in turn.
        let mut parts = Vec::new();
        while !matches!(rest.split_off_first()?, b'}' | b']') {
            if !matches!(rest.trim_ascii_start().first()?, b'}' | b']') {
                parts.push(self.read(rest)?);
            }
            *rest = rest.trim_ascii_start();
        }
        if first == b'[' {
            return Some(parts.into());
        }
        let member = |[name, value]: &[Value; 2]| Some((name.as_shared_str()?.clone(), value.clone()));
        let members = Map::from_entries(parts.as_chunks::<2>().0.iter().filter_map(member).collect());
        self.objects.extend(address(&members).map(|at| (at, (members.clone(), &start[..start.len() - rest.len()]))));
        Some(members.into())
    }

    /// Lets the objects that have been read so far be written with sorted members.
    pub(crate) fn forget_objects(&mut self) {
        self.objects.clear();
    }

    /// Appends a tree as JSON. Returns `None` once `out` has more than `limit` bytes.
    pub(crate) fn write(&self, tree: &Value, out: &mut Vec<u8>, limit: usize) -> Option<()> {
        match tree {
            Value::Int(index) => out.extend_from_slice(self.numbers.get(usize::try_from(*index).ok()?)?),
            Value::Object(members) if let Some((_, text)) = address(members).and_then(|at| self.objects.get(&at)) => {
                out.extend_from_slice(text);
            }
            Value::Object(members) if !members.is_empty() => {
                for (i, (name, member)) in members.iter().enumerate() {
                    out.push(if i == 0 { b'{' } else { b',' });
                    write_string(out, name);
                    out.push(b':');
                    self.write(member, out, limit)?;
                }
                out.push(b'}');
            }
            Value::Array(items) if !items.is_empty() => {
                for (i, item) in items.iter().enumerate() {
                    out.push(if i == 0 { b'[' } else { b',' });
                    self.write(item, out, limit)?;
                }
                out.push(b']');
            }
            other => encode_into(out, other),
        }
        (out.len() <= limit).then_some(())
    }
}

/// Identifies the members that an object shares with its clones.
fn address(members: &Map) -> Option<usize> {
    members.iter().next().map(|first| std::ptr::from_ref(first).addr())
}

/// Encodes a value with the notations that [`float_notations`] has found.
pub(crate) fn encode_with(value: &Value, notations: &HashMap<u64, &[u8]>) -> Option<Vec<u8>> {
    let plain = super::encode(value);
    let (mut spellings, mut out) = (Spellings::default(), Vec::new());
    let tree = spellings.read(&mut plain.as_slice())?;
    spellings.forget_objects();
    for text in &mut spellings.numbers {
        if let Ok(Value::Float(number)) = decode(text)
            && let Some(written) = notations.get(&number.to_bits())
        {
            *text = written;
        }
    }
    spellings.write(&tree, &mut out, 2 * plain.len()).map(|()| out)
}
