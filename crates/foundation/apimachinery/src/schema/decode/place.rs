//! The decoder's current path, a linked list on the stack. It is formatted only for errors and unknown fields.

use std::fmt::Write as _;

use crate::{
    json::scan,
    schema::{Embedded, IntFormat, Object, Schema, Shape, ShortForm, StringFormat, builtin},
};

/// A location in a document, linked back to the root.
#[derive(Clone, Copy)]
pub(super) struct Place<'a> {
    pub(super) parent: Option<&'a Place<'a>>,
    pub(super) step: Step<'a>,
}

#[derive(Clone, Copy)]
pub(super) enum Step<'a> {
    Root,
    /// A struct field.
    Field(&'a str, &'a Object),
    Index(usize),
    /// A map entry.
    Key(&'a str),
}

impl<'a> Place<'a> {
    pub(super) const ROOT: Place<'static> = Place { parent: None, step: Step::Root };

    pub(super) fn child(&'a self, step: Step<'a>) -> Place<'a> {
        Place { parent: Some(self), step }
    }

    /// Returns the path from the root as JSON scanner steps.
    pub(super) fn steps(&self) -> Vec<scan::Step<'a>> {
        let mut steps = self.parent.map_or_else(Vec::new, Place::steps);
        match self.step {
            Step::Root => {}
            Step::Field(name, _) | Step::Key(name) => steps.push(scan::Step::Member(name)),
            Step::Index(i) => steps.push(scan::Step::Item(i)),
        }
        steps
    }

    /// Returns the path as strict decoding reports it: `spec.containers[0].port`.
    pub(super) fn path(&self, has_keys: bool) -> String {
        let mut out = self.parent.map_or_else(String::new, |parent| parent.path(has_keys));
        match self.step {
            Step::Key(_) if !has_keys => {}
            Step::Root => {}
            Step::Field(name, _) | Step::Key(name) => {
                if !out.is_empty() {
                    out.push('.');
                }
                out.push_str(name);
            }
            Step::Index(i) => write!(out, "[{i}]").expect("writing to a string"),
        }
        out
    }

    /// Returns whether rules tell an empty list, an empty map or the zero time in this field from an absent one. For
    /// metadata, that depends on what holds it.
    pub(super) fn tells_empty(&self) -> bool {
        let Step::Field(name, object) = self.step else { return false };
        let Some(Place { step: Step::Field("metadata", holder), .. }) = self.parent else {
            return object.field(name).is_some_and(|field| {
                field.tells_empty || super::empty::is_time_pointer(field) && !self.is_in_custom_metadata()
            });
        };
        match holder.definition.map(builtin::type_name) {
            Some("PersistentVolumeClaimTemplate" | "ResourceClaimTemplateSpec") => {
                matches!(
                    name,
                    "creationTimestamp" | "deletionTimestamp" | "finalizers" | "managedFields" | "ownerReferences"
                )
            }
            Some(_) => name == "deletionTimestamp",
            None => false,
        }
    }

    /// Returns whether the document is metadata alone, which upstream encodes again before any rule sees it.
    fn is_in_custom_metadata(&self) -> bool {
        match (self.parent, &self.step) {
            (Some(parent), _) if parent.parent.is_some() => parent.is_in_custom_metadata(),
            (_, Step::Field(_, root)) => root.definition.map(builtin::type_name) == Some("ObjectMeta"),
            _ => false,
        }
    }

    /// Returns the innermost struct and the field names leading to the value:
    /// `ContainerPort.spec.containers.ports.containerPort`.
    fn go_field(&self) -> Option<String> {
        let mut names = Vec::new();
        let mut innermost = None;
        let mut place = Some(self);
        while let Some(at) = place {
            if let Step::Field(name, object) = at.step {
                names.push(name);
                embedding(&object.embedded, name, &mut names);
                // An error that a type's own decoder returns is given the struct around that type.
                if innermost.is_none() || object.field(name).is_some_and(|field| has_own_decoder(&field.schema)) {
                    innermost = Some(object);
                }
            }
            place = at.parent;
        }
        let innermost = innermost?;
        let own = innermost.go_type.as_deref().map_or("", last);
        names.push(match innermost.definition {
            Some(id) => builtin::type_name(id),
            None => own,
        });
        names.reverse();
        Some(names.join("."))
    }

    /// Returns the named Go type, if any, of a member, list item or map value.
    fn named_type(&self) -> Option<&'static str> {
        let member = match self.step {
            Step::Index(_) | Step::Key(_) => self.parent?,
            _ => self,
        };
        let Step::Field(name, object) = member.step else { return None };
        let named = builtin::named_go_type(object.definition?, name)?;
        match self.step {
            Step::Index(_) => named.strip_prefix("[]"),
            Step::Key(_) => named.strip_prefix("map[")?.split_once(']').map(|(_, values)| values),
            _ => Some(named),
        }
    }

    /// Returns Go's message for a type mismatch.
    pub(super) fn type_error(&self, found: &str, wanted: &Schema) -> String {
        let wanted = self.named_type().map_or_else(|| go_type(wanted), String::from);
        match self.go_field() {
            Some(field) => format!("json: cannot unmarshal {found} into Go struct field {field} of type {wanted}"),
            None => format!("json: cannot unmarshal {found} into Go value of type {wanted}"),
        }
    }
}

