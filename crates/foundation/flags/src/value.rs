//! Flag value types and their parsers.

use std::{collections::BTreeMap, net::IpAddr};

use apimachinery::{codec::csv, go_text::quote, meta::GoDuration};

use super::go::{parse_bool, parse_float, parse_int};

/// The type of a flag's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValueKind {
    /// `true` or `false`; `true` if the flag has no value.
    Bool,
    /// Any text.
    String,
    /// A 64-bit integer.
    Int,
    /// A number.
    Float,
    /// A number that Go holds in 32 bits.
    Float32,
    /// A duration such as `1m30s`.
    Duration,
    /// An IP address.
    Ip,
    /// Comma-separated; repeated flags accumulate.
    Strings,
    /// One value per occurrence.
    StringArray,
    /// `from-to`, `from+size` or one port.
    PortRange,
    /// `key=value,key`; repeated flags accumulate.
    Map,
    /// `key=value`, with literal commas; repeated flags accumulate.
    Claims,
    /// `key=value,key=value`.
    StringToString,
    /// `Name=bool,component:Name=bool`.
    FeatureGates,
    /// Comma-separated integers.
    Int32Slice,
    /// `cert,key` or `cert,key:name,name`.
    NamedCertKey,
    /// A log verbosity.
    Level,
    /// A quantity such as `64Ki`.
    Quantity,
    /// `module=level,module=level`.
    Pattern,
    /// The help flag.
    Help,
    /// A boolean, `raw`, or a version that starts with `v`.
    Version,
}

/// An inclusive port range; 0-0 when unset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PortRange {
    /// The first port.
    pub first: u16,
    /// The last port.
    pub last: u16,
}

/// One `--tls-sni-cert-key`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SniPair {
    /// The certificate file.
    pub certificate: String,
    /// The key file.
    pub key: String,
    /// The server names.
    pub names: Vec<String>,
}

/// A parsed flag value.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Value {
    Bool(bool),
    Text(String),
    Int(i64),
    Float(f64),
    Duration(GoDuration),
    Ip(Option<IpAddr>),
    List(Vec<String>),
    Ports(PortRange),
    Map(BTreeMap<String, String>),
    Ints(Vec<i64>),
    Pairs(Vec<SniPair>),
}

impl std::fmt::Display for Value {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let joined = |items: &mut dyn Iterator<Item = String>| items.collect::<Vec<_>>().join(",");
        match self {
            Self::Bool(value) => write!(f, "{value}"),
            Self::Text(value) => f.write_str(value),
            Self::Int(value) => write!(f, "{value}"),
            Self::Float(value) => write!(f, "{value}"),
            Self::Duration(value) => write!(f, "{value}"),
            Self::Ip(value) => value.map_or(Ok(()), |ip| write!(f, "{ip}")),
            Self::List(values) => write!(f, "[{}]", values.join(",")),
            Self::Ports(range) => write!(f, "{}-{}", range.first, range.last),
            Self::Map(values) => f.write_str(&joined(&mut values.iter().map(|(key, value)| format!("{key}={value}")))),
            Self::Ints(values) => write!(f, "[{}]", joined(&mut values.iter().map(i64::to_string))),
            Self::Pairs(pairs) => {
                let pair = |pair: &SniPair| format!("{},{}", pair.certificate, pair.key);
                write!(f, "[{}]", pairs.iter().map(pair).collect::<Vec<_>>().join(";"))
            }
        }
    }
}

