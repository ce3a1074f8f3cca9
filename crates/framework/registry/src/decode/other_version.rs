//! Upstream decodes a body in another version of the expected kind as that version, and only then refuses it.

use apimachinery::{
    Value,
    codec::json,
    meta::{GvkRef, status::Status},
    schema::{self, builtin},
};

use super::{Expected, OLDER, check_readable, other_kind, report, unknown_field};
use crate::options::FieldValidation;

impl Expected<'_> {
    /// Reports the fields of such a body that its own version lacks. `text` is its JSON, if it was sent as that.
    pub(super) fn report_other_version(
        &self,
        value: &Value,
        text: Option<&[u8]>,
        validation: FieldValidation,
        warnings: &mut Vec<String>,
    ) -> Result<(), Status> {
        let api_version = value.str_at(&["apiVersion"]).unwrap_or_default();
        let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
        let kind = value.str_at(&["kind"]).filter(|kind| !kind.is_empty()).unwrap_or(self.gvk.kind);
        let found = GvkRef::new(group, version, kind);
        if found == self.gvk || !self.row.built_in || OLDER.contains(&(api_version, kind)) {
            return Ok(());
        }
        let Some(shape) = builtin::current_schema(found) else { return Ok(()) };
        if other_kind(self.gvk, found, || check_readable(found, value)).is_some() {
            return Ok(());
        }
        let problems: Vec<String> = match text {
            Some(text) => {
                json::strict_findings(text, shape).unwrap_or_default().iter().map(ToString::to_string).collect()
            }
            None => {
                let (_, unknown) = schema::decode(shape, value.clone()).unwrap_or_default();
                unknown.iter().map(|path| unknown_field(path)).collect()
            }
        };
        report(&Expected { gvk: found, row: self.row }, validation, problems, warnings)
    }
}
