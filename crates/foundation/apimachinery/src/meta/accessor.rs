//! Typed views of an object's `metadata`: [`Meta`] to read, [`MetaMut`] to write.
//!
//! An absent member, `null` and a member of another type all read as absent: decoding has checked the types.

use super::{
    gvk::GroupVersionKind,
    time::{TimeForm, Timestamp},
};
use crate::{Map, Str, Value};

/// A view of an object's metadata.
#[derive(Clone, Copy, Debug)]
pub struct Meta<'a>(Option<&'a Map>);

impl<'a> Meta<'a> {
    /// Wraps an object's metadata. If it is missing, all fields read as absent.
    pub fn of(object: &'a Value) -> Self {
        Meta(object.get("metadata").and_then(Value::as_object))
    }

    /// Wraps bare metadata, such as a pod template's.
    pub fn new(metadata: &'a Value) -> Self {
        Meta(metadata.as_object())
    }

    fn get(self, key: &str) -> Option<&'a Value> {
        self.0?.get(key)
    }

    fn text(self, key: &str) -> &'a str {
        self.get(key).and_then(Value::as_str).unwrap_or("")
    }

    fn map(self, key: &str) -> Option<&'a Map> {
        self.get(key).and_then(Value::as_object)
    }

    fn list(self, key: &str) -> &'a [Value] {
        self.get(key).and_then(Value::as_array).unwrap_or_default()
    }

    /// Returns the name; empty if unset.
    pub fn name(self) -> &'a str {
        self.text("name")
    }

    /// Returns the prefix for a server-generated name; empty if unset.
    pub fn generate_name(self) -> &'a str {
        self.text("generateName")
    }

    /// Returns the namespace; empty for cluster-scoped objects.
    pub fn namespace(self) -> &'a str {
        self.text("namespace")
    }

    /// Returns the UID; empty if unset.
    pub fn uid(self) -> &'a str {
        self.text("uid")
    }

    /// Returns the resourceVersion; empty if unset.
    pub fn resource_version(self) -> &'a str {
        self.text("resourceVersion")
    }

    /// Returns the generation; 0 if unset.
    pub fn generation(self) -> i64 {
        self.get("generation").and_then(Value::as_i64).unwrap_or(0)
    }

    /// Returns the unparsed creation timestamp.
    pub fn creation_timestamp(self) -> Option<&'a str> {
        self.get("creationTimestamp").and_then(Value::as_str)
    }

    /// Returns the unparsed deletion timestamp, which is set while the object is terminating.
    pub fn deletion_timestamp(self) -> Option<&'a str> {
        self.get("deletionTimestamp").and_then(Value::as_str)
    }

    /// Returns whether the object is being deleted.
    pub fn is_terminating(self) -> bool {
        self.deletion_timestamp().is_some()
    }

    /// Returns the deletion grace period.
    pub fn deletion_grace_period_seconds(self) -> Option<i64> {
        self.get("deletionGracePeriodSeconds").and_then(Value::as_i64)
    }

    /// Returns all labels.
    pub fn labels(self) -> Option<&'a Map> {
        self.map("labels")
    }

    /// Returns a label's value.
    pub fn label(self, key: &str) -> Option<&'a str> {
        self.labels()?.get(key)?.as_str()
    }

    /// Returns all annotations.
    pub fn annotations(self) -> Option<&'a Map> {
        self.map("annotations")
    }

    /// Returns an annotation's value.
    pub fn annotation(self, key: &str) -> Option<&'a str> {
        self.annotations()?.get(key)?.as_str()
    }

    /// Returns the finalizers, in order.
    pub fn finalizers(self) -> impl ExactSizeIterator<Item = &'a str> + Clone {
        self.list("finalizers").iter().map(|f| f.as_str().unwrap_or(""))
    }

    /// Returns whether the finalizer is present.
    pub fn has_finalizer(self, finalizer: &str) -> bool {
        self.finalizers().any(|f| f == finalizer)
    }

    /// Returns the owner references, in order.
    pub fn owner_references(self) -> impl ExactSizeIterator<Item = OwnerReference<'a>> + Clone {
        self.list("ownerReferences").iter().map(OwnerReference)
    }

    /// Returns the controlling owner.
    pub fn controller(self) -> Option<OwnerReference<'a>> {
        self.owner_references().find(|o| o.is_controller())
    }

    /// Returns the managedFields entries.
    pub fn managed_fields(self) -> &'a [Value] {
        self.list("managedFields")
    }
}

