//! Reads the tables of declared rules, one for each upstream release.
//!
//! A type's name is followed by a line for each member: its name (`.` for the whole), its shape and type, and its rules.
//! The shapes are `=` (a value), `*` (a pointer), `[]` and `{}`. A rule may have these prefixes: `beta:` if it takes
//! the place of a hand-written rule, `+GATE:` or `-GATE:` if it needs a gate to be on or off, and `items:` or `keys:`.

use std::{collections::HashMap, sync::OnceLock};

use apimachinery::meta::Quantity;
use registry::features::FeatureGate;

use super::formats::{self, Format};

static RELEASES: [(u32, &str, OnceLock<Table>); 3] = [
    (36, include_str!("1.36.txt"), OnceLock::new()),
    (37, include_str!("1.37.txt"), OnceLock::new()),
    (38, include_str!("1.38.txt"), OnceLock::new()),
];

const VALID: &str = "a test reads every table";

/// The members that have rules, by the name of their type.
pub(super) struct Table(HashMap<&'static str, Vec<Member>>);

/// A member of a type.
pub(super) struct Member {
    /// The name, or `.` for the rules of the whole.
    pub(super) name: &'static str,
    pub(super) shape: Shape,
    /// The type of the member or of its items; empty for scalars.
    pub(super) of: &'static str,
    /// The members that identify an item.
    pub(super) key: Vec<&'static str>,
    /// Whether a value's rules are skipped while it is zero.
    pub(super) is_optional: bool,
    pub(super) rules: Vec<Rule>,
}

/// How Go holds a member.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Shape {
    Value,
    Pointer,
    List,
    Map,
}

/// A check, and when and where it runs.
pub(super) struct Rule {
    pub(super) is_beta: bool,
    /// A gate, and the state that it must have.
    pub(super) gate: Option<(FeatureGate, bool)>,
    pub(super) target: Target,
    pub(super) check: Check,
}

/// What a rule checks.
#[derive(Clone, Copy)]
pub(super) enum Target {
    Member,
    Items,
    Keys,
}

