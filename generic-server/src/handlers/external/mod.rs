//! Lists and watches of objects that are not in the server's store. The keeper's answers are filtered again, because
//! authorization covers only what the request selects.

mod list;
mod watch;

use std::sync::Arc;

use apimachinery::{Str, meta::status::Status};
pub(super) use list::read_page;
use registry::{Lister, VersionForm};
use storage::cache::{Filter as _, Object};
pub(super) use watch::{Events, open};

use super::{Target, converted, list_options::Selection, transform::View};
use crate::table::TableEntry;

/// Everything that limits which objects a request may see.
struct Selector {
    lister: Arc<Lister>,
    entry: Arc<TableEntry>,
    /// The requested version, if objects must be converted to it before they are matched.
    version: Option<VersionForm>,
    selection: Arc<Selection>,
    namespace: Str,
    name: Str,
}

impl Selector {
    fn of(target: &Target, view: &View, selection: &Arc<Selection>) -> Self {
        Selector {
            lister: target.registry.lister().clone(),
            entry: target.entry.clone(),
            version: view.remote_version().filter(|_| selection.looks_into_objects()).cloned(),
            selection: selection.clone(),
            namespace: target.request.info.namespace.clone(),
            name: target.request.info.name.clone(),
        }
    }

    async fn selects(&self, object: &Arc<Object>) -> Result<bool, Status> {
        let is = |wanted: &str, own: &str| wanted.is_empty() || wanted == own;
        if !is(&self.namespace, object.namespace().unwrap_or_default()) || !is(&self.name, object.name()) {
            return Ok(false);
        }
        let Some(version) = &self.version else { return Ok(self.selection.matches(object)) };
        let json = self.lister.in_version(version, object).await;
        converted::is_selected(&self.lister, &self.entry.row, &self.selection, object, json)
    }
}