impl ValueKind {
    /// Returns the kind's name in the help; empty for booleans.
    pub fn label(self) -> &'static str {
        match self {
            Self::Bool | Self::Help => "",
            Self::String => "string",
            Self::Int => "int",
            Self::Float => "float",
            Self::Float32 => "float32",
            Self::Duration => "duration",
            Self::Ip => "ip",
            Self::Strings => "strings",
            Self::StringArray => "stringArray",
            Self::PortRange => "portRange",
            Self::Map | Self::Claims => "mapStringString",
            Self::StringToString => "stringToString",
            Self::FeatureGates => "colonSeparatedMultimapStringString",
            Self::Int32Slice => "int32Slice",
            Self::NamedCertKey => "namedCertKey",
            Self::Level => "Level",
            Self::Quantity => "quantity",
            Self::Pattern => "pattern=N,...",
            Self::Version => "version[=true]",
        }
    }

    /// Returns the value of a flag given without an argument; `None` if it requires one.
    pub fn bare(self) -> Option<&'static str> {
        matches!(self, Self::Bool | Self::Help | Self::Version).then_some("true")
    }

    /// Parses a default value from the flag table.
    pub(crate) fn default_value(self, default: &str) -> Result<Value, String> {
        let empty = match self {
            Self::Bool | Self::Help => "false",
            Self::Int | Self::Float | Self::Float32 | Self::Level => "0",
            Self::Duration => "0s",
            Self::Ip if default.is_empty() => return Ok(Value::Ip(None)),
            _ => "",
        };
        let text = default.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(default);
        let text = if text.is_empty() { empty } else { text };
        match self {
            Self::Strings | Self::StringArray if text.is_empty() => Ok(Value::List(Vec::new())),
            Self::Int32Slice if text.is_empty() => Ok(Value::Ints(Vec::new())),
            Self::NamedCertKey => Ok(Value::Pairs(Vec::new())),
            Self::Claims | Self::StringToString => Ok(Value::Map(BTreeMap::new())),
            _ => self.read(text),
        }
    }

    /// Parses a command-line value.
    pub(crate) fn read(self, text: &str) -> Result<Value, String> {
        Ok(match self {
            Self::Bool | Self::Help => Value::Bool(parse_bool(text)?),
            Self::Int => Value::Int(parse_int(text, 64)?),
            Self::Level => Value::Int(parse_int(text, 32)?),
            Self::Float | Self::Float32 => Value::Float(parse_float(text)?),
            Self::Duration => Value::Duration(GoDuration::parse(text).map_err(|error| error.to_string())?),
            Self::Ip => Value::Ip(Some(read_ip(text)?)),
            Self::Strings => Value::List(read_list(text)?),
            Self::StringArray => Value::List(vec![text.to_owned()]),
            Self::PortRange => Value::Ports(read_ports(text)?),
            Self::Map => Value::Map(read_pairs(text, true)?),
            Self::Claims => match text.split_once('=') {
                Some((key, value)) => Value::Map(BTreeMap::from([(key.trim().to_owned(), value.trim().to_owned())])),
                None => return Err("malformed pair, expect string=string".to_owned()),
            },
            Self::StringToString => Value::Map(read_texts_by_name(text)?),
            Self::FeatureGates => Value::Map(read_gates(text)?),
            Self::Int32Slice => {
                Value::Ints(text.split(',').map(|part| parse_int(part.trim(), 32)).collect::<Result<_, _>>()?)
            }
            Self::NamedCertKey => Value::Pairs(vec![read_sni(text)?]),
            Self::Pattern => Value::Map(read_patterns(text)?),
            Self::Quantity => Value::Text(read_quantity(text)?),
            Self::Version => Value::Text(read_version(text)?),
            Self::String => Value::Text(text.to_owned()),
        })
    }
}

impl Value {
    /// Merges the value of a repeated flag: lists and maps are extended, other values replaced.
    pub(crate) fn add(&mut self, again: Self) {
        match (self, again) {
            (Self::List(list), Self::List(more)) => list.extend(more),
            (Self::Ints(list), Self::Ints(more)) => list.extend(more),
            (Self::Pairs(list), Self::Pairs(more)) => list.extend(more),
            (Self::Map(map), Self::Map(more)) => map.extend(more),
            (value, again) => *value = again,
        }
    }
}

fn read_ip(text: &str) -> Result<IpAddr, String> {
    text.trim().parse().map_err(|_| format!("failed to parse IP: {}", quote(text)))
}

/// Parses one line of CSV, in which double quotes protect commas.
fn read_list(text: &str) -> Result<Vec<String>, String> {
    csv::records(&[text]).next().expect("each line has a record").map_err(|error| error.to_string())
}

