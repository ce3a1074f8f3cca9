//! Values of expressions.

pub(crate) mod data;
mod faulty;
pub(crate) mod time;

use std::{any::Any, cmp::Ordering, collections::BTreeMap, fmt, sync::Arc};

use apimachinery::{
    Str,
    meta::{Timestamp, go_text},
};
use data::Data;

use crate::types::Type;

/// A value. Cloning is cheap.
#[derive(Clone, Debug)]
pub enum Value {
    /// `null`
    Null,
    /// `bool`
    Bool(bool),
    /// `int`
    Int(i64),
    /// `uint`
    Uint(u64),
    /// `double`
    Double(f64),
    /// `string`
    String(Str),
    /// `bytes`
    Bytes(Arc<[u8]>),
    /// A duration, in nanoseconds.
    Duration(i64),
    /// A timestamp.
    Timestamp(Timestamp),
    /// A list built by an expression.
    List(Arc<Vec<Value>>),
    /// A map built by an expression.
    Map(Arc<BTreeMap<Key, Value>>),
    /// A list, map or object that comes from a document.
    Data(Data),
    /// A type.
    Type(Type),
    /// An optional value.
    Optional(Option<Arc<Value>>),
    /// A value of a library type.
    Opaque(Arc<dyn Opaque>),
    /// A struct built by an expression: its type name and fields.
    Struct(Arc<(Str, BTreeMap<Str, Value>)>),
}

/// A value of a library-defined type.
pub trait Opaque: Any + Send + Sync + fmt::Debug {
    /// Returns the type name.
    fn type_name(&self) -> &'static str;

    /// Returns whether the values are equal. The other may have a different type.
    fn equals(&self, other: &dyn Opaque) -> bool;

    /// Returns the named member, if any.
    fn member(&self, _name: &str) -> Option<Result> {
        None
    }

    /// Returns the size, if it affects cost.
    fn size(&self) -> Option<u64> {
        None
    }
}

/// An evaluation error, with upstream's message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// An operation failed on these values.
    #[error("{0}")]
    Failed(String),
    /// The cost limit was exceeded.
    #[error("operation cancelled: actual cost limit exceeded")]
    CostLimit,
}

impl Error {
    /// Creates an evaluation error.
    pub fn new(message: impl Into<String>) -> Self {
        Error::Failed(message.into())
    }

    pub(crate) fn no_overload() -> Self {
        Error::new("no such overload")
    }

    pub(crate) fn no_key(key: impl fmt::Display) -> Self {
        Error::Failed(format!("no such key: {key}"))
    }
}

/// The result of an evaluation.
pub type Result<T = Value, E = Error> = std::result::Result<T, E>;

/// A map key. A lookup finds a signed or unsigned integer by its value.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Key {
    /// `bool`
    Bool(bool),
    /// `int`
    Int(i64),
    /// `uint`
    Uint(u64),
    /// `string`
    String(Str),
}

impl Key {
    /// Converts a value to a key.
    pub(crate) fn of(value: &Value) -> Result<Key> {
        Ok(match value {
            Value::Bool(b) => Key::Bool(*b),
            Value::Int(i) => Key::Int(*i),
            Value::Uint(u) => Key::Uint(*u),
            Value::Double(d) if d.fract() == 0.0 && d.abs() < 9e15 => Key::Int(*d as i64),
            Value::String(s) => Key::String(s.clone()),
            _ => return Err(Error::new("unsupported key type")),
        })
    }

    /// Returns the equal `int` in place of a `uint`, if there is one.
    pub(crate) fn signed(self) -> Key {
        match self {
            Key::Uint(u) => i64::try_from(u).map_or(self, Key::Int),
            other => other,
        }
    }

    /// Returns the equal integer of the other type.
    fn twin(&self) -> Option<Key> {
        match self {
            Key::Int(i) => u64::try_from(*i).ok().map(Key::Uint),
            Key::Uint(u) => i64::try_from(*u).ok().map(Key::Int),
            _ => None,
        }
    }

