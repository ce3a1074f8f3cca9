//! Parses IP addresses and prefixes like Go's net/netip, with the same error messages.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use super::go_text::quote;

/// An address parse error. Displays Go's message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("ParseAddr({}): {reason}{}", quote(.text), place(.at))]
pub struct AddrError {
    /// The input.
    pub text: String,
    /// The reason, as one of Go's fixed phrases.
    pub reason: &'static str,
    /// The input from the error position on; empty if Go does not report it.
    pub at: String,
}

/// A prefix parse error. Displays Go's message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("netip.ParsePrefix({}): {reason}", quote(.text))]
pub struct PrefixError {
    /// The input.
    pub text: String,
    /// The reason.
    pub reason: PrefixFault,
}

/// The cause of a prefix parse error.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PrefixFault {
    /// A missing slash between the address and the prefix length.
    #[error("no '/'")]
    NoSlash,
    /// An invalid address before the slash.
    #[error(transparent)]
    Address(AddrError),
    /// An address with a zone.
    #[error("IPv6 zones cannot be present in a prefix")]
    Zone,
    /// A prefix length longer than the address.
    #[error("prefix length out of range")]
    Range,
    /// A prefix length that is not a number.
    #[error("bad bits after slash: {}", quote(.0))]
    Bits(String),
}

fn place(at: &str) -> String {
    if at.is_empty() { String::new() } else { format!(" (at {})", quote(at)) }
}

/// An address parse error: the reason, and the input from the error position on, if reported.
type Fault<'a> = (&'static str, &'a str);

/// Parses an address and its zone, which is empty if absent.
///
/// # Errors
/// The string is not a valid address.
pub fn parse_addr(text: &str) -> Result<(IpAddr, &str), AddrError> {
    let parsed = match text.bytes().find(|b| matches!(b, b'.' | b':' | b'%')) {
        Some(b'.') => v4(text).map(|octets| (Ipv4Addr::from(octets).into(), "")),
        Some(b':') => v6_with_zone(text),
        Some(_) => Err(("missing IPv6 address", "")),
        None => Err(("unable to parse IP", "")),
    };
    parsed.map_err(|(reason, at)| AddrError { text: text.to_owned(), reason, at: at.to_owned() })
}

/// Parses an address and its prefix length.
///
/// # Errors
/// The string is not a valid prefix.
pub fn parse_prefix(text: &str) -> Result<(IpAddr, u8), PrefixError> {
    prefix(text).map_err(|reason| PrefixError { text: text.to_owned(), reason })
}

fn prefix(text: &str) -> Result<(IpAddr, u8), PrefixFault> {
    let (address, bits) = text.rsplit_once('/').ok_or(PrefixFault::NoSlash)?;
    let (ip, zone) = parse_addr(address).map_err(PrefixFault::Address)?;
    if !zone.is_empty() {
        return Err(PrefixFault::Zone);
    }
    let is_plain = bits.len() <= 1 || matches!(bits.as_bytes()[0], b'1'..=b'9');
    let width = if ip.is_ipv4() { 32 } else { 128 };
    match bits.parse::<i64>() {
        Ok(bits) if is_plain && (0..=width).contains(&bits) => Ok((ip, bits as u8)),
        Ok(_) if is_plain => Err(PrefixFault::Range),
        _ => Err(PrefixFault::Bits(bits.to_owned())),
    }
}

fn v4(text: &str) -> Result<[u8; 4], Fault<'_>> {
    let mut octets = [0; 4];
    let (mut octet, mut digits, mut value) = (0, 0, 0u16);
    for (i, c) in text.char_indices() {
        match c {
            '0'..='9' if digits == 1 && value == 0 => return Err(("IPv4 field has octet with leading zero", "")),
            '0'..='9' => {
                value = value * 10 + (c as u16 - '0' as u16);
                digits += 1;
                if value > 255 {
                    return Err(("IPv4 field has value >255", ""));
                }
            }
            '.' if digits == 0 || i + 1 == text.len() => {
                return Err(("IPv4 field must have at least one digit", &text[i..]));
            }
            '.' if octet == 3 => return Err(("IPv4 address too long", "")),
            '.' => {
                octets[octet] = value as u8;
                (octet, digits, value) = (octet + 1, 0, 0);
            }
            _ => return Err(("unexpected character", &text[i..])),
        }
    }
    if octet < 3 {
        return Err(("IPv4 address too short", ""));
    }
    octets[3] = value as u8;
    Ok(octets)
}

fn v6_with_zone(text: &str) -> Result<(IpAddr, &str), Fault<'_>> {
    let (address, zone) = match text.split_once('%') {
        Some((_, "")) => return Err(("zone must be a non-empty string", "")),
        Some((address, zone)) => (address, zone),
        None => (text, ""),
    };
    v6(address).map(|octets| (Ipv6Addr::from(octets).into(), zone))
}

/// Parses the first group of digits, returning its value and length.
fn group(text: &str) -> Result<(u16, usize), Fault<'_>> {
    let length = text.bytes().take_while(u8::is_ascii_hexdigit).count();
    match length {
        0 => Err(("each colon-separated field must have at least one digit", text)),
        5.. => Err(("each group must have 4 or less digits", text)),
        _ => Ok((u16::from_str_radix(&text[..length], 16).unwrap_or_default(), length)),
    }
}

