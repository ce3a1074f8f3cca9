//! The environment of an expression: the declarations in scope.

use std::sync::Arc;

use apimachinery::{Str, compatibility::Change};

use crate::{
    library::{
        self, Function,
        authorizer::{self, SelectorSupport},
    },
    stored::StoredExpressions,
    syntax::Dialect,
    types::{Type, decl::Decl},
};

/// The variables and types that expressions of one kind can use.
#[derive(Clone, Debug, Default)]
pub struct Env {
    variables: Vec<Variable>,
    structs: Option<Arc<dyn Structs>>,
    functions: Vec<(&'static str, &'static Function)>,
    selectors: SelectorSupport,
    pub(crate) dialect: Dialect,
    /// Set while a write is validated.
    pub(crate) stored: Option<StoredExpressions>,
    pub(crate) has_unsized_entries: bool,
}

#[derive(Clone, Debug)]
struct Variable {
    name: Str,
    of: Type,
    /// The declaration that bounds the variable's size.
    decl: Option<Arc<Decl>>,
}

/// The struct types that expressions can construct.
pub trait Structs: Send + Sync + std::fmt::Debug {
    /// Returns whether the named struct exists.
    fn exists(&self, name: &str) -> bool;

    /// Returns the type of a struct field, or `None` if there is no such field.
    fn field(&self, name: &str, field: &str) -> Option<Type>;
}

impl Env {
    /// Creates an environment with only the base functions.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a variable. Values are supplied by index, in declaration order.
    #[must_use]
    pub fn variable_of(mut self, name: &str, of: Type) -> Self {
        self.variables.push(Variable { name: name.into(), of, decl: None });
        self
    }

    /// Adds a variable with a declared shape.
    #[must_use]
    pub fn variable_with(mut self, name: &str, decl: &Arc<Decl>) -> Self {
        self.variables.push(Variable { name: name.into(), of: decl.to_type(), decl: Some(decl.clone()) });
        self
    }

    /// Adds struct types that expressions can construct.
    #[must_use]
    pub fn with_structs(mut self, structs: Arc<dyn Structs>) -> Self {
        self.structs = Some(structs);
        self
    }

    /// Adds the JSON patch helper functions.
    #[must_use]
    pub fn with_patch_functions(mut self) -> Self {
        self.functions.extend(library::json_patch::functions());
        self
    }

    /// Enables the macro `cel.bind(name, value, expression)`.
    #[must_use]
    pub fn with_bindings(mut self) -> Self {
        self.dialect.bindings = true;
        self
    }

    /// Adds the `includes` function for device attributes.
    #[must_use]
    pub fn with_includes(mut self) -> Self {
        self.functions.push(("includes", library::includes::function()));
        self
    }

    /// Enables or disables the selector functions.
    #[must_use]
    pub fn with_selectors(mut self, selectors: SelectorSupport) -> Self {
        self.selectors = selectors;
        self
    }

    /// Limits expressions other than the `stored` ones to what the server's minimum compatibility version has. With
    /// `None`, all count as stored.
    #[must_use]
    pub fn limiting_new(self, stored: Option<&StoredExpressions>) -> Self {
        Env { stored: stored.cloned(), ..self }
    }

    /// Estimates every map entry that is selected by name as unbounded, as upstream does outside device selectors.
    #[must_use]
    pub fn with_unsized_entries(self) -> Self {
        Env { has_unsized_entries: true, ..self }
    }

    pub(crate) fn variable(&self, name: &str) -> Option<(usize, &Type)> {
        let place = self.variables.iter().rposition(|v| v.name == name)?;
        Some((place, &self.variables[place].of))
    }

    /// Returns a variable's declaration. For a name without one (an optional, a type, a macro's variable), upstream
    /// uses the first variable's.
    pub(crate) fn decl(&self, name: &str) -> Option<&Decl> {
        let own = self.variables.iter().rev().find(|v| v.name == name).and_then(|v| v.decl.as_deref());
        own.or_else(|| self.variables.first()?.decl.as_deref())
    }

    /// Returns the number of variables.
    pub(crate) fn len(&self) -> usize {
        self.variables.len()
    }

    pub(crate) fn structs(&self) -> Option<&dyn Structs> {
        self.structs.as_deref()
    }

    /// Returns the names of all variables and functions, some perhaps twice.
    pub(crate) fn names(&self) -> Vec<&str> {
        let own = self.functions.iter().map(|(name, _)| *name);
        let functions = library::functions().keys().copied().chain(own).chain(["includes"]);
        let mut names: Vec<&str> = functions.filter(|name| self.function(name).is_some()).collect();
        names.extend(self.variables.iter().map(|variable| variable.name.as_str()));
        names
    }

    /// Looks up a function in the base library or this environment.
    pub(crate) fn function(&self, name: &str) -> Option<&'static Function> {
        if self.selectors == SelectorSupport::Off && authorizer::needs_selectors(name) {
            return None;
        }
        if self.dialect.lacks_lists && library::lists::EXTENSION.contains(&name) {
            return None;
        }
        if name == "isMask" && (self.dialect.lacks_is_mask || !Change::CELIsMask.applies()) {
            return None;
        }
        let own = || self.functions.iter().find(|(n, _)| *n == name).map(|(_, f)| *f);
        if name == "includes" && Change::CELIncludes.applies() {
            return (!self.dialect.lacks_includes || own().is_some()).then(library::includes::general);
        }
        library::function(name).or_else(own)
    }
}
