//! A recursive descent parser for the grammar in the language definition: `operators` from lowest to highest
//! precedence, then `operands`. This module handles tokens, node creation and syntax errors.

mod operands;
mod operators;

use apimachinery::Str;

use super::{
    ast::{Call, Expr, ExprKind, Literal},
    source::{Issue, Issues, Offset},
    token::{Token, TokenKind, tokens},
};

/// The maximum expression length, in code points.
const MAX_CODE_POINTS: usize = 100_000;
/// The limit on nesting depth and on chained operators of equal precedence.
const DEEPEST: usize = 250;
/// The tokens that can start an operand, as listed in syntax errors.
const OPERAND: &str =
    "{'[', '{', '(', '.', '-', '!', 'true', 'false', 'null', NUM_FLOAT, NUM_INT, NUM_UINT, STRING, BYTES, IDENTIFIER}";

/// A syntax tree and the number of node IDs assigned.
#[derive(Clone, Debug)]
pub struct Parsed {
    /// The root.
    pub expr: Expr,
    /// The highest node ID plus one.
    pub nodes: u32,
}

/// Parses an expression.
pub fn parse(text: &str) -> Result<Parsed, Issues> {
    parse_with(text, Dialect::default())
}

/// The differences from the usual set of macros and functions.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Dialect {
    /// Whether `cel.bind` is a macro.
    pub(crate) bindings: bool,
    /// Whether the extension for lists is left out.
    pub(crate) lacks_lists: bool,
    /// Whether `includes` is left out, unless the environment adds it.
    pub(crate) lacks_includes: bool,
    /// Whether a CIDR's `isMask` is left out.
    pub(crate) lacks_is_mask: bool,
}

/// Parses an expression with a dialect's macros.
pub(crate) fn parse_with(text: &str, dialect: Dialect) -> Result<Parsed, Issues> {
    let length = text.chars().count();
    if length > MAX_CODE_POINTS {
        let message = format!("expression code point size exceeds limit: size: {length}, limit {MAX_CODE_POINTS}");
        return Err(Issues::new("", vec![Issue::new(0, message)]));
    }
    let mut issues = Vec::new();
    let tokens = tokens(text, &mut issues);
    let mut parser = Parser { tokens, at: 0, nodes: 0, depth: 0, issues, open: Vec::new(), wanted: OPERAND, dialect };
    let parsed = parser.whole();
    match parsed {
        Ok(expr) if parser.issues.is_empty() => Ok(Parsed { expr, nodes: parser.nodes }),
        _ => Err(Issues::new(text, parser.issues)),
    }
}

/// A signal to stop parsing after a syntax error has been recorded.
pub(super) struct Stop;

pub(super) type Result<T, E = Stop> = std::result::Result<T, E>;

pub(super) struct Parser {
    tokens: Vec<Token>,
    at: usize,
    nodes: u32,
    depth: usize,
    issues: Vec<Issue>,
    /// The pending closing brackets and colons, innermost last.
    open: Vec<&'static str>,
    /// The tokens that errors list as expected at the next operand.
    wanted: &'static str,
    pub(super) dialect: Dialect,
}

impl Parser {
    fn whole(&mut self) -> Result<Expr> {
        let expr = self.expr()?;
        let token = self.token();
        if token.kind != TokenKind::End {
            // One extra token can be skipped, but no more.
            let is_one = self.tokens.get(self.at + 1).is_none_or(|next| next.kind == TokenKind::End);
            let what = if is_one { "extraneous" } else { "mismatched" };
            return self.stop(token.at, format!("Syntax error: {what} input '{}' expecting <EOF>", token.text));
        }
        Ok(expr)
    }

    // -- nodes ---------------------------------------------------------------------------------------------------

    pub(super) fn node(&mut self, at: Offset, kind: ExprKind) -> Expr {
        self.nodes += 1;
        Expr { id: self.nodes - 1, at, kind }
    }

    pub(super) fn ident(&mut self, at: Offset, name: &str) -> Expr {
        self.node(at, ExprKind::Ident(name.into()))
    }

    pub(super) fn literal(&mut self, at: Offset, literal: Literal) -> Expr {
        self.node(at, ExprKind::Literal(literal))
    }

    pub(super) fn call(&mut self, at: Offset, function: impl Into<Str>, args: Vec<Expr>) -> Expr {
        self.node(at, ExprKind::Call(Box::new(Call { function: function.into(), target: None, args })))
    }

    pub(super) fn method(&mut self, at: Offset, function: impl Into<Str>, target: Expr, args: Vec<Expr>) -> Expr {
        self.node(at, ExprKind::Call(Box::new(Call { function: function.into(), target: Some(target), args })))
    }

