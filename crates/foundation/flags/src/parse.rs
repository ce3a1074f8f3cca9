//! Parses arguments into typed values using the flag table. Accepts `--flag value`, `--flag=value`, bare booleans, and
//! `_` for `-`.

use std::{collections::BTreeMap, ffi::OsString, net::IpAddr};

use apimachinery::{
    config::{nearest, redact_urls},
    go_text::quote,
    meta::GoDuration,
};
use lexopt::Arg;

use crate::{
    Effect, Flag,
    value::{PortRange, SniPair, Value},
};

/// An invalid command line. The messages match pflag's, and may end with a suggestion.
#[derive(Clone, Debug, thiserror::Error, PartialEq, Eq)]
pub enum FlagError {
    /// No flag has this name. Also holds the suggestion.
    #[error("unknown flag: --{0}{1}")]
    Unknown(String, String),
    /// No flag has this letter. Also holds the suggestion.
    #[error("unknown shorthand flag: '{0}' in -{0}{1}")]
    UnknownShort(char, String),
    /// The last argument is a flag that needs a value.
    #[error("flag needs an argument: --{0}")]
    NeedsArgument(&'static str),
    /// A value is not of the flag's kind.
    #[error("invalid argument {} for \"--{flag}\" flag: {reason}", quote(.value))]
    Invalid {
        /// The flag.
        flag: &'static str,
        /// The value, without the passwords of URLs.
        value: String,
        /// What is wrong with it.
        reason: String,
    },
    /// An argument is neither a flag nor an expected operand.
    #[error("{} does not take any arguments, got [{}]", quote(.program), quote(.argument))]
    Leftover {
        /// The program's name.
        program: String,
        /// The argument.
        argument: String,
    },
    /// The arguments cannot be split into flags and values.
    #[error("{0}")]
    Syntax(String),
}

/// The command line that a program accepts.
#[derive(Clone, Debug)]
pub struct Parser {
    program: String,
    flags: &'static [Flag],
    own: &'static [Flag],
    operands: usize,
    single_dash: bool,
}

impl Parser {
    /// Creates a parser for these flags. `-h` and `-v` stand for `--help` and `--v`, if the table has them.
    pub fn new(program: &str, flags: &'static [Flag]) -> Self {
        Parser { program: program.to_owned(), flags, own: &[], operands: 0, single_dash: false }
    }

    /// Sets further flags, such as a subcommand's. They take precedence.
    #[must_use]
    pub fn with(self, own: &'static [Flag]) -> Self {
        Parser { own, ..self }
    }

    /// Allows up to this many positional arguments.
    #[must_use]
    pub fn operands(self, operands: usize) -> Self {
        Parser { operands, ..self }
    }

    /// Also accepts `-name` for `--name`, as Go's standard `flag` package does.
    #[must_use]
    pub fn single_dash(self) -> Self {
        Parser { single_dash: true, ..self }
    }

    /// Parses the arguments after the program's name. Mistaken ones are skipped, and listed in [`Parsed::errors`].
    pub fn parse(self, arguments: impl IntoIterator<Item = OsString>) -> Parsed {
        let mut arguments = lexopt::Parser::from_args(arguments);
        let (given, operands, errors) = Default::default();
        let mut parsed = Parsed { given, arguments: Vec::new(), parser: self, operands, errors };
        loop {
            match parsed.take(&mut arguments) {
                Ok(true) => {}
                Ok(false) => return parsed,
                Err(error) => parsed.errors.push(error),
            }
        }
    }

    fn all(&self) -> impl Iterator<Item = &'static Flag> + use<> {
        self.own.iter().chain(self.flags)
    }

    /// Finds a flag by name, spelled with `-` or `_`.
    fn find(&self, name: &str) -> Option<&'static Flag> {
        let dashed = name.replace('_', "-");
        self.all().find(|flag| flag.name == dashed)
    }
}

