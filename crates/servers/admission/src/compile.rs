//! Compiles CEL expressions into programs.

use std::sync::Arc;

use cel::{Decl, Program, SelectorSupport, StoredExpressions, Type};

use crate::declarations::{JSON_PATCH, Names, OBJECT, environment};

/// The purpose of an expression, which determines its result type and the variables in scope.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExpectedType {
    /// A condition or validation: a bool.
    Condition,
    /// A rejection message. It cannot use the authorizer.
    Message,
    /// The value of an audit annotation: a string, or null for none.
    Annotation,
    /// A variable: any type.
    Anything,
    /// An apply mutation: an `Object`.
    Apply,
    /// A patch mutation: a list of `JSONPatch`.
    JsonPatch,
}

impl ExpectedType {
    /// Returns the allowed result types; empty means any.
    fn types(self) -> Vec<Type> {
        match self {
            ExpectedType::Condition => vec![Type::Bool],
            ExpectedType::Message => vec![Type::String],
            ExpectedType::Annotation => vec![Type::String, Type::Null],
            ExpectedType::Anything => Vec::new(),
            ExpectedType::Apply => vec![Type::opaque(OBJECT)],
            ExpectedType::JsonPatch => vec![Type::list(Type::opaque(JSON_PATCH))],
        }
    }

    fn names(self, params: bool, selectors: SelectorSupport) -> Names {
        Names {
            params,
            selectors,
            authorizer: self != ExpectedType::Message,
            patches: matches!(self, ExpectedType::Apply | ExpectedType::JsonPatch),
        }
    }
}

/// An expression compile error, with upstream's message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CompileError {
    /// An invalid expression.
    #[error("{0}")]
    Invalid(String),
    /// A failure to prepare the expression for evaluation.
    #[error("{0}")]
    Internal(String),
}

/// A compiler for the expressions of one policy or webhook. It compiles them in order, so a variable is visible to
/// later expressions.
#[derive(Clone, Debug)]
pub struct Compiler {
    params: bool,
    selectors: SelectorSupport,
    /// The variables declared so far; `None` if variables are unsupported.
    variables: Option<Arc<Decl>>,
    stored: Option<StoredExpressions>,
}

impl Compiler {
    /// Creates a compiler for a policy. `params` enables parameters; `composes` enables variables.
    pub fn new(params: bool, composes: bool) -> Self {
        Compiler { params, selectors: SelectorSupport::default(), variables: composes.then(no_variables), stored: None }
    }

    /// Sets whether authorizer checks support selectors.
    #[must_use]
    pub fn with_selectors(mut self, selectors: SelectorSupport) -> Self {
        self.selectors = selectors;
        self
    }

    /// Limits expressions other than the `stored` ones to what the server's minimum compatibility version has.
    #[must_use]
    pub fn limiting_new(self, stored: &StoredExpressions) -> Self {
        Compiler { stored: Some(stored.clone()), ..self }
    }

    /// Compiles a variable and brings it into scope, even if it is invalid.
    ///
    /// # Errors
    /// The expression does not compile.
    pub fn variable(&mut self, name: &str, text: &str) -> Result<Program, CompileError> {
        let program = self.compile(text, ExpectedType::Anything);
        let decl = Arc::new(program.as_ref().map_or_else(|_| Decl::dynamic(), |p| Decl::of_type(p.result())));
        // Names that expressions cannot spell are effectively absent.
        self.variables = Some(self.variables.take().unwrap_or_else(no_variables).with_field(name, decl));
        program
    }

    /// Compiles an expression.
    ///
    /// # Errors
    /// The expression does not compile.
    pub fn compile(&mut self, text: &str, wanted: ExpectedType) -> Result<Program, CompileError> {
        let env = environment(wanted.names(self.params, self.selectors), self.variables.as_ref());
        let env = env.limiting_new(self.stored.as_ref());
        let program =
            env.compile(text).map_err(|issues| CompileError::Invalid(format!("compilation failed: {issues}")))?;
        let types = wanted.types();
        if !types.is_empty() && !types.contains(program.result()) {
            return Err(CompileError::Invalid(other_type(&types, program.result())));
        }
        match program.fault() {
            Some(why) => Err(CompileError::Internal(format!("program instantiation failed: {why}"))),
            None => Ok(program),
        }
    }
}