fn has_own_decoder(schema: &Schema) -> bool {
    match &schema.resolve().shape {
        Shape::Map(values) => has_own_decoder(values),
        shape => matches!(shape, Shape::SchemaOr(_)),
    }
}

fn last(name: &str) -> &str {
    name.rsplit('.').next().unwrap_or(name)
}

/// Collects the embedded structs that contain a member, innermost first.
fn embedding<'a>(embedded: &'a [Embedded], field: &str, names: &mut Vec<&'a str>) {
    let Some(holder) = embedded.iter().find(|e| embeds(e, field)) else { return };
    if let Some(object) = definition(holder) {
        embedding(&object.embedded, field, names);
    }
    names.push(last(&holder.message));
}

fn definition(embedded: &Embedded) -> Option<&'static Object> {
    builtin::by_message(&embedded.message).and_then(|id| builtin::schema(id).as_object())
}

fn embeds(embedded: &Embedded, field: &str) -> bool {
    match builtin::message(&embedded.message) {
        Some(message) => message.fields.iter().any(|(name, _)| name == field),
        None => definition(embedded).is_some_and(|object| object.field(field).is_some()),
    }
}

/// Returns the Go type of a node, as reflection prints it.
pub(crate) fn go_type(schema: &Schema) -> String {
    // Only Go's names have a package; those in CRDs (`object`, `string`) do not.
    if let Some(named) = schema.validation.as_ref().filter(|it| it.type_name.contains('.')) {
        return named.type_name.to_string();
    }
    match &schema.shape {
        Shape::Any => "interface {}".into(),
        Shape::Object(object) => match object.definition {
            Some(id) => format!("{}.{}", builtin::package(id), builtin::type_name(id)),
            None => object.go_type.as_deref().unwrap_or("map[string]interface {}").into(),
        },
        Shape::Ref(id) => format!("{}.{}", builtin::package(*id), builtin::type_name(*id)),
        Shape::Map(values) => format!("map[string]{}", element_type(values)),
        Shape::List(items) => format!("[]{}", element_type(items)),
        Shape::String(StringFormat::Byte) => "[]uint8".into(),
        Shape::String(StringFormat::Plain | StringFormat::Time | StringFormat::MicroTime | StringFormat::Duration) => {
            "string".into()
        }
        Shape::Integer(IntFormat::Int64) => "int64".into(),
        Shape::Integer(IntFormat::Int32) | Shape::IntOrString => "int32".into(),
        Shape::Integer(IntFormat::Uint32) => "uint32".into(),
        Shape::Integer(IntFormat::Uint8) => "uint8".into(),
        Shape::Number => "float64".into(),
        Shape::Boolean => "bool".into(),
        Shape::Quantity => "resource.Quantity".into(),
        Shape::SchemaOr(ShortForm::List) => "v1.JSONSchemaPropsOrArray".into(),
        Shape::SchemaOr(ShortForm::Bool) => "v1.JSONSchemaPropsOrBool".into(),
        Shape::SchemaOr(ShortForm::Strings) => "v1.JSONSchemaPropsOrStringArray".into(),
    }
}

/// A time reads its own JSON as a string, but keeps its name in the type of a collection.
fn element_type(schema: &Schema) -> String {
    match schema.shape {
        Shape::String(StringFormat::Time) => "v1.Time".into(),
        _ => go_type(schema),
    }
}
