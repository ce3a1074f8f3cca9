//! Loads manifests: YAML or JSON, with multi-document files and lists. Objects are strictly decoded, defaulted and
//! validated as on a create request. They may not refer to cluster objects, because they take effect before any of
//! those do.

use std::{
    collections::{HashMap, HashSet},
    path::Path,
};

use apimachinery::{
    Value,
    codec::{text, yaml, yaml::SeparatorError},
    compatibility::{self, Change},
    config::{ConfigError, Untyped, field, list, root},
    meta::{GvkRef, Meta},
    schema::{Schema, builtin, builtin::Scheme},
};
use auth::{User, reload::Directory};
use registry::{
    defaulted,
    features::{FeatureGate, Features},
    findings_of_new,
    resource::{Resource, WriteContext},
};

use super::{
    SUFFIX,
    error::{ClientFault, ManifestFault, ObjectFault},
};

/// The source locations of upstream's schemes, before and after [`Change::AdmissionSchemesMoved`].
const POLICY_SCHEMES: [&str; 2] = [
    "pkg/admission/plugin/policy/manifest/loader/validating_loader.go:35",
    "pkg/admission/plugin/policy/manifest/loader/validating_loader.go:37",
];
const WEBHOOK_SCHEMES: [&str; 2] = [
    "pkg/admission/plugin/webhook/manifest/loader/loader.go:41",
    "pkg/admission/plugin/webhook/manifest/loader/loader.go:43",
];

/// The kinds that a plugin reads.
pub(super) struct Kinds {
    rows: Vec<Resource>,
    /// The source location of upstream's scheme, as shown in its errors.
    registry: &'static str,
    /// The features with which objects are validated.
    features: Features,
}

/// The objects that a directory holds, by name.
#[derive(Debug, Default)]
pub(crate) struct Loaded {
    /// Policies or webhook configurations.
    pub(crate) objects: Vec<Value>,
    /// Policy bindings.
    pub(crate) bindings: Vec<Value>,
}

/// A decoded document.
enum Decoded<'a> {
    /// Objects of a row.
    Objects(&'a Resource, Vec<Value>),
    /// A list of arbitrary objects.
    List(Box<Untyped>),
    /// A type the plugin does not support, by its Go name.
    Unsupported(String),
}

/// An object with its row.
struct Read<'a> {
    row: &'a Resource,
    object: Value,
}

impl Kinds {
    pub(super) fn of(plugin: &str, rows: &[Resource]) -> Self {
        let (kinds, schemes): (&[&str], _) = match plugin {
            "ValidatingAdmissionPolicy" => {
                (&["ValidatingAdmissionPolicy", "ValidatingAdmissionPolicyBinding"], POLICY_SCHEMES)
            }
            "MutatingAdmissionPolicy" => {
                (&["MutatingAdmissionPolicy", "MutatingAdmissionPolicyBinding"], POLICY_SCHEMES)
            }
            "MutatingAdmissionWebhook" => (&["MutatingWebhookConfiguration"], WEBHOOK_SCHEMES),
            _ => (&["ValidatingWebhookConfiguration"], WEBHOOK_SCHEMES),
        };
        let [original, moved] = schemes;
        let registry = if Change::AdmissionSchemesMoved.applies() { moved } else { original };
        let rows = rows.iter().filter(|row| kinds.contains(&row.kind.as_str())).cloned().collect();
        Kinds { rows, registry, features: features_of_manifests() }
    }

