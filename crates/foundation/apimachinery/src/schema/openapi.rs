//! Renders the schemas of built-in types and CRDs as OpenAPI v2 and v3 definitions.

use super::{Field, IntFormat, ListType, PatchStrategy, Schema, Shape, ShortForm, StringFormat, TypeId, builtin};
use crate::{Map, Str, Value, array, meta::GvkRef, object};

/// An OpenAPI version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Flavor {
    /// Swagger 2.0, which kubectl before 1.27 reads: no defaults, no alternatives.
    V2,
    /// OpenAPI 3.0.
    V3,
}

/// Options for rendering built-in definitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Telling {
    /// The OpenAPI version.
    pub flavor: Flavor,
    /// Whether members list their allowed values (feature gate OpenAPIEnums).
    pub enums: bool,
}

impl From<Flavor> for Telling {
    fn from(flavor: Flavor) -> Self {
        Telling { flavor, enums: true }
    }
}

/// A lookup for the description of a built-in definition or one of its fields.
pub type Prose<'a> = &'a dyn Fn(TypeId, Option<&str>) -> Option<Str>;

/// A kind defined by a CRD.
#[derive(Clone, Copy, Debug)]
pub struct CustomKind<'a> {
    /// The group.
    pub group: &'a str,
    /// The version.
    pub version: &'a str,
    /// The kind.
    pub kind: &'a str,
    /// The list kind.
    pub list_kind: &'a str,
    /// The resource's plural name.
    pub plural: &'a str,
    /// The version's `selectableFields`, as given in the CRD.
    pub selectable_fields: &'a [Value],
}

const OBJECT_META: &str = "io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta";
const CONVENTIONS: &str = "https://git.k8s.io/community/contributors/devel/sig-architecture/api-conventions.md";
const LIST_META: &str = "io.k8s.apimachinery.pkg.apis.meta.v1.ListMeta";

fn target(name: &str, flavor: Flavor) -> Value {
    let place = match flavor {
        Flavor::V2 => "#/definitions/",
        Flavor::V3 => "#/components/schemas/",
    };
    format!("{place}{name}").into()
}

/// Builds a reference. With sibling members, OpenAPI 3 allows it only inside `allOf`.
fn reference(name: &str, flavor: Flavor, beside_others: bool) -> Vec<(Str, Value)> {
    let reference = (Str::from("$ref"), target(name, flavor));
    match flavor {
        Flavor::V3 if beside_others => vec![("allOf".into(), array![Map::from_entries(vec![reference])])],
        _ => vec![reference],
    }
}

/// Returns the definition that a shape corresponds to, if any.
fn definition_of(shape: &Shape) -> Option<TypeId> {
    let name = match shape {
        Shape::Ref(id) => return Some(*id),
        Shape::String(StringFormat::Time) => "apimachinery.pkg.apis.meta.v1.Time",
        Shape::String(StringFormat::MicroTime) => "apimachinery.pkg.apis.meta.v1.MicroTime",
        Shape::Quantity => "apimachinery.pkg.api.resource.Quantity",
        Shape::IntOrString => "apimachinery.pkg.util.intstr.IntOrString",
        Shape::SchemaOr(form) => match form {
            ShortForm::List => "apiextensions-apiserver.pkg.apis.apiextensions.v1.JSONSchemaPropsOrArray",
            ShortForm::Bool => "apiextensions-apiserver.pkg.apis.apiextensions.v1.JSONSchemaPropsOrBool",
            ShortForm::Strings => "apiextensions-apiserver.pkg.apis.apiextensions.v1.JSONSchemaPropsOrStringArray",
        },
        _ => return None,
    };
    builtin::by_name(name)
}

