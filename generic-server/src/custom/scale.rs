//! The fields of a custom object that its scale subresource reads and writes.

use apimachinery::{Str, Value, go_text::go_type, meta::field_error::FieldError, patch::go_format};
use registry::resource::SubresourceKind;

/// The paths of the fields, such as `.spec.replicas`.
#[derive(Clone, Debug)]
pub struct ScalePaths {
    /// The desired replica count.
    pub replicas: Str,
    /// The current replica count.
    pub status_replicas: Str,
    /// The label selector, as a string.
    pub selector: Option<Str>,
}

fn split(path: &str) -> Vec<Str> {
    path.strip_prefix('.').unwrap_or(path).split('.').map(Str::from).collect()
}

impl ScalePaths {
    pub(super) fn subresource_kind(&self) -> SubresourceKind {
        let segments = |path: &str| if path.is_empty() { Vec::new() } else { split(path) };
        SubresourceKind::Scale {
            spec_replicas: segments(&self.replicas),
            status_replicas: segments(&self.status_replicas),
            selector: self.selector.as_deref().map(split),
        }
    }

    pub(super) fn spec_errors(&self, object: &Value) -> Option<FieldError> {
        replicas_error(object, &self.replicas)
    }

    pub(super) fn status_errors(&self, object: &Value) -> Vec<FieldError> {
        let mut errors: Vec<FieldError> = replicas_error(object, &self.status_replicas).into_iter().collect();
        if let Some(path) = &self.selector {
            errors.extend(typed(object, path, "string").err().map(|why| FieldError::invalid(path, "", why)));
        }
        errors
    }
}

/// Returns why an object has no Scale. It may have been stored before its CRD had that subresource.
pub(crate) fn unreadable_scale(object: &Value, counts: [&[Str]; 2], selector: Option<&[Str]>) -> Option<String> {
    let fields = counts.map(|path| (path, "int64")).into_iter().chain(selector.map(|path| (path, "string")));
    fields
        .map(|(path, expected)| (format!(".{}", path.join(".")), expected))
        .find_map(|(path, expected)| typed(object, &path, expected).err())
}

/// Returns the value at a path, or an error if it is not of this Go type.
fn typed<'a>(object: &'a Value, path: &str, expected: &str) -> Result<Option<&'a Value>, String> {
    match nested(object, path)? {
        Some(value) if go_type(value) != expected => Err(accessor_error(path, value, expected)),
        found => Ok(found),
    }
}

/// Returns the value at a path, or an error if an intermediate value is neither an object nor null.
fn nested<'a>(object: &'a Value, path: &str) -> Result<Option<&'a Value>, String> {
    let (mut value, mut at) = (object, String::new());
    for key in split(path) {
        at.push('.');
        at.push_str(&key);
        if value.is_null() {
            return Ok(None);
        }
        let Some(members) = value.as_object() else {
            return Err(accessor_error(&at, value, "map[string]interface{}"));
        };
        match members.get(&key) {
            Some(found) => value = found,
            None => return Ok(None),
        }
    }
    Ok(Some(value))
}

fn accessor_error(path: &str, value: &Value, expected: &str) -> String {
    format!("{path} accessor error: {} is of the type {}, expected {expected}", go_format(value), go_type(value))
}

fn replicas_error(object: &Value, path: &str) -> Option<FieldError> {
    let number = match typed(object, path, "int64") {
        Ok(found) => found?.as_i64()?,
        Err(why) => return Some(FieldError::invalid(path, 0, why)),
    };
    let max = i64::from(i32::MAX);
    if number < 0 {
        return Some(FieldError::invalid(path, number, "should be a non-negative integer"));
    }
    (number > max).then(|| FieldError::invalid(path, number, format!("should be less than or equal to {max}")))
}
