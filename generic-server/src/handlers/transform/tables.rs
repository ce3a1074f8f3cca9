//! Renders objects as the rows of a Table.

use apimachinery::{
    Value,
    meta::{field_error::FieldError, status::Status, time},
    object,
};
use bytes::Bytes;
use registry::resource::Column;

use super::{View, meta_version};
use crate::{negotiate::Form, request::Request, response::encode};

/// How much of its object each table row includes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Include {
    Nothing,
    Metadata,
    Object,
}

impl Include {
    /// Reads the `includeObject` parameter.
    pub(super) fn read(request: &Request) -> Result<Self, Status> {
        match request.query.get("includeObject").unwrap_or("") {
            "" | "Metadata" => Ok(Include::Metadata),
            "None" => Ok(Include::Nothing),
            "Object" => Ok(Include::Object),
            other => {
                let detail = "must be 'Metadata', 'Object', 'None', or empty";
                let error = FieldError::invalid("includeObject", other, detail).body();
                Err(Status::bad_request(format!("Unable to convert to Table as requested: includeObject: {error}")))
            }
        }
    }
}

impl View {
    pub(super) fn encode_table(&self, value: &Value, columns: bool) -> Bytes {
        let version = value.str_at(&["metadata", "resourceVersion"]).unwrap_or("").to_owned();
        let meta = if version.is_empty() {
            Value::object()
        } else {
            object! { "resourceVersion" => version }
        };
        let row = self.table_row(value, time::Timestamp::now().seconds());
        encode(&self.table(meta, vec![row], columns), self.accepted).into()
    }

    pub(super) fn table(&self, metadata: Value, rows: Vec<Value>, columns: bool) -> Value {
        let beta = matches!(self.accepted.form, Form::Table { beta: true });
        let definitions = if columns { self.column_definitions() } else { Value::Null };
        object! {
            "kind" => "Table", "apiVersion" => meta_version(beta), "metadata" => metadata,
            "columnDefinitions" => definitions, "rows" => rows,
        }
    }

    pub(super) fn column_definitions(&self) -> Value {
        let definition = |c: &Column| {
            object! {
                "name" => &c.name, "type" => &c.kind, "format" => &c.format,
                "description" => &c.description, "priority" => c.priority,
            }
        };
        self.printer.columns().iter().map(definition).collect::<Vec<_>>().into()
    }

    /// Builds a table row. `now` is the reference time for ages, in seconds.
    pub(super) fn table_row(&self, object: &Value, now: i64) -> Value {
        let mut row = object! { "cells" => self.printer.cells(object, now) };
        let members = row.make_object();
        if let Some(conditions) = self.printer.conditions(object) {
            members.insert("conditions", conditions);
        }
        let beta = matches!(self.accepted.form, Form::Table { beta: true });
        let carried = match self.include {
            Include::Nothing => Value::Null,
            Include::Object => object.clone(),
            Include::Metadata => {
                let mut metadata = object.get("metadata").cloned().unwrap_or_default();
                self.hide_annotations(&mut metadata);
                object! {
                    "kind" => "PartialObjectMetadata", "apiVersion" => meta_version(beta), "metadata" => metadata,
                }
            }
        };
        members.insert("object", carried);
        row
    }
}
