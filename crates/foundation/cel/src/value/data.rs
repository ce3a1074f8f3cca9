//! JSON lists, maps and objects, typed by their declaration and converted lazily on access.

use std::{
    collections::{HashMap, HashSet, hash_map::Entry},
    sync::Arc,
};

use ::base64::{Engine, engine::general_purpose::STANDARD};
use apimachinery::{
    Str, Value as Json,
    codec::{base64, json::encode_into},
    meta::{GoDuration, Timestamp, go_text::go_type, time::TimeError},
    schema::ListType,
};

use super::{Error, Result, Value, all, same_part, time};
use crate::types::{
    Type,
    decl::{Decl, DeclKind, unescape},
};

/// A JSON list or object with its declaration.
#[derive(Clone, Debug)]
pub struct Data {
    pub(super) json: Json, // an array or an object
    pub(super) decl: Arc<Decl>,
}

/// Converts a JSON value to a CEL value.
pub fn from_json(json: &Json, decl: &Arc<Decl>) -> Result {
    let wrong = |expected: &str| Err(Error::Failed(format!("invalid data, expected {expected}")));
    let other = |expected: &str| wrong(&format!("{expected}, got {}", go_type(json)));
    if json.is_null() {
        return if decl.nullable || matches!(decl.kind, DeclKind::Dyn) {
            Ok(Value::Null)
        } else {
            Err(Error::new("invalid data, got null for schema with nullable=false"))
        };
    }
    match (&decl.kind, json) {
        (DeclKind::Dyn | DeclKind::IntOrString, Json::Int(i)) => Ok(Value::Int(*i)),
        (DeclKind::Dyn, Json::Float(f)) => Ok(Value::Double(*f)),
        (DeclKind::Dyn | DeclKind::Bool, Json::Bool(b)) => Ok(Value::Bool(*b)),
        (DeclKind::Dyn | DeclKind::IntOrString | DeclKind::String, Json::String(s)) => Ok(Value::String(s.clone())),
        (DeclKind::Dyn, Json::Array(_) | Json::Object(_))
        | (DeclKind::List(_), Json::Array(_))
        | (DeclKind::Map(_) | DeclKind::Object(_), Json::Object(_)) => {
            Ok(Value::Data(Data { json: json.clone(), decl: decl.clone() }))
        }
        (DeclKind::Int, Json::Int(i)) => Ok(Value::Int(*i)),
        (DeclKind::Double, Json::Int(i)) => Ok(Value::Double(*i as f64)),
        (DeclKind::Double, Json::Float(f)) => Ok(Value::Double(*f)),
        (DeclKind::Bytes, Json::String(s)) => match base64::decode(s.as_str()) {
            Ok(bytes) => Ok(Value::Bytes(bytes.into())),
            Err(e) => Err(Error::Failed(format!("Invalid byte formatted string {s}: {e}"))),
        },
        (DeclKind::Duration, Json::String(s)) => match GoDuration::parse_loosely(s) {
            Ok(duration) => Ok(Value::Duration(duration.nanoseconds)),
            Err(e) => Err(Error::Failed(format!("Invalid duration {s}: {e}"))),
        },
        (DeclKind::Date, Json::String(s)) => moment(Timestamp::parse_date(s), s, "date"),
        (DeclKind::DateTime, Json::String(s)) => moment(Timestamp::parse_date_time(s), s, "date-time"),
        (DeclKind::Bool, _) => other("bool"),
        (DeclKind::Int, _) => other("int"),
        (DeclKind::Double, _) => other("float"),
        (DeclKind::List(_), _) => wrong("an array for the provided schema with type=array"),
        (DeclKind::Map(_) | DeclKind::Object(_), _) => wrong("a map for the provided schema with type=object"),
        (DeclKind::IntOrString, _) => wrong("XIntOrString value to be either a string or integer"),
        _ => other("string"),
    }
}