/// The checks, under the names of upstream's markers.
pub(super) enum Check {
    Required,
    Forbidden,
    Immutable,
    NoSet,
    NoUnset,
    NoModify,
    NoAddItem,
    NoRemoveItem,
    MaxItems(usize),
    MaxBytes(usize),
    MaxLength(usize),
    Minimum(i64),
    Maximum(i64),
    MinimumQuantity(Quantity),
    NotEqual(bool),
    Monotonic,
    Format(Format),
    Enum(Vec<&'static str>),
    Unique,
    /// The list has an item for at most one of these keys.
    Exclusive(Vec<&'static str>),
    /// Exactly one of these members is set.
    Union(Vec<&'static str>),
    /// Each member is set exactly when `discriminator` has the value that follows the member's name.
    DiscriminatedUnion {
        discriminator: &'static str,
        members: Vec<[&'static str; 2]>,
    },
    /// While `trigger` is set, `dependent` is required or else forbidden.
    Dependent {
        trigger: &'static str,
        dependent: &'static str,
        is_required: bool,
    },
    /// `member` is allowed only while `discriminator` is `mode`.
    Mode {
        discriminator: &'static str,
        mode: &'static str,
        member: &'static str,
        is_required: bool,
    },
}

impl Table {
    /// Returns the table of an upstream release.
    pub(super) fn of_release(minor: u32) -> &'static Table {
        let (_, text, table) = RELEASES.iter().rfind(|(since, ..)| *since <= minor).unwrap_or(&RELEASES[0]);
        table.get_or_init(|| Table::parse(text))
    }

    pub(super) fn parse(text: &'static str) -> Table {
        let (mut types, mut name) = (HashMap::<_, Vec<_>>::new(), "");
        for line in text.lines() {
            match line.strip_prefix("  ") {
                Some(line) => types.entry(name).or_default().push(member(line).expect(VALID)),
                None => name = line,
            }
        }
        Table(types)
    }

    /// Returns the members of a type that have rules.
    pub(super) fn members(&self, of: &str) -> &[Member] {
        self.0.get(of).map(Vec::as_slice).unwrap_or_default()
    }
}

fn member(line: &'static str) -> Option<Member> {
    let mut words = line.split(' ');
    let (name, typed) = (words.next()?, words.next()?);
    let shapes = [("=", Shape::Value), ("*", Shape::Pointer), ("[]", Shape::List), ("{}", Shape::Map)];
    let (of, shape) = shapes.into_iter().find_map(|(sign, shape)| Some((typed.strip_prefix(sign)?, shape)))?;
    let mut member = Member { name, shape, of, key: Vec::new(), is_optional: false, rules: Vec::new() };
    for word in words {
        match word.strip_prefix("key=") {
            Some(key) => member.key = key.split(',').collect(),
            None if word == "optional" => member.is_optional = true,
            None => member.rules.push(rule(word)?),
        }
    }
    Some(member)
}

fn rule(word: &'static str) -> Option<Rule> {
    let mut parts = word.rsplit(':');
    let mut rule = Rule { is_beta: false, gate: None, target: Target::Member, check: check(parts.next()?)? };
    for prefix in parts {
        match prefix {
            "beta" => rule.is_beta = true,
            "items" => rule.target = Target::Items,
            "keys" => rule.target = Target::Keys,
            gate => rule.gate = Some((FeatureGate::named(gate.strip_prefix(['+', '-'])?)?, gate.starts_with('+'))),
        }
    }
    Some(rule)
}

fn check(word: &'static str) -> Option<Check> {
    let (name, value) = word.split_once('=').unwrap_or((word, ""));
    let values: Vec<&'static str> = value.split(',').collect();
    Some(match (name, values.as_slice()) {
        ("required", _) => Check::Required,
        ("forbidden", _) => Check::Forbidden,
        ("immutable", _) => Check::Immutable,
        ("update", ["NoSet"]) => Check::NoSet,
        ("update", ["NoUnset"]) => Check::NoUnset,
        ("update", ["NoModify"]) => Check::NoModify,
        ("update", ["NoAddItem"]) => Check::NoAddItem,
        ("update", ["NoRemoveItem"]) => Check::NoRemoveItem,
        ("maxItems" | "maxProperties", _) => Check::MaxItems(value.parse().ok()?),
        ("maxBytes", _) => Check::MaxBytes(value.parse().ok()?),
        ("maxLength", _) => Check::MaxLength(value.parse().ok()?),
        ("minimum", _) => Check::Minimum(value.parse().ok()?),
        ("maximum", _) => Check::Maximum(value.parse().ok()?),
        ("minimumQuantity", _) => Check::MinimumQuantity(Quantity::parse(value).ok()?),
        ("neq", _) => Check::NotEqual(value.parse().ok()?),
        ("monotonic", _) => Check::Monotonic,
        ("format", _) => Check::Format(formats::named(value)?),
        ("enum", _) => Check::Enum(values),
        ("unique", _) => Check::Unique,
        ("exclusive", _) => Check::Exclusive(values),
        ("union", _) => Check::Union(values),
        ("unionDiscriminator", &[discriminator, ref members @ ..]) => {
            Check::DiscriminatedUnion { discriminator, members: members.as_chunks::<2>().0.to_vec() }
        }
        ("dependentRequired" | "dependentForbidden", &[trigger, dependent]) => {
            Check::Dependent { trigger, dependent, is_required: name == "dependentRequired" }
        }
        ("mode", &[discriminator, mode, member, need]) => {
            Check::Mode { discriminator, mode, member, is_required: need == "required" }
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use apimachinery::schema::builtin;

    use super::*;

    #[test]
    fn tables_name_built_in_fields() {
        assert_eq!(RELEASES.last().map(|(minor, ..)| *minor), Some(apimachinery::compatibility::NEWEST));
        for (minor, ..) in &RELEASES {
            for (name, members) in &Table::of_release(*minor).0 {
                let object = builtin::schema(builtin::by_name(name).expect(name)).as_object().expect(name);
                for member in members.iter().filter(|member| member.name != ".") {
                    assert!(object.fields.iter().any(|field| field.name == member.name), "{name}.{}", member.name);
                }
            }
        }
    }
}
