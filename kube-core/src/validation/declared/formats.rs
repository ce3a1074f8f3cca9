//! The formats that declared rules name, and upstream's custom rules for single fields.

use apimachinery::{
    compatibility::Change,
    meta::{field_error::FieldError, go_text::to_lower, names},
};

use crate::validation::{Errors, Field};

/// A check of one scalar.
pub(super) type Format = fn(&Field<'_>, &mut Errors);

const MAX_POOL: usize = 253;
const MAX_DOMAIN: usize = 63;
const MAX_ID: usize = 32;

/// Returns the format with this name.
pub(super) fn named(name: &str) -> Option<Format> {
    let format: Format = match name {
        "k8s-extended-resource-name" => extended_resource,
        "k8s-label-key" => |text, errors| text.check(names::qualified_name, errors),
        "k8s-long-name" => |text, errors| text.check(subdomain, errors),
        "k8s-long-name-caseless" => {
            |text, errors| text.check(|it| in_bytes(names::caseless_dns1123_subdomain(it)), errors)
        }
        "k8s-path-segment-name" => |text, errors| text.check(names::path_segment_name, errors),
        "k8s-prefixed-label-key" => prefixed_label_key,
        "k8s-resource-fully-qualified-name" => attribute,
        "k8s-resource-pool-name" => pool,
        "k8s-short-name" => |text, errors| text.check(|it| in_bytes(names::dns1123_label(it)), errors),
        "k8s-uuid" => uuid,
        "Condition.lastTransitionTime" => transition_time,
        "EvictionRequestSpec.requester" | "EvictionResponder.name" => unreserved_domain,
        "EvictionResponder.priority" => unreserved_priority,
        "SecurityProfileOCI.ref" => pinned_reference,
        "SecurityProfileOCIBase.localhostProfile" => descending_path,
        _ => return None,
    };
    Some(format)
}

/// Gives a name's limit in bytes, where hand-written rules give it in characters.
fn in_bytes(messages: Vec<String>) -> Vec<String> {
    messages
        .into_iter()
        .map(|message| message.strip_suffix(" characters").map(|it| format!("{it} bytes")).unwrap_or(message))
        .collect()
}

fn subdomain(name: &str) -> Vec<String> {
    in_bytes(names::dns1123_subdomain(name))
}

fn extended_resource(name: &Field<'_>, errors: &mut Errors) {
    if !name.text().contains('/') {
        name.invalid("a name must be a domain-prefixed path, such as 'example.com/my-prop'", errors);
    } else if name.text().contains("kubernetes.io/") {
        name.invalid(r#"must not have "kubernetes.io/" domain"#, errors);
    }
    if name.text().starts_with("requests.") {
        name.invalid(r#"must not have "requests." prefix"#, errors);
    }
    // Quotas name the resource with this prefix.
    name.check(|name| names::qualified_name(&format!("requests.{name}")), errors);
}

fn prefixed_label_key(key: &Field<'_>, errors: &mut Errors) {
    let before = errors.len();
    key.check(names::qualified_name, errors);
    if errors.len() == before && !key.text().contains('/') {
        key.invalid("must include a prefix (e.g. 'example.com/key')", errors);
    }
}

/// Validates a device attribute's name: a domain and an identifier.
fn attribute(name: &Field<'_>, errors: &mut Errors) {
    if name.text().matches('/').nth(1).is_some() {
        if errors.enabled(Change::SingleSlashDeviceNames) {
            name.invalid("must not contain more than one slash", errors);
        }
        return;
    }

    let mut part = |text: &str, most: usize, rule: fn(&str) -> Vec<String>, label: &str| {
        if text.len() > most {
            errors.push(FieldError::too_long(name, most));
        }
        rule(text).iter().for_each(|message| name.invalid_as(text, format!("{label}{message}"), errors));
    };
    let empty = |_: &str| vec!["must not be empty".to_owned()];
    match name.text().split_once('/') {
        Some((domain, id)) => {
            match domain {
                "" => part(domain, MAX_DOMAIN, empty, "prefix "),
                _ => part(domain, MAX_DOMAIN, subdomain, "prefix: "),
            }
            match id {
                "" => part(id, MAX_ID, empty, "name "),
                _ => part(id, MAX_ID, names::c_identifier, ""),
            }
        }
        None => {
            part(name.text(), MAX_ID, names::c_identifier, "");
            name.invalid("a fully qualified name must be a domain and a name separated by a slash", errors);
        }
    }
}

/// Validates a pool name: subdomains separated by slashes.
fn pool(pool: &Field<'_>, errors: &mut Errors) {
    if pool.text().len() > MAX_POOL {
        errors.push(FieldError::too_long(pool, MAX_POOL));
    }
    for (i, part) in pool.text().split('/').enumerate() {
        if part.is_empty() {
            pool.invalid(format!("segment {i}: must not be empty"), errors);
            continue;
        }
        for message in subdomain(part) {
            pool.invalid_as(part, format!("segment {i}: {message}"), errors);
        }
    }
}

fn uuid(id: &Field<'_>, errors: &mut Errors) {
    let is_grouped = id.text().split('-').map(str::len).eq([8, 4, 4, 4, 12]);
    if !is_grouped || !id.text().bytes().all(|c| matches!(c, b'-' | b'0'..=b'9' | b'a'..=b'f')) {
        id.invalid("must be a lowercase UUID in 8-4-4-4-12 format", errors);
    }
}

fn transition_time(time: &Field<'_>, errors: &mut Errors) {
    if !time.is_set() {
        time.required("", errors);
    }
}

/// Validates that an image reference has a digest and no tag.
///
/// Differs: its syntax is not checked. That changes no verdict while the gate `SecurityProfileOCI` cannot be enabled.
fn pinned_reference(reference: &Field<'_>, errors: &mut Errors) {
    let (name, digest) = reference.text().split_once('@').unwrap_or((reference.text(), ""));
    if name.rsplit('/').next().is_some_and(|last| last.contains(':')) {
        reference.invalid("must not contain a tag", errors);
    } else if digest.is_empty() {
        reference.invalid("must be pinned by digest (<registry>/<repository>@<algorithm>:<digest>)", errors);
    }
}

fn descending_path(path: &Field<'_>, errors: &mut Errors) {
    if path.is_empty() {
        path.required("must not be empty", errors);
    }
    if path.text().starts_with('/') {
        path.invalid("must be a relative path", errors);
    }
    if path.text().split('/').any(|part| part == "..") {
        path.invalid("must not contain '..'", errors);
    }
}

fn unreserved_domain(name: &Field<'_>, errors: &mut Errors) {
    let domain = to_lower(name.text().split('/').next().unwrap_or_default());
    let domain = format!(".{}", domain.trim().trim_end_matches('.'));
    if domain.ends_with(".k8s.io") || domain.ends_with(".kubernetes.io") {
        name.invalid("domain names *.k8s.io, *.kubernetes.io are reserved", errors);
    }
}

/// Checks that an eviction responder's priority is not among those of Kubernetes' own responders.
pub(crate) fn unreserved_priority(priority: &Field<'_>, errors: &mut Errors) {
    if priority.int().is_some_and(|priority| (0..1000).contains(&priority)) {
        priority.invalid("priorities 0-999 are reserved for responders with *.k8s.io suffix", errors);
    }
}
