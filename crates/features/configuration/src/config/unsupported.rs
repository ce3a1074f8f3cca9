//! Refuses the flags of features that this server does not have, so that nobody relies on one.

use flags::{Effect, Parsed, ValueKind};

use super::Findings;
use crate::flags::FLAGS;

/// Reports each such flag that asks for its feature. They are all switches or paths.
pub(super) fn validate(flags: &Parsed, findings: &mut Findings) {
    for flag in FLAGS.iter().filter(|flag| flag.effect == Effect::Refused) {
        let is_set =
            if flag.kind == ValueKind::Bool { flags.bool(flag.name) } else { !flags.text(flag.name).is_empty() };
        if is_set {
            findings.error(format!("--{} is not supported by this server; remove the flag", flag.name));
        }
    }
}