fn read_ports(text: &str) -> Result<PortRange, String> {
    let text = text.trim();
    if text.is_empty() {
        return Ok(PortRange { first: 0, last: 0 });
    }
    let port = |text: &str| match text.trim().parse::<u32>() {
        Ok(port) if port <= 65_535 => Ok(port as u16),
        Ok(_) => Err(format!("the port range cannot be greater than 65535: {text}")),
        Err(_) => Err(format!("unable to parse port: {}", quote(text))),
    };
    let (first, last) = if let Some((first, last)) = text.split_once('-') {
        (port(first)?, port(last)?)
    } else if let Some((first, size)) = text.split_once('+') {
        let (first, size) = (port(first)?, port(size)?);
        (first, first.checked_add(size).ok_or("the port range cannot be greater than 65535")?)
    } else {
        (port(text)?, port(text)?)
    };
    if first > last {
        return Err(format!("end port cannot be less than start port: {first} > {last}"));
    }
    Ok(PortRange { first, last })
}

fn read_pairs(text: &str, value_optional: bool) -> Result<BTreeMap<String, String>, String> {
    let mut map = BTreeMap::new();
    for pair in text.split(',').map(str::trim).filter(|pair| !pair.is_empty()) {
        match pair.split_once('=') {
            Some((key, value)) => map.insert(key.trim().to_owned(), value.trim().to_owned()),
            None if value_optional => map.insert(pair.to_owned(), String::new()),
            None => return Err(format!("{pair} must be formatted as key=value")),
        };
    }
    Ok(map)
}

/// Parses a single pair with literal commas, or a CSV line of several pairs.
fn read_texts_by_name(text: &str) -> Result<BTreeMap<String, String>, String> {
    let pairs = match text.matches('=').count() {
        0 => return Err(format!("{text} must be formatted as key=value")),
        1 => vec![text.trim_matches('"').to_owned()],
        _ => read_list(text)?,
    };
    let split = |pair: &String| {
        let (key, value) = pair.split_once('=').ok_or_else(|| format!("{pair} must be formatted as key=value"))?;
        Ok((key.to_owned(), value.to_owned()))
    };
    pairs.iter().map(split).collect()
}

fn read_gates(text: &str) -> Result<BTreeMap<String, String>, String> {
    let mut map = BTreeMap::new();
    for pair in text.split(',').map(str::trim).filter(|pair| !pair.is_empty()) {
        let (key, value) =
            pair.split_once('=').ok_or_else(|| format!("malformed pair, expect string=string: {pair}"))?;
        let name = match key.trim().split_once(':') {
            None => key.trim(),
            Some(("kube", name)) => name,
            Some((component, _)) => return Err(format!("component not registered: {component}")),
        };
        let value = value.trim();
        parse_bool(value).map_err(|error| format!("invalid value of {name}={value}, err: {error}"))?;
        map.insert(name.to_owned(), value.to_owned());
    }
    Ok(map)
}

fn read_sni(text: &str) -> Result<SniPair, String> {
    let (files, names) = text.split_once(':').unwrap_or((text, ""));
    match files.split(',').collect::<Vec<_>>()[..] {
        [certificate, key] if !certificate.is_empty() && !key.is_empty() => Ok(SniPair {
            certificate: certificate.trim().to_owned(),
            key: key.trim().to_owned(),
            names: names.split(',').map(str::trim).filter(|name| !name.is_empty()).map(str::to_owned).collect(),
        }),
        _ => Err("expected comma separated certificate and key file paths".to_owned()),
    }
}

fn read_patterns(text: &str) -> Result<BTreeMap<String, String>, String> {
    let map =
        read_pairs(text, false).map_err(|_| "syntax error: expect comma-separated list of filename=N".to_owned())?;
    for level in map.values() {
        parse_int(level, 32).map_err(|_| "syntax error: expect comma-separated list of filename=N".to_owned())?;
    }
    Ok(map)
}

