//! `format`: named string formats.

use std::sync::Arc;

use apimachinery::{meta::names, schema::has_format};

use super::{Library, args, standard::leaked, urls::fault};
use crate::{
    types::Type,
    value::{Error, Opaque, Value},
};

const TYPE: &str = "kubernetes.NamedFormat";

/// A format.
#[derive(Clone, Copy, Debug)]
struct Format {
    name: &'static str,
    /// The length of the pattern that a validation is charged as.
    pattern_size: u64,
    /// The validator, which returns a string's errors.
    check: fn(&str) -> Vec<String>,
}

impl Opaque for Format {
    fn type_name(&self) -> &'static str {
        TYPE
    }

    fn equals(&self, other: &dyn Opaque) -> bool {
        (other as &dyn std::any::Any).downcast_ref::<Format>().is_some_and(|o| o.name == self.name)
    }
}

const FORMATS: [Format; 13] = [
    Format { name: "dns1123Label", pattern_size: 30, check: names::dns1123_label },
    Format { name: "dns1123Subdomain", pattern_size: 60, check: names::dns1123_subdomain },
    Format { name: "dns1035Label", pattern_size: 30, check: names::dns1035_label },
    Format { name: "qualifiedName", pattern_size: 60, check: names::qualified_name },
    Format { name: "dns1123LabelPrefix", pattern_size: 30, check: |s| names::name_is_dns_label(s, true) },
    Format { name: "dns1123SubdomainPrefix", pattern_size: 60, check: |s| names::name_is_dns_subdomain(s, true) },
    Format { name: "dns1035LabelPrefix", pattern_size: 30, check: |s| names::name_is_dns1035_label(s, true) },
    Format { name: "labelValue", pattern_size: 40, check: names::label_value },
    Format { name: "uri", pattern_size: 1103, check: |s| fault(s).into_iter().collect() },
    Format { name: "uuid", pattern_size: 70, check: |s| known("uuid", s, "does not match the UUID format") },
    Format { name: "byte", pattern_size: 84, check: |s| known("byte", s, "invalid base64") },
    Format { name: "date", pattern_size: 71, check: |s| known("date", s, "invalid date") },
    Format { name: "datetime", pattern_size: 71, check: |s| known("date-time", s, "invalid datetime") },
];

/// Returns the length of the pattern that a validation against this format is charged as.
pub(crate) fn pattern_size(format: &Value) -> u64 {
    format.opaque::<Format>().map_or(0, |format| format.pattern_size)
}

fn known(format: &str, text: &str, otherwise: &str) -> Vec<String> {
    if has_format(format, text) == Some(true) { Vec::new() } else { vec![otherwise.to_owned()] }
}

pub(super) fn add(library: &mut Library) {
    let format = || Type::opaque(TYPE);
    // Each function identifies its format by table index.
    macro_rules! formats {
        ($($place:literal),+) => {
            $(library.global(
                leaked(format!("format.{}", FORMATS[$place].name)),
                leaked(format!("format-{}", FORMATS[$place].name)),
                &[],
                format(),
                |_| Ok(Value::Opaque(Arc::new(FORMATS[$place]))),
            );)+
        };
    }
    formats!(0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12);
    library.global("format.named", "format-named", &[Type::String], Type::optional(format()), |a| {
        args!(a, Value::String(name) => {
            let found = FORMATS.iter().find(|f| f.name == name.as_str());
            Ok(found.map_or_else(Value::none, |f| Value::some(Value::Opaque(Arc::new(*f)))))
        })
    });
    let errors = Type::optional(Type::list(Type::String));
    library.member("validate", "format-validate", &[format(), Type::String], errors, |a| {
        args!(a, of, Value::String(text) => {
            let wrong = (of.opaque::<Format>().ok_or_else(Error::no_overload)?.check)(text);
            Ok(match wrong.is_empty() {
                true => Value::none(),
                false => Value::some(Value::list(wrong.into_iter().map(Value::string).collect())),
            })
        })
    });
}
