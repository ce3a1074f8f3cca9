//! Table columns (`as=Table`, what `kubectl get` shows).

use std::sync::Arc;

use apimachinery::{Str, Value};

/// A column definition in a Table.
#[derive(Clone, Debug, PartialEq)]
pub struct Column {
    /// The heading.
    pub name: Str,
    /// The OpenAPI type of the cells: string, integer, number, boolean, date.
    pub kind: Str,
    /// The OpenAPI format; `name` marks the column that names the object.
    pub format: Str,
    /// What the column shows.
    pub description: Str,
    /// The priority: 0 is always shown, higher values only in wide output.
    pub priority: i64,
}

/// A printer that renders the objects of one resource as table rows.
pub trait Printer: Send + Sync {
    /// Returns the columns.
    fn columns(&self) -> &[Column];

    /// Returns an object's cells, one per column. Times are RFC 3339 strings only where upstream sends them that way;
    /// ages are relative to `now` (seconds since the epoch), as upstream.
    fn cells(&self, object: &Value, now: i64) -> Vec<Value>;

    /// Returns the key that sorts a list's rows ahead of their names; `None` sorts by name only.
    fn rank(&self) -> Option<fn(&[u8]) -> i64> {
        None
    }

    /// Returns another printer for the rows of one list, if their cells depend on its other objects.
    fn for_list(&self, _objects: &mut dyn Iterator<Item = Value>) -> Option<Arc<dyn Printer>> {
        None
    }

    /// Returns whether an empty table has null rows instead of an empty list, as upstream's does for kinds without
    /// their own columns.
    fn has_no_rows(&self) -> bool {
        false
    }

    /// Returns the row's conditions (upstream marks finished pods with one).
    fn conditions(&self, _object: &Value) -> Option<Value> {
        None
    }
}
