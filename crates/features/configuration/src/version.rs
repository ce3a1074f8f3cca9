//! This build's version.

use apimachinery::{
    compatibility::{NEWEST, OLDEST_EXACT, version_of},
    go_text::quote,
};
use registry::features::{Minor, Versions};

/// The version of this build, which is that of its newest release.
pub const VERSION: &str = version_of(NEWEST);

/// Returns the version that the server reports, given the value of `--version`. That is a patch of the served version.
/// It may also be the version that earlier builds had, which only gives its suffix to the served release.
///
/// Differs: upstream allows only its build's version, so kubeadm and Helm take a server that emulates for a newer one.
pub(crate) fn reported(flag: &str, served: Versions) -> Result<String, String> {
    let release = version_of(served.binary());
    // The flag's parser reports malformed versions.
    let Ok(numbers @ [major, minor, _]) = parse(flag) else { return Ok(release.to_owned()) };
    if numbers == parse(version_of(OLDEST_EXACT))? {
        return Ok(format!("{release}{}", flag.find(['-', '+']).map_or("", |start| &flag[start..])));
    }
    if major == 1 && minor == u64::from(served.emulated) {
        return Ok(flag.trim_end().to_owned());
    }
    Err(format!(
        "version {flag:?} must match major/minor of the served version {}, or major/minor of --emulated-version",
        Minor(served.emulated)
    ))
}

/// Checks that a version to report (`--version=v1.36.2-custom`) is a semantic version.
pub(crate) fn check(text: &str) -> Result<(), String> {
    parse(text).map(drop)
}

/// Parses the leading numbers (at least two) of a version such as `1.36` or `v1.36.2-custom`. Errors match upstream.
pub(crate) fn numbers(text: &str) -> Result<Vec<u64>, String> {
    let (numbers, _) = split(text)?;
    let parts: Vec<&str> = numbers.split('.').collect();
    if parts.len() < 2 {
        return Err(format!("illegal version string {}", quote(text)));
    }
    parts.into_iter().map(|part| number(part, text)).collect()
}

/// Splits a version into its numeric part and the rest.
fn split(text: &str) -> Result<(&str, &str), String> {
    let trimmed = text.trim_start();
    let rest = trimmed.strip_prefix('v').unwrap_or(trimmed);
    let (numbers, extra) = rest.split_at(numbers_end(rest));
    if numbers.is_empty() {
        return Err(format!("could not parse {} as version", quote(text)));
    }
    Ok((numbers, extra))
}

fn number(part: &str, text: &str) -> Result<u64, String> {
    part.parse().map_err(|_| {
        let why = format!("strconv.ParseUint: parsing {part:?}: value out of range");
        format!("illegal non-numeric version component {} in {}: {why}", quote(part), quote(text))
    })
}

/// Parses the numbers of a semantic version. Errors match upstream.
fn parse(text: &str) -> Result<[u64; 3], String> {
    let (numbers, extra) = split(text)?;
    let parts: Vec<&str> = numbers.split('.').collect();
    let [major, minor, patch] = parts[..] else { return Err(format!("illegal version string {}", quote(text))) };
    let number = |part: &str| {
        if has_leading_zero(part) {
            return Err(format!("illegal zero-prefixed version component {} in {}", quote(part), quote(text)));
        }
        self::number(part, text)
    };
    let numbers = [number(major)?, number(minor)?, number(patch)?];
    let refused = || format!("could not parse pre-release/metadata ({extra}) in version {}", quote(text));
    let (before, metadata) = match extra.trim_end().split_once('+') {
        Some((before, metadata)) => (before, Some(metadata)),
        None => (extra.trim_end(), None),
    };
    let identifiers = |list: &str| {
        list.split('.')
            .all(|part| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-'))
    };
    let release = match before.strip_prefix('-') {
        Some(release) if identifiers(release) => release,
        None if before.is_empty() => "",
        _ => return Err(refused()),
    };
    if metadata.is_some_and(|metadata| !identifiers(metadata)) {
        return Err(refused());
    }
    let is_number = |part: &&str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    match release.split('.').filter(is_number).find(|part| has_leading_zero(part)) {
        Some(part) => Err(format!("illegal zero-prefixed version component {} in {}", quote(part), quote(text))),
        None => Ok(numbers),
    }
}

fn has_leading_zero(part: &str) -> bool {
    part.len() > 1 && part.starts_with('0')
}

/// Returns the end of a string's numeric prefix: digits, and dots between digits.
fn numbers_end(text: &str) -> usize {
    let bytes = text.as_bytes();
    let digit = |at: usize| bytes.get(at).is_some_and(u8::is_ascii_digit);
    (0..).find(|at| !(digit(*at) || (*at > 0 && bytes.get(*at) == Some(&b'.') && digit(at + 1)))).expect("a text ends")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reported_version_is_a_patch_of_the_served_one() {
        for (flag, served, expect) in [
            ("", 34, Some("v1.36.2")),
            ("", 38, Some("v1.38.0")),
            ("v1.36.2-a", 34, Some("v1.36.2-a")),
            ("v1.36.2-a", 37, Some("v1.37.3-a")),
            ("v1.36.2-a", 38, Some("v1.38.0-a")),
            ("v1.34.3+a", 34, Some("v1.34.3+a")),
            ("v1.36.5", 36, Some("v1.36.5")),
            ("v1.37.0", 37, Some("v1.37.0")),
            ("v1.38.0-a", 38, Some("v1.38.0-a")),
            ("v1.38.0", 36, None),
            ("v1.36.5", 38, None),
            ("v1.34.3", 36, None),
            ("v1.35.0", 34, None),
            ("v2.34.0", 34, None),
        ] {
            assert_eq!(reported(flag, Versions::emulating(served)).ok().as_deref(), expect, "{flag} {served}");
        }
    }

    #[test]
    fn only_semantic_versions_are_accepted() {
        for text in ["v1.36.2", "v1.36.2-custom", "v1.36.2+build.7", "v1.36.2-rc.1+x-y.00", "v1.36.2-0a"] {
            assert_eq!(check(text), Ok(()), "{text}");
        }
        let refused = |text: &str, expect: &str| assert_eq!(check(text), Err(expect.to_owned()));
        refused("v1.36", r#"illegal version string "v1.36""#);
        refused("vx", r#"could not parse "vx" as version"#);
        refused("v1.36.02", r#"illegal zero-prefixed version component "02" in "v1.36.02""#);
        refused("v1.36.2-01", r#"illegal zero-prefixed version component "01" in "v1.36.2-01""#);
        refused("v1.36.2_x", r#"could not parse pre-release/metadata (_x) in version "v1.36.2_x""#);
        refused("v1.36.2-", r#"could not parse pre-release/metadata (-) in version "v1.36.2-""#);
        refused("v1.36.2-a+b+c", r#"could not parse pre-release/metadata (-a+b+c) in version "v1.36.2-a+b+c""#);
    }
}
