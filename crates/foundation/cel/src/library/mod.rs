//! The functions that expressions can call. Each has overloads, which pair a signature with an implementation.

pub(crate) mod authorizer;
pub(crate) mod conversions;
pub(crate) mod format_string;
pub(crate) mod formats;
pub(crate) mod includes;
pub(crate) mod json_patch;
pub(crate) mod lists;
pub(crate) mod network;
mod optional;
mod quantity;
pub(crate) mod regex;
mod semver;
mod sets;
pub(crate) mod standard;
mod strings;
pub(crate) mod time;
mod urls;
pub(crate) mod well_known;

use std::{collections::HashMap, sync::LazyLock};

use crate::{
    types::Type,
    value::{Error, Result, Value},
};

/// A named function.
#[derive(Debug, Default)]
pub(crate) struct Function {
    pub(crate) overloads: Vec<Overload>,
}

/// One signature of a function.
#[derive(Debug)]
pub(crate) struct Overload {
    /// The overload ID, which determines the cost.
    pub(crate) id: &'static str,
    /// Whether the first argument is the receiver.
    pub(crate) member: bool,
    pub(crate) args: Vec<Type>,
    pub(crate) result: Type,
    pub(crate) call: Call,
}

/// An overload's implementation. It receives the declared number of arguments, each of the declared or an unknown type.
pub(crate) type Call = fn(&[Value]) -> Result;

/// Returns all functions.
pub(crate) fn functions() -> &'static HashMap<&'static str, Function> {
    static FUNCTIONS: LazyLock<HashMap<&'static str, Function>> = LazyLock::new(|| {
        let mut library = Library(HashMap::new());
        standard::add(&mut library);
        conversions::add(&mut library);
        time::add(&mut library);
        strings::add(&mut library);
        lists::add(&mut library);
        sets::add(&mut library);
        optional::add(&mut library);
        regex::add(&mut library);
        urls::add(&mut library);
        quantity::add(&mut library);
        network::add(&mut library);
        formats::add(&mut library);
        semver::add(&mut library);
        authorizer::add(&mut library);
        library.0
    });
    &FUNCTIONS
}

/// Looks up a function by name.
pub(crate) fn function(name: &str) -> Option<&'static Function> {
    functions().get(name)
}

/// A builder for the function table.
struct Library(HashMap<&'static str, Function>);

impl Library {
    fn add(&mut self, name: &'static str, overload: Overload) {
        self.0.entry(name).or_default().overloads.push(overload);
    }

    /// Adds a global overload: `name(args)`.
    fn global(&mut self, name: &'static str, id: &'static str, args: &[Type], result: Type, call: Call) {
        self.add(name, Overload { id, member: false, args: args.to_vec(), result, call });
    }

    /// Adds a member overload: `first.name(rest)`.
    fn member(&mut self, name: &'static str, id: &'static str, args: &[Type], result: Type, call: Call) {
        self.add(name, Overload { id, member: true, args: args.to_vec(), result, call });
    }
}

/// Stands for the implementation of an overload that has a node of its own in the evaluation plan.
fn planned(_: &[Value]) -> Result {
    Err(Error::no_overload())
}

/// A type parameter; equal names bind to the same type.
const A: Type = Type::Param("A");

/// Destructures the declared arguments, reporting a mismatch as a missing overload.
macro_rules! args {
    ($args:expr, $($pattern:pat),+ => $result:expr) => {
        match $args {
            [$($pattern),+] => $result,
            _ => Err($crate::value::Error::no_overload()),
        }
    };
}
use args;
