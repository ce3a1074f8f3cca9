//! Unifies types that may contain unresolved type parameters.

use std::cell::Cell;

use crate::types::Type;

/// The number of lists, maps and other types with parameters that checking one expression may visit. A type can double
/// in size with each macro in a chain.
const MAX_STEPS: u32 = 1_000_000;

/// The bindings of type variables, by number.
#[derive(Debug, Default)]
pub(super) struct Known {
    bindings: Vec<Option<Type>>,
    /// The bindings that the current unification has replaced.
    replaced: Vec<(u32, Option<Type>)>,
    steps: Cell<u32>,
}

impl Known {
    /// Creates an unbound type variable.
    pub(super) fn fresh(&mut self) -> Type {
        self.bindings.push(None);
        Type::Var(self.bindings.len() as u32 - 1)
    }

    /// Returns whether the types were too large to check, so that no result can be trusted.
    pub(super) fn is_exhausted(&self) -> bool {
        self.steps.get() >= MAX_STEPS
    }

    /// Counts a visit to a type, and returns whether its parameters may be visited.
    fn enter(&self, of: &Type) -> bool {
        let is_compound = matches!(of, Type::List(_) | Type::Map(_) | Type::Opaque(..) | Type::Type(_));
        self.steps.set(self.steps.get().saturating_add(is_compound.into()));
        !self.is_exhausted()
    }

    /// Substitutes bound variables in a type. Unbound ones become `dyn` if `finish` is set.
    pub(super) fn substitute(&self, of: &Type, finish: bool) -> Type {
        match of {
            _ if !self.enter(of) => Type::Error,
            Type::Var(n) => match &self.bindings[*n as usize] {
                Some(known) => self.substitute(known, finish),
                None if finish => Type::Dyn,
                None => of.clone(),
            },
            other => other.with(&mut |t| self.substitute(t, finish)),
        }
    }

    /// Returns whether two types unify. Keeps the resulting bindings only on success.
    pub(super) fn assignable(&mut self, a: &Type, b: &Type) -> bool {
        self.all_assignable([(a, b)])
    }

    /// Returns whether all pairs unify together. Of two unbound variables, the second is bound to the first.
    pub(super) fn all_assignable<'a>(&mut self, pairs: impl IntoIterator<Item = (&'a Type, &'a Type)>) -> bool {
        let fits = pairs.into_iter().all(|(a, b)| self.fits(a, b));
        for (n, before) in self.replaced.drain(..).rev().filter(|_| !fits) {
            self.bindings[n as usize] = before;
        }
        fits
    }

    fn fits(&mut self, a: &Type, b: &Type) -> bool {
        if !self.enter(a) {
            return true;
        }
        if let Type::Var(n) = b {
            let was_bound = self.bindings[*n as usize].is_some();
            let fits = self.learn(*n, a);
            if fits || was_bound {
                return fits;
            }
        }
        match (a, b) {
            (Type::Var(n), _) => self.learn(*n, b),
            _ if a.is_dyn() || b.is_dyn() => true,
            (Type::Null, other) | (other, Type::Null) => {
                matches!(other, Type::Null | Type::Object(_) | Type::Duration | Type::Timestamp | Type::Opaque(..))
            }
            _ => a.same_kind(b) && a.params().into_iter().zip(b.params()).all(|(x, y)| self.fits(x, y)),
        }
    }

    /// Unifies a variable with a type, and binds it to the more general of that type and its present binding.
    fn learn(&mut self, n: u32, other: &Type) -> bool {
        if *other == Type::Var(n) {
            return true;
        }
        let known = self.bindings[n as usize].clone();
        let wanted = match &known {
            Some(known) if !self.fits(other, known) => return false,
            Some(known) if !general(other, known) => return true,
            _ => other,
        };
        if self.occurs(n, wanted) {
            return known.is_some();
        }
        let before = self.bindings[n as usize].replace(wanted.clone());
        self.replaced.push((n, before));
        true
    }

    /// Returns whether a variable occurs in a type, so that binding it to the type would make a cycle.
    fn occurs(&self, n: u32, within: &Type) -> bool {
        match within {
            _ if !self.enter(within) => true,
            Type::Var(m) => *m == n || self.bindings[*m as usize].as_ref().is_some_and(|known| self.occurs(n, known)),
            Type::Type(of) => self.occurs(n, of),
            other => other.params().into_iter().any(|param| self.occurs(n, param)),
        }
    }
}

/// Returns whether `a` is at least as general as `b`.
pub(super) fn general(a: &Type, b: &Type) -> bool {
    match (a, b) {
        (Type::Dyn | Type::Any | Type::Var(_), _) => true,
        _ => a.same_kind(b) && a.params().into_iter().zip(b.params()).all(|(x, y)| general(x, y)),
    }
}
