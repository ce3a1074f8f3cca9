//! The definition of a flag, and its help.

use crate::{ValueKind, width, wrap};

/// Whether setting a flag changes anything.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// It works.
    Used,
    /// It is accepted, but does not apply to this program, as its help explains.
    Ignored,
    /// The program does not start unless the value changes nothing, so that nobody relies on a missing feature.
    Refused,
}

/// A flag definition.
#[derive(Clone, Copy, Debug)]
pub struct Flag {
    /// The heading under which the help lists it.
    pub section: &'static str,
    /// The name, without dashes in front.
    pub name: &'static str,
    /// The type of its value.
    pub kind: ValueKind,
    /// The default as shown in the help; empty means the kind's zero value.
    pub default: &'static str,
    /// Whether setting it changes anything.
    pub effect: Effect,
    /// Its description.
    pub help: &'static str,
}

impl Flag {
    /// Defines a flag that works, outside any section.
    pub const fn new(name: &'static str, kind: ValueKind, default: &'static str, help: &'static str) -> Self {
        Flag { section: "", name, kind, default, effect: Effect::Used, help }
    }

    /// Returns whether the default is a value of the flag's kind.
    pub fn has_valid_default(&self) -> bool {
        self.kind.default_value(self.default).is_ok()
    }

    /// Returns how the flag is written, such as `--secure-port int` or `-h, --help`.
    pub fn usage(&self) -> String {
        let name = match self.name {
            "help" => "-h, --help".to_owned(),
            "v" => "-v, --v".to_owned(),
            name => format!("--{name}"),
        };
        match self.kind.label() {
            "" => name,
            // The version flag's label carries its own `=`-syntax.
            "version[=true]" => format!("{name}[=true]"),
            label => format!("{name} {label}"),
        }
    }

    /// Returns the help text, with the default and a note if the flag has no effect.
    pub fn description(&self) -> String {
        let default = match self.default {
            "" | "[]" => String::new(),
            default => format!(" (default {default})"),
        };
        let effect = match self.effect {
            Effect::Used => "",
            Effect::Ignored => " [no effect in this server]",
            Effect::Refused => " [not supported]",
        };
        format!("{}{default}{effect}", self.help)
    }

    /// Returns the flag's lines in `--help`.
    pub fn help_entry(&self) -> String {
        let usage = self.usage();
        let indent = if usage.starts_with("--") { "      " } else { "  " };
        format!("{indent}{usage}\n{}", wrap("          ", &self.description(), width()))
    }
}
