//! Cost estimates of field selections and presence tests.

use apimachinery::compatibility::Change;

use super::{Cost, Estimator};
use crate::{
    syntax::ast::{Expr, ExprKind, Select, operator},
    types::Type,
};

impl Estimator<'_> {
    /// Estimates `operand.field` or `has(operand.field)`, and records the path of the field.
    pub(super) fn select(&mut self, expr: &Expr, select: &Select) -> Cost {
        let operand = self.cost(&select.operand);
        let is_revised = Change::CELSelectionCosts.applies();
        if select.test {
            return if is_revised { operand.plus(branch_cost(&select.operand)) } else { operand };
        }

        // Before the revision, a field of a computed value is taken for a variable of that name.
        if !is_revised || !self.path(&select.operand).is_empty() {
            let path = self.below(&select.operand, &select.field);
            self.paths.insert(expr.id, path);
        }

        let has_fields = matches!(self.checked.type_of(&select.operand), Type::Map(_) | Type::Object(_) | Type::Var(_));
        if has_fields || is_revised { operand.plus(Cost::fixed(1)) } else { operand }
    }
}

/// Returns what a presence test adds if its chain of fields and indexes starts at a conditional with a computed branch.
fn branch_cost(operand: &Expr) -> Cost {
    let of_branch = |branch: &Expr| if is_attribute(branch) { branch_cost(branch) } else { Cost::fixed(1) };
    match &operand.kind {
        ExprKind::Select(select) if !select.test => branch_cost(&select.operand),
        ExprKind::Call(call) => match (call.function.as_str(), &call.args[..]) {
            (operator::INDEX | operator::OPT_INDEX | operator::OPT_SELECT, [container, ..]) => branch_cost(container),
            (operator::CONDITIONAL, [_, yes, no]) => of_branch(yes).or(of_branch(no)),
            _ => Cost::default(),
        },
        _ => Cost::default(),
    }
}

/// Returns whether an expression only refers to a value, and computes none.
fn is_attribute(expr: &Expr) -> bool {
    match &expr.kind {
        ExprKind::Ident(_) => true,
        ExprKind::Select(select) => !select.test,
        ExprKind::Call(call) => matches!(
            call.function.as_str(),
            operator::INDEX | operator::OPT_INDEX | operator::OPT_SELECT | operator::CONDITIONAL
        ),
        _ => false,
    }
}
