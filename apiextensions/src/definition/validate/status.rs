//! Validates the status of a CRD and the approval annotation for protected groups.

use std::collections::HashMap;

use apimachinery::{
    Str, Value,
    meta::{
        field_error::{FieldError, collect},
        go_url::GoUrl,
    },
    value::Path,
};

use super::well_formed;
use crate::definition::view::Definition;

/// The annotation that records the API review of a CRD in a protected group.
const APPROVAL: &str = "api-approved.kubernetes.io";
const POLICY: &str = "https://github.com/kubernetes/enhancements/pull/1111";

/// Validates a status.
pub(crate) fn status(definition: &Value) -> Vec<FieldError> {
    let status = Path::ROOT.field("status");
    well_formed(&Definition(definition).accepted_names(), &status.field("acceptedNames"))
}

/// Validates that every version objects may be stored in remains in the spec.
pub(super) fn stored_versions(definition: &Value) -> Vec<FieldError> {
    let status = Path::ROOT.field("status");
    let at = status.field("storedVersions");
    let listed = definition.at(&["status", "storedVersions"]).and_then(Value::as_array).unwrap_or_default();
    let stored: Vec<Str> = listed.iter().filter_map(|v| v.as_shared_str().cloned()).collect();
    if stored.is_empty() {
        return vec![FieldError::invalid(at, Value::Null, "must have at least one stored version")];
    }
    let shown: Value = stored.iter().map(Value::from).collect();
    // Each name matches one version only, and a repeated name is reported at its last position.
    let mut unmatched: HashMap<Str, usize> = stored.iter().cloned().zip(0..).collect();
    let unlisted =
        Definition(definition).versions().filter(|v| unmatched.remove(&v.name()).is_none() && v.is_storage());
    let mut errors = collect(
        unlisted.map(|v| FieldError::invalid(at, &shown, format!("must have the storage version {}", v.name()))),
    );
    let missing = stored.iter().enumerate().filter(|(i, v)| unmatched.get(*v) == Some(i));
    let why = |v: &str| {
        format!(
            "missing from spec.versions; {v} was previously a storage version, and must remain in spec.versions until a \
             storage migration ensures no data remains persisted in {v} and removes {v} from status.storedVersions"
        )
    };
    errors.extend(collect(missing.map(|(i, v)| FieldError::invalid(at.index(i), v, why(v)))));
    errors
}

/// The approval state of a CRD in a protected group.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Approval {
    /// No approval is declared.
    Missing,
    /// Approved by the review at this URL.
    Approved(String),
    /// Explicitly unapproved, with the reason.
    Bypassed(String),
    /// A malformed annotation.
    Invalid,
}

/// Returns a CRD's approval state; `None` if its group is not protected.
pub(crate) fn approval_of(definition: &Value) -> Option<Approval> {
    let group = Definition(definition).group();
    let protected = ["k8s.io", "kubernetes.io"];
    if !protected.iter().any(|p| group.strip_suffix(p).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))) {
        return None;
    }
    let annotation = definition.str_at(&["metadata", "annotations", APPROVAL]).unwrap_or_default();
    Some(match annotation {
        "" => Approval::Missing,
        text if text.starts_with("unapproved") => Approval::Bypassed(text.to_owned()),
        text if is_url(text) => Approval::Approved(text.to_owned()),
        _ => Approval::Invalid,
    })
}

fn is_url(text: &str) -> bool {
    GoUrl::parse_request_uri(text).is_ok_and(|url| !url.scheme.is_empty() && !url.host.is_empty())
}

/// Returns upstream's message for a missing or invalid approval.
pub(crate) fn approval_problem(approval: &Approval) -> Option<String> {
    match approval {
        Approval::Approved(_) | Approval::Bypassed(_) => None,
        Approval::Missing => {
            Some(format!("protected groups must have approval annotation \"{APPROVAL}\", see {POLICY}"))
        }
        Approval::Invalid => Some(format!(
            "protected groups must have approval annotation \"{APPROVAL}\" with either a URL or a reason starting with \
             \"unapproved\", see {POLICY}"
        )),
    }
}

pub(super) fn approval(new: &Value, old: Option<&Value>) -> Option<FieldError> {
    let approval = approval_of(new)?;
    if old.and_then(approval_of).as_ref() == Some(&approval) {
        return None;
    }
    let why = approval_problem(&approval)?;
    let at = format!("metadata.annotations[{APPROVAL}]");
    Some(match approval {
        Approval::Missing => FieldError::required(at, why),
        _ => {
            let found = new.str_at(&["metadata", "annotations", APPROVAL]).unwrap_or_default();
            FieldError::invalid(at, found, why)
        }
    })
}

#[cfg(test)]
mod tests {
    use apimachinery::object;

    use super::*;

    #[test]
    fn approvals_are_read_from_the_annotation() {
        let check = |group: &str, text: &str, expect: Option<Approval>| {
            let definition = object! {
                "metadata" => object! { "annotations" => object! { APPROVAL => text } },
                "spec" => object! { "group" => group },
            };
            assert_eq!(approval_of(&definition), expect, "{group} {text}");
        };
        check("a.example.dev", "", None);
        check("ak8s.io", "", None);
        check("a.x-k8s.io", "", None);
        check("k8s.io", "", Some(Approval::Missing));
        check("a.kubernetes.io", "unapproved, x", Some(Approval::Bypassed("unapproved, x".into())));
        check("a.k8s.io", "https://x.dev/1", Some(Approval::Approved("https://x.dev/1".into())));
        check("a.k8s.io", "/relative", Some(Approval::Invalid));
        check("a.k8s.io", "yes, by me", Some(Approval::Invalid));
    }
}