/// An entry of `ownerReferences`.
#[derive(Clone, Copy, Debug)]
pub struct OwnerReference<'a>(pub &'a Value);

impl<'a> OwnerReference<'a> {
    fn text(self, key: &str) -> &'a str {
        self.0.get(key).and_then(Value::as_str).unwrap_or("")
    }

    fn flag(self, key: &str) -> bool {
        self.0.get(key).and_then(Value::as_bool).unwrap_or(false)
    }

    /// Returns the owner's apiVersion.
    pub fn api_version(self) -> &'a str {
        self.text("apiVersion")
    }

    /// Returns the owner's kind.
    pub fn kind(self) -> &'a str {
        self.text("kind")
    }

    /// Returns the owner's name.
    pub fn name(self) -> &'a str {
        self.text("name")
    }

    /// Returns the owner's UID.
    pub fn uid(self) -> &'a str {
        self.text("uid")
    }

    /// Returns whether the owner controls the object.
    pub fn is_controller(self) -> bool {
        self.flag("controller")
    }

    /// Returns whether the owner's foreground deletion waits for the object.
    pub fn blocks_owner_deletion(self) -> bool {
        self.flag("blockOwnerDeletion")
    }
}

/// Returns an object's group, version and kind from its `apiVersion` and `kind`.
pub fn kind_of(object: &Value) -> GroupVersionKind {
    let api_version = object.str_at(&["apiVersion"]).unwrap_or("");
    let kind = object.get("kind").and_then(Value::as_shared_str).cloned().unwrap_or_default();
    GroupVersionKind::from_api_version(api_version, kind)
}

/// A mutable view of an object's metadata. Fields that become empty are removed.
#[derive(Debug)]
pub struct MetaMut<'a>(&'a mut Map);

impl<'a> MetaMut<'a> {
    /// Wraps an object's metadata, creating it if missing.
    pub fn of(object: &'a mut Value) -> Self {
        MetaMut(object.make_object().entry("metadata").make_object())
    }

    /// Wraps bare metadata.
    pub fn new(metadata: &'a mut Value) -> Self {
        MetaMut(metadata.make_object())
    }

