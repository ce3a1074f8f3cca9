//! Strict decoding of a JSON Patch's operations.

use crate::json::{self, Container, Fields, Typed};

/// Returns the unknown and duplicate fields of a JSON Patch in input order, with upstream's messages
/// (`json patch unknown field "[0].extra"`). Parses the text again, so call it only when there are some.
pub fn json_patch_findings(text: &[u8]) -> Vec<String> {
    let findings = json::strict_findings(text, &Part::Patch).unwrap_or_default();
    findings.iter().map(|finding| format!("json patch {finding}")).collect()
}

enum Part {
    Patch,
    Operation,
    /// Any value, in which no field is unknown.
    Value,
}

impl Typed for Part {
    fn container(&self) -> Container<'_> {
        match self {
            Part::Patch => Container::Each(&Part::Operation),
            Part::Operation => Container::Object(self),
            Part::Value => Container::Each(self),
        }
    }
}

impl Fields for Part {
    fn field(&self, name: &str) -> Option<&dyn Typed> {
        matches!(name, "op" | "path" | "from" | "value").then_some(&Part::Value as &dyn Typed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn findings_are_in_input_order() {
        let patch =
            br#"[{"z": 1, "op": "add", "a": {"b": 1, "b": 2}}, {"path": "", "path": "", "value": {"c": 1, "c": 2}}]"#;
        assert_eq!(
            json_patch_findings(patch),
            [
                r#"json patch unknown field "[0].z""#,
                r#"json patch unknown field "[0].a""#,
                r#"json patch duplicate field "[1].path""#,
                r#"json patch duplicate field "[1].value.c""#,
            ]
        );
    }
}
