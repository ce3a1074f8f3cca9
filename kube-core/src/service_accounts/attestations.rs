//! Validates a TokenRequest's attestations, which only a token for an admission webhook may have.
//!
//! No such token is issued, since the gate APIServerWebhookAuthenticationToken cannot be enabled. Upstream validates the
//! request before it asks for that gate.

use apimachinery::{
    Value,
    meta::{FieldError, names},
};

use crate::validation::{Errors, Field};

/// The only attestation: the API group whose admission reviews the token may send.
const API_GROUPS: &str = "admissionReviewAPIGroups";

/// Returns whether a `boundObjectRef` names a webhook configuration.
pub(super) fn is_webhook(reference: &Value) -> bool {
    reference.str_at(&["apiVersion"]) == Some("admissionregistration.k8s.io/v1")
        && matches!(
            reference.str_at(&["kind"]),
            Some("ValidatingWebhookConfiguration" | "MutatingWebhookConfiguration")
        )
}

/// Validates a request's spec. Attestations without a webhook replace all earlier errors.
pub(super) fn validate(spec: &Field<'_>, errors: &mut Errors) {
    let attestations = spec.at("attestations");
    if !is_webhook(spec.at("boundObjectRef").value()) {
        if !attestations.is_empty() {
            errors.truncate(0);
            attestations.invalid("attestations may only be specified with a webhook bound object reference", errors);
        }
        return;
    }

    if spec.at("audiences").len() != 1 {
        spec.at("audiences").invalid("must be length 1 when bound to a webhook config", errors);
    }
    if attestations.len() != 1 {
        attestations.invalid("webhook bound requests require exactly one admissionReviewAPIGroups attestation", errors);
        return;
    }
    attestations.each_key(|key, values| {
        if key != API_GROUPS {
            errors.push(FieldError::not_supported(values, key, [API_GROUPS]));
        } else if values.len() == 1 {
            api_group(&values.index(0), errors);
        } else {
            values.invalid("must specify a single value", errors);
        }
    });
}

fn api_group(group: &Field<'_>, errors: &mut Errors) {
    match group.text() {
        "" => group.invalid_text("may not be an empty string", errors),
        "*" => {}
        name => {
            for reason in names::dns1123_subdomain(name) {
                group.invalid(format!("must specify a valid API Group: {reason}"), errors);
            }
        }
    }
}