/// Returns the definitions that a definition refers to, without duplicates.
pub fn references(id: TypeId) -> Vec<TypeId> {
    fn collect(shape: &Shape, out: &mut Vec<TypeId>) {
        match shape {
            Shape::List(inner) | Shape::Map(inner) => collect(&inner.shape, out),
            shape => out.extend(definition_of(shape)),
        }
    }
    let mut out = Vec::new();
    if let Shape::Object(object) = &builtin::schema(id).shape {
        object.fields.iter().for_each(|f| collect(&f.schema.shape, &mut out));
    }
    out.sort_unstable();
    out.dedup();
    out
}

/// Renders a built-in definition.
pub fn definition(id: TypeId, telling: impl Into<Telling>, prose: Prose<'_>) -> Value {
    let telling = telling.into();
    let schema = builtin::schema(id);
    let mut out = Map::new();
    if let Some(text) = prose(id, None) {
        out.insert("description", text);
    }
    match &schema.shape {
        Shape::Object(object) => {
            out.insert("type", "object");
            let properties =
                object.fields.iter().map(|f| (f.name.clone(), field(f, telling, prose(id, Some(&f.name)))));
            let properties: Map = properties.collect();
            if !properties.is_empty() {
                out.insert("properties", properties);
            }
            let mut required: Vec<&Field> = object.fields.iter().filter(|f| f.required).collect();
            // Use Go struct order, which matches protobuf field order except for apiVersion and kind.
            let order = REORDERED.iter().find(|(name, _)| *name == builtin::type_name(id)).map(|(_, order)| *order);
            let place = |f: &Field| order.and_then(|order| order.iter().position(|name| f.name == *name));
            let number = |f: &Field| f.proto.as_ref().map(|p| p.number);
            required.sort_by_key(|f| (place(f), f.name != "apiVersion", f.name != "kind", number(f)));
            if !required.is_empty() {
                out.insert("required", required.iter().map(|f| Value::from(&f.name)).collect::<Value>());
            }
            if let Some(map_type) = map_type(schema) {
                out.insert("x-kubernetes-map-type", map_type);
            }
            if let Some(unions) = &object.unions {
                out.insert("x-kubernetes-unions", unions.clone());
            }
        }
        shape => out.extend(special(id, shape, telling.flavor)),
    }
    let kinds = builtin::kinds().iter().filter(|k| k.id == builtin::in_all_releases(id));
    let kinds: Vec<Value> = kinds.map(|k| gvk(GvkRef::new(k.group, k.version, k.kind))).collect();
    if !kinds.is_empty() {
        out.insert("x-kubernetes-group-version-kind", kinds);
    }
    Value::Object(out)
}

fn gvk(GvkRef { group, version, kind }: GvkRef<'_>) -> Value {
    object! { "group" => group, "kind" => kind, "version" => version }
}

/// Types whose field order differs between Go and protobuf.
const REORDERED: [(&str, &[&str]); 4] = [
    ("CertificateSigningRequestSpec", &["request", "signerName", "usages"]),
    ("HTTPIngressPath", &["pathType", "backend"]),
    ("CustomResourceDefinitionNames", &["plural", "kind"]),
    ("APIResource", &["name", "singularName", "namespaced", "kind", "verbs"]),
];

/// Builds a definition that is not an object with members.
fn special(id: TypeId, shape: &Shape, flavor: Flavor) -> Vec<(Str, Value)> {
    let either = |a: &str, b: &str| vec![("oneOf".into(), array![object! { "type" => a }, object! { "type" => b }])];
    let typed = |name: &str| vec![(Str::from("type"), Value::from(name))];
    match (shape, flavor) {
        (Shape::Quantity, Flavor::V3) => either("string", "number"),
        (Shape::Quantity, Flavor::V2) => typed("string"),
        (Shape::IntOrString, Flavor::V3) => {
            [vec![("format".into(), "int-or-string".into())], either("integer", "string")].concat()
        }
        (Shape::IntOrString, Flavor::V2) => [typed("string"), vec![("format".into(), "int-or-string".into())]].concat(),
        (Shape::String(_), _) => [typed("string"), vec![("format".into(), "date-time".into())]].concat(),
        (Shape::Any, _) if builtin::type_name(id) != "JSON" => typed("object"),
        _ => Vec::new(),
    }
}

