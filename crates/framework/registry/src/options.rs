//! Parses and validates CreateOptions, UpdateOptions, PatchOptions and DeleteOptions from the query and body.

use apimachinery::{
    Str, Value,
    compatibility::Change,
    meta::{
        field_error::FieldError,
        go_text::{is_print, quote},
        gvk::GroupKind,
        status::Status,
        validation::{validate_dry_run, validate_field_manager},
    },
    request::Query,
};

/// The name of the option that deletes a corrupt object.
pub const IGNORE_READ_ERROR: &str = "ignoreStoreReadErrorWithClusterBreakingPotential";

/// The handling of unknown and duplicate fields in a body.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FieldValidation {
    /// Drop them silently.
    Ignore,
    /// Drop them and report them in Warning headers.
    #[default]
    Warn,
    /// Reject the request.
    Strict,
}

/// Options of a create, an update or a patch.
#[derive(Clone, Debug, Default)]
pub struct WriteOptions {
    /// Whether to do everything except write.
    pub dry_run: bool,
    /// The manager of the fields this write sets: the parameter, or the User-Agent prefix.
    pub field_manager: Str,
    /// How unknown fields are handled.
    pub field_validation: FieldValidation,
    /// Whether to take ownership of other managers' fields (apply only).
    pub force: bool,
    /// The options as the client sent them, which admission sees.
    pub asked: AskedOptions,
}

/// The options exactly as the request specified them, empty where omitted.
#[derive(Clone, Debug, Default)]
pub struct AskedOptions {
    /// `fieldManager`
    pub field_manager: Str,
    /// `fieldValidation`
    pub field_validation: Str,
}

/// The kind of write that the options belong to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteKind {
    /// POST
    Create,
    /// PUT
    Update,
    /// PATCH other than apply
    Patch,
    /// Server-side apply
    Apply,
}

impl WriteOptions {
    /// Reads and validates the query.
    pub fn read(query: &Query, user_agent: &str, kind: WriteKind) -> Result<Self, Status> {
        let mut errors = Vec::new();
        let manager = query.get("fieldManager").unwrap_or("");
        let force = query.has("force").then(|| query.flag("force"));
        if kind == WriteKind::Apply && manager.is_empty() {
            errors.push(FieldError::required("fieldManager", "is required for apply patch"));
        }
        if kind == WriteKind::Patch && force.is_some() {
            errors.push(FieldError::forbidden("force", "may not be specified for non-apply patch"));
        }
        errors.extend(validate_field_manager(manager, "fieldManager"));
        let dry_run: Vec<&str> = query.all("dryRun").collect();
        errors.extend(validate_dry_run(&dry_run));
        let field_validation = match query.get("fieldValidation").unwrap_or("") {
            "" | "Warn" => FieldValidation::Warn,
            "Ignore" => FieldValidation::Ignore,
            "Strict" => FieldValidation::Strict,
            other => {
                errors.push(FieldError::not_supported("fieldValidation", other, ["", "Ignore", "Strict", "Warn"]));
                FieldValidation::Warn
            }
        };
        let name = match kind {
            WriteKind::Create => "CreateOptions",
            WriteKind::Update => "UpdateOptions",
            WriteKind::Patch | WriteKind::Apply => "PatchOptions",
        };
        refuse(name, errors)?;
        let asked = AskedOptions {
            field_manager: manager.into(),
            field_validation: query.get("fieldValidation").unwrap_or("").into(),
        };
        let field_manager = if manager.is_empty() { manager_of_agent(user_agent) } else { manager.into() };
        Ok(WriteOptions {
            dry_run: !dry_run.is_empty(),
            field_manager,
            field_validation,
            force: force.unwrap_or(false),
            asked,
        })
    }

    /// Returns the create or update options as a document, omitting the kind and unset options.
    pub(crate) fn document(&self) -> Value {
        let mut document = Value::object();
        if self.dry_run {
            document.set(&["dryRun"], vec![Value::from("All")]);
        }
        let texts = [("fieldManager", &self.asked.field_manager), ("fieldValidation", &self.asked.field_validation)];
        for (key, text) in texts.into_iter().filter(|(_, text)| !text.is_empty()) {
            document.set(&[key], text);
        }
        document
    }
}

