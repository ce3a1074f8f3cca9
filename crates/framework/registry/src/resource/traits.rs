//! The table that describes a kind: its static properties and stateless hooks.

use apimachinery::{Value, meta::names};

/// The metadata checks that a kind's update validation runs after the common ones. Errors from every pass reach the
/// client.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MetadataRevalidation {
    /// No checks.
    Nothing,
    /// The changes only.
    #[default]
    Changes,
    /// All metadata, as if the object were new.
    Whole,
    /// The changes, then all metadata.
    ChangesThenWhole,
    /// All metadata, then the changes, with errors from [`super::Strategy::revalidate`] in between.
    WholeThenChanges,
    /// All metadata twice, with errors from [`super::Strategy::revalidate`] in between.
    WholeTwice,
}

/// The changes that increment `metadata.generation`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Generation {
    /// The kind has no generation.
    None,
    /// Any change under these members (`spec`, `metadata.annotations`).
    Members(&'static [&'static str]),
    /// Any change outside the metadata.
    Content,
}

/// The static properties and stateless hooks of a kind.
#[derive(Clone, Copy, Debug)]
pub struct KindTraits {
    /// Whether the kind has a status that only the status subresource writes.
    pub has_status: bool,
    /// The changes that increment `metadata.generation`.
    pub generation: Generation,
    /// The rule for valid names.
    pub names: names::NameRule,
    /// Whether a generateName is used verbatim, because objects are named after what they represent.
    pub has_literal_names: bool,
    /// Whether finalizers without a domain must be standard ones, as for upstream's core kinds.
    pub knows_standard_finalizers: bool,
    /// Whether a PUT creates a missing object.
    pub allows_create_on_update: bool,
    /// Whether a PUT without a resourceVersion overwrites.
    pub allows_unconditional_update: bool,
    /// Whether a new object's metadata is validated only if there are no other errors.
    pub judges_metadata_last: bool,
    /// The metadata checks in update validation.
    pub metadata_revalidation: MetadataRevalidation,
    /// Whether objects can have dependents. If not, a delete's propagation options are ignored.
    pub may_have_dependents: bool,
    /// Whether a DELETE without a propagation policy orphans dependents.
    pub orphans_by_default: bool,
    /// The warning for a delete without a propagation policy.
    pub orphan_warning: Option<&'static str>,
    /// The first DELETE only applies `mark_deletion`, without a grace period or a new generation, so that a controller
    /// can remove the content.
    pub marks_deletion: bool,
    /// Whether an immediate DELETE returns the object (as for pods and namespaces) instead of a Status.
    pub returns_deleted_object: bool,
    /// Whether objects expire some time after their last write (events, `--event-ttl`).
    pub expires: bool,
    /// Annotations that represent fields of upstream's internal type. Metadata-only responses derive from that type and
    /// omit them.
    pub hidden_annotations: &'static [&'static str],
    /// Rejects a well-formed body at decoding, for example if an annotation that encodes a field is malformed.
    pub refuse_document: fn(&Value) -> Option<String>,
    /// Copies to the body of a PUT, the first argument, what it keeps of the current object although it omits that.
    pub keep_on_replace: fn(&mut Value, &Value),
    /// Returns warnings about a new object as it was sent, whether or not it is accepted.
    pub early_warnings: fn(&Value) -> Vec<String>,
    /// Returns warnings about a status update.
    pub warnings_on_status_update: fn(&Value) -> Vec<String>,
    /// Returns the reason why an object cannot be deleted by name. Deleting a collection bypasses it.
    pub refuse_delete: fn(&str) -> Option<&'static str>,
    /// Returns the grace period in seconds, given the requested one. `None` deletes immediately.
    pub grace_period: fn(&Value, Option<i64>) -> Option<i64>,
    /// Returns whether a terminating object without finalizers can be removed (namespaces wait for their content).
    pub may_finish_deletion: fn(&Value) -> bool,
    /// Makes the kind's own changes when a deletion begins, such as a namespace's phase.
    pub mark_deletion: fn(&mut Value),
    /// Converts an object stored in a version that no row serves to the storage version. The caller sets apiVersion.
    pub upgrade: fn(&mut Value),
}