/// All flags with their given or default values.
#[derive(Debug)]
pub struct Parsed {
    given: BTreeMap<&'static str, Value>,
    /// The same flags in order, with their values as they were written.
    arguments: Vec<(&'static str, String)>,
    parser: Parser,
    /// The positional arguments.
    pub operands: Vec<OsString>,
    /// The mistakes in the arguments, in order.
    pub errors: Vec<FlagError>,
}

impl Parsed {
    /// Returns the flags, if the command line is valid.
    ///
    /// # Errors
    /// The first mistake.
    pub fn valid(mut self) -> Result<Self, FlagError> {
        if self.errors.is_empty() { Ok(self) } else { Err(self.errors.swap_remove(0)) }
    }

    /// Returns the names of the valid flags in order, with their values as they were written, passwords included.
    pub fn arguments(&self) -> impl Iterator<Item = (&str, &str)> {
        self.arguments.iter().map(|(flag, value)| (*flag, value.as_str()))
    }

    /// Returns the same operands and errors with other flags, given as names and values. Invalid ones are skipped.
    #[must_use]
    pub fn with_arguments<'a>(&self, arguments: impl IntoIterator<Item = (&'a str, &'a str)>) -> Parsed {
        let words = arguments.into_iter().map(|(flag, value)| format!("--{flag}={value}").into());
        Parsed { operands: self.operands.clone(), errors: self.errors.clone(), ..self.parser.clone().parse(words) }
    }

    /// Reads one flag with its value, or one operand. Returns `false` at the end.
    fn take(&mut self, parser: &mut lexopt::Parser) -> Result<bool, FlagError> {
        let Some(argument) = parser.next().map_err(|error| FlagError::Syntax(error.to_string()))? else {
            return Ok(false);
        };
        let (flag, inline) = match argument {
            Arg::Long(name) => {
                let name = name.to_owned();
                (self.named(&name, parser)?, parser.optional_value())
            }
            Arg::Short(letter) if self.parser.single_dash => {
                let word = format!("{letter}{}", parser.optional_value().unwrap_or_default().to_string_lossy());
                let (name, value) = word.split_once('=').map_or((&*word, None), |(name, value)| (name, Some(value)));
                (self.named(if name == "h" { "help" } else { name }, parser)?, value.map(OsString::from))
            }
            Arg::Short(letter @ ('h' | 'v'))
                if let Some(flag) = self.parser.find(if letter == 'h' { "help" } else { "v" }) =>
            {
                (flag, parser.optional_value())
            }
            Arg::Short(letter) => {
                // It may be a long flag that lacks a dash.
                let word = format!("{letter}{}", parser.optional_value().unwrap_or_default().to_string_lossy());
                skip_value(parser, word.contains('='));
                let name = word.split('=').next().unwrap_or_default();
                return Err(FlagError::UnknownShort(letter, self.suggestion(name)));
            }
            // Upstream ignores empty arguments.
            Arg::Value(value) if value.is_empty() => return Ok(true),
            Arg::Value(value) if self.operands.len() < self.parser.operands => {
                self.operands.push(value);
                return Ok(true);
            }
            Arg::Value(value) => {
                let (program, argument) = (self.parser.program.clone(), redact_urls(&value.to_string_lossy()));
                return Err(FlagError::Leftover { program, argument });
            }
        };
        let text = match (inline, flag.kind.bare()) {
            (Some(text), _) => text,
            (None, Some(bare)) => bare.into(),
            (None, None) => next_argument(parser).ok_or(FlagError::NeedsArgument(flag.name))?,
        };
        let value = read(flag, &text)?;
        self.arguments.push((flag.name, text.to_string_lossy().into_owned()));
        match self.given.get_mut(flag.name) {
            Some(before) => before.add(value),
            None => {
                self.given.insert(flag.name, value);
            }
        }
        Ok(true)
    }