fn field(field: &Field, telling: Telling, prose: Option<Str>) -> Value {
    let schema = &field.schema;
    let mut out = place(schema, telling, true);
    let values = if telling.enums { schema.enumeration.as_slice() } else { &[] };
    if let Some(text) = described(prose, values) {
        out.push(("description".into(), text.into()));
    }
    let is_map = matches!(schema.shape, Shape::Map(_) | Shape::Ref(_));
    let list_type = match &schema.list_type {
        // Bytes also count as a list.
        ListType::Atomic if schema.atomic && !is_map => Some("atomic"),
        ListType::Atomic => None,
        ListType::Set => Some("set"),
        ListType::Map(keys) => {
            out.push(("x-kubernetes-list-map-keys".into(), keys.iter().map(Value::from).collect()));
            Some("map")
        }
    };
    if let Some(list_type) = list_type {
        out.push(("x-kubernetes-list-type".into(), list_type.into()));
    }
    if is_map && let Some(map_type) = map_type(schema) {
        out.push(("x-kubernetes-map-type".into(), map_type.into()));
    }
    if let Some(patch) = schema.patch.as_deref() {
        out.extend(patch_members(patch));
    }
    if let [(key, wrapped)] = &out[..]
        && key == "allOf"
    {
        return wrapped.as_array().and_then(<[Value]>::first).cloned().unwrap_or_default(); // it has no siblings
    }
    Value::Object(Map::from_entries(out))
}

/// Returns the `x-kubernetes-map-type` of a struct or a map, if it declares one.
fn map_type(schema: &Schema) -> Option<&'static str> {
    if schema.atomic { Some("atomic") } else { schema.granular.then_some("granular") }
}

fn patch_members(patch: &PatchStrategy) -> Vec<(Str, Value)> {
    let strategy = match (patch.merge, patch.retain_keys) {
        (true, true) => "merge,retainKeys",
        (false, true) => "retainKeys",
        _ if patch.replace => "replace",
        _ => "merge",
    };
    let mut out = vec![("x-kubernetes-patch-strategy".into(), strategy.into())];
    out.extend(patch.merge_key.as_ref().map(|key| ("x-kubernetes-patch-merge-key".into(), key.into())));
    out
}

/// Builds the type, format, default and enum values of a node.
fn place(schema: &Schema, telling: Telling, member: bool) -> Vec<(Str, Value)> {
    let mut out = match definition_of(&schema.shape) {
        Some(id) => reference(&builtin::name(id), telling.flavor, member),
        None => shape(&schema.shape, telling),
    };
    if let Some(default) = schema.default.as_ref().filter(|_| telling.flavor == Flavor::V3) {
        out.push(("default".into(), default.clone()));
    }
    if telling.enums && !schema.enumeration.is_empty() {
        out.push(("enum".into(), schema.enumeration.clone().into()));
    }
    out
}

/// Returns a member's description with its allowed values appended.
fn described(prose: Option<Str>, values: &[Value]) -> Option<Str> {
    if values.is_empty() {
        return prose;
    }
    let mut text = prose.map_or_else(String::new, |prose| format!("{prose}\n\n"));
    text.push_str("Possible enum values:");
    for value in values.iter().filter_map(Value::as_str) {
        text.push_str(&format!("\n - `{value:?}`"));
    }
    Some(text.into())
}

