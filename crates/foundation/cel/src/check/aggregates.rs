//! Type-checks list, map and struct literals from their elements.

use super::{Checker, unify::general};
use crate::{
    library::well_known,
    syntax::{
        Offset,
        ast::{Expr, Item, MapEntry, Struct},
    },
    types::Type,
};

impl Checker<'_> {
    /// Returns the common type of two list or map elements, or `dyn` if there is none.
    fn join(&mut self, before: Option<Type>, of: Type) -> Option<Type> {
        let Some(before) = before else { return Some(of) };
        if self.known.assignable(&before, &of) {
            return Some(if general(&before, &of) { before } else { of });
        }
        Some(Type::Dyn)
    }

    fn item(&mut self, value: &mut Expr, optional: bool) -> Type {
        let of = self.check(value);
        if !optional {
            return of;
        }
        let of = self.known.substitute(&of, false);
        match of.optional_of() {
            Some(inner) => inner.clone(),
            None if of.is_dyn() => of,
            None => {
                self.complain(value.at, format!("expected type 'optional_type({of})' but found '{of}'"));
                Type::Error
            }
        }
    }

    pub(super) fn list(&mut self, items: &mut [Item]) -> Type {
        let mut of = None;
        for Item { value, optional } in items {
            let item = self.item(value, *optional);
            of = self.join(of, item);
        }
        Type::list(of.unwrap_or_else(|| self.known.fresh()))
    }

    pub(super) fn map(&mut self, entries: &mut [MapEntry]) -> Type {
        let (mut keys, mut values) = (None, None);
        for MapEntry { key, value, optional } in entries {
            let of = self.check(key);
            keys = self.join(keys, of);
            let of = self.item(value, *optional);
            values = self.join(values, of);
        }
        let keys = keys.unwrap_or_else(|| self.known.fresh());
        Type::map(keys, values.unwrap_or_else(|| self.known.fresh()))
    }

    pub(super) fn structure(&mut self, at: Offset, made: &mut Struct) -> Type {
        let name = made.name.strip_prefix('.').unwrap_or(&made.name).to_owned();
        let message = well_known::message(&name);
        let known = message.is_some() || self.env.structs().is_some_and(|s| s.exists(&name));
        for member in &mut made.fields {
            let of = self.item(&mut member.value, member.optional);
            if !known {
                continue;
            }
            let wanted = match message.iter().flat_map(|(_, fields)| fields).find(|(field, _)| member.name == *field) {
                Some((_, of)) => of.clone(),
                None => self.struct_field(member.at, &name, &member.name),
            };
            if !self.known.assignable(&wanted, &of) {
                let of = self.known.substitute(&of, false);
                let message =
                    format!("expected type of field '{}' is '{wanted}' but provided type is '{of}'", member.name);
                self.complain(member.at, message);
            }
        }
        if !known {
            return self.undeclared(at, &name);
        }
        message.map_or_else(|| Type::Opaque(name.into(), std::sync::Arc::from([])), |(of, _)| of)
    }
}
