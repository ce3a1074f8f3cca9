//! Validates IPs and CIDRs in fields that used to be less strict. An object's existing values remain allowed.

use std::collections::HashSet;

use apimachinery::meta::{ip, ip::IpRules};
use registry::features::FeatureGate;

use super::{Errors, Field};

const STRICT: IpRules = IpRules { sloppy: false, canonical: false, family: None };
const SLOPPY: IpRules = IpRules { sloppy: true, ..STRICT };

fn rules(errors: &Errors) -> IpRules {
    if errors.enabled(FeatureGate::StrictIPCIDRValidation) { STRICT } else { SLOPPY }
}

impl Field<'_> {
    /// Checks that the string is an IP address or one of the old object's values. Returns whether it is.
    pub(crate) fn address_or_old(&self, old: &HashSet<&str>, errors: &mut Errors) -> bool {
        if old.contains(self.text()) {
            return true;
        }
        let rules = rules(errors);
        let before = errors.len();
        self.check(|text| ip::ip(text, rules), errors);
        errors.len() == before
    }

    /// Checks that the trimmed string is a CIDR or one of the old object's values.
    pub(crate) fn network_or_old(&self, old: &HashSet<&str>, errors: &mut Errors) {
        let text = self.text();
        if old.contains(text) {
            return;
        }
        for message in ip::cidr(text, rules(errors)) {
            self.invalid_as(text, message, errors);
        }
    }

    /// Returns the strings in the list.
    pub(crate) fn texts(&self) -> Vec<&str> {
        self.items().iter().filter_map(apimachinery::Value::as_str).collect()
    }
}
