//! The type checker: infers the type of every node and the candidate overloads of every call.

mod aggregates;
mod calls;
mod comprehensions;
mod literals;
mod names;
mod suggestions;
mod unify;

use apimachinery::Str;
use unify::Known;

use crate::{
    env::Env,
    library::Overload,
    syntax::{
        Issue, Issues, Offset, Parsed,
        ast::{Expr, ExprKind, Literal},
    },
    types::Type,
    value::Value,
};

/// A syntax tree with resolved names and types.
#[derive(Clone, Debug)]
pub(crate) struct Checked {
    pub(crate) expr: Expr,
    /// The types, indexed by node ID.
    pub(crate) types: Vec<Type>,
    /// The resolved names and calls, indexed by node ID.
    pub(crate) refs: Vec<Reference>,
}

/// The target of a name or call.
#[derive(Clone, Debug, Default)]
pub(crate) enum Reference {
    /// Neither a name nor a call.
    #[default]
    None,
    /// A variable declared in the environment, by index.
    Variable(usize),
    /// A macro variable.
    Local,
    /// A type, or a value of an enum.
    Constant(Value),
    /// A function's candidate overloads, selected at run time.
    Overloads(Vec<&'static Overload>),
}

impl Checked {
    pub(crate) fn type_of(&self, expr: &Expr) -> &Type {
        &self.types[expr.id as usize]
    }

    pub(crate) fn overloads(&self, expr: &Expr) -> &[&'static Overload] {
        match &self.refs[expr.id as usize] {
            Reference::Overloads(overloads) => overloads,
            _ => &[],
        }
    }
}

/// Type-checks an expression. `text` is the source shown with issues.
pub(crate) fn check(env: &Env, parsed: Parsed, text: &str) -> Result<Checked, Issues> {
    let Parsed { mut expr, nodes } = parsed;
    let count = nodes as usize;
    let mut checker = Checker {
        env,
        types: vec![Type::Dyn; count],
        refs: vec![Reference::None; count],
        known: Known::default(),
        locals: Vec::new(),
        issues: Vec::new(),
    };
    checker.check(&mut expr);
    let Checker { mut types, refs, known, mut issues, .. } = checker;
    if issues.is_empty() {
        types.iter_mut().for_each(|of| *of = known.substitute(of, true));
    }
    if known.is_exhausted() {
        issues = vec![Issue::new(0, "expression types are too complex")];
    }
    if issues.is_empty() {
        let checked = Checked { expr, types, refs };
        literals::check(&checked, &mut issues);
        if issues.is_empty() {
            return Ok(checked);
        }
    }
    Err(Issues::new(text, issues))
}

/// The type checker's state. Each kind of node has its own module.
struct Checker<'e> {
    env: &'e Env,
    types: Vec<Type>,
    refs: Vec<Reference>,
    known: Known,
    locals: Vec<(Str, Type)>,
    issues: Vec<Issue>,
}

impl Checker<'_> {
    fn complain(&mut self, at: Offset, message: impl Into<String>) {
        self.issues.push(Issue::new(at, message));
    }

    fn check(&mut self, expr: &mut Expr) -> Type {
        let found = match &mut expr.kind {
            ExprKind::Literal(literal) => literal_type(literal),
            ExprKind::Ident(name) => {
                let name = name.clone();
                match self.lookup(&name) {
                    Some((of, reference)) => {
                        self.refs[expr.id as usize] = reference;
                        of
                    }
                    None => self.undeclared(expr.at, &name),
                }
            }
            ExprKind::Select(_) => {
                let is_misspelled = Self::qualified(expr).is_some_and(|name| self.report_misspelled(expr.at, &name));
                if is_misspelled { Type::Error } else { self.select(expr) }
            }
            ExprKind::Call(_) => self.call(expr),
            ExprKind::List(items) => self.list(items),
            ExprKind::Map(entries) => self.map(entries),
            ExprKind::Struct(made) => self.structure(expr.at, made),
            ExprKind::Fold(fold) => self.fold(fold),
        };
        self.types[expr.id as usize] = found.clone();
        found
    }

    /// Checks that a node has the expected type.
    fn wants(&mut self, expr: &Expr, of: &Type, wanted: Type) -> Type {
        if !self.known.assignable(&wanted, of) {
            let of = self.known.substitute(of, false);
            self.complain(expr.at, format!("expected type '{wanted}' but found '{of}'"));
        }
        wanted
    }
}

fn literal_type(literal: &Literal) -> Type {
    match literal {
        Literal::Null => Type::Null,
        Literal::Bool(_) => Type::Bool,
        Literal::Int(_) => Type::Int,
        Literal::Uint(_) => Type::Uint,
        Literal::Double(_) => Type::Double,
        Literal::String(_) => Type::String,
        Literal::Bytes(_) => Type::Bytes,
    }
}
