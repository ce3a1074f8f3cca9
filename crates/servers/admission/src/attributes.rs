//! The attributes of a write as policies see them: the kind of its object, and the request as a value.

use std::cell::OnceCell;
#[cfg(test)]
use std::sync::LazyLock;

use apimachinery::{
    Str, Value,
    meta::gvk::{GroupVersionKind, GroupVersionResource, GvrRef},
    object,
};
use auth::User;
use cel::Question;
use registry::{
    admission::{Attributes, Operation},
    resource::Resource,
};

/// The attributes of a write that all policies share.
pub(crate) struct WriteAttributes<'a> {
    pub(crate) a: &'a Attributes<'a>,
    /// The kind of the request body.
    pub(crate) kind: GroupVersionKind,
    pub(crate) resource: GroupVersionResource,
    /// The namespace; for a Namespace, its own name.
    pub(crate) namespace: &'a str,
    /// The object's name, if known.
    pub(crate) name: &'a str,
}

impl<'a> WriteAttributes<'a> {
    pub(crate) fn of(a: &'a Attributes<'a>) -> Self {
        let row = a.row;
        let namespace = if is_namespaces(row) { a.name } else { a.namespace };
        let resource = GroupVersionResource { version: a.requested_version(), ..resource_of(row) };
        let mut kind = kind_through(row, a.subresource, a.operation);
        if kind.as_ref() == row.gvk() {
            kind.version.clone_from(&resource.version);
        }
        WriteAttributes { a, kind, resource, namespace, name: a.name }
    }

    /// Returns the resource in the request's path.
    pub(crate) fn requested(&self) -> GvrRef<'_> {
        GvrRef::new(&self.resource.group, &self.resource.version, &self.resource.resource)
    }

    /// Returns whether the write targets a namespace itself.
    pub(crate) fn is_of_namespaces(&self) -> bool {
        is_namespaces(self.a.row)
    }
}

fn is_namespaces(row: &Resource) -> bool {
    row.group.is_empty() && row.plural == "namespaces"
}

/// Returns the resource of a row.
pub(crate) fn resource_of(row: &Resource) -> GroupVersionResource {
    GroupVersionResource { group: row.group.clone(), version: row.version.clone(), resource: row.plural.clone() }
}

/// Returns the kind of a subresource, or of the row itself. An update that a posted document causes is of the object.
pub(crate) fn kind_through(row: &Resource, subresource: &str, operation: Operation) -> GroupVersionKind {
    let kind = row.subresource(subresource).map(|found| &found.response_kind);
    let kind = kind.filter(|kind| operation != Operation::Update || !is_own_document(row, kind));
    kind.map_or_else(|| row.gvk().to_owned(), Clone::clone)
}

/// Returns whether a kind is one that a program defines for a subresource. Only its handler has the schema.
pub(crate) fn is_own_document(row: &Resource, kind: &GroupVersionKind) -> bool {
    !row.built_in && kind.group == row.group && kind.kind != row.kind
}

/// The request, converted to a value when an expression first uses it.
pub(crate) struct Request<'a> {
    subject: Option<&'a WriteAttributes<'a>>,
    /// The kind the policy matched, whose version may differ from the request's.
    kind: &'a GroupVersionKind,
    resource: &'a GroupVersionResource,
    value: OnceCell<Value>,
}

#[cfg(test)]
static NO_KIND: LazyLock<GroupVersionKind> = LazyLock::new(GroupVersionKind::default);
#[cfg(test)]
static NO_RESOURCE: LazyLock<GroupVersionResource> = LazyLock::new(GroupVersionResource::default);

impl<'a> Request<'a> {
    pub(crate) fn new(
        subject: &'a WriteAttributes<'a>,
        kind: &'a GroupVersionKind,
        resource: &'a GroupVersionResource,
    ) -> Self {
        Request { subject: Some(subject), kind, resource, value: OnceCell::new() }
    }

    /// Returns an empty request.
    #[cfg(test)]
    pub(crate) fn none() -> Self {
        Request { subject: None, kind: &NO_KIND, resource: &NO_RESOURCE, value: OnceCell::new() }
    }

    /// Returns the request as upstream serializes it, omitting empty fields.
    pub(crate) fn value(&self) -> &Value {
        self.value.get_or_init(|| self.subject.map_or_else(Value::object, |subject| self.describe(subject)))
    }

    /// Builds an authorization query for the request's resource.
    pub(crate) fn question(&self) -> Question {
        let Some(subject) = self.subject else { return Question::default() };
        Question {
            group: subject.resource.group.clone(),
            resource: subject.resource.resource.clone(),
            subresource: subject.a.subresource.into(),
            namespace: subject.namespace.into(),
            name: subject.name.into(),
            ..Question::default()
        }
    }

    fn describe(&self, subject: &WriteAttributes<'_>) -> Value {
        let a = subject.a;
        let mut request = object! {
            "uid" => "",
            "kind" => kind_value(self.kind),
            "resource" => resource_value(self.resource),
            "requestKind" => kind_value(&subject.kind),
            "requestResource" => resource_value(&subject.resource),
            "operation" => a.operation.name(),
            "userInfo" => user_value(a.user),
            "dryRun" => a.dry_run,
            "options" => a.options_document(),
            "object" => Value::Null,
            "oldObject" => Value::Null,
        };
        let texts = [
            ("subResource", a.subresource),
            ("requestSubResource", a.subresource),
            ("name", subject.name),
            ("namespace", subject.namespace),
        ];
        for (key, text) in texts {
            if !text.is_empty() {
                request.set(&[key], text);
            }
        }
        request
    }
}

fn kind_value(kind: &GroupVersionKind) -> Value {
    object! { "group" => kind.group.clone(), "version" => kind.version.clone(), "kind" => kind.kind.clone() }
}

fn resource_value(resource: &GroupVersionResource) -> Value {
    object! {
        "group" => resource.group.clone(),
        "version" => resource.version.clone(),
        "resource" => resource.resource.clone(),
    }
}

fn user_value(user: &User) -> Value {
    let mut value = Value::object();
    for (key, text) in [("username", &user.name), ("uid", &user.uid)] {
        if !text.is_empty() {
            value.set(&[key], text.clone());
        }
    }
    let list = |texts: &[Str]| texts.iter().cloned().map(Value::from).collect::<Value>();
    if !user.groups.is_empty() {
        value.set(&["groups"], list(&user.groups));
    }
    for (key, values) in &user.extra {
        value.set(&["extra", key], list(values));
    }
    value
}