    /// Loads the objects from the files.
    ///
    /// # Errors
    /// Reports the first invalid object and the file that contains it.
    pub(super) fn load(&self, files: &Directory) -> Result<Loaded, ManifestFault> {
        let mut loaded = Loaded::default();
        let mut seen: HashMap<(&str, String), &Path> = HashMap::new();
        for (path, content) in files.files() {
            let file = || path.display().to_string();
            let (text, malformed) = text::decode(content);
            malformed.iter().for_each(|warning| tracing::warn!("{}: {warning}", file()));
            let documents = yaml::documents(&text)
                .map_err(|SeparatorError(separator)| ManifestFault::Separator { file: file(), separator })?;
            for (offset, document) in documents {
                let objects = Untyped::read(document.as_bytes()).map_err(ObjectFault::from).and_then(|untyped| {
                    let untyped = untyped.after_lines(offset);
                    untyped.warnings().iter().for_each(|warning| tracing::warn!("{}: {warning}", file()));
                    self.accepted(self.decoded(untyped)?)
                });
                let read = objects.and_then(|objects| {
                    for Read { row, object } in objects {
                        check_name(row, &object, path, &mut seen)?;
                        check_constraints(row, &object, path)?;
                        let is_binding = row.kind.ends_with("Binding");
                        if is_binding { &mut loaded.bindings } else { &mut loaded.objects }.push(object);
                    }
                    Ok(())
                });
                read.map_err(|fault| ManifestFault::Object { file: file(), fault })?;
            }
        }
        check_references(&loaded)?;
        warn_of_unbound(&loaded, &seen);
        for objects in [&mut loaded.objects, &mut loaded.bindings] {
            objects.sort_by(|a, b| Meta::of(a).name().cmp(Meta::of(b).name()));
        }
        Ok(loaded)
    }

    fn decoded(&self, untyped: Untyped) -> Result<Decoded<'_>, ObjectFault> {
        if untyped.kind == "List" {
            untyped
                .clone()
                .shaped(&root("v1.List", [field("metadata", Schema::default()), list("items", Schema::default())]))?;
            return Ok(Decoded::List(Box::new(untyped)));
        }
        let (kind, of_list) = match untyped.kind.strip_suffix("List") {
            Some(kind) => (kind, true),
            None => (untyped.kind.as_str(), false),
        };
        let row = self.rows.iter().find(|row| row.kind == kind && row.api_version() == untyped.api_version);
        let Some((row, shape)) = row.and_then(|row| Some((row, shape(&untyped)?))) else {
            return Ok(self.unsupported(untyped)?);
        };
        let document = untyped.shaped(shape)?;
        let objects = match of_list {
            true => document.get("items").and_then(Value::as_array).unwrap_or_default().to_vec(),
            false => vec![document],
        };
        Ok(Decoded::Objects(row, objects))
    }

    fn accepted<'a>(&'a self, decoded: Decoded<'a>) -> Result<Vec<Read<'a>>, ObjectFault> {
        match decoded {
            Decoded::Objects(row, objects) => objects.into_iter().map(|object| self.judged(row, object)).collect(),
            Decoded::Unsupported(go_type) => Err(ObjectFault::Unsupported(go_type)),
            Decoded::List(list) => {
                let mut objects = Vec::new();
                for index in 0..list.document.get("items").and_then(Value::as_array).map_or(0, <[Value]>::len) {
                    let item = list.embedded("items", index, None).map_err(ConfigError::from).and_then(Untyped::typed);
                    let decoded = item.map_err(ObjectFault::from).and_then(|item| self.decoded(item));
                    let decoded = decoded.map_err(|fault| ObjectFault::Item(Box::new(fault)))?;
                    objects.extend(self.accepted(decoded)?);
                }
                Ok(objects)
            }
        }
    }

    fn judged<'a>(&self, row: &'a Resource, object: Value) -> Result<Read<'a>, ObjectFault> {
        let object = defaulted(row, object);
        let user = User::loopback();
        let cx = WriteContext {
            group: &row.group,
            version: &row.version,
            namespace: "",
            subresource: "",
            user: &user,
            features: &self.features,
        };
        let errors = findings_of_new(row, &cx, &object);
        if errors.is_empty() {
            return Ok(Read { row, object });
        }
        let name = Meta::of(&object).name().to_owned();
        Err(ObjectFault::Invalid { kind: row.kind.clone(), name, errors })
    }

    fn unsupported(&self, untyped: Untyped) -> Result<Decoded<'_>, ConfigError> {
        match untyped.api_version.rsplit_once('/') {
            _ if untyped.kind == "Status" => Ok(Decoded::Unsupported("v1.Status".to_owned())),
            Some((group @ "admissionregistration.k8s.io", version))
                if Scheme::of_group(group).knows(GvkRef::new(group, version, &untyped.kind)) =>
            {
                Ok(Decoded::Unsupported(format!("{version}.{}", untyped.kind)))
            }
            _ => Err(untyped.unregistered(self.registry).into()),
        }
    }
}