    /// Returns a read-only view.
    pub fn as_meta(&self) -> Meta<'_> {
        Meta(Some(self.0))
    }

    /// Returns the raw members, for fields without an accessor.
    pub fn members(&mut self) -> &mut Map {
        self.0
    }

    fn set_text(&mut self, key: &'static str, text: impl Into<Str>) {
        let text = text.into();
        if text.is_empty() {
            self.0.remove(key);
        } else {
            self.0.insert(Str::new_static(key), text);
        }
    }

    fn set_or_remove(&mut self, key: &'static str, value: Option<impl Into<Value>>) {
        match value {
            Some(value) => self.0.insert(Str::new_static(key), value),
            None => self.0.remove(key),
        };
    }

    /// Sets the name.
    pub fn set_name(&mut self, name: impl Into<Str>) {
        self.set_text("name", name);
    }

    /// Sets the namespace.
    pub fn set_namespace(&mut self, namespace: impl Into<Str>) {
        self.set_text("namespace", namespace);
    }

    /// Sets the uid.
    pub fn set_uid(&mut self, uid: impl Into<Str>) {
        self.set_text("uid", uid);
    }

    /// Sets the resourceVersion.
    pub fn set_resource_version(&mut self, version: impl Into<Str>) {
        self.set_text("resourceVersion", version);
    }

    /// Sets the generation; 0 removes it.
    pub fn set_generation(&mut self, generation: i64) {
        self.set_or_remove("generation", (generation != 0).then_some(generation));
    }

    /// Sets the creation timestamp.
    pub fn set_creation_timestamp(&mut self, time: Timestamp) {
        self.set_text("creationTimestamp", time.text(TimeForm::Seconds));
    }

    /// Sets or removes the deletion timestamp.
    pub fn set_deletion_timestamp(&mut self, time: Option<Timestamp>) {
        self.set_or_remove("deletionTimestamp", time.map(|t| t.text(TimeForm::Seconds)));
    }

    /// Sets or removes the deletion grace period.
    pub fn set_deletion_grace_period_seconds(&mut self, seconds: Option<i64>) {
        self.set_or_remove("deletionGracePeriodSeconds", seconds);
    }

    /// Sets a label.
    pub fn set_label(&mut self, key: impl Into<Str>, value: impl Into<Str>) {
        self.0.entry("labels").make_object().insert(key, Value::String(value.into()));
    }

    /// Sets an annotation.
    pub fn set_annotation(&mut self, key: impl Into<Str>, value: impl Into<Str>) {
        self.0.entry("annotations").make_object().insert(key, Value::String(value.into()));
    }

    /// Removes an annotation and returns whether it was present.
    pub fn remove_annotation(&mut self, key: &str) -> bool {
        let Some(annotations) = self.0.get_mut("annotations").and_then(Value::as_object_mut) else { return false };
        let removed = annotations.remove(key).is_some();
        if annotations.is_empty() {
            self.0.remove("annotations");
        }
        removed
    }

    /// Sets the finalizers.
    pub fn set_finalizers<S: Into<Str>>(&mut self, finalizers: impl IntoIterator<Item = S>) {
        let list: Vec<Value> = finalizers.into_iter().map(|f| Value::String(f.into())).collect();
        self.set_or_remove("finalizers", (!list.is_empty()).then_some(list));
    }

    /// Appends a finalizer unless it is already present.
    pub fn add_finalizer(&mut self, finalizer: &str) {
        if !self.as_meta().has_finalizer(finalizer) {
            let with = self.as_meta().finalizers().chain([finalizer]).map(Str::from).collect::<Vec<_>>();
            self.set_finalizers(with);
        }
    }

    /// Removes a finalizer and returns whether it was present.
    pub fn remove_finalizer(&mut self, finalizer: &str) -> bool {
        let there = self.as_meta().has_finalizer(finalizer);
        if there {
            let without = self.as_meta().finalizers().filter(|f| *f != finalizer).map(Str::from).collect::<Vec<_>>();
            self.set_finalizers(without);
        }
        there
    }

    /// Sets managedFields.
    pub fn set_managed_fields(&mut self, entries: Vec<Value>) {
        self.set_or_remove("managedFields", (!entries.is_empty()).then_some(entries));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{array, object};

    #[test]
    fn metadata_reads() {
        let object = object! {
            "apiVersion" => "apps/v1", "kind" => "ReplicaSet",
            "metadata" => object! {
                "name" => "a", "generation" => 3, "labels" => object! { "k" => "v" },
                "finalizers" => array!["x", "y"],
                "ownerReferences" => array![
                    object! { "kind" => "A", "uid" => "1" }, object! { "kind" => "B", "controller" => true },
                ],
            },
        };
        let meta = Meta::of(&object);
        assert_eq!((meta.name(), meta.namespace(), meta.generation()), ("a", "", 3));
        assert_eq!((meta.label("k"), meta.label("l"), meta.annotation("k")), (Some("v"), None, None));
        assert!(meta.has_finalizer("y") && !meta.has_finalizer("z") && !meta.is_terminating());
        assert_eq!(meta.controller().map(OwnerReference::kind), Some("B"));
        assert_eq!(kind_of(&object), GroupVersionKind::new("apps", "v1", "ReplicaSet"));
        assert_eq!(Meta::of(&Value::Null).name(), "");
    }

    #[test]
    fn metadata_is_written_and_what_is_empty_goes() {
        let mut object = Value::object();
        let mut meta = MetaMut::of(&mut object);
        meta.set_name("a");
        meta.set_generation(1);
        meta.set_generation(0);
        meta.add_finalizer("x");
        meta.add_finalizer("x");
        meta.set_annotation("k", "v");
        meta.set_creation_timestamp(Timestamp::new(0, 5));
        assert_eq!(meta.as_meta().finalizers().len(), 1);
        assert!(meta.remove_finalizer("x") && !meta.remove_finalizer("x"));
        assert!(meta.remove_annotation("k"));
        assert_eq!(
            object,
            object! { "metadata" => object! { "name" => "a", "creationTimestamp" => "1970-01-01T00:00:00Z" } }
        );
    }
}
