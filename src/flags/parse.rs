//! Parses arguments into typed values using the flag table. Accepts `--flag value`, `--flag=value`, bare booleans, and
//! `_` for `-`.

use std::{collections::BTreeMap, ffi::OsString, net::IpAddr};

use apimachinery::{config::redact_urls, meta::GoDuration};
use lexopt::Arg;

use super::{
    similar,
    table::{self, Effect, FLAGS, Flag},
    value::{PortRange, SniPair, Value},
};

/// An invalid command line. The messages match upstream's, and may end with a suggestion.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub(crate) enum FlagError {
    #[error("unknown flag: --{0}{1}")]
    Unknown(String, String),
    #[error("unknown shorthand flag: '{0}' in -{0}{1}")]
    UnknownShort(char, String),
    #[error("flag needs an argument: --{0}")]
    NeedsArgument(&'static str),
    #[error("invalid argument {value:?} for \"--{flag}\" flag: {reason}")]
    Invalid { flag: &'static str, value: String, reason: String },
    #[error("\"kube-apiserver\" does not take any arguments, got [{0:?}]")]
    Leftover(String),
    #[error("{0}")]
    Syntax(String),
}

/// All flags with their given or default values.
#[derive(Debug)]
pub(crate) struct Parsed {
    given: BTreeMap<&'static str, Value>,
    /// The flags of the subcommand, beside the server's.
    own: &'static [Flag],
    /// The subcommand's positional arguments.
    pub(crate) operands: Vec<OsString>,
    /// The mistakes in the arguments, in order.
    pub(crate) errors: Vec<FlagError>,
}

/// Parses the server's arguments, excluding the program name.
///
/// # Errors
/// Returns the first mistake.
pub(crate) fn parse(arguments: impl IntoIterator<Item = OsString>) -> Result<Parsed, FlagError> {
    parse_all(arguments, &[], 0).valid()
}

/// Parses a subcommand's arguments: the server's flags, its `own`, and up to `most` positional arguments. Mistaken
/// arguments are skipped, and listed in [`Parsed::errors`].
pub(crate) fn parse_all(arguments: impl IntoIterator<Item = OsString>, own: &'static [Flag], most: usize) -> Parsed {
    let mut parser = lexopt::Parser::from_args(arguments);
    let mut parsed = Parsed { given: BTreeMap::new(), own, operands: Vec::new(), errors: Vec::new() };
    loop {
        match parsed.take(&mut parser, most) {
            Ok(true) => {}
            Ok(false) => return parsed,
            Err(error) => parsed.errors.push(error),
        }
    }
}

impl Parsed {
    /// Fails with the first mistake, if there is one.
    pub(crate) fn valid(mut self) -> Result<Self, FlagError> {
        if self.errors.is_empty() { Ok(self) } else { Err(self.errors.swap_remove(0)) }
    }

    /// Reads one flag with its value, or one operand. Returns `false` at the end.
    fn take(&mut self, parser: &mut lexopt::Parser, most: usize) -> Result<bool, FlagError> {
        let Some(argument) = parser.next().map_err(|error| FlagError::Syntax(error.to_string()))? else {
            return Ok(false);
        };
        let flag = match argument {
            Arg::Long(name) => {
                let name = name.to_owned();
                table::find(self.own, &name).ok_or_else(|| {
                    let has_value = parser.optional_value().is_some();
                    skip_value(parser, has_value);
                    FlagError::Unknown(redact_urls(&name), self.suggestion(&name))
                })?
            }
            Arg::Short('h') => find(self.own, "help"),
            Arg::Short('v') => find(self.own, "v"),
            Arg::Short(letter) => {
                // It may be a long flag that lacks a dash.
                let word = format!("{letter}{}", parser.optional_value().unwrap_or_default().to_string_lossy());
                skip_value(parser, word.contains('='));
                let name = word.split('=').next().unwrap_or_default();
                return Err(FlagError::UnknownShort(letter, self.suggestion(name)));
            }
            // Upstream ignores empty arguments.
            Arg::Value(value) if value.is_empty() => return Ok(true),
            Arg::Value(value) if self.operands.len() < most => {
                self.operands.push(value);
                return Ok(true);
            }
            Arg::Value(value) => return Err(FlagError::Leftover(redact_urls(&value.to_string_lossy()))),
        };
        let text = match (parser.optional_value(), flag.kind.bare()) {
            (Some(text), _) => text,
            (None, Some(bare)) => bare.into(),
            (None, None) => next_argument(parser).ok_or(FlagError::NeedsArgument(flag.name))?,
        };
        let value = read(flag, text)?;
        match self.given.get_mut(flag.name) {
            Some(before) => before.add(value),
            None => {
                self.given.insert(flag.name, value);
            }
        }
        Ok(true)
    }

    /// Returns the end of the message for an unknown flag, which names a similar one.
    fn suggestion(&self, name: &str) -> String {
        let meant = similar(name, self.own.iter().chain(FLAGS).map(|flag| flag.name));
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

fn read(flag: &Flag, text: OsString) -> Result<Value, FlagError> {
    let invalid = |value: String, reason: String| FlagError::Invalid {
        flag: flag.name,
        value: redact_urls(&value),
        reason: redact_urls(&reason),
    };
    let text = text
        .into_string()
        .map_err(|text| invalid(text.to_string_lossy().into_owned(), "not valid UTF-8".to_owned()))?;
    flag.kind.read(&text).map_err(|reason| invalid(text, reason))
}

fn find(own: &'static [Flag], name: &str) -> &'static Flag {
    table::find(own, name).expect("config asks only for flags of the table; its tests read every one")
}

/// Defines a typed flag accessor. It panics if the table and config disagree on the flag's kind, which the config tests
/// would catch.
macro_rules! reader {
    ($name:ident, $variant:ident, $type:ty) => {
        pub(crate) fn $name(&self, flag: &str) -> $type {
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
    pub(crate) fn is_given(&self, flag: &str) -> bool {
        self.given.contains_key(flag)
    }

    /// Returns the flags that are set to a non-default value but have no effect.
    pub(crate) fn without_effect(&self) -> impl Iterator<Item = &'static str> {
        let idle = FLAGS.iter().filter(|flag| flag.effect != Effect::Used && self.is_given(flag.name));
        idle.filter(|flag| self.value(flag.name) != Self::default_of(flag)).map(|flag| flag.name)
    }

    fn default_of(flag: &Flag) -> Value {
        flag.kind.default_value(flag.default).expect("a test reads every default")
    }

    /// Returns all flags with their values as strings, without the passwords of URLs.
    pub(crate) fn all(&self) -> BTreeMap<&'static str, String> {
        FLAGS.iter().map(|flag| (flag.name, redact_urls(&self.value(flag.name).to_string()))).collect()
    }

    fn value(&self, name: &str) -> Value {
        let flag = find(self.own, name);
        let given = self.given.get(flag.name).cloned();
        given.unwrap_or_else(|| Self::default_of(flag))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn given(arguments: &[&str]) -> Result<Parsed, FlagError> {
        parse(arguments.iter().map(OsString::from))
    }

    #[test]
    fn values_come_after_a_space_or_an_equals_sign() {
        for arguments in [
            &["--secure-port", "7443"][..],
            &["--secure-port=7443"],
            &["--secure_port=7443"],
            &["--secure-port=1", "--secure-port=7443"],
            &["", "--secure-port=7443"],
        ] {
            assert_eq!(given(arguments).expect("parses").int("secure-port"), 7443, "{arguments:?}");
        }
        let parsed = given(&["--livez-grace-period", "-5s", "--etcd-prefix="]).expect("parses");
        assert_eq!(parsed.duration("livez-grace-period"), GoDuration::from_secs(-5));
        assert_eq!(parsed.text("etcd-prefix"), "");
        assert_eq!(parsed.int("secure-port"), 6443, "the default");
    }

    #[test]
    fn booleans_stand_alone_or_take_a_value() {
        for (argument, expect) in
            [("--profiling", true), ("--profiling=false", false), ("--profiling=T", true), ("--anonymous-auth=0", true)]
        {
            assert_eq!(given(&[argument]).expect("parses").bool("profiling"), expect, "{argument}");
        }
        assert_eq!(
            given(&["--profiling", "false"]).expect_err("false is left over"),
            FlagError::Leftover("false".into())
        );
    }

    #[test]
    fn lists_and_maps_accumulate_and_the_rest_is_replaced() {
        let parsed = given(&[
            "--etcd-servers=a,b",
            "--etcd-servers",
            "c",
            "--service-account-issuer=x,y",
            "--service-account-issuer=z",
            "--runtime-config=a=1",
            "--runtime-config=b=2",
            "--oidc-signing-algs=ES256",
            "--tls-sni-cert-key=a,b",
            "--tls-sni-cert-key=c,d:e",
        ])
        .expect("parses");
        assert_eq!(parsed.list("etcd-servers"), ["a", "b", "c"]);
        assert_eq!(parsed.list("service-account-issuer"), ["x,y", "z"]);
        assert_eq!(parsed.map("runtime-config").len(), 2);
        assert_eq!(parsed.list("oidc-signing-algs"), ["ES256"], "a given list replaces the default");
        assert_eq!(parsed.pairs("tls-sni-cert-key").len(), 2);
    }

    #[test]
    fn levels_have_a_short_form() {
        for arguments in [&["-v", "4"][..], &["-v4"], &["-v=4"], &["--v=4"]] {
            assert_eq!(given(arguments).expect("parses").int("v"), 4, "{arguments:?}");
        }
        assert!(given(&["-h"]).expect("parses").bool("help"));
        assert_eq!(given(&["--version=raw"]).expect("parses").text("version"), "raw");
        assert_eq!(given(&["--version"]).expect("parses").text("version"), "true");
    }

    #[test]
    fn what_cannot_be_used_is_said_in_one_line() {
        let check = |arguments: &[&str], expect: &str| {
            assert_eq!(given(arguments).expect_err("is refused").to_string(), expect);
        };
        check(&["--foo"], "unknown flag: --foo");
        check(&["--foo=bar"], "unknown flag: --foo");
        check(&["-x"], "unknown shorthand flag: 'x' in -x");
        check(&["--secure-port"], "flag needs an argument: --secure-port");
        check(&["-v"], "flag needs an argument: --v");
        check(&["serve"], "\"kube-apiserver\" does not take any arguments, got [\"serve\"]");
        check(&["--", "x"], "\"kube-apiserver\" does not take any arguments, got [\"x\"]");
        check(
            &["--secure-port=abc"],
            "invalid argument \"abc\" for \"--secure-port\" flag: strconv.ParseInt: parsing \"abc\": invalid syntax",
        );
        check(
            &["--request_timeout", "5"],
            "invalid argument \"5\" for \"--request-timeout\" flag: time: missing unit in duration \"5\"",
        );
        check(&["--bind-address=x"], "invalid argument \"x\" for \"--bind-address\" flag: failed to parse IP: \"x\"");
    }

    #[test]
    fn every_mistake_is_listed() {
        let arguments = ["--secure-prot", "1", "--foo=x", "-data-dir=d", "--history=5", "--profiling=false", "x"];
        let parsed = parse_all(arguments.map(OsString::from), &[], 0);
        assert_eq!(
            parsed.errors.iter().map(ToString::to_string).collect::<Vec<_>>(),
            [
                "unknown flag: --secure-prot; did you mean --secure-port?",
                "unknown flag: --foo",
                "unknown shorthand flag: 'd' in -d; did you mean --data-dir?",
                "invalid argument \"5\" for \"--history\" flag: time: missing unit in duration \"5\"",
                "\"kube-apiserver\" does not take any arguments, got [\"x\"]",
            ]
        );
        assert!(!parsed.bool("profiling"));
    }

    #[test]
    fn flags_without_effect_are_listed_once_when_given() {
        let parsed =
            given(&["--contention-profiling=false", "--contention-profiling=true", "--secure-port=0"]).expect("parses");
        assert_eq!(parsed.without_effect().collect::<Vec<_>>(), ["contention-profiling"]);
        let parsed = given(&["--feature-gates=", "--contention-profiling=false"]).expect("parses");
        assert_eq!(parsed.without_effect().count(), 0, "what says nothing needs no effect");
    }
}