impl KindTraits {
    /// The traits of a kind with no status or generation, named by an RFC 1123 subdomain.
    pub const PLAIN: KindTraits = KindTraits {
        has_status: false,
        generation: Generation::None,
        names: names::name_is_dns_subdomain,
        has_literal_names: false,
        knows_standard_finalizers: true,
        allows_create_on_update: false,
        allows_unconditional_update: true,
        judges_metadata_last: false,
        metadata_revalidation: MetadataRevalidation::Changes,
        may_have_dependents: true,
        orphans_by_default: false,
        orphan_warning: None,
        marks_deletion: false,
        returns_deleted_object: false,
        expires: false,
        hidden_annotations: &[],
        refuse_document: |_| None,
        keep_on_replace: |_, _| {},
        early_warnings: |_| Vec::new(),
        warnings_on_status_update: |_| Vec::new(),
        refuse_delete: |_| None,
        grace_period: |_, _| None,
        may_finish_deletion: |_| true,
        mark_deletion: |_| {},
        upgrade: |_| {},
    };

    /// Returns whether the kind has a generation.
    pub(crate) fn has_generation(&self) -> bool {
        self.generation != Generation::None
    }

    /// Returns whether a non-status update increments the generation. (A status that has a subresource is already reset
    /// to the old one.)
    pub(crate) fn counts_as_change(&self, new: &Value, old: &Value) -> bool {
        match self.generation {
            Generation::None => false,
            Generation::Members(members) => members.iter().any(|member| {
                let path: Vec<&str> = member.split('.').collect();
                !same(new.at(&path), old.at(&path))
            }),
            Generation::Content => !same_content(new, old),
        }
    }

    /// Generates a name from this generateName.
    pub(crate) fn generate_name(&self, base: &str) -> String {
        if self.has_literal_names { base.to_owned() } else { names::generate_name(base) }
    }
}

/// Returns whether two members are equal, treating absent, null and empty alike.
fn same(a: Option<&Value>, b: Option<&Value>) -> bool {
    match (a, b) {
        (Some(a), Some(b)) => a.semantic_eq(b),
        (None, None) => true,
        (Some(v), None) | (None, Some(v)) => Value::Null.semantic_eq(v),
    }
}

/// Returns whether two objects are equal, ignoring metadata.
fn same_content(a: &Value, b: &Value) -> bool {
    let (Some(a), Some(b)) = (a.as_object(), b.as_object()) else { return a == b };
    let is_content = |key: &str| key != "metadata";
    let count = |map: &apimachinery::Map| map.keys().filter(|key| is_content(key)).count();
    count(a) == count(b) && a.iter().filter(|(key, _)| is_content(key)).all(|(key, value)| b.get(key) == Some(value))
}

#[cfg(test)]
mod tests {
    use apimachinery::object;

    use super::*;

    #[test]
    fn what_a_kind_counts_is_a_change() {
        let object = |spec: i64, label: &str, status: i64| {
            object! {
                "metadata" => object! { "labels" => object! { "a" => label } },
                "spec" => spec,
                "status" => status
            }
        };
        let check = |generation, new: Value, expect: bool| {
            let traits = KindTraits { generation, ..KindTraits::PLAIN };
            assert_eq!(traits.counts_as_change(&new, &object(1, "x", 1)), expect, "{generation:?} {new:?}");
        };
        check(Generation::None, object(2, "y", 2), false);
        check(Generation::Members(&["spec"]), object(2, "x", 1), true);
        check(Generation::Members(&["spec"]), object(1, "y", 2), false);
        check(Generation::Members(&["spec", "metadata.labels"]), object(1, "y", 1), true);
        check(Generation::Content, object(1, "y", 1), false);
        check(Generation::Content, object(1, "x", 2), true);
        check(Generation::Content, object! { "spec" => 1 }, true);
        check(Generation::Content, object! { "spec" => 1, "other" => 1 }, true);
    }

    #[test]
    fn objects_that_are_called_by_what_they_are_keep_their_generate_name() {
        let literal = KindTraits { has_literal_names: true, ..KindTraits::PLAIN };
        assert_eq!(literal.generate_name("192.0.2.1"), "192.0.2.1");
        let plain = KindTraits::PLAIN.generate_name("a-");
        assert!(plain.starts_with("a-") && plain.len() > "a-".len(), "{plain}");
    }
}
