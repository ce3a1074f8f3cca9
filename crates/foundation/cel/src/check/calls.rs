//! Resolves overloads for function and operator calls.

use super::{Checker, Reference};
use crate::{
    library::Overload,
    syntax::{
        Offset,
        ast::{Call, Expr, ExprKind, Literal, operator},
    },
    types::Type,
};

impl Checker<'_> {
    pub(super) fn call(&mut self, expr: &mut Expr) -> Type {
        let (id, at) = (expr.id, expr.at);
        let ExprKind::Call(call) = &mut expr.kind else { unreachable!("the caller has looked") };
        if let Some(target) = &call.target
            && !self.begins_locally(target)
            && let Some(qualifier) = Self::qualified(target)
        {
            let name = format!("{}.{}", qualifier.trim_start_matches('.'), call.function);
            if self.env.function(&name).is_some() {
                call.function = name.into();
                call.target = None;
            } else if self.report_misspelled(at, &name) {
                for arg in &mut call.args {
                    self.check(arg);
                }
                return Type::Error;
            }
        }
        match call.function.as_str() {
            operator::AND | operator::OR => return self.logical(call),
            operator::OPT_SELECT => return self.opt_select(at, call),
            operator::NOT_STRICTLY_FALSE => {
                let of = self.check(&mut call.args[0]);
                return self.wants(&call.args[0], &of, Type::Bool);
            }
            _ => {}
        }
        let target = call.target.as_mut().map(|t| self.check(t));
        let member = target.is_some();
        let mut args: Vec<Type> = target.into_iter().collect();
        args.extend(call.args.iter_mut().map(|a| self.check(a)));
        if call.function == operator::CONDITIONAL {
            return self.conditional(at, &args);
        }
        let name = call.function.strip_prefix('.').unwrap_or(&call.function);
        let Some(function) = self.env.function(name) else {
            let name = name.to_owned();
            return self.undeclared(at, &name);
        };
        let name = name.to_owned();
        self.overload(id, at, &name, &function.overloads, member, &args)
    }

    fn logical(&mut self, call: &mut Call) -> Type {
        let mut result = Type::Bool;
        for arg in &mut call.args {
            let of = self.check(arg);
            let before = self.issues.len();
            self.wants(arg, &of, Type::Bool);
            if self.issues.len() > before {
                result = Type::Error;
            }
        }
        result
    }

    fn conditional(&mut self, at: Offset, args: &[Type]) -> Type {
        let either = self.known.fresh();
        let wanted = [&Type::Bool, &either, &either];
        if self.known.all_assignable(args.iter().zip(wanted)) {
            return self.known.substitute(&either, false);
        }
        self.no_overload(at, operator::CONDITIONAL, false, args)
    }

    fn opt_select(&mut self, at: Offset, call: &mut Call) -> Type {
        let [operand, name] = &mut call.args[..] else { unreachable!("the parser makes two arguments") };
        let of = self.check(operand);
        self.check(name);
        let ExprKind::Literal(Literal::String(field)) = &name.kind else { unreachable!("the parser makes a literal") };
        let of = self.known.substitute(&of, false);
        let inner = of.optional_of().cloned().unwrap_or(of);
        Type::optional(self.field(at, &inner, field))
    }

    fn overload(
        &mut self,
        id: u32,
        at: Offset,
        name: &str,
        all: &'static [Overload],
        member: bool,
        args: &[Type],
    ) -> Type {
        let mut fitting = Vec::new();
        let mut result: Option<Type> = None;
        for overload in all.iter().filter(|o| o.member == member && o.args.len() == args.len()) {
            let mut params: Vec<(&'static str, Type)> = Vec::new();
            let wanted: Vec<Type> = overload.args.iter().map(|a| self.instance(a, &mut params)).collect();
            if !self.known.all_assignable(args.iter().zip(&wanted)) {
                continue;
            }
            fitting.push(overload);
            let of = self.instance(&overload.result, &mut params);
            let of = self.known.substitute(&of, false);
            result = Some(match result {
                None => of,
                Some(before) if before == of || before.is_dyn() => before,
                Some(_) => Type::Dyn,
            });
        }
        match result {
            Some(result) => {
                self.refs[id as usize] = Reference::Overloads(fitting);
                result
            }
            None => self.no_overload(at, name, member, args),
        }
    }

    /// Instantiates a declared type, replacing its parameters with fresh type variables.
    fn instance(&mut self, of: &Type, params: &mut Vec<(&'static str, Type)>) -> Type {
        match of {
            Type::Param(name) => match params.iter().find(|(n, _)| n == name) {
                Some((_, known)) => known.clone(),
                None => {
                    let fresh = self.known.fresh();
                    params.push((name, fresh.clone()));
                    fresh
                }
            },
            other => other.with(&mut |t| self.instance(t, params)),
        }
    }

    fn no_overload(&mut self, at: Offset, name: &str, member: bool, args: &[Type]) -> Type {
        let texts: Vec<String> = args.iter().map(|a| self.known.substitute(a, true).to_string()).collect();
        let applied = match (member, texts.split_first()) {
            (true, Some((target, rest))) => format!("{target}.({})", rest.join(", ")),
            _ => format!("({})", texts.join(", ")),
        };
        self.complain(at, format!("found no matching overload for '{name}' applied to '{applied}'"));
        Type::Error
    }
}
