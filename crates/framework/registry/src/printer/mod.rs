//! Table printers: a kind's column definitions and a function that builds an object's cells.

mod cells;

use std::sync::{Arc, OnceLock};

use apimachinery::{Str, Value};
pub use cells::*;

use crate::{
    docs,
    resource::{Column, Printer},
};

/// The source of a column's description.
#[derive(Clone, Copy)]
pub enum Doc {
    /// A field of a type, named relative to `io.k8s.api.` or `io.k8s.`.
    Of(&'static str, &'static str),
    /// A description specific to the table.
    Text(&'static str),
}

/// A column in a kind's table.
#[derive(Clone, Copy)]
pub struct Heading {
    name: &'static str,
    kind: &'static str,
    format: &'static str,
    priority: i64,
    doc: Doc,
    /// How many sentences of the description are shown, or `None` for all.
    sentences: Option<usize>,
}

const META: &str = "apimachinery.pkg.apis.meta.v1.ObjectMeta";

/// The Name column.
pub const NAME: Heading = text("Name", Doc::Of(META, "name")).named();

/// The Age column.
pub const AGE: Heading = text("Age", Doc::Of(META, "creationTimestamp"));

/// Declares a string column.
pub const fn text(name: &'static str, doc: Doc) -> Heading {
    Heading { name, kind: "string", format: "", priority: 0, doc, sentences: None }
}

/// Declares an integer column.
pub const fn integer(name: &'static str, doc: Doc) -> Heading {
    Heading { name, kind: "integer", format: "", priority: 0, doc, sentences: None }
}

/// Declares a boolean column.
pub const fn boolean(name: &'static str, doc: Doc) -> Heading {
    Heading { name, kind: "boolean", format: "", priority: 0, doc, sentences: None }
}

impl Heading {
    /// Marks the column as holding names.
    pub const fn named(mut self) -> Self {
        self.format = "name";
        self
    }

    /// Shows the column only in wide output.
    pub const fn wide(mut self) -> Self {
        self.priority = 1;
        self
    }

    /// Shows only the first sentences of the description.
    pub const fn sentences(mut self, count: usize) -> Self {
        self.sentences = Some(count);
        self
    }

    /// Returns the column definition that rows hold.
    pub fn column(&self) -> Column {
        let description = match self.doc {
            Doc::Text(text) => text,
            Doc::Of(kind, member) => {
                let root = if kind.starts_with("apimachinery.") { "io.k8s." } else { "io.k8s.api." };
                docs::of_member(&format!("{root}{kind}"), member).unwrap_or_default()
            }
        };
        let shown = |count| description.split_inclusive(". ").take(count).map(str::len).sum();
        let description = self.sentences.map_or(description, |count| description[..shown(count)].trim_end());
        Column {
            name: Str::new_static(self.name),
            kind: Str::new_static(self.kind),
            format: Str::new_static(self.format),
            description: Str::new_static(description),
            priority: self.priority,
        }
    }
}

/// The declarative definition of a kind's table.
#[derive(Clone, Copy)]
pub struct Table {
    headings: &'static [Heading],
    cells: fn(&Value, i64) -> Vec<Value>,
    conditions: fn(&Value) -> Option<Value>,
    rank: Option<fn(&[u8]) -> i64>,
    /// Whether an empty table has null rows instead of an empty list.
    nothing: bool,
}

/// A table's printer, which builds its column definitions on first use.
struct Printed {
    table: Table,
    columns: OnceLock<Vec<Column>>,
}

impl Table {
    /// Creates a table from headings and a function that builds one cell per heading, given the time.
    pub const fn new(headings: &'static [Heading], cells: fn(&Value, i64) -> Vec<Value>) -> Self {
        Table { headings, cells, conditions: |_| None, rank: None, nothing: false }
    }

    /// Adds row conditions.
    pub const fn conditions(mut self, conditions: fn(&Value) -> Option<Value>) -> Self {
        self.conditions = conditions;
        self
    }

    /// Orders rows by a number in each object's JSON.
    pub const fn ranked(mut self, rank: fn(&[u8]) -> i64) -> Self {
        self.rank = Some(rank);
        self
    }

    /// Returns a printer for this table.
    pub fn printer(self) -> Arc<dyn Printer> {
        Arc::new(Printed { table: self, columns: OnceLock::new() })
    }
}

impl Printer for Printed {
    fn columns(&self) -> &[Column] {
        self.columns.get_or_init(|| self.table.headings.iter().map(Heading::column).collect())
    }

    fn cells(&self, object: &Value, now: i64) -> Vec<Value> {
        (self.table.cells)(object, now)
    }

    fn rank(&self) -> Option<fn(&[u8]) -> i64> {
        self.table.rank
    }

    fn has_no_rows(&self) -> bool {
        self.table.nothing
    }

    fn conditions(&self, object: &Value) -> Option<Value> {
        (self.table.conditions)(object)
    }
}

/// Returns the default table for kinds without their own columns: name and creation time.
pub const fn metadata() -> Table {
    const CREATED: Heading = Heading { name: "Created At", kind: "date", ..AGE };
    let cells = |object: &Value, _| vec![name(object), text_at(object, &["metadata", "creationTimestamp"])];
    Table { nothing: true, ..Table::new(&[NAME, CREATED], cells) }
}

/// Returns the table for a Scale, regardless of the scaled kind.
pub fn scale() -> Table {
    const HEADINGS: &[Heading] = &[
        text("Name", Doc::Of(META, "name")),
        integer("Desired", Doc::Of("autoscaling.v1.ScaleSpec", "replicas")),
        integer("Available", Doc::Of("autoscaling.v1.ScaleStatus", "replicas")),
        AGE,
    ];
    Table::new(HEADINGS, |scale, now| {
        let number = |path: &[&str]| Value::Int(int(scale, path));
        vec![name(scale), number(&["spec", "replicas"]), number(&["status", "replicas"]), age(scale, now)]
    })
}

/// Returns the table for a custom resource's Scale.
pub fn custom_scale() -> Table {
    const HEADINGS: &[Heading] = &[
        NAME,
        integer("Desired", Doc::Text("Number of desired replicas")),
        integer("Available", Doc::Text("Number of actual replicas")),
        Heading { kind: "date", ..AGE },
    ];
    Table::new(HEADINGS, |scale, now| {
        let number = |path: &[&str]| scale.at(path).cloned().unwrap_or_default();
        let made = scale.str_at(&["metadata", "creationTimestamp"]);
        let age = made.map_or(Value::Null, |made| since(Some(made), now).into());
        vec![name(scale), number(&["spec", "replicas"]), number(&["status", "replicas"]), age]
    })
}