/// Returns the features of the server's release, which select its declared validation. They lack the gate of manifests
/// itself, because it reserves the names of manifests, and so would refuse them all.
fn features_of_manifests() -> Features {
    let of_release = Features::of_release(compatibility::release());
    let gates = FeatureGate::ALL.iter().filter(|gate| **gate != FeatureGate::ManifestBasedAdmissionControlConfig);
    let names = gates.map(|gate| gate.name()).chain(Change::ALL.iter().map(|change| change.name()));
    names.filter(|name| of_release.allows(Some(*name))).collect()
}

fn shape(untyped: &Untyped) -> Option<&'static Schema> {
    let (group, version) = untyped.api_version.rsplit_once('/')?;
    builtin::schema_of(GvkRef::new(group, version, &untyped.kind))
}

fn check_name<'a, 'f>(
    row: &'a Resource,
    object: &Value,
    path: &'f Path,
    seen: &mut HashMap<(&'a str, String), &'f Path>,
) -> Result<(), ObjectFault> {
    let (name, file) = (Meta::of(object).name().to_owned(), path.display().to_string());
    if name.is_empty() {
        return Err(ObjectFault::NoName { file });
    }
    if !name.ends_with(SUFFIX) {
        return Err(ObjectFault::NameSuffix { name, file });
    }
    match seen.insert((&row.kind, name.clone()), path) {
        None => Ok(()),
        Some(before) => Err(ObjectFault::Duplicate { name, file, before: before.display().to_string() }),
    }
}

/// Rejects manifests that refer to cluster state.
fn check_constraints(row: &Resource, object: &Value, path: &Path) -> Result<(), ObjectFault> {
    let (kind, name) = (&row.kind, Meta::of(object).name());
    let has = |member: &str| object.at(&["spec", member]).is_some_and(|value| !value.is_null());
    if kind.ends_with("Configuration") {
        let webhooks = object.get("webhooks").and_then(Value::as_array).unwrap_or_default();
        return webhooks.iter().try_for_each(|webhook| check_client(webhook, name, path));
    }
    if !kind.ends_with("Binding") {
        return match has("paramKind") {
            true => Err(ObjectFault::ParamKind { kind: kind.clone(), name: name.to_owned() }),
            false => Ok(()),
        };
    }
    let policy = object.str_at(&["spec", "policyName"]).unwrap_or_default();
    if policy.is_empty() {
        return Err(ObjectFault::NoPolicyName(name.to_owned()));
    }
    if !policy.ends_with(SUFFIX) {
        return Err(ObjectFault::PolicySuffix { binding: name.to_owned(), policy: policy.to_owned() });
    }
    match has("paramRef") {
        true => Err(ObjectFault::ParamRef(name.to_owned())),
        false => Ok(()),
    }
}

fn check_client(webhook: &Value, configuration: &str, path: &Path) -> Result<(), ObjectFault> {
    let client = |member: &str| webhook.at(&["clientConfig", member]).filter(|value| !value.is_null());
    let fault = match client("url").and_then(Value::as_str) {
        _ if client("service").is_some() => ClientFault::Service,
        None | Some("") => ClientFault::NoUrl,
        Some(_) => return Ok(()),
    };
    Err(ObjectFault::Client {
        webhook: webhook.str_at(&["name"]).unwrap_or_default().to_owned(),
        configuration: configuration.to_owned(),
        file: path.display().to_string(),
        fault,
    })
}

fn check_references(loaded: &Loaded) -> Result<(), ManifestFault> {
    let policies: HashSet<&str> = loaded.objects.iter().map(|policy| Meta::of(policy).name()).collect();
    for binding in &loaded.bindings {
        let (name, policy) = (Meta::of(binding).name(), binding.str_at(&["spec", "policyName"]).unwrap_or_default());
        if !policies.contains(policy) {
            return Err(ManifestFault::NoPolicy { binding: name.to_owned(), policy: policy.to_owned() });
        }
    }
    Ok(())
}

/// Warns of policies that no binding puts into effect.
fn warn_of_unbound(loaded: &Loaded, files: &HashMap<(&str, String), &Path>) {
    let bound: HashSet<&str> = loaded.bindings.iter().filter_map(|b| b.str_at(&["spec", "policyName"])).collect();
    for ((kind, name), file) in files {
        if kind.ends_with("Policy") && !bound.contains(name.as_str()) {
            tracing::warn!("{}: {kind} {name:?} has no binding, so it has no effect", file.display());
        }
    }
}