fn moment(parsed: Result<Timestamp, TimeError>, text: &str, format: &str) -> Result {
    parsed.map(Value::Timestamp).map_err(|e| Error::Failed(format!("Invalid {format} formatted string {text}: {e}")))
}

/// Counts the values at and below this one, and one more for every `bytes` bytes of text.
pub(super) fn weight(json: &Json, bytes: u64) -> u64 {
    1 + match json {
        Json::Array(items) => items.iter().map(|item| weight(item, bytes)).sum(),
        Json::Object(members) => {
            members.iter().map(|(key, value)| key.len() as u64 / bytes + weight(value, bytes)).sum()
        }
        Json::String(text) => text.len() as u64 / bytes,
        _ => 0,
    }
}

impl Data {
    /// Returns the underlying JSON.
    pub fn json(&self) -> &Json {
        &self.json
    }

    pub(crate) fn is_list(&self) -> bool {
        matches!(self.json, Json::Array(_))
    }

    pub(crate) fn len(&self) -> usize {
        match &self.json {
            Json::Array(items) => items.len(),
            Json::Object(members) => members.len(),
            _ => 0,
        }
    }

    pub(crate) fn type_of(&self) -> Type {
        match (&self.decl.kind, self.is_list()) {
            (DeclKind::Dyn, true) => Type::list(Type::Dyn),
            (DeclKind::Dyn, false) => Type::map(Type::Dyn, Type::Dyn),
            _ => self.decl.to_type(),
        }
    }

    pub(crate) fn item(&self, i: usize) -> Option<Result> {
        Some(from_json(self.json.as_array()?.get(i)?, self.item_decl()))
    }

    /// Looks up an object field by its name in expressions, or a map entry by key.
    pub(crate) fn entry(&self, name: &str) -> Option<Result> {
        match &self.decl.kind {
            DeclKind::Object(_) => {
                let field = self.decl.field(name)?;
                let member = self.json.get(&field.json)?;
                // A null field counts as absent.
                (!member.is_null()).then(|| from_json(member, &field.decl))
            }
            DeclKind::Map(values) => Some(from_json(self.member(name)?, values)),
            _ => Some(from_json(self.member(name)?, &self.decl)),
        }
    }