    /// Finds a flag, or else skips its value.
    fn named(&self, name: &str, parser: &mut lexopt::Parser) -> Result<&'static Flag, FlagError> {
        self.parser.find(name).ok_or_else(|| {
            let has_value = parser.optional_value().is_some();
            skip_value(parser, has_value);
            FlagError::Unknown(redact_urls(name), self.suggestion(name))
        })
    }

    /// Returns the end of the message for an unknown flag, which names a similar one.
    fn suggestion(&self, name: &str) -> String {
        let meant = nearest(name, self.parser.all().map(|flag| flag.name));
        meant.map(|meant| format!("; did you mean --{meant}?")).unwrap_or_default()
    }
}

/// Skips the argument after an unknown flag if it looks like its value, so that one mistake is one error.
fn skip_value(parser: &mut lexopt::Parser, has_value: bool) {
    if let Some(mut rest) = parser.try_raw_args().filter(|_| !has_value) {
        rest.next_if(|next| !next.as_encoded_bytes().starts_with(b"-"));
    }
}

/// Returns the next argument even if it looks like a flag: as in pflag, `--a -1` sets the value to -1.
fn next_argument(parser: &mut lexopt::Parser) -> Option<OsString> {
    parser.raw_args().ok()?.next()
}

fn read(flag: &Flag, text: &OsString) -> Result<Value, FlagError> {
    let invalid = |value: String, reason: String| FlagError::Invalid {
        flag: flag.name,
        value: redact_urls(&value),
        reason: redact_urls(&reason),
    };
    let text =
        text.to_str().ok_or_else(|| invalid(text.to_string_lossy().into_owned(), "not valid UTF-8".to_owned()))?;
    flag.kind.read(text).map_err(|reason| invalid(text.to_owned(), reason))
}

/// Defines a typed flag accessor.
macro_rules! reader {
    ($name:ident, $variant:ident, $type:ty) => {
        #[doc = concat!("Returns the value of a flag that holds `", stringify!($type), "`.")]
        ///
        /// # Panics
        /// The table has no such flag, or one of another kind.
        pub fn $name(&self, flag: &str) -> $type {
            match self.value(flag) {
                Value::$variant(value) => value,
                other => unreachable!("--{flag} is {other:?}"),
            }
        }
    };
}

impl Parsed {
    reader!(bool, Bool, bool);
    reader!(text, Text, String);
    reader!(int, Int, i64);
    reader!(float, Float, f64);
    reader!(duration, Duration, GoDuration);
    reader!(ip, Ip, Option<IpAddr>);
    reader!(list, List, Vec<String>);
    reader!(ports, Ports, PortRange);
    reader!(map, Map, BTreeMap<String, String>);
    reader!(ints, Ints, Vec<i64>);
    reader!(pairs, Pairs, Vec<SniPair>);

    /// Returns whether the flag was given.
    pub fn is_given(&self, flag: &str) -> bool {
        self.given.contains_key(flag)
    }

    /// Returns the flags that are set to a non-default value but have no effect.
    pub fn without_effect(&self) -> impl Iterator<Item = &'static str> {
        let idle = self.parser.flags.iter().filter(|flag| flag.effect != Effect::Used && self.is_given(flag.name));
        idle.filter(|flag| self.value(flag.name) != Self::default_of(flag)).map(|flag| flag.name)
    }

    fn default_of(flag: &Flag) -> Value {
        flag.kind.default_value(flag.default).expect("the default is a value of the flag's kind")
    }

    /// Returns all flags with their values as strings, without the passwords of URLs.
    pub fn all(&self) -> BTreeMap<&'static str, String> {
        self.parser.flags.iter().map(|flag| (flag.name, redact_urls(&self.value(flag.name).to_string()))).collect()
    }

    fn value(&self, name: &str) -> Value {
        let flag = self.parser.find(name).unwrap_or_else(|| panic!("--{name} is not in the table"));
        let given = self.given.get(flag.name).cloned();
        given.unwrap_or_else(|| Self::default_of(flag))
    }
}