fn read_quantity(text: &str) -> Result<String, String> {
    let number = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let suffix = &text[number.len()..];
    let known = ["", "m", "k", "M", "G", "T", "P", "E", "Ki", "Mi", "Gi", "Ti", "Pi", "Ei"].contains(&suffix);
    if text.is_empty() || (known && number.parse::<f64>().is_ok()) {
        Ok(text.to_owned())
    } else {
        Err("quantities must match the regular expression '^([+-]?[0-9.]+)([eEinumkKMGTP]*[-+]?[0-9]*)$'".to_owned())
    }
}

fn read_version(text: &str) -> Result<String, String> {
    match text {
        "" | "raw" => Ok(text.to_owned()),
        _ if text.starts_with('v') => Ok(text.to_owned()),
        _ => Ok(if parse_bool(text)? { "true".to_owned() } else { String::new() }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_that_are_malformed_are_refused() {
        let check = |kind: ValueKind, text: &str| {
            kind.read(text).expect_err(&format!("{kind:?} {text:?}"));
        };
        check(ValueKind::Bool, "yes");
        check(ValueKind::Int, "1.5");
        check(ValueKind::Level, "9999999999");
        check(ValueKind::Float, "x");
        check(ValueKind::Duration, "5");
        check(ValueKind::Ip, "1.2.3");
        check(ValueKind::Ip, "example.com");
        check(ValueKind::Strings, "\"a");
        check(ValueKind::Strings, "a\"b");
        check(ValueKind::Strings, "\"a\"b");
        check(ValueKind::PortRange, "9-1");
        check(ValueKind::PortRange, "1-70000");
        check(ValueKind::PortRange, "65535+1");
        check(ValueKind::PortRange, "a-b");
        check(ValueKind::StringToString, "a");
        let texts = |text: &str| read_texts_by_name(text).expect("pairs").into_iter().collect::<Vec<_>>();
        let pair = |key: &str, value: &str| (key.to_owned(), value.to_owned());
        assert_eq!(texts("m,l=a,b"), [pair("m,l", "a,b")]);
        assert_eq!(texts("\"m,l=a,b\",\"n,l=c\""), [pair("m,l", "a,b"), pair("n,l", "c")]);
        check(ValueKind::FeatureGates, "A");
        check(ValueKind::FeatureGates, "A=maybe");
        check(ValueKind::FeatureGates, "other:A=true");
        check(ValueKind::Int32Slice, "1,x");
        check(ValueKind::NamedCertKey, "only.crt");
        check(ValueKind::NamedCertKey, "a,b,c");
        check(ValueKind::NamedCertKey, ",b");
        check(ValueKind::Pattern, "server");
        check(ValueKind::Pattern, "server=high");
        check(ValueKind::Quantity, "12X");
        check(ValueKind::Version, "maybe");
    }

    #[test]
    fn lists_and_maps_are_split() {
        let list = |text: &str| match ValueKind::Strings.read(text) {
            Ok(Value::List(list)) => list,
            other => panic!("{text}: {other:?}"),
        };
        assert_eq!(list("a,b,,c"), ["a", "b", "", "c"]);
        assert_eq!(list("\"a,\"\"b\",c"), ["a,\"b", "c"]);
        assert!(list("").is_empty());
        let map = |kind: ValueKind, text: &str| match kind.read(text) {
            Ok(Value::Map(map)) => map.into_iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>(),
            other => panic!("{text}: {other:?}"),
        };
        assert_eq!(map(ValueKind::Map, "api/all=false, apps/v1"), ["api/all=false", "apps/v1="]);
        assert_eq!(map(ValueKind::FeatureGates, "B=false,kube:A=true"), ["A=true", "B=false"]);
        let range = |text: &str| match ValueKind::PortRange.read(text) {
            Ok(Value::Ports(range)) => (range.first, range.last),
            other => panic!("{text}: {other:?}"),
        };
        assert_eq!(range("30000-32767"), (30_000, 32_767));
        assert_eq!(range("30000+10"), (30_000, 30_010));
        assert_eq!(range("80"), (80, 80));
        let pair = SniPair { certificate: "c".into(), key: "k".into(), names: vec!["a".into(), "*.b".into()] };
        assert_eq!(ValueKind::NamedCertKey.read("c,k:a,*.b"), Ok(Value::Pairs(vec![pair])));
    }
}
