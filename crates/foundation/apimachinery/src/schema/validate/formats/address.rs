//! Address formats: email, hostname, IP, CIDR and MAC.

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    sync::LazyLock,
};

use regex_syntax::hir::ClassUnicode;

use crate::schema::pattern::class;

/// Parses an IPv4 address. Leading zeros are allowed and do not mean octal.
fn ipv4(text: &str) -> Option<Ipv4Addr> {
    let mut octets = [0; 4];
    let mut parts = text.split('.');
    for octet in &mut octets {
        let part = parts.next().filter(|p| !p.is_empty() && p.bytes().all(|b| b.is_ascii_digit()))?;
        *octet = part
            .trim_start_matches('0')
            .parse()
            .or_else(|e| if part.bytes().all(|b| b == b'0') { Ok(0) } else { Err(e) })
            .ok()?;
    }
    parts.next().is_none().then(|| octets.into())
}

pub(super) fn is_ip(text: &str) -> bool {
    ipv4(text).is_some() || text.parse::<Ipv6Addr>().is_ok()
}

pub(super) fn is_cidr(text: &str) -> bool {
    let Some((address, length)) = text.split_once('/') else { return false };
    let most = if ipv4(address).is_some() {
        32
    } else if address.parse::<Ipv6Addr>().is_ok() {
        128
    } else {
        return false;
    };
    !length.is_empty() && length.bytes().all(|b| b.is_ascii_digit()) && length.parse().is_ok_and(|n: u32| n <= most)
}

/// Returns whether this is 6, 8 or 20 hex bytes, as digit pairs separated by colons or dashes, or groups of four
/// separated by dots.
pub(super) fn is_mac(text: &str) -> bool {
    let split = |separator: char, width: usize, counts: [usize; 3]| {
        let parts: Vec<_> = text.split(separator).collect();
        counts.contains(&parts.len())
            && parts.iter().all(|p| p.len() == width && p.bytes().all(|b| b.is_ascii_hexdigit()))
    };
    split(':', 2, [6, 8, 20]) || split('-', 2, [6, 8, 20]) || split('.', 4, [3, 4, 10])
}

/// Returns whether this is a hostname: labels of letters, digits and symbols of any script. The last of several labels
/// is two or more letters; a lone label allows one dash, after its first character.
pub(super) fn is_hostname(text: &str) -> bool {
    if text.len() > 255 || text.split('.').any(|label| label.is_empty() || label.len() > 63) {
        return false;
    }
    let all = |part: &str| part.chars().all(is_label_char);
    let Some((parents, last)) = text.rsplit_once('.') else {
        let mut chars = text.chars();
        let first = chars.next().is_some_and(is_label_char);
        let rest = chars.as_str();
        return first && all(rest.strip_prefix('-').unwrap_or(rest));
    };
    let ends = |label: &str| label.starts_with(is_label_char) && label.ends_with(is_label_char);
    let parent = |label: &str| ends(label) && label.chars().all(|c| c == '-' || is_label_char(c));
    parents.split('.').all(parent) && last.chars().count() >= 2 && last.chars().all(is_letter)
}

fn is_label_char(c: char) -> bool {
    static SYMBOLS: LazyLock<ClassUnicode> = LazyLock::new(|| class::unicode("S").expect("a category"));
    c.is_ascii_digit() || is_letter(c) || is_in(&SYMBOLS, c)
}

fn is_letter(c: char) -> bool {
    static LETTERS: LazyLock<ClassUnicode> = LazyLock::new(|| class::unicode("L").expect("a category"));
    c.is_ascii_alphabetic() || is_in(&LETTERS, c)
}

fn is_in(class: &ClassUnicode, c: char) -> bool {
    let ranges = class.ranges();
    ranges.get(ranges.partition_point(|range| range.end() < c)).is_some_and(|range| range.start() <= c)
}

/// Returns whether this is an RFC 5322 address as Go's net/mail parses it: `a@b`, `"a b"@c`, `Name <a@b>`.
pub(super) fn is_email(text: &str) -> bool {
    let text = text.trim_matches([' ', '\t']);
    let Some(inner) = text.strip_suffix('>') else { return is_address(text) };
    let Some((name, address)) = inner.rsplit_once('<') else { return false };
    is_phrase(name.trim()) && is_address(address)
}

fn is_phrase(name: &str) -> bool {
    match name.strip_prefix('"') {
        Some(quoted) => quoted.strip_suffix('"').is_some_and(is_quoted_text),
        None => name
            .split([' ', '\t'])
            .filter(|w| !w.is_empty())
            .all(|word| word.chars().all(|c| is_atom_char(c) || c == '.')),
    }
}

fn is_address(address: &str) -> bool {
    let Some((local, domain)) = address.rsplit_once('@') else { return false };
    let quoted = local.strip_prefix('"').and_then(|l| l.strip_suffix('"'));
    let local_fits = match quoted {
        Some(text) => !text.is_empty() && is_quoted_text(text),
        None => is_dot_atom(local),
    };
    let literal = domain.strip_prefix('[').and_then(|d| d.strip_suffix(']'));
    local_fits && literal.map_or_else(|| is_dot_atom(domain), |ip| ip.parse::<IpAddr>().is_ok())
}

/// Returns whether this may stand between quotes, where a backslash escapes the next character.
fn is_quoted_text(text: &str) -> bool {
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        if c == '"' || (c == '\\' && chars.next().is_none()) {
            return false;
        }
    }
    !text.contains(|c: char| c.is_ascii_control() && c != '\t')
}

fn is_dot_atom(text: &str) -> bool {
    text.split('.').all(|atom| !atom.is_empty() && atom.chars().all(is_atom_char))
}

fn is_atom_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || "!#$%&'*+-/=?^_`{|}~".contains(c) || !c.is_ascii()
}