fn shape(shape: &Shape, telling: Telling) -> Vec<(Str, Value)> {
    let (type_name, format) = match shape {
        Shape::Object(_) | Shape::Map(_) => ("object", None),
        Shape::List(_) => ("array", None),
        Shape::String(StringFormat::Byte) => ("string", Some("byte")),
        Shape::String(_) => ("string", None),
        Shape::Integer(IntFormat::Int32) => ("integer", Some("int32")),
        Shape::Integer(_) => ("integer", Some("int64")),
        Shape::Number => ("number", Some("double")),
        Shape::Boolean => ("boolean", None),
        _ => return Vec::new(),
    };
    let mut out = vec![(Str::from("type"), Value::from(type_name))];
    out.extend(format.map(|f| ("format".into(), f.into())));
    let inner = |schema: &Schema| Value::Object(Map::from_entries(place(schema, telling, false)));
    match shape {
        Shape::Map(values) => out.push(("additionalProperties".into(), inner(values))),
        Shape::List(items) => out.push(("items".into(), inner(items))),
        _ => {}
    }
    out
}

impl CustomKind<'_> {
    /// Returns the definition name: reversed group labels, version and kind (`dev.example.v1.Clock`). The name of
    /// a built-in definition gets the suffix `_v2`.
    pub fn definition_name(&self, kind: &str) -> String {
        let labels: Vec<&str> = self.group.rsplit('.').collect();
        let name = format!("{}.{}.{kind}", labels.join("."), self.version);
        let is_taken = builtin::by_name(&name).and_then(builtin::current).is_some_and(|id| builtin::name(id) == name);
        if is_taken { name + "_v2" } else { name }
    }

    fn extend(&self, kind: &str, out: &mut Map) {
        out.insert("x-kubernetes-group-version-kind", array![gvk(GvkRef::new(self.group, self.version, kind))]);
        let paths = self.selectable_fields.iter().filter_map(|f| f.str_at(&["jsonPath"]));
        let paths: Vec<Value> = paths.map(|p| object! { "fieldPath" => p.strip_prefix('.').unwrap_or(p) }).collect();
        if !paths.is_empty() {
            out.insert("x-kubernetes-selectable-fields", paths);
        }
    }

    /// Builds the kind's schema from its version's `openAPIV3Schema` (decoded as JSONSchemaProps), if any.
    pub fn schema(&self, props: Option<&Value>, flavor: Flavor, prose: Prose<'_>) -> Value {
        let preserving = |p: &Value| p.get("x-kubernetes-preserve-unknown-fields") == Some(&Value::Bool(true));
        let mut out = match props {
            Some(props) if !(flavor == Flavor::V2 && preserving(props)) => {
                let mut out = custom_node(props, flavor, prose);
                let properties = out.entry("properties").make_object();
                properties.extend(type_meta(flavor, prose, OBJECT_META));
                out
            }
            // Listing any properties would make kubectl reject all others.
            _ => Map::from_entries(vec![("type".into(), "object".into())]),
        };
        self.extend(self.kind, &mut out);
        Value::Object(out)
    }

    /// Builds the list kind's schema.
    pub fn list_schema(&self, flavor: Flavor, prose: Prose<'_>) -> Value {
        let item = Map::from_entries(reference(&self.definition_name(self.kind), flavor, false));
        let mut properties: Map = type_meta(flavor, prose, LIST_META).into_iter().collect();
        properties.insert(
            "items",
            object! {
                "description" => format!("List of {}. More info: {CONVENTIONS}", self.plural),
                "type" => "array",
                "items" => item,
            },
        );
        let mut out = Map::new();
        out.insert("description", format!("{} is a list of {}", self.list_kind, self.kind));
        out.insert("type", "object");
        out.insert("required", array!["items"]);
        out.insert("properties", properties);
        self.extend(self.list_kind, &mut out);
        Value::Object(out)
    }
}

