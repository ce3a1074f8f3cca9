//! The table that `kubectl get` prints.

use std::sync::Arc;

use apimachinery::Value;
use registry::{
    printer,
    resource::{Column, Printer},
};

use super::codec::Codec;
use crate::custom::Columns;

/// A value in a table. `None` is an empty cell.
pub trait Cell {
    /// The column's OpenAPI type: `string`, `integer`, `number` or `boolean`.
    const TYPE: &'static str;

    /// Converts the value.
    fn into_value(self) -> Value;
}

macro_rules! cells {
    ($name:literal as $via:ty: $($of:ty),+) => {$(
        impl Cell for $of {
            const TYPE: &'static str = $name;

            fn into_value(self) -> Value {
                <$via>::from(self).into()
            }
        }
    )+};
}

cells!("string" as String: String, &'static str);
cells!("integer" as i64: i8, i16, i32, i64, u8, u16, u32);
cells!("number" as f64: f32, f64);
cells!("boolean" as bool: bool);

macro_rules! saturating_cells {
    ($($of:ty),+) => {$(
        impl Cell for $of {
            const TYPE: &'static str = "integer";

            fn into_value(self) -> Value {
                i64::try_from(self).unwrap_or(i64::MAX).into()
            }
        }
    )+};
}

saturating_cells!(u64, usize);

impl<C: Cell> Cell for Option<C> {
    const TYPE: &'static str = C::TYPE;

    fn into_value(self) -> Value {
        self.map_or(Value::Null, Cell::into_value)
    }
}

/// A column, and the function that fills it.
pub(super) struct TypedColumn<T> {
    heading: Column,
    cell: Box<dyn Fn(&T) -> Value + Send + Sync>,
}

impl<T> TypedColumn<T> {
    pub(super) fn new<C: Cell>(name: &str, priority: i64, cell: impl Fn(&T) -> C + Send + Sync + 'static) -> Self {
        let heading =
            Column { name: name.into(), kind: C::TYPE.into(), format: "".into(), description: name.into(), priority };
        TypedColumn { heading, cell: Box::new(move |value| cell(value).into_value()) }
    }
}

/// The name, a resource's own columns, and the age.
pub(super) struct Table<T> {
    headings: Vec<Column>,
    columns: Arc<[TypedColumn<T>]>,
    codec: Arc<Codec<T>>,
}

impl<T> Table<T> {
    pub(super) fn new(columns: Arc<[TypedColumn<T>]>, codec: Arc<Codec<T>>) -> Self {
        let own = columns.iter().map(|column| column.heading.clone());
        let headings = [printer::NAME.column()].into_iter().chain(own).chain([printer::AGE.column()]).collect();
        Table { headings, columns, codec }
    }
}

impl<T> Printer for Table<T> {
    fn columns(&self) -> &[Column] {
        &self.headings
    }

    fn cells(&self, object: &Value, now: i64) -> Vec<Value> {
        // An object that no longer fits its type is still listed, so that it can be found and repaired.
        let value = if self.columns.is_empty() { None } else { self.codec.read(object).ok() };
        let own = self.columns.iter().map(|column| value.as_ref().map_or(Value::Null, &column.cell));
        [printer::name(object)].into_iter().chain(own).chain([printer::age(object, now)]).collect()
    }
}

/// The columns of a CustomResourceDefinition, and then those that functions fill. As for a CRD, the age is shown only if
/// it is declared.
pub(super) struct DeclaredTable<T> {
    headings: Vec<Column>,
    declared: Arc<Columns>,
    /// The version of the objects, if the declared paths are those of the storage version.
    codec: Option<Arc<Codec<T>>>,
    /// The [`Table`].
    typed: Arc<dyn Printer>,
}

impl<T> DeclaredTable<T> {
    pub(super) fn new(declared: Arc<Columns>, codec: Option<Arc<Codec<T>>>, typed: Arc<dyn Printer>) -> Self {
        let headings = [declared.columns(), between_name_and_age(typed.columns())].concat();
        DeclaredTable { headings, declared, codec, typed }
    }
}

fn between_name_and_age<C>(cells: &[C]) -> &[C] {
    &cells[1..cells.len() - 1]
}

impl<T> Printer for DeclaredTable<T> {
    fn columns(&self) -> &[Column] {
        &self.headings
    }

    fn cells(&self, object: &Value, now: i64) -> Vec<Value> {
        let converted = self.codec.as_ref().and_then(|codec| codec.in_storage_version(object).ok());
        let mut cells = self.declared.cells(converted.as_ref().unwrap_or(object), now);
        cells.extend_from_slice(between_name_and_age(&self.typed.cells(object, now)));
        cells
    }
}
