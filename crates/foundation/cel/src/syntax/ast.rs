//! The syntax tree of an expression, after macro expansion.

use apimachinery::Str;

use super::source::Offset;

/// A syntax tree node. Its ID indexes the type checker's tables.
#[derive(Clone, Debug)]
pub struct Expr {
    /// The node ID, unique within the expression.
    pub id: u32,
    /// The source offset: of the operator, of a call's parenthesis, or otherwise of the node's start.
    pub at: Offset,
    /// The kind of node.
    pub kind: ExprKind,
}

/// The kind of a node.
#[derive(Clone, Debug)]
pub enum ExprKind {
    /// A constant.
    Literal(Literal),
    /// A name.
    Ident(Str),
    /// `operand.field`
    Select(Box<Select>),
    /// A function or operator.
    Call(Box<Call>),
    /// `[…]`
    List(Vec<Item>),
    /// `{…}`
    Map(Vec<MapEntry>),
    /// `Type{…}`
    Struct(Box<Struct>),
    /// A comprehension, produced by macros.
    Fold(Box<Fold>),
}

/// A constant.
#[derive(Clone, Debug, PartialEq)]
pub enum Literal {
    /// `null`
    Null,
    /// `true`, `false`
    Bool(bool),
    /// `12`
    Int(i64),
    /// `12u`
    Uint(u64),
    /// `1.5`
    Double(f64),
    /// `'…'`
    String(Str),
    /// `b'…'`
    Bytes(Vec<u8>),
}

/// `operand.field`, `has(operand.field)`
#[derive(Clone, Debug)]
pub struct Select {
    /// The expression selected from.
    pub operand: Expr,
    /// The field name.
    pub field: Str,
    /// Whether this is only a presence test (`has`).
    pub test: bool,
}

/// A function call by name. Operators use the names in `operator`.
#[derive(Clone, Debug)]
pub struct Call {
    /// The function name.
    pub function: Str,
    /// The receiver.
    pub target: Option<Expr>,
    /// The arguments.
    pub args: Vec<Expr>,
}

/// An item of a list.
#[derive(Clone, Debug)]
pub struct Item {
    /// The value.
    pub value: Expr,
    /// Whether this is `?value`, omitted if the optional is empty.
    pub optional: bool,
}

/// An entry of a map.
#[derive(Clone, Debug)]
pub struct MapEntry {
    /// The key.
    pub key: Expr,
    /// The value.
    pub value: Expr,
    /// Whether this is `?key: value`, omitted if the optional is empty.
    pub optional: bool,
}

/// `Type{field: value}`
#[derive(Clone, Debug)]
pub struct Struct {
    /// The type as written.
    pub name: Str,
    /// The fields.
    pub fields: Vec<Member>,
}

/// A field of a struct.
#[derive(Clone, Debug)]
pub struct Member {
    /// The source offset.
    pub at: Offset,
    /// The field name.
    pub name: Str,
    /// The value.
    pub value: Expr,
    /// Whether this is `?name: value`, omitted if the optional is empty.
    pub optional: bool,
}

/// A comprehension, which iterates over a range with an accumulator.
#[derive(Clone, Debug)]
pub struct Fold {
    /// The iteration range.
    pub range: Expr,
    /// The variable bound to the item or key.
    pub var: Str,
    /// The value variable in the two-variable form, where the first is the index or key.
    pub var2: Option<Str>,
    /// The accumulator's name.
    pub accu: Str,
    /// The accumulator's initial value.
    pub init: Expr,
    /// The loop condition.
    pub condition: Expr,
    /// The accumulator's next value.
    pub step: Expr,
    /// The result expression.
    pub result: Expr,
}

impl Fold {
    /// Returns whether the fold only binds a name, without iterating.
    pub(crate) fn is_bind(&self) -> bool {
        matches!(&self.range.kind, ExprKind::List(items) if items.is_empty())
            && matches!(self.condition.kind, ExprKind::Literal(Literal::Bool(false)))
    }
}

/// The functions that operators call.
pub mod operator {
    #![allow(missing_docs, reason = "the names say it")]
    pub(crate) const CONDITIONAL: &str = "_?_:_";
    pub const OR: &str = "_||_";
    pub(crate) const AND: &str = "_&&_";
    pub(crate) const NOT: &str = "!_";
    pub(crate) const EQUALS: &str = "_==_";
    pub(crate) const NOT_EQUALS: &str = "_!=_";
    pub(crate) const LESS: &str = "_<_";
    pub(crate) const LESS_EQUALS: &str = "_<=_";
    pub(crate) const GREATER: &str = "_>_";
    pub(crate) const GREATER_EQUALS: &str = "_>=_";
    pub(crate) const IN: &str = "@in";
    pub(crate) const ADD: &str = "_+_";
    pub(crate) const SUBTRACT: &str = "_-_";
    pub(crate) const MULTIPLY: &str = "_*_";
    pub(crate) const DIVIDE: &str = "_/_";
    pub(crate) const MODULO: &str = "_%_";
    pub(crate) const NEGATE: &str = "-_";
    pub(crate) const INDEX: &str = "_[_]";
    pub(crate) const OPT_INDEX: &str = "_[?_]";
    pub const OPT_SELECT: &str = "_?._";
    pub(crate) const NOT_STRICTLY_FALSE: &str = "@not_strictly_false";
}
