//! Compiled expressions.

use apimachinery::compatibility::{CEL_INCLUDES, CEL_IS_MASK, CEL_LISTS};

use crate::{
    check::{self, Reference},
    cost::{self, Cost},
    env::Env,
    eval::{self, Plan, Variables},
    syntax::{self, Issues},
    types::Type,
    value::{Result, Value},
};

impl Env {
    /// Compiles an expression.
    pub fn compile(&self, text: &str) -> Result<Program, Issues> {
        if self.stored.as_ref().is_some_and(|stored| !stored.allows_all(text)) {
            let mut older = self.clone().limiting_new(None);
            older.dialect.lacks_lists = !CEL_LISTS.is_available();
            older.dialect.lacks_includes = !CEL_INCLUDES.is_available();
            older.dialect.lacks_is_mask = !CEL_IS_MASK.is_available();
            return older.compile(text);
        }
        let parsed = syntax::parse_with(text, self.dialect)?;
        let checked = check::check(self, parsed, text)?;
        let cost = cost::estimate(self, &checked);
        let mut used = vec![false; self.len()];
        for reference in &checked.refs {
            if let Reference::Variable(place) = reference {
                used[*place] = true;
            }
        }
        let result = checked.type_of(&checked.expr).clone();
        let (plan, fault) = match Plan::of(&checked) {
            Ok(plan) => (plan, None),
            Err(fault) => (Plan::Constant(Value::Null), Some(fault)),
        };
        Ok(Program { plan, fault, result, cost, used })
    }
}

/// A compiled expression, ready for evaluation.
#[derive(Clone, Debug)]
pub struct Program {
    plan: Plan,
    fault: Option<String>,
    result: Type,
    cost: Cost,
    used: Vec<bool>,
}

impl Program {
    /// Returns the result type.
    pub fn result(&self) -> &Type {
        &self.result
    }

    /// Returns the estimated cost range, based on the variables' known sizes.
    pub fn cost(&self) -> Cost {
        self.cost
    }

    /// Returns the error if the program type-checks but cannot run: a pattern does not compile, or a constant
    /// does not convert.
    pub fn fault(&self) -> Option<&str> {
        self.fault.as_deref()
    }

    /// Returns whether the program refers to the variable at this index.
    pub fn uses(&self, place: usize) -> bool {
        self.used.get(place).copied().unwrap_or(false)
    }

    /// Evaluates the program and returns the result and cost. Fails as soon as the cost exceeds `limit`.
    pub fn evaluate(&self, variables: &(impl Variables + ?Sized), limit: u64) -> (Result, u64) {
        eval::run(&self.plan, variables, limit)
    }
}
