//! Minimal image reference parsing: the tag determines the default pull policy.

/// Returns `Always` for untagged or `latest` images, otherwise `IfNotPresent`. An unparsable reference does not count
/// as latest.
pub(crate) fn pull_policy(image: &str) -> &'static str {
    if is_latest(image).unwrap_or(false) { "Always" } else { "IfNotPresent" }
}

/// Returns whether the reference resolves to the latest tag, or `None` if it is invalid.
fn is_latest(image: &str) -> Option<bool> {
    let (rest, digest) = match image.split_once('@') {
        Some((rest, digest)) => (rest, Some(digest)),
        None => (image, None),
    };
    let name_end = rest.rfind('/').map_or(0, |i| i + 1);
    let (name, tag) = match rest[name_end..].find(':') {
        Some(i) => (&rest[..name_end + i], Some(&rest[name_end + i + 1..])),
        None => (rest, None),
    };
    let tag_is_fine = tag.is_none_or(is_tag);
    let digest_is_fine = digest.is_none_or(is_digest);
    let is_id = is_hex(image, 64);
    if is_id || !is_name(name) || !tag_is_fine || !digest_is_fine {
        return None;
    }
    Some(match (tag, digest) {
        (Some(tag), _) => tag == "latest",
        (None, Some(_)) => false,
        (None, None) => true,
    })
}

fn is_tag(tag: &str) -> bool {
    let word = |c: char| c.is_ascii_alphanumeric() || c == '_';
    (1..=128).contains(&tag.len()) && tag.starts_with(word) && tag.chars().all(|c| word(c) || c == '.' || c == '-')
}

fn is_digest(digest: &str) -> bool {
    match digest.split_once(':') {
        Some(("sha256", hex)) => is_hex(hex, 64),
        Some(("sha384", hex)) => is_hex(hex, 96),
        Some(("sha512", hex)) => is_hex(hex, 128),
        _ => false,
    }
}

fn is_hex(text: &str, digits: usize) -> bool {
    text.len() == digits && text.bytes().all(|c| matches!(c, b'0'..=b'9' | b'a'..=b'f'))
}

/// Returns whether this is an optional registry host followed by lowercase path components.
fn is_name(name: &str) -> bool {
    let is_host = |first: &str| first == "localhost" || first.contains(|c: char| ".:".contains(c) || c.is_uppercase());
    let (host, path) = match name.split_once('/') {
        Some((first, rest)) if is_host(first) && is_domain(first) => (first, rest),
        _ => ("docker.io", name),
    };
    let is_official = matches!(host, "docker.io" | "index.docker.io") && !path.contains('/');
    let implied = if is_official { "library/".len() } else { 0 };
    implied + path.len() <= 255 && path.split('/').all(is_component)
}

fn is_domain(host: &str) -> bool {
    let with_port = host.rsplit_once(':').filter(|_| !host.ends_with(']'));
    let (host, port) = with_port.map_or((host, None), |(h, p)| (h, Some(p)));
    let bracketed = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    let is_ipv6 = bracketed.is_some_and(|a| !a.is_empty() && a.chars().all(|c| c == ':' || c.is_ascii_hexdigit()));
    let label = |l: &str| {
        let ends = |c: char| c.is_ascii_alphanumeric();
        l.starts_with(ends) && l.ends_with(ends) && l.chars().all(|c| ends(c) || c == '-')
    };
    (is_ipv6 || host.split('.').all(label))
        && port.is_none_or(|p| !p.is_empty() && p.chars().all(|c| c.is_ascii_digit()))
}

/// Returns whether this is lowercase letters and digits, separated by one dot, one or two underscores, or dashes.
fn is_component(component: &str) -> bool {
    let alnum = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    if !component.starts_with(alnum) || !component.ends_with(alnum) {
        return false;
    }
    component
        .split(alnum)
        .filter(|separator| !separator.is_empty())
        .all(|separator| matches!(separator, "." | "_" | "__") || separator.chars().all(|c| c == '-'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tag_decides() {
        let digest = "sha256:aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa";
        let check = |image: &str, expect: &str| assert_eq!(pull_policy(image), expect, "{image}");
        check("example.test/app", "Always");
        check("app", "Always");
        check("example.test:5000/app:latest", "Always");
        check("example.test:5000/app", "Always");
        check("example.test/app:latest-1", "IfNotPresent");
        check(&format!("example.test/app@{digest}"), "IfNotPresent");
        check(&format!("example.test/app:latest@{digest}"), "Always");
        check("Not//Valid::Ref", "IfNotPresent");
        check("[::1]:5000/app", "Always");
        check("a_b.c/app", "Always");
        check(&"x".repeat(247), "Always");
        check(&"x".repeat(248), "IfNotPresent");
        check(&"a".repeat(64), "IfNotPresent");
        check(&format!("app:latest@{}", &digest[..39]), "IfNotPresent");
        check("UPPER", "IfNotPresent");
        check("", "IfNotPresent");
    }
}