fn v6(text: &str) -> Result<[u8; 16], Fault<'_>> {
    let mut bytes: Vec<u8> = Vec::with_capacity(16);
    // The position of the zeros that `::` expands to.
    let mut gap = None;
    let mut rest = text;
    if let Some(behind) = text.strip_prefix("::") {
        (gap, rest) = (Some(0), behind);
    }
    while bytes.len() < 16 && !(rest.is_empty() && gap == Some(bytes.len())) {
        let (value, length) = group(rest)?;
        if rest[length..].starts_with('.') {
            if gap.is_none() && bytes.len() != 12 {
                return Err(("embedded IPv4 address must replace the final 2 fields of the address", rest));
            }
            if bytes.len() > 12 {
                return Err(("too many hex fields to fit an embedded IPv4 at the end of the address", rest));
            }
            bytes.extend(v4(rest)?);
            rest = "";
            break;
        }
        bytes.extend(value.to_be_bytes());
        rest = &rest[length..];
        match rest.strip_prefix(':') {
            None if rest.is_empty() => break,
            None => return Err(("unexpected character, want colon", rest)),
            Some("") => return Err(("colon must be followed by more characters", rest)),
            Some(behind) => rest = behind,
        }
        if let Some(behind) = rest.strip_prefix(':') {
            if gap.is_some() {
                return Err(("multiple :: in address", rest));
            }
            (gap, rest) = (Some(bytes.len()), behind);
        }
    }
    if !rest.is_empty() {
        return Err(("trailing garbage after address", rest));
    }
    match (gap, 16 - bytes.len()) {
        (None, 0) => {}
        (None, _) => return Err(("address string too short", "")),
        (Some(_), 0) => return Err(("the :: must expand to at least one field of zeros", "")),
        (Some(at), missing) => {
            bytes.splice(at..at, std::iter::repeat_n(0, missing));
        }
    }
    bytes.try_into().map_err(|_| ("unable to parse IP", ""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_read_as_in_go() {
        let check = |text: &str, expect: Result<&str, &str>| {
            let found = parse_addr(text).map(|(ip, zone)| format!("{ip}{zone}")).map_err(|why| why.to_string());
            let why = |why| format!("ParseAddr({}): {why}", quote(text));
            assert_eq!(found, expect.map(str::to_owned).map_err(why));
        };
        check("1.2.3.4", Ok("1.2.3.4"));
        check("::", Ok("::"));
        check("1::", Ok("1::"));
        check("::ffff:1.2.3.4", Ok("::ffff:1.2.3.4"));
        check("fe80::1%eth0", Ok("fe80::1eth0"));
        check("1:2:3:4:5:6:7:8", Ok("1:2:3:4:5:6:7:8"));
        check("", Err("unable to parse IP"));
        check("abc", Err("unable to parse IP"));
        check("%eth0", Err("missing IPv6 address"));
        check("1.2.3", Err("IPv4 address too short"));
        check("1.2.3.4.5", Err("IPv4 address too long"));
        check("1.2.3.256", Err("IPv4 field has value >255"));
        check("1.2.3.04", Err("IPv4 field has octet with leading zero"));
        check("1..2.3", Err(r#"IPv4 field must have at least one digit (at ".2.3")"#));
        check("1.2.3.", Err(r#"IPv4 field must have at least one digit (at ".")"#));
        check("1.2.3.x", Err(r#"unexpected character (at "x")"#));
        check("1:2", Err("address string too short"));
        check("1::2::3", Err(r#"multiple :: in address (at ":3")"#));
        check(":1", Err(r#"each colon-separated field must have at least one digit (at ":1")"#));
        check("12345::", Err(r#"each group must have 4 or less digits (at "12345::")"#));
        check("1:", Err(r#"colon must be followed by more characters (at ":")"#));
        check("1:2x", Err(r#"unexpected character, want colon (at "x")"#));
        check("fe80::1%", Err("zone must be a non-empty string"));
        check("1:2:3:4:5:6:7::8", Err("the :: must expand to at least one field of zeros"));
        check("1:2:3:4:5:6:7:8:9", Err(r#"trailing garbage after address (at "9")"#));
        let place = r#"embedded IPv4 address must replace the final 2 fields of the address (at "1.2.3.4")"#;
        check("1:1.2.3.4", Err(place));
    }

    #[test]
    fn prefixes_read_as_in_go() {
        let check = |text: &str, why: &str| {
            let expect = format!("netip.ParsePrefix({}): {why}", quote(text));
            assert_eq!(parse_prefix(text).map_err(|why| why.to_string()), Err(expect));
        };
        assert_eq!(parse_prefix("10.0.0.0/8"), Ok((Ipv4Addr::new(10, 0, 0, 0).into(), 8)));
        check("10.0.0.0", "no '/'");
        check("10.0.0/8", r#"ParseAddr("10.0.0"): IPv4 address too short"#);
        check("10.0.0.0/33", "prefix length out of range");
        check("10.0.0.0/08", r#"bad bits after slash: "08""#);
        check("10.0.0.0/", r#"bad bits after slash: """#);
        check("10.0.0.0/x", r#"bad bits after slash: "x""#);
        check("fe80::%a/8", "IPv6 zones cannot be present in a prefix");
    }
}
