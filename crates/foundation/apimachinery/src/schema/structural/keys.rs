//! The set of keywords present in a schema node, collected in one pass because most nodes have few keywords and there
//! are many checks.

use crate::Value;

/// A set of categories of a node's members.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Keys(u16);

impl Keys {
    /// `default`.
    pub(super) const DEFAULT: Keys = Keys(1);
    /// `enum`.
    pub(super) const ENUM: Keys = Keys(1 << 1);
    /// `nullable`.
    pub(super) const NULLABLE: Keys = Keys(1 << 2);
    /// `pattern`.
    pub(super) const PATTERN: Keys = Keys(1 << 3);
    /// `allOf`, `anyOf`, `oneOf`, `not`.
    pub(super) const LOGIC: Keys = Keys(1 << 4);
    /// Value constraints: the two above, numeric bounds, lengths and the like.
    pub(super) const RESTRICTING: Keys = Keys(1 << 5);
    /// Kubernetes extensions: `x-…`.
    pub(super) const EXTENSION: Keys = Keys(1 << 6);
    /// JSON Schema keywords that CRDs do not support.
    pub(super) const FOREIGN: Keys = Keys(1 << 7);

    /// Classifies the members of a node.
    pub(super) fn of(props: &Value) -> Keys {
        Keys(props.as_object().into_iter().flatten().fold(0, |all, (key, _)| all | kind(key).0))
    }

    /// Returns whether any member is in these categories.
    pub(super) fn any(self, kinds: Keys) -> bool {
        self.0 & kinds.0 != 0
    }

    const fn and(self, other: Keys) -> Keys {
        Keys(self.0 | other.0)
    }
}

fn kind(key: &str) -> Keys {
    match key {
        "default" => Keys::DEFAULT,
        "enum" => Keys::ENUM,
        "nullable" => Keys::NULLABLE,
        "pattern" => Keys::PATTERN.and(Keys::RESTRICTING),
        "allOf" | "anyOf" | "oneOf" | "not" => Keys::LOGIC.and(Keys::RESTRICTING),
        "exclusiveMaximum" | "exclusiveMinimum" | "format" | "maxItems" | "maxLength" | "maxProperties" | "maximum"
        | "minItems" | "minLength" | "minProperties" | "minimum" | "multipleOf" | "required" | "uniqueItems" => {
            Keys::RESTRICTING
        }
        "x-kubernetes-validations" => Keys::EXTENSION.and(Keys::RESTRICTING),
        "id" | "$schema" | "$ref" | "patternProperties" | "definitions" | "additionalItems" | "dependencies" => {
            Keys::FOREIGN
        }
        key if key.starts_with("x-") => Keys::EXTENSION,
        _ => Keys(0),
    }
}
