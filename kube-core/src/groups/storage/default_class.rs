//! The table of storage classes that marks only the default class that claims get.

use std::{cmp::Reverse, sync::Arc};

use apimachinery::Value;
use registry::{
    printer::{name, seconds},
    resource::{Column, Printer},
};

/// Returns whether a class is annotated as a default.
pub(super) fn is_default(class: &Value) -> bool {
    ["storageclass.kubernetes.io/is-default-class", "storageclass.beta.kubernetes.io/is-default-class"]
        .into_iter()
        .any(|key| class.str_at(&["metadata", "annotations", key]) == Some("true"))
}

/// Wraps the printer that marks every annotated class. In a list, only the newest keeps the mark.
pub(crate) fn effective_default(inner: Arc<dyn Printer>) -> Arc<dyn Printer> {
    Arc::new(EffectiveDefault { inner, chosen: None })
}

struct EffectiveDefault {
    inner: Arc<dyn Printer>,
    /// The name of a list's default class.
    chosen: Option<Value>,
}

impl Printer for EffectiveDefault {
    fn columns(&self) -> &[Column] {
        self.inner.columns()
    }

    fn cells(&self, class: &Value, now: i64) -> Vec<Value> {
        let mut cells = self.inner.cells(class, now);
        if self.chosen.as_ref().is_some_and(|chosen| *chosen != name(class)) {
            cells[0] = name(class);
        }
        cells
    }

    fn for_list(&self, classes: &mut dyn Iterator<Item = Value>) -> Option<Arc<dyn Printer>> {
        // Lists are sorted by name, and the first name wins a tie.
        let age = |class: &Value| Reverse(class.str_at(&["metadata", "creationTimestamp"]).and_then(seconds));
        let chosen = classes.filter(is_default).min_by_key(age)?;
        Some(Arc::new(EffectiveDefault { inner: self.inner.clone(), chosen: Some(name(&chosen)) }))
    }
}