    pub(super) fn complain(&mut self, at: Offset, message: impl Into<String>) {
        self.issues.push(Issue::new(at, message));
    }

    // -- tokens --------------------------------------------------------------------------------------------------

    fn token(&self) -> Token {
        self.tokens[self.at].clone()
    }

    fn advance(&mut self) -> Token {
        let token = self.token();
        if token.kind != TokenKind::End {
            self.at += 1;
        }
        token
    }

    fn is(&self, symbol: &str) -> bool {
        let token = &self.tokens[self.at];
        matches!(token.kind, TokenKind::Symbol | TokenKind::Keyword) && token.text == symbol
    }

    fn take(&mut self, symbol: &str) -> Option<Offset> {
        self.is(symbol).then(|| self.advance().at)
    }

    fn expect(&mut self, symbol: &str) -> Result<Offset> {
        if let Some(at) = self.take(symbol) {
            return Ok(at);
        }
        let token = self.token();
        let message = match token.kind {
            TokenKind::End => format!("Syntax error: missing '{symbol}' at '<EOF>'"),
            _ => format!("Syntax error: mismatched input '{}' expecting '{symbol}'", token.text),
        };
        self.stop(token.at, message)
    }

    /// Like [`Parser::expect`], for a pending delimiter. Recovers from one extra token or a missing parenthesis.
    /// `expected` lists the tokens for error messages.
    fn close(&mut self, symbol: &str, expected: &str) -> Result<Offset> {
        self.open.pop();
        if let Some(at) = self.take(symbol) {
            return Ok(at);
        }
        let token = self.token();
        let may_follow = match self.open.last() {
            Some(next) => self.is(next),
            None => token.kind == TokenKind::End,
        };
        if symbol == ")" && may_follow {
            self.complain(token.at, format!("Syntax error: missing ')' at '{}'", token.text));
            return Ok(token.at);
        }
        if token.kind == TokenKind::End || !self.is_symbol(self.at + 1, symbol) {
            return self
                .stop(token.at, format!("Syntax error: mismatched input '{}' expecting {expected}", token.text));
        }
        self.complain(token.at, format!("Syntax error: extraneous input '{}' expecting {expected}", token.text));
        self.at += 1;
        self.expect(symbol)
    }

    /// Skips a token that cannot start anything, if the closing delimiter follows it.
    fn skip_before(&mut self, close: &str, expected: &str) {
        let token = self.token();
        if !self.begins_operand(self.at) && !self.is("?") && !self.is(close) && self.is_symbol(self.at + 1, close) {
            self.complain(token.at, format!("Syntax error: extraneous input '{}' expecting {expected}", token.text));
            self.at += 1;
        }
    }

    fn is_symbol(&self, at: usize, symbol: &str) -> bool {
        self.tokens.get(at).is_some_and(|token| token.kind == TokenKind::Symbol && token.text == symbol)
    }

    /// Returns whether the token at this index can start an operand.
    fn begins_operand(&self, at: usize) -> bool {
        let Some(token) = self.tokens.get(at) else { return false };
        match token.kind {
            TokenKind::Symbol => ["[", "{", "(", ".", "-", "!"].contains(&token.text.as_str()),
            TokenKind::Keyword => token.text != "in",
            TokenKind::Quoted | TokenKind::End => false,
            _ => true,
        }
    }

    /// Rejects end of input or a second comma after an item's comma.
    fn expect_more(&mut self, close: &str, has_items: bool) -> Result<()> {
        if has_items && (self.token().kind == TokenKind::End || self.is(",")) {
            self.expect(close)?;
        }
        Ok(())
    }

    /// Expects a colon, recovering if it is missing before an operand.
    fn expect_colon(&mut self) -> Result<Offset> {
        let token = self.token();
        if self.is(":") || !self.begins_operand(self.at) || self.is_symbol(self.at + 1, ":") {
            return self.close(":", "':'");
        }
        self.open.pop();
        self.complain(token.at, format!("Syntax error: missing ':' at '{}'", token.text));
        Ok(token.at)
    }

    fn stop<T>(&mut self, at: Offset, message: impl Into<String>) -> Result<T> {
        self.complain(at, message);
        Err(Stop)
    }

    /// Enforces the depth limit. Each nesting level and each chained operator counts.
    fn deeper(&mut self, levels: usize) -> Result<()> {
        self.depth += levels;
        if self.depth > DEEPEST {
            return self.stop(0, format!("expression recursion limit exceeded: {DEEPEST}"));
        }
        Ok(())
    }
}