    pub(crate) fn value(&self) -> Value {
        match self {
            Key::Bool(b) => Value::Bool(*b),
            Key::Int(i) => Value::Int(*i),
            Key::Uint(u) => Value::Uint(*u),
            Key::String(s) => Value::String(s.clone()),
        }
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Key::Bool(b) => b.fmt(f),
            Key::Int(i) => i.fmt(f),
            Key::Uint(u) => u.fmt(f),
            Key::String(s) => s.fmt(f),
        }
    }
}

impl Value {
    /// Creates a string.
    pub fn string(text: impl Into<Str>) -> Value {
        Value::String(text.into())
    }

    /// Creates a list.
    pub fn list(items: Vec<Value>) -> Value {
        Value::List(Arc::new(items))
    }

    pub(crate) fn none() -> Value {
        Value::Optional(None)
    }

    pub(crate) fn some(value: Value) -> Value {
        Value::Optional(Some(Arc::new(value)))
    }

    /// Downcasts to a library type.
    pub(crate) fn opaque<T: 'static>(&self) -> Option<&T> {
        match self {
            Value::Opaque(value) => (value.as_ref() as &dyn Any).downcast_ref(),
            _ => None,
        }
    }

    /// Returns the runtime type.
    pub(crate) fn type_of(&self) -> Type {
        match self {
            Value::Null => Type::Null,
            Value::Bool(_) => Type::Bool,
            Value::Int(_) => Type::Int,
            Value::Uint(_) => Type::Uint,
            Value::Double(_) => Type::Double,
            Value::String(_) => Type::String,
            Value::Bytes(_) => Type::Bytes,
            Value::Duration(_) => Type::Duration,
            Value::Timestamp(_) => Type::Timestamp,
            Value::List(_) => Type::list(Type::Dyn),
            Value::Map(_) => Type::map(Type::Dyn, Type::Dyn),
            Value::Data(data) => data.type_of(),
            Value::Type(of) => Type::Type(Arc::new(of.clone())),
            Value::Optional(_) => Type::optional(Type::Dyn),
            Value::Opaque(value) => Type::opaque(value.type_name()),
            Value::Struct(s) => Type::Opaque(s.0.clone(), Arc::from([])),
        }
    }

    /// Returns the type as `type()` sees it, for which the objects of documents are maps.
    pub(crate) fn runtime_type(&self) -> Type {
        match self {
            Value::Data(data) if !data.is_list() => Type::map(Type::Dyn, Type::Dyn),
            other => other.type_of(),
        }
    }

    /// Returns the name of the runtime type.
    pub(crate) fn type_name(&self) -> String {
        self.runtime_type().name()
    }

    /// Returns a scalar as errors show it, or else the name of the type.
    pub(crate) fn shown(&self) -> String {
        match self {
            Value::Double(d) => go_text::float(*d),
            other => Key::of(other).map_or_else(|_| other.type_name(), |key| key.to_string()),
        }
    }

    /// Counts the values at and below this one, and one more for every `bytes` bytes of text. Shared parts count each
    /// time, so counting stops beyond `most`.
    pub(crate) fn weight(&self, bytes: u64, most: u64) -> u64 {
        let sum = |parts: &mut dyn Iterator<Item = &Value>| {
            let mut sum = 1;
            while sum <= most
                && let Some(part) = parts.next()
            {
                sum += part.weight(bytes, most - sum);
            }
            sum
        };
        match self {
            Value::String(text) => 1 + text.len() as u64 / bytes,
            Value::Bytes(text) => 1 + text.len() as u64 / bytes,
            Value::List(items) => sum(&mut items.iter()),
            Value::Map(map) => sum(&mut map.values()),
            Value::Struct(made) => sum(&mut made.1.values()),
            Value::Optional(Some(inner)) => inner.weight(bytes, most),
            Value::Data(data) => data::weight(data.json(), bytes),
            _ => 1,
        }
    }

    /// Returns whether the value has keys: a map, object or struct.
    pub(crate) fn is_keyed(&self) -> bool {
        matches!(self, Value::Map(_) | Value::Struct(_)) || matches!(self, Value::Data(data) if !data.is_list())
    }

    /// Returns whether the value matches a declared type, ignoring list and map contents.
    pub(crate) fn is_a(&self, wanted: &Type) -> bool {
        match wanted {
            Type::Dyn | Type::Any | Type::Param(_) | Type::Var(_) | Type::Error => true,
            Type::Type(_) => matches!(self, Value::Type(_)),
            Type::List(_) => matches!(self, Value::List(_)) || matches!(self, Value::Data(d) if d.is_list()),
            Type::Map(_) => matches!(self, Value::Map(_)) || matches!(self, Value::Data(d) if !d.is_list()),
            Type::Object(_) => matches!(self, Value::Data(d) if !d.is_list()) || matches!(self, Value::Struct(_)),
            Type::Opaque(name, _) => match self {
                Value::Optional(_) => name == crate::types::OPTIONAL,
                Value::Opaque(value) => value.type_name() == name,
                Value::Struct(s) => s.0 == *name,
                _ => false,
            },
            exact => *exact == self.type_of(),
        }
    }

    /// Returns the number of characters, bytes, items or entries, or `None` if the value has no size.
    pub(crate) fn size(&self) -> Option<u64> {
        Some(match self {
            Value::String(s) => s.chars().count() as u64,
            Value::Bytes(b) => b.len() as u64,
            Value::List(l) => l.len() as u64,
            Value::Map(m) => m.len() as u64,
            Value::Data(d) => d.len() as u64,
            Value::Opaque(o) => return o.size(),
            _ => return None,
        })
    }

    /// Iterates over the items of a list.
    pub(crate) fn items(&self) -> Option<Items<'_>> {
        match self {
            Value::List(items) => Some(Items { of: self, at: 0, len: items.len() }),
            Value::Data(data) if data.is_list() => Some(Items { of: self, at: 0, len: data.len() }),
            _ => None,
        }
    }

    /// Returns the list item at an index.
    pub(crate) fn item(&self, i: usize) -> Option<Result> {
        match self {
            Value::List(items) => items.get(i).cloned().map(Ok),
            Value::Data(data) => data.item(i),
            _ => None,
        }
    }

    /// Looks up a key in a map or object. Returns `None` for a missing key or another type.
    pub(crate) fn entry(&self, key: &Key) -> Option<Result> {
        match (self, key) {
            (Value::Map(map), _) => map.get(key).or_else(|| map.get(&key.twin()?)).cloned().map(Ok),
            (Value::Data(data), Key::String(name)) => data.entry(name),
            (Value::Struct(s), Key::String(name)) => s.1.get(name).cloned().map(Ok),
            _ => None,
        }
    }

    /// Returns the keys of a map or object.
    pub(crate) fn keys(&self) -> Option<Vec<Key>> {
        match self {
            Value::Map(map) => Some(map.keys().cloned().collect()),
            Value::Data(data) if !data.is_list() => Some(data.keys().map(Key::String).collect()),
            Value::Struct(s) => Some(s.1.keys().cloned().map(Key::String).collect()),
            _ => None,
        }
    }

    /// Returns whether the values are equal. Numbers compare numerically; incomparable values are unequal.
    pub fn equals(&self, other: &Value) -> bool {
        self.try_equals(other) == Ok(true)
    }

    /// Like [`Value::equals`], but fails on a part of a document that does not fit its declaration.
    pub(crate) fn try_equals(&self, other: &Value) -> Result<bool> {
        Ok(match (self, other) {
            (Value::Null, Value::Null) => true,
            (Value::Bool(a), Value::Bool(b)) => a == b,
            (Value::String(a), Value::String(b)) => a == b,
            (Value::Bytes(a), Value::Bytes(b)) => a == b,
            (Value::Duration(a), Value::Duration(b)) => a == b,
            (Value::Timestamp(a), Value::Timestamp(b)) => a == b,
            (Value::Type(a), Value::Type(b)) => a.same_kind(b),
            (Value::Optional(a), Value::Optional(b)) => match (a, b) {
                (Some(a), Some(b)) => a.try_equals(b)?,
                (a, b) => a.is_none() && b.is_none(),
            },
            (Value::Opaque(a), Value::Opaque(b)) => a.equals(b.as_ref()),
            _ => match self.equals_container(other) {
                Some(same) => same?,
                None => self.compare_numbers(other) == Some(Ordering::Equal),
            },
        })
    }

    fn equals_container(&self, other: &Value) -> Option<Result<bool>> {
        if let (Some(a), Some(b)) = (self.items(), other.items()) {
            if a.len != b.len {
                return Some(Ok(false));
            }
            if let Value::Data(a) = self
                && let Some(same) = a.same_items(other)
            {
                return Some(same);
            }
            return Some(all(a.zip(b).map(|(a, b)| same_part(a, b))));
        }
        if !self.is_keyed() || !other.is_keyed() {
            return None;
        }
        if self.size().zip(other.size()).is_some_and(|(a, b)| a != b) {
            return Some(Ok(false));
        }
        if let (Value::Data(a), Value::Data(b)) = (self, other)
            && let Some(same) = a.same_members(b)
        {
            return Some(same);
        }
        let (keys, others) = (self.keys()?, other.keys()?);
        let same = |key: &Key| self.entry(key).zip(other.entry(key)).map_or(Ok(false), |(a, b)| same_part(a, b));
        Some(if keys.len() == others.len() { all(keys.iter().map(same)) } else { Ok(false) })
    }

    /// Compares numbers of any type, an integer with a double as doubles. Returns `None` for other values and NaN.
    pub(crate) fn compare_numbers(&self, other: &Value) -> Option<Ordering> {
        match (self, other) {
            (Value::Int(a), Value::Int(b)) => Some(a.cmp(b)),
            (Value::Uint(a), Value::Uint(b)) => Some(a.cmp(b)),
            (Value::Int(a), Value::Uint(b)) => Some(i128::from(*a).cmp(&i128::from(*b))),
            (Value::Uint(a), Value::Int(b)) => Some(i128::from(*a).cmp(&i128::from(*b))),
            (Value::Double(a), Value::Double(b)) => a.partial_cmp(b),
            (Value::Double(a), Value::Int(b)) => a.partial_cmp(&(*b as f64)),
            (Value::Double(a), Value::Uint(b)) => a.partial_cmp(&(*b as f64)),
            (Value::Int(a), Value::Double(b)) => (*a as f64).partial_cmp(b),
            (Value::Uint(a), Value::Double(b)) => (*a as f64).partial_cmp(b),
            _ => None,
        }
    }

    /// Compares two values of the same ordered type.
    pub(crate) fn compare(&self, other: &Value) -> Option<Ordering> {
        match (self, other) {
            (Value::Bool(a), Value::Bool(b)) => Some(a.cmp(b)),
            (Value::String(a), Value::String(b)) => Some(a.cmp(b)),
            (Value::Bytes(a), Value::Bytes(b)) => Some(a.cmp(b)),
            (Value::Duration(a), Value::Duration(b)) => Some(a.cmp(b)),
            (Value::Timestamp(a), Value::Timestamp(b)) => Some(a.cmp(b)),
            _ => self.compare_numbers(other),
        }
    }
}

/// Compares an item or member with its counterpart. As upstream, a scalar is merely unequal to one that cannot be read.
pub(crate) fn same_part(mine: Result, theirs: Result) -> Result<bool> {
    match (mine?, theirs) {
        (mine, Ok(theirs)) => mine.try_equals(&theirs),
        (Value::Data(_), Err(error)) => Err(error),
        (_, Err(_)) => Ok(false),
    }
}

/// Returns the first outcome that is not `true`.
fn all(mut outcomes: impl Iterator<Item = Result<bool>>) -> Result<bool> {
    outcomes.find(|outcome| *outcome != Ok(true)).unwrap_or(Ok(true))
}

/// An iterator over the items of a list.
pub(crate) struct Items<'a> {
    of: &'a Value,
    at: usize,
    len: usize,
}

impl Iterator for Items<'_> {
    type Item = Result;

    fn next(&mut self) -> Option<Result> {
        let item = self.of.item(self.at)?;
        self.at += 1;
        Some(item)
    }
}