/// Returns the default field manager: the User-Agent up to its first slash, without unprintable characters, truncated
/// to 128 bytes.
fn manager_of_agent(agent: &str) -> Str {
    let name: String = agent.split('/').next().unwrap_or("").chars().filter(|c| is_print(*c)).collect();
    let end = (0..=name.len().min(128)).rev().find(|i| name.is_char_boundary(*i)).unwrap_or(0);
    if name[..end].is_empty() { "unknown".into() } else { name[..end].into() }
}

/// Returns a 422 if the options have validation errors.
pub fn refuse(kind: &str, errors: Vec<FieldError>) -> Result<(), Status> {
    if errors.is_empty() { Ok(()) } else { Err(Status::invalid(&GroupKind::new("meta.k8s.io", kind), "", errors)) }
}

/// The deletion propagation policy for an object's dependents.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Propagation {
    /// Dependents are kept.
    Orphan,
    /// Dependents are deleted after the object.
    Background,
    /// Dependents are deleted before the object.
    Foreground,
}

impl Propagation {
    /// Returns the name that clients use.
    const fn name(self) -> &'static str {
        match self {
            Propagation::Orphan => "Orphan",
            Propagation::Background => "Background",
            Propagation::Foreground => "Foreground",
        }
    }
}

/// Options of a delete.
#[derive(Clone, Debug, Default)]
pub struct DeleteOptions {
    /// The grace period, in seconds.
    pub grace_period_seconds: Option<i64>,
    /// The uid precondition.
    pub uid: Option<Str>,
    /// The resourceVersion precondition.
    pub resource_version: Option<Str>,
    /// The policy for dependents; the kind's default if unset.
    pub propagation: Option<Propagation>,
    /// The legacy form of `propagation`.
    pub orphan_dependents: Option<bool>,
    /// Whether to do everything except delete.
    pub dry_run: bool,
    /// Whether to delete even though the stored object is unreadable.
    pub ignore_store_read_error: bool,
}

impl DeleteOptions {
    /// Returns options whose preconditions hold only while the object is stored exactly as it was read.
    pub fn if_unchanged(object: &Value) -> Self {
        let text = |key| object.str_at(&["metadata", key]).map(Str::from);
        DeleteOptions { uid: text("uid"), resource_version: text("resourceVersion"), ..DeleteOptions::default() }
    }

    /// Reads the options from a DeleteOptions body or, without one, from the query. The option to delete unreadable
    /// objects applies only if the server allows that.
    pub fn read(query: &Query, body: Option<Value>, deletes_unreadable: bool) -> Result<Self, Status> {
        let body = match body {
            Some(body) => body,
            None => Self::of_query(query)?,
        };
        let text = |key: &str| body.get(key).and_then(Value::as_str);
        let mut errors = Vec::new();
        let orphan_dependents = body.get("orphanDependents").and_then(Value::as_bool);
        let policy = text("propagationPolicy");
        if let (Some(policy), Some(_)) = (policy, orphan_dependents) {
            errors.push(FieldError::invalid(
                "propagationPolicy",
                policy,
                "orphanDependents and deletionPropagation cannot be both set",
            ));
        }
        let propagation = match policy {
            None => None,
            Some("Orphan") => Some(Propagation::Orphan),
            Some("Background") => Some(Propagation::Background),
            Some("Foreground") => Some(Propagation::Foreground),
            Some(other) => {
                let known = ["Foreground", "Background", "Orphan", "nil"];
                errors.push(FieldError::not_supported("propagationPolicy", other, known));
                None
            }
        };
        let dry_run: Vec<&str> =
            body.get("dryRun").and_then(Value::as_array).unwrap_or(&[]).iter().filter_map(Value::as_str).collect();
        errors.extend(validate_dry_run(&dry_run));
        let ignore_store_read_error =
            deletes_unreadable && body.get(IGNORE_READ_ERROR).and_then(Value::as_bool) == Some(true);
        if ignore_store_read_error {
            validate_alone(&body, &mut errors);
        }
        refuse("DeleteOptions", errors)?;
        let precondition = |key: &str| body.at(&["preconditions", key]).and_then(Value::as_shared_str).cloned();
        Ok(DeleteOptions {
            grace_period_seconds: body.get("gracePeriodSeconds").and_then(Value::as_i64),
            uid: precondition("uid"),
            resource_version: precondition("resourceVersion"),
            propagation,
            orphan_dependents,
            dry_run: !dry_run.is_empty(),
            ignore_store_read_error,
        })
    }

