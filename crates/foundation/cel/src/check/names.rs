//! Resolves simple and qualified names to variables, types and fields.

use super::{Checker, Reference};
use crate::{
    library::network,
    syntax::{
        Offset,
        ast::{Expr, ExprKind, Select},
    },
    types::Type,
    value::Value,
};

impl Checker<'_> {
    pub(super) fn lookup(&self, name: &str) -> Option<(Type, Reference)> {
        if let Some((_, of)) = self.locals.iter().rev().find(|(n, _)| n == name) {
            return Some((of.clone(), Reference::Local));
        }
        let name = name.strip_prefix('.').unwrap_or(name);
        if let Some((place, of)) = self.env.variable(name) {
            return Some((of.clone(), Reference::Variable(place)));
        }
        if name == "google.protobuf.NullValue.NULL_VALUE" {
            return Some((Type::Int, Reference::Constant(Value::Int(0))));
        }
        let of = named_type(name)?;
        Some((Type::Type(std::sync::Arc::new(of.clone())), Reference::Constant(Value::Type(of))))
    }

    /// Returns a chain of field selections as a qualified name.
    pub(super) fn qualified(expr: &Expr) -> Option<String> {
        match &expr.kind {
            ExprKind::Ident(name) => Some(name.to_string()),
            ExprKind::Select(select) if !select.test => {
                Some(format!("{}.{}", Self::qualified(&select.operand)?, select.field))
            }
            _ => None,
        }
    }

    /// Returns whether a chain starts with a macro variable.
    pub(super) fn begins_locally(&self, expr: &Expr) -> bool {
        match &expr.kind {
            ExprKind::Ident(name) => self.locals.iter().any(|(n, _)| n == name),
            ExprKind::Select(select) => self.begins_locally(&select.operand),
            _ => false,
        }
    }

    pub(super) fn select(&mut self, expr: &mut Expr) -> Type {
        if let Some(name) = Self::qualified(expr)
            && !self.begins_locally(expr)
            && let Some((of, reference)) = self.lookup(&name)
        {
            self.refs[expr.id as usize] = reference;
            expr.kind = ExprKind::Ident(name.into());
            return of;
        }
        let at = expr.at;
        let ExprKind::Select(select) = &mut expr.kind else { unreachable!("the caller has looked") };
        let Select { operand, field, test } = &mut **select;
        let of = self.check(operand);
        let of = self.known.substitute(&of, false);
        let (inner, optional) = match of.optional_of() {
            Some(inner) => (inner.clone(), true),
            None => (of, false),
        };
        let found = self.field(at, &inner, field);
        match (*test, optional) {
            (true, _) => Type::Bool,
            (_, true) => Type::optional(found),
            _ => found,
        }
    }

    pub(super) fn field(&mut self, at: Offset, of: &Type, field: &str) -> Type {
        match of {
            Type::Map(entry) => entry.1.clone(),
            Type::Object(decl) => match decl.field(field) {
                Some(field) => field.decl.to_type(),
                None => {
                    self.complain(at, format!("undefined field '{field}'"));
                    Type::Error
                }
            },
            Type::Opaque(name, _) if self.env.structs().is_some_and(|s| s.exists(name)) => {
                self.struct_field(at, name, field)
            }
            Type::Var(_) => {
                self.known.assignable(&Type::Dyn, of);
                Type::Dyn
            }
            Type::Dyn | Type::Any | Type::Error => Type::Dyn,
            other => {
                self.complain(at, format!("type '{other}' does not support field selection"));
                Type::Dyn
            }
        }
    }

    pub(super) fn struct_field(&mut self, at: Offset, name: &str, field: &str) -> Type {
        match self.env.structs().and_then(|s| s.field(name, field)) {
            Some(of) => of,
            None => {
                self.complain(at, format!("undefined field '{field}'"));
                Type::Error
            }
        }
    }
}

/// Looks up a type by name.
fn named_type(name: &str) -> Option<Type> {
    Some(match name {
        "bool" => Type::Bool,
        "bytes" => Type::Bytes,
        "double" => Type::Double,
        "int" => Type::Int,
        "list" => Type::list(Type::Dyn),
        "map" => Type::map(Type::Dyn, Type::Dyn),
        "null_type" => Type::Null,
        "optional_type" => Type::optional(Type::Dyn),
        "string" => Type::String,
        "type" => Type::Type(std::sync::Arc::new(Type::Dyn)),
        "uint" => Type::Uint,
        "google.protobuf.Duration" => Type::Duration,
        "google.protobuf.Timestamp" => Type::Timestamp,
        network::IP => Type::opaque(network::IP),
        network::CIDR => Type::opaque(network::CIDR),
        _ => return None,
    })
}
