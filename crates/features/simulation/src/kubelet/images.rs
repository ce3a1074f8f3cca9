//! The grammar of image references, which a kubelet checks and the API server does not.

use std::sync::LazyLock;

use apimachinery::go_text::quote;
use regex_automata::meta::Regex;

const MAX_REPOSITORY: usize = 255;

/// A reference with its registry.
static REFERENCE: LazyLock<Regex> = LazyLock::new(|| {
    let (label, part) = ("[[:alnum:]]+(?:-+[[:alnum:]]+)*", "[a-z0-9]+(?:(?:[._]|__|-+)[a-z0-9]+)*");
    let registry = format!(r"(?:{label}(?:\.{label})*|\[[[:xdigit:]:]+\])(?::[0-9]+)?");
    let tag = "[[:word:]][[:word:].-]{0,127}";
    let digest = "[[:alpha:]][[:alnum:]]*(?:[-_+.][[:alpha:]][[:alnum:]]*)*:[[:xdigit:]]{32,}";
    Regex::new(&format!("^(?:{registry}/)?{part}(?:/{part})*(?::{tag})?(?:@{digest})?$")).expect("a valid pattern")
});

/// Returns a kubelet's message if it cannot parse a reference.
pub(super) fn invalid_name(image: &str) -> Option<String> {
    let (why, image) = (fault(image)?, quote(image));
    Some(format!("Failed to apply default image tag {image}: couldn't parse image name {image}: {why}"))
}

fn fault(image: &str) -> Option<String> {
    if image.len() == 64 && is_lower_hex(image) {
        return Some(format!("invalid repository name ({image}), cannot specify 64-byte hexadecimal strings"));
    }
    let has_upper = |text: &str| text.chars().any(char::is_uppercase);
    let (registry, rest) = match image.split_once('/') {
        Some((first, rest)) if first == "localhost" || first.contains(['.', ':']) || has_upper(first) => {
            (first, rest.to_owned())
        }
        Some(_) => ("default", image.to_owned()),
        None => ("default", format!("library/{image}")),
    };
    let untagged = rest.split(':').next()?;
    if has_upper(untagged) {
        return Some(format!("invalid reference format: repository name ({untagged}) must be lowercase"));
    }
    if !REFERENCE.is_match(format!("{registry}/{rest}").as_str()) {
        return Some("invalid reference format".to_owned());
    }
    if untagged.split('@').next()?.len() > MAX_REPOSITORY {
        return Some(format!("repository name must not be more than {MAX_REPOSITORY} characters"));
    }
    let (algorithm, digits) = rest.split_once('@')?.1.split_once(':')?;
    let why = match (algorithm, digits.len()) {
        ("sha256", 64) | ("sha384", 96) | ("sha512", 128) if is_lower_hex(digits) => return None,
        ("sha256", 64) | ("sha384", 96) | ("sha512", 128) => "invalid checksum digest format",
        ("sha256" | "sha384" | "sha512", _) => "invalid checksum digest length",
        _ => "unsupported digest algorithm",
    };
    Some(why.to_owned())
}

fn is_lower_hex(text: &str) -> bool {
    text.bytes().all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f'))
}
