//! The columns of `kubectl get crds`.

use std::sync::Arc;

use apimachinery::{Str, Value, compatibility::Change};
use registry::{
    printer::{self, AGE, Doc, NAME, boolean, text},
    resource::{Column, Printer},
};

use super::{conditions::is_true, view::Definition};

/// Returns the printer of the server's release.
pub(super) fn definitions() -> Arc<dyn Printer> {
    if !Change::CRDColumns.applies() {
        return printer::metadata().printer();
    }
    Arc::new(Detailed(vec![
        NAME.column(),
        text("Scope", Doc::Text("Cluster/Namespaced")).column(),
        text("Versions", Doc::Text("Served versions")).column(),
        Column { name: Str::new_static("Created At"), kind: Str::new_static("date"), ..AGE.column() },
        text("Group", Doc::Text("API group")).wide().column(),
        text("Kind", Doc::Text("CustomResource kind")).wide().column(),
        text("ShortNames", Doc::Text("Short names")).wide().column(),
        boolean("Established", Doc::Text("Established status")).wide().column(),
    ]))
}

struct Detailed(Vec<Column>);

impl Printer for Detailed {
    fn columns(&self) -> &[Column] {
        &self.0
    }

    fn cells(&self, object: &Value, _now: i64) -> Vec<Value> {
        let cell = |path: &[&str]| Value::from(object.str_at(path).unwrap_or_default());
        let served = Definition(object).versions().filter(|version| version.is_served());
        let mut versions: Vec<String> =
            served.map(|it| format!("{}{}", it.name(), if it.is_storage() { "(storage)" } else { "" })).collect();
        versions.sort_unstable();
        let short_names = object.at(&["spec", "names", "shortNames"]).and_then(Value::as_array).unwrap_or_default();
        vec![
            cell(&["metadata", "name"]),
            cell(&["spec", "scope"]),
            versions.join(",").into(),
            cell(&["metadata", "creationTimestamp"]),
            cell(&["spec", "group"]),
            cell(&["spec", "names", "kind"]),
            short_names.iter().filter_map(Value::as_str).collect::<Vec<_>>().join(",").into(),
            Value::Bool(is_true(object, "Established")),
        ]
    }

    fn has_no_rows(&self) -> bool {
        true
    }
}