    /// Looks up a map entry by its plain or escaped key.
    fn member(&self, name: &str) -> Option<&Json> {
        match self.decl.escaped_keys.then(|| unescape(name)).flatten() {
            Some(key) => self.json.get(&key),
            None => self.json.get(name),
        }
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = Str> {
        let members = self.json.as_object();
        members.into_iter().flat_map(|m| m.keys()).filter_map(|key| match &self.decl.kind {
            DeclKind::Object(_) => self.decl.field_of(key).map(|f| f.name.clone()),
            _ => Some(key.clone()),
        })
    }

    /// Returns whether an object has the same members as another of its size. Those that expressions cannot select,
    /// such as preserved unknown fields, are compared as JSON. Returns `None` unless both are declared objects.
    pub(crate) fn same_members(&self, other: &Data) -> Option<Result<bool>> {
        if other.decl.is_faulty && matches!((&self.decl.kind, &other.decl.kind), (DeclKind::Object(_), DeclKind::Dyn)) {
            return self.same_as_untyped(other);
        }
        let (DeclKind::Object(_), DeclKind::Object(_)) = (&self.decl.kind, &other.decl.kind) else { return None };
        Some(all(self.json.as_object()?.iter().map(|(key, mine)| {
            let Some(theirs) = other.json.get(key) else { return Ok(false) };
            match self.decl.field_of(key) {
                Some(field) if !mine.is_null() && !theirs.is_null() => {
                    other.entry(&field.name).map_or(Ok(false), |theirs| same_part(from_json(mine, &field.decl), theirs))
                }
                _ => Ok(mine == theirs),
            }
        })))
    }

    /// Returns the identity of a set or map list item: the item itself, or its keys.
    fn identity(&self, item: &Json) -> Vec<u8> {
        let mut identity = Vec::new();
        match &self.decl.list_type {
            ListType::Map(keys) => {
                for key in keys {
                    encode_into(&mut identity, item.get(key).unwrap_or(&Json::Null));
                    identity.push(b',');
                }
            }
            _ => {
                // One time or duration can be written in several ways.
                let value = from_json(item, self.item_decl()).ok();
                encode_into(&mut identity, value.and_then(|value| self.item_json(&value)).as_ref().unwrap_or(item));
            }
        }
        identity
    }

    fn item_decl(&self) -> &Arc<Decl> {
        match &self.decl.kind {
            DeclKind::List(items) => items,
            _ => &self.decl,
        }
    }

    /// Converts a value to an item of this list, losslessly. Returns `None` if JSON cannot represent it there.
    fn item_json(&self, value: &Value) -> Option<Json> {
        Some(match (value, &self.item_decl().kind) {
            (Value::Null, _) => Json::Null,
            (Value::Bool(b), _) => Json::Bool(*b),
            (Value::Int(i), _) => Json::Int(*i),
            (Value::Double(d), _) => Json::Float(*d),
            (Value::String(s), _) => Json::String(s.clone()),
            (Value::Data(data), _) => data.json.clone(),
            (Value::Bytes(bytes), DeclKind::Bytes) => Json::from(STANDARD.encode(bytes)),
            (Value::Duration(nanoseconds), DeclKind::Duration) => Json::from(format!("{nanoseconds}ns")),
            (Value::Timestamp(at), DeclKind::DateTime) => Json::from(time::text(*at)),
            (Value::Timestamp(at), DeclKind::Date) => Json::from(time::text(*at).strip_suffix("T00:00:00Z")?),
            _ => return None,
        })
    }

    /// Returns whether a set or map list has the same items as another list, ignoring order. Returns `None` for other
    /// list types.
    pub(crate) fn same_items(&self, other: &Value) -> Option<Result<bool>> {
        if self.decl.list_type == ListType::Atomic {
            return None;
        }
        if self.decl.has_raw_items() {
            return self.same_raw_items(other);
        }
        let mine = self.json.as_array()?;
        let places: HashMap<_, _> = mine.iter().enumerate().map(|(i, item)| (self.identity(item), i)).collect();
        let mut matched = HashSet::with_capacity(places.len());
        for item in other.items()? {
            let Ok(item) = item else { return Some(Ok(false)) };
            let place = self.item_json(&item).and_then(|json| places.get(&self.identity(&json)).copied());
            let same = place.and_then(|i| self.item(i)).map_or(Ok(false), |mine| same_part(mine, Ok(item)));
            if same != Ok(true) {
                return Some(same);
            }
            matched.extend(place);
        }
        Some(Ok(matched.len() == places.len()))
    }

    /// Returns the union of a set or map list with another list, whose items replace map list items with the same key.
    /// Returns `None` for other list types and for non-JSON items.
    pub(crate) fn union(&self, other: &Value) -> Option<Result> {
        if self.decl.list_type == ListType::Atomic {
            return None;
        }
        if self.decl.has_raw_items() {
            return self.raw_union(other);
        }
        let mut merged = self.json.as_array()?.to_vec();
        let mut places: HashMap<_, _> = merged.iter().enumerate().map(|(i, item)| (self.identity(item), i)).collect();
        for item in other.items()? {
            let item = self.item_json(&item.ok()?)?;
            match places.entry(self.identity(&item)) {
                Entry::Occupied(place) => merged[*place.get()] = item,
                Entry::Vacant(place) => {
                    place.insert(merged.len());
                    merged.push(item);
                }
            }
        }
        Some(Ok(Value::Data(Data { json: Json::Array(Arc::new(merged)), decl: self.decl.clone() })))
    }
}
