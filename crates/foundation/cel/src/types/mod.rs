//! Types of expressions.

pub(crate) mod decl;

use std::{fmt, sync::Arc};

use apimachinery::Str;
use decl::Decl;

/// A CEL type.
#[derive(Clone, Debug)]
pub enum Type {
    /// Any type, checked at run time.
    Dyn,
    /// `google.protobuf.Any`, which is checked like [`Type::Dyn`], except that no macro can iterate over it.
    Any,
    /// A placeholder for a node with a reported error.
    Error,
    /// `null`
    Null,
    /// `bool`
    Bool,
    /// `int`, 64 bits
    Int,
    /// `uint`, 64 bits
    Uint,
    /// `double`
    Double,
    /// `string`
    String,
    /// `bytes`
    Bytes,
    /// `google.protobuf.Duration`
    Duration,
    /// `google.protobuf.Timestamp`
    Timestamp,
    /// `list(T)`
    List(Arc<Type>),
    /// `map(K, V)`
    Map(Arc<(Type, Type)>),
    /// An object with known fields.
    Object(Arc<Decl>),
    /// A library type, with its name and parameters: `kubernetes.Quantity`, `optional_type(T)`.
    Opaque(Str, Arc<[Type]>),
    /// The type of a type.
    Type(Arc<Type>),
    /// A type parameter in a function declaration; equal names bind to the same type.
    Param(&'static str),
    /// A type variable, used during checking.
    Var(u32),
}

/// The name of the type of optional values.
pub(crate) const OPTIONAL: &str = "optional_type";

impl Type {
    /// Returns `list(item)`.
    pub fn list(item: Type) -> Type {
        Type::List(Arc::new(item))
    }

    /// Returns `map(key, value)`.
    pub fn map(key: Type, value: Type) -> Type {
        Type::Map(Arc::new((key, value)))
    }

    /// Returns `optional_type(of)`.
    pub fn optional(of: Type) -> Type {
        Type::Opaque(Str::new_static(OPTIONAL), Arc::from([of]))
    }

    /// Returns a library type without parameters.
    pub fn opaque(name: &'static str) -> Type {
        Type::Opaque(Str::new_static(name), Arc::from([]))
    }

    /// Returns an optional's inner type, or `None` for other types.
    pub(crate) fn optional_of(&self) -> Option<&Type> {
        match self {
            Type::Opaque(name, params) if name == OPTIONAL => params.first(),
            _ => None,
        }
    }

    /// Returns the full name used in non-compiler errors. Issues use short names.
    pub fn full_name(&self) -> String {
        match self {
            Type::Any => "google.protobuf.Any".into(),
            Type::Null => "null_type".into(),
            Type::Duration => "google.protobuf.Duration".into(),
            Type::Timestamp => "google.protobuf.Timestamp".into(),
            Type::List(item) => format!("list({})", item.full_name()),
            Type::Map(entry) => format!("map({}, {})", entry.0.full_name(), entry.1.full_name()),
            Type::Type(of) => format!("type({})", of.full_name()),
            other => other.to_string(),
        }
    }

    /// Returns the full name without parameters: `list`, `null_type`.
    pub(crate) fn name(&self) -> String {
        match self {
            Type::List(_) => "list".into(),
            Type::Map(_) => "map".into(),
            Type::Type(_) => "type".into(),
            Type::Opaque(name, _) => name.to_string(),
            other => other.full_name(),
        }
    }

    /// Returns whether this is a dynamic type or the error type.
    pub(crate) fn is_dyn(&self) -> bool {
        matches!(self, Type::Dyn | Type::Any | Type::Error)
    }

    /// Returns the type's parameters.
    pub(crate) fn params(&self) -> Vec<&Type> {
        match self {
            Type::List(item) => vec![item],
            Type::Map(entry) => vec![&entry.0, &entry.1],
            Type::Opaque(_, params) => params.iter().collect(),
            _ => Vec::new(),
        }
    }

    /// Returns the same kind of type with each parameter mapped.
    pub(crate) fn with(&self, change: &mut dyn FnMut(&Type) -> Type) -> Type {
        match self {
            Type::List(item) => Type::list(change(item)),
            Type::Map(entry) => Type::map(change(&entry.0), change(&entry.1)),
            Type::Opaque(name, params) if !params.is_empty() => {
                Type::Opaque(name.clone(), params.iter().map(change).collect())
            }
            Type::Type(of) => Type::Type(Arc::new(change(of))),
            other => other.clone(),
        }
    }

    /// Returns whether both types are of the same kind, ignoring their parameters.
    pub(crate) fn same_kind(&self, other: &Type) -> bool {
        match (self, other) {
            (Type::Opaque(a, x), Type::Opaque(b, y)) => a == b && x.len() == y.len(),
            (Type::Object(a), Type::Object(b)) => Arc::ptr_eq(a, b) || a.name() == b.name(),
            (Type::Var(a), Type::Var(b)) => a == b,
            (Type::Param(a), Type::Param(b)) => a == b,
            _ => std::mem::discriminant(self) == std::mem::discriminant(other),
        }
    }
}

impl PartialEq for Type {
    fn eq(&self, other: &Self) -> bool {
        self.same_kind(other)
            && match (self, other) {
                (Type::Type(a), Type::Type(b)) => a == b,
                _ => self.params() == other.params(),
            }
    }
}

impl fmt::Display for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Type::Dyn => f.write_str("dyn"),
            Type::Any => f.write_str("any"),
            Type::Error => f.write_str("!error!"),
            Type::Null => f.write_str("null"),
            Type::Bool => f.write_str("bool"),
            Type::Int => f.write_str("int"),
            Type::Uint => f.write_str("uint"),
            Type::Double => f.write_str("double"),
            Type::String => f.write_str("string"),
            Type::Bytes => f.write_str("bytes"),
            Type::Duration => f.write_str("duration"),
            Type::Timestamp => f.write_str("timestamp"),
            Type::List(item) => write!(f, "list({item})"),
            Type::Map(entry) => write!(f, "map({}, {})", entry.0, entry.1),
            Type::Object(decl) => f.write_str(decl.name()),
            Type::Opaque(name, params) if params.is_empty() => f.write_str(name),
            Type::Opaque(name, params) => {
                write!(f, "{name}(")?;
                for (i, param) in params.iter().enumerate() {
                    write!(f, "{}{param}", if i > 0 { ", " } else { "" })?;
                }
                f.write_str(")")
            }
            Type::Type(of) => write!(f, "type({of})"),
            Type::Param(name) => f.write_str(name),
            Type::Var(n) => write!(f, "_var{n}"),
        }
    }
}
