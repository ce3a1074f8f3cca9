//! The required definitions of the mandatory flow schemas and priority levels.

use apimachinery::{Value, object};

use super::bootstrap;

/// Returns the immutable spec of a mandatory flow schema.
pub(super) fn flow_schema(name: &str) -> Option<Value> {
    bootstrap::schemas().find(|(known, _)| *known == name && bootstrap::is_mandatory(known)).map(|(_, spec)| spec)
}

/// Returns the immutable spec of a mandatory priority level. The exempt level's `exempt` section may change freely.
pub(super) fn priority_level(name: &str) -> Option<Value> {
    match name {
        "exempt" => Some(object! { "type" => "Exempt" }),
        _ => bootstrap::levels()
            .find(|(known, _)| *known == name && bootstrap::is_mandatory(known))
            .map(|(_, spec)| spec),
    }
}
