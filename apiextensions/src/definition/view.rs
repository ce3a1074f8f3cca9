//! A typed view of a CRD.

use apimachinery::{Str, Value, meta::Meta};

use super::{ALLOW_LOSS, CLEANUP, PROTECT, UNPROTECT};

/// The names of a resource, as in spec.names and status.acceptedNames.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Names {
    pub(crate) plural: Str,
    pub(crate) singular: Str,
    pub(crate) kind: Str,
    pub(crate) list_kind: Str,
    pub(crate) short_names: Vec<Str>,
    pub(crate) categories: Vec<Str>,
}

impl Names {
    /// Reads names; absent ones are empty.
    pub(crate) fn read(names: Option<&Value>) -> Self {
        let text = |key: &str| shared(names.and_then(|n| n.get(key)));
        let list = |key: &str| {
            let list = names.and_then(|n| n.get(key)).and_then(Value::as_array).unwrap_or_default();
            list.iter().map(|v| shared(Some(v))).collect()
        };
        Names {
            plural: text("plural"),
            singular: text("singular"),
            kind: text("kind"),
            list_kind: text("listKind"),
            short_names: list("shortNames"),
            categories: list("categories"),
        }
    }

    /// Returns the API representation.
    pub(crate) fn to_value(&self) -> Value {
        let mut value = Value::object();
        let map = value.make_object();
        map.insert("plural", &self.plural);
        map.insert("kind", &self.kind);
        for (key, text) in [("singular", &self.singular), ("listKind", &self.list_kind)] {
            if !text.is_empty() {
                map.insert(key, text);
            }
        }
        for (key, list) in [("shortNames", &self.short_names), ("categories", &self.categories)] {
            if !list.is_empty() {
                map.insert(key, list.iter().map(Value::from).collect::<Value>());
            }
        }
        value
    }
}

fn shared(value: Option<&Value>) -> Str {
    value.and_then(Value::as_shared_str).cloned().unwrap_or_default()
}

/// A read-only view of a CRD.
#[derive(Clone, Copy)]
pub(crate) struct Definition<'a>(pub(crate) &'a Value);

/// A version of a CRD.
#[derive(Clone, Copy)]
pub(crate) struct Version<'a>(pub(crate) &'a Value);

impl<'a> Definition<'a> {
    pub(crate) fn group(self) -> Str {
        shared(self.0.at(&["spec", "group"]))
    }

    pub(crate) fn uid(self) -> Str {
        shared(self.0.at(&["metadata", "uid"]))
    }

    pub(crate) fn is_deleting(self) -> bool {
        self.0.at(&["metadata", "deletionTimestamp"]).is_some_and(|t| !t.is_null())
    }

    /// Returns whether the CRD is being deleted and its objects have yet to be removed.
    pub(crate) fn awaits_cleanup(self) -> bool {
        self.is_deleting() && Meta::of(self.0).finalizers().any(|finalizer| finalizer == CLEANUP)
    }

    /// Returns whether the CRD stored under this name says what to serve. Only a damaged one does not.
    pub(crate) fn is_well_formed(self, name: &str) -> bool {
        name == format!("{}.{}", self.asked_names().plural, self.group()) && self.storage_version().is_some()
    }

    /// Returns whether unknown fields are preserved regardless of the schemas, as in v1beta1.
    pub(crate) fn preserves_unknown_fields(self) -> bool {
        self.0.at(&["spec", "preserveUnknownFields"]).and_then(Value::as_bool) == Some(true)
    }

    pub(crate) fn has_conversion_webhook(self) -> bool {
        self.0.str_at(&["spec", "conversion", "strategy"]) == Some("Webhook")
    }

    /// Returns whether the CRD's objects are protected strictly or not at all, or `None` if it leaves that to the server.
    pub(crate) fn protection(self) -> Option<bool> {
        Meta::of(self.0).annotation(PROTECT).map(|value| value != UNPROTECT)
    }

    /// Returns whether the CRD's annotation allows a loss while the stored CRD is `stored`, which may be this one.
    pub(crate) fn allows_loss_of(self, stored: Definition<'_>) -> bool {
        let allowed = Meta::of(self.0).annotation(ALLOW_LOSS).and_then(|generation| generation.parse::<i64>().ok());
        allowed == Some(Meta::of(stored.0).generation())
    }

    /// Returns the `KEY=VALUE` of the annotation that allows a loss until this stored CRD's spec changes.
    pub(crate) fn loss_override(self) -> String {
        format!("{ALLOW_LOSS}={}", Meta::of(self.0).generation())
    }

    /// Returns whether the objects must not be deleted with this stored CRD. `protects_all` is the server's default.
    pub(crate) fn is_deletion_protected(self, protects_all: bool) -> bool {
        self.protection().unwrap_or(protects_all) && !self.allows_loss_of(self)
    }

    pub(crate) fn namespaced(self) -> bool {
        self.0.str_at(&["spec", "scope"]) == Some("Namespaced")
    }

    pub(crate) fn asked_names(self) -> Names {
        Names::read(self.0.at(&["spec", "names"]))
    }

    pub(crate) fn accepted_names(self) -> Names {
        Names::read(self.0.at(&["status", "acceptedNames"]))
    }

    pub(crate) fn versions(self) -> impl Iterator<Item = Version<'a>> + Clone {
        self.0.at(&["spec", "versions"]).and_then(Value::as_array).unwrap_or_default().iter().map(Version)
    }

    pub(crate) fn storage_version(self) -> Option<Version<'a>> {
        self.versions().find(|v| v.is_storage())
    }
}

impl<'a> Version<'a> {
    pub(crate) fn name(self) -> Str {
        shared(self.0.get("name"))
    }

    fn flag(self, key: &str) -> bool {
        self.0.get(key).and_then(Value::as_bool).unwrap_or(false)
    }

    pub(crate) fn is_storage(self) -> bool {
        self.flag("storage")
    }

    pub(crate) fn is_served(self) -> bool {
        self.flag("served")
    }

    pub(crate) fn is_deprecated(self) -> bool {
        self.flag("deprecated")
    }

    pub(crate) fn deprecation_warning(self) -> Option<&'a str> {
        self.0.str_at(&["deprecationWarning"])
    }

    pub(crate) fn schema(self) -> Option<&'a Value> {
        self.0.at(&["schema", "openAPIV3Schema"]).filter(|s| s.as_object().is_some())
    }

    pub(crate) fn has_status(self) -> bool {
        self.0.at(&["subresources", "status"]).is_some_and(|s| !s.is_null())
    }

    pub(crate) fn scale(self) -> Option<&'a Value> {
        self.0.at(&["subresources", "scale"]).filter(|s| s.as_object().is_some())
    }

    pub(crate) fn list(self, key: &str) -> &'a [Value] {
        self.0.get(key).and_then(Value::as_array).unwrap_or_default()
    }
}