fn no_variables() -> Arc<Decl> {
    Arc::new(Decl::object("kubernetes.variables", Vec::new()))
}

fn other_type(wanted: &[Type], is: &Type) -> String {
    match wanted {
        [one] => format!("must evaluate to {} but got {}", one.full_name(), is.full_name()),
        several => {
            let names: Vec<String> = several.iter().map(Type::full_name).collect();
            format!("must evaluate to one of [{}] but got {}", names.join(" "), is.full_name())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(compiler: &mut Compiler, text: &str, wanted: ExpectedType, expect: Result<(), &str>) {
        let is = compiler.compile(text, wanted).map(|_| ()).map_err(|fault| fault.to_string());
        let first = is.as_ref().copied().map_err(|text| text.lines().next().unwrap_or_default());
        assert_eq!(first, expect, "{text}");
    }

    #[test]
    fn expressions_give_what_they_are_for() {
        let plain = &mut Compiler::new(false, false);
        check(plain, "object.x == 1", ExpectedType::Condition, Ok(()));
        check(plain, "1 + 1", ExpectedType::Condition, Err("must evaluate to bool but got int"));
        check(plain, "object.x", ExpectedType::Condition, Err("must evaluate to bool but got dyn"));
        check(plain, "null", ExpectedType::Message, Err("must evaluate to string but got null_type"));
        check(
            plain,
            "duration('1s')",
            ExpectedType::Annotation,
            Err("must evaluate to one of [string null_type] but got google.protobuf.Duration"),
        );
        check(plain, "null", ExpectedType::Annotation, Ok(()));
        check(plain, "Object{metadata: Object.metadata{}}", ExpectedType::Apply, Ok(()));
        check(plain, "{'a': 1}", ExpectedType::Apply, Err("must evaluate to Object but got map(string, int)"));
        check(plain, "[JSONPatch{op: 'add', path: '/a', value: 1}]", ExpectedType::JsonPatch, Ok(()));
        check(plain, "[]", ExpectedType::JsonPatch, Err("must evaluate to list(JSONPatch) but got list(dyn)"));
    }

    #[test]
    fn expressions_name_what_there_is() {
        let undeclared = |name: &str| {
            format!("compilation failed: ERROR: <input>:1:1: undeclared reference to '{name}' (in container '')")
        };
        let plain = &mut Compiler::new(false, false);
        check(plain, "params.x == 1", ExpectedType::Condition, Err(&undeclared("params")));
        check(plain, "variables.x == 1", ExpectedType::Condition, Err(&undeclared("variables")));
        check(plain, "authorizer.group('').resource('pods').check('get').allowed()", ExpectedType::Condition, Ok(()));
        check(plain, "authorizer.requestResource.check('get').allowed()", ExpectedType::Condition, Ok(()));
        check(
            plain,
            "authorizer.path('/').check('get').reason()",
            ExpectedType::Message,
            Err(&undeclared("authorizer")),
        );
        check(plain, "request.userInfo.groups.exists(g, g == 'a')", ExpectedType::Condition, Ok(()));
        check(plain, "namespaceObject.metadata.labels['a'] == ''", ExpectedType::Condition, Ok(()));
        check(
            plain,
            "request.object == null",
            ExpectedType::Condition,
            Err("compilation failed: ERROR: <input>:1:8: undefined field 'object'"),
        );
        check(&mut Compiler::new(true, false), "params.x == 1", ExpectedType::Condition, Ok(()));
    }

    #[test]
    fn variables_are_known_to_what_comes_after_them() {
        let compiler = &mut Compiler::new(false, true);
        assert!(compiler.variable("a", "variables.b").is_err());
        assert!(compiler.variable("b", "[1]").is_ok());
        check(compiler, "variables.a == 'x'", ExpectedType::Condition, Ok(())); // may have any type
        check(compiler, "variables.b[0] == 1", ExpectedType::Condition, Ok(()));
        let wrong =
            "compilation failed: ERROR: <input>:1:16: found no matching overload for '_==_' applied to '(int, string)'";
        check(compiler, "variables.b[0] == ''", ExpectedType::Condition, Err(wrong));
        assert!(compiler.variable("b", "true").is_ok());
        check(compiler, "variables.b", ExpectedType::Condition, Ok(()));
    }
}
