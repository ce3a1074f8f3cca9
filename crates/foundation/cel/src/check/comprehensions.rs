//! Type-checks comprehensions, the loops over lists and maps that macros expand to.

use super::Checker;
use crate::{
    syntax::ast::{Expr, Fold},
    types::Type,
};

impl Checker<'_> {
    pub(super) fn fold(&mut self, fold: &mut Fold) -> Type {
        let over = self.check(&mut fold.range);
        let accu = self.check(&mut fold.init);
        let (key, value) = self.parts(&fold.range, &over);
        let depth = self.locals.len();
        self.locals.push((fold.accu.clone(), accu.clone()));
        match &fold.var2 {
            Some(second) => {
                self.locals.push((fold.var.clone(), key));
                self.locals.push((second.clone(), value));
            }
            None => {
                let lists = matches!(self.known.substitute(&over, false), Type::List(_));
                self.locals.push((fold.var.clone(), if lists { value } else { key }));
            }
        }
        let of = self.check(&mut fold.condition);
        self.wants(&fold.condition, &of, Type::Bool);
        let of = self.check(&mut fold.step);
        self.wants(&fold.step, &of, accu);
        self.locals.truncate(depth + 1);
        let result = self.check(&mut fold.result);
        self.locals.truncate(depth);
        self.known.substitute(&result, false)
    }

    /// Returns the index (or key) type and the value type of an iteration range.
    fn parts(&mut self, range: &Expr, of: &Type) -> (Type, Type) {
        let of = self.known.substitute(of, false);
        match &of {
            Type::List(item) => (Type::Int, item.as_ref().clone()),
            Type::Map(entry) => (entry.0.clone(), entry.1.clone()),
            Type::Dyn | Type::Error => (Type::Dyn, Type::Dyn),
            Type::Var(_) => {
                self.known.assignable(&Type::Dyn, &of);
                (Type::Dyn, Type::Dyn)
            }
            other => {
                let message = format!(
                    "expression of type '{other}' cannot be range of a comprehension (must be list, map, or dynamic)"
                );
                self.complain(range.at, message);
                (Type::Error, Type::Error)
            }
        }
    }
}
