//! What an error's text may quote, and what is left of the error for readers who must not see that.

use super::{Cause, Details, Status, reason};

/// The number of fields that a reduced error's message names. Its causes have them all.
const NAMED_FIELDS: usize = 5;

/// What the message and the details of a [`Status`] may quote. It is not sent, and no response depends on it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Quotes {
    /// Values from a request's body or a stored object. An error that nobody has classified counts as this.
    #[default]
    Content,
    /// Text that this server did not write, such as a webhook's denial or a policy's fixed message.
    Peer,
    /// Only names, a request's URL and the state of the server.
    Names,
    /// Only an authorizer's verdict, for which no object is read.
    Verdict,
}

impl Status {
    /// Declares what the text may quote.
    #[doc(hidden)]
    pub fn quoting(self, quotes: Quotes) -> Self {
        Status { quotes, ..self }
    }

    /// Returns only the code, the reason and the causes' fields, with a message that names them and who refused.
    #[doc(hidden)]
    pub fn reduced(&self, refuser: Option<&str>) -> Status {
        // Some webhooks put their whole message into the reason.
        let reason = reason::ALL.into_iter().find(|known| self.is(known));
        let causes = self.details.iter().flat_map(|details| &details.causes);
        let mut fields: Vec<&str> = causes.map(|cause| path_of(&cause.field)).filter(|path| !path.is_empty()).collect();
        fields.dedup();

        let mut message = reason.unwrap_or("Failure").to_owned();
        if !fields.is_empty() {
            message += &format!(" at {}", fields[..fields.len().min(NAMED_FIELDS)].join(", "));
        }
        if fields.len() > NAMED_FIELDS {
            message += &format!(" and {} more", fields.len() - NAMED_FIELDS);
        }
        if let Some(refuser) = refuser {
            message += &format!(", from the {refuser}");
        }
        message += "; the message is not shown, because it may quote credentials";

        let reduced = Status::new(self.code, reason.unwrap_or_default(), message).quoting(Quotes::Names);
        if fields.is_empty() {
            return reduced;
        }
        let causes = fields.into_iter().map(|path| Cause { field: path.to_owned(), ..Cause::default() }).collect();
        reduced.with_details(Details { causes, ..Details::default() })
    }
}

/// Returns a field's path as far as it consists of plain names. A typo such as `{password:abc}` makes a value part of a
/// key, and the paths of an apply's conflicts select items by their values.
fn path_of(field: &str) -> &str {
    match field.find(|c: char| !c.is_ascii_alphanumeric() && !"-_./[]".contains(c)) {
        None => field,
        Some(odd) => {
            let plain = &field[..odd];
            let open_bracket = plain.rfind('[').filter(|start| !plain[*start..].contains(']'));
            &plain[..open_bracket.or(plain.rfind('.')).unwrap_or(0)]
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::meta::{field_error::FieldError, gvk::GroupKind};

    #[test]
    fn reduced_error_names_fields_and_refuser() {
        let errors = (0..7).map(|index| FieldError::invalid(format!("a[{index}]"), "hunter2", "no")).collect();
        let reduced = Status::invalid(&GroupKind::new("", "Pod"), "hunter2", errors).reduced(Some("webhook w"));
        let start = "Invalid at a[0], a[1], a[2], a[3], a[4] and 2 more, from the webhook w;";
        assert!(reduced.message.starts_with(start), "{reduced}");
        assert!(!format!("{reduced:?}").contains("hunter2"));
        assert_eq!((reduced.code, reduced.details.expect("details").causes.len()), (422, 7));
        assert_eq!(Status::new(403, "hunter2", "").reduced(None).reason, "");
    }

    #[test]
    fn path_ends_before_a_value() {
        for (field, expected) in [
            ("metadata.labels[example.com/a]", "metadata.labels[example.com/a]"),
            ("data[a.b:hunter2]", "data"),
            ("spec.items[0].password=hunter2", "spec.items[0]"),
            (r#".spec.args[="hunter2"]"#, ".spec.args"),
            ("hunter2 is wrong", ""),
        ] {
            assert_eq!(path_of(field), expected);
        }
    }
}