    /// Returns the options as a document, omitting the kind and unset options.
    pub(crate) fn document(&self) -> Value {
        let mut document = Value::object();
        if self.dry_run {
            document.set(&["dryRun"], vec![Value::from("All")]);
        }
        if let Some(seconds) = self.grace_period_seconds {
            document.set(&["gracePeriodSeconds"], seconds);
        }
        if let Some(orphan) = self.orphan_dependents {
            document.set(&["orphanDependents"], orphan);
        }
        for (key, text) in [("uid", &self.uid), ("resourceVersion", &self.resource_version)] {
            if let Some(text) = text {
                document.set(&["preconditions", key], text);
            }
        }
        if let Some(propagation) = self.propagation {
            document.set(&["propagationPolicy"], propagation.name());
        }
        if self.ignore_store_read_error {
            document.set(&[IGNORE_READ_ERROR], true);
        }
        document
    }

    fn of_query(query: &Query) -> Result<Value, Status> {
        let mut body = Value::object();
        let object = body.make_object();
        if let Some(text) = query.get("gracePeriodSeconds") {
            object.insert("gracePeriodSeconds", parse_int(text)?);
        }
        for name in ["orphanDependents", IGNORE_READ_ERROR] {
            if let Some(text) = query.get(name) {
                object.insert(name, !(text.eq_ignore_ascii_case("false") || text == "0"));
            }
        }
        if let Some(policy) = query.get("propagationPolicy") {
            object.insert("propagationPolicy", policy);
        }
        if query.has("dryRun") {
            object.insert("dryRun", query.all("dryRun").map(Value::from).collect::<Value>());
        }
        Ok(body)
    }
}

/// Validates that [`IGNORE_READ_ERROR`] is not combined with other options.
fn validate_alone(body: &Value, errors: &mut Vec<FieldError>) {
    for name in ["dryRun", "propagationPolicy", "orphanDependents", "gracePeriodSeconds", "preconditions"] {
        let is_set = match body.get(name) {
            None | Some(Value::Null) => false,
            Some(value) => value.as_array().is_none_or(|items| !items.is_empty()),
        };
        if is_set && !(name == "dryRun" && Change::UnsafeDeletionInStorage.applies()) {
            errors.push(FieldError::invalid(IGNORE_READ_ERROR, true, format!("cannot be set together with .{name}")));
        }
    }
}

/// Parses an integer query parameter, with the error messages of Go's strconv.
pub fn parse_int(text: &str) -> Result<i64, Status> {
    text.parse().map_err(|e: std::num::ParseIntError| {
        let why = match e.kind() {
            std::num::IntErrorKind::PosOverflow | std::num::IntErrorKind::NegOverflow => "value out of range",
            _ => "invalid syntax",
        };
        Status::bad_request(format!("strconv.ParseInt: parsing {}: {why}", quote(text)))
    })
}

#[cfg(test)]
mod tests {
    use super::manager_of_agent;

    #[test]
    fn the_default_manager_is_the_agents_name() {
        assert_eq!(manager_of_agent("some-tool/1.2 (linux; amd64) rest"), "some-tool");
        assert_eq!(manager_of_agent(""), "unknown");
        assert_eq!(manager_of_agent(&"é".repeat(100)).len(), 128);
    }
}