/// Builds the apiVersion, kind and metadata properties.
fn type_meta(flavor: Flavor, prose: Prose<'_>, metadata: &str) -> Vec<(Str, Value)> {
    // These descriptions are the same for every kind.
    let kind = if metadata == LIST_META { "ConfigMapList" } else { "ConfigMap" };
    let model = builtin::by_gvk(GvkRef::new("", "v1", kind)).expect("the table has ConfigMap and its list");
    let described = |name: &'static str, mut entries: Vec<(Str, Value)>| {
        entries.extend(prose(model, Some(name)).map(|text| ("description".into(), text.into())));
        (Str::from(name), Value::Object(Map::from_entries(entries)))
    };
    let text = || vec![(Str::from("type"), Value::from("string"))];
    vec![
        described("apiVersion", text()),
        described("kind", text()),
        described("metadata", reference(metadata, flavor, true)),
    ]
}

/// Builds the published form of a CRD schema node, dropping what v2 cannot express and adding what embedded resources
/// imply.
fn custom_node(props: &Value, flavor: Flavor, prose: Prose<'_>) -> Map {
    let mut out = props.as_object().cloned().unwrap_or_default();
    let preserving = props.get("x-kubernetes-preserve-unknown-fields") == Some(&Value::Bool(true));
    if flavor == Flavor::V2 {
        for key in ["allOf", "anyOf", "oneOf", "not", "default"] {
            out.remove(key);
        }
        let nullable = out.remove("nullable") == Some(Value::Bool(true));
        if nullable || preserving {
            for key in ["type", "items", "properties"] {
                out.remove(key);
            }
        }
    } else if props.get("x-kubernetes-int-or-string") == Some(&Value::Bool(true)) {
        say_int_or_string(&mut out);
    }
    for key in ["items", "additionalProperties"] {
        if let Some(value) = out.get_mut(key).filter(|v| v.as_object().is_some()) {
            *value = custom_node(value, flavor, prose).into();
        }
    }
    if let Some(Value::Object(properties)) = out.get_mut("properties") {
        for (_, value) in properties.iter_mut() {
            *value = custom_node(value, flavor, prose).into();
        }
    }
    let embedded = props.get("x-kubernetes-embedded-resource") == Some(&Value::Bool(true));
    if embedded && !(flavor == Flavor::V2 && preserving) {
        let members = out.entry("properties").make_object();
        members.extend(type_meta(flavor, prose, OBJECT_META));
        for (name, text) in EMBEDDED {
            if let Some(member) = members.get_mut(name) {
                member.set(&["description"], format!("{text} More info: {CONVENTIONS}{}", anchor(name)));
            }
        }
        let mut required = props.get("required").and_then(Value::as_array).unwrap_or_default().to_vec();
        for name in ["kind", "apiVersion"] {
            if !required.iter().any(|r| r.as_str() == Some(name)) {
                required.push(name.into());
            }
        }
        out.insert("required", required);
    }
    out
}

/// The descriptions of an embedded resource's kind and apiVersion.
const EMBEDDED: [(&str, &str); 2] = [
    ("kind", "kind is a string value representing the type of this object. In CamelCase."),
    ("apiVersion", "apiVersion defines the versioned schema of this representation of an object."),
];

/// Returns a member's anchor in the API conventions.
fn anchor(member: &str) -> &'static str {
    if member == "kind" { "#types-kinds" } else { "#resources" }
}

/// Spells out the int-or-string extension as alternatives, unless the schema already does.
fn say_int_or_string(schema: &mut Map) {
    let types = array![object! { "type" => "integer" }, object! { "type" => "string" }];
    let first = schema.get("allOf").and_then(Value::as_array).and_then(<[Value]>::first);
    let said = schema.get("anyOf") == Some(&types) || first.and_then(|first| first.get("anyOf")) == Some(&types);
    let alternatives = schema.get("anyOf").and_then(Value::as_array).is_some_and(|any| !any.is_empty());
    match (said, alternatives) {
        (true, _) => {}
        (false, false) => {
            schema.insert("anyOf", types);
        }
        (false, true) => {
            let mut all = vec![object! { "anyOf" => types }];
            all.extend(schema.get("allOf").and_then(Value::as_array).unwrap_or_default().iter().cloned());
            schema.insert("allOf", all);
        }
    }
}

#[cfg(test)]
mod tests;
