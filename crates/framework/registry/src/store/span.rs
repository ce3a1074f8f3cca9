//! Trace spans for store operations. They use upstream's etcd span names for every backend, because users search for
//! those.

use apimachinery::Str;
use traces::Span;

use super::{Lister, Registry};

/// Groups whose Go package name differs from their first label.
const PACKAGES: [(&str, &str); 3] =
    [("", "core"), ("internal.apiserver.k8s.io", "apiserverinternal"), ("events.k8s.io", "core")];

impl Registry {
    /// Starts the span of a create.
    pub(super) fn create_span(&self, key: &str) -> Span {
        self.storage_span("Create etcd3", key)
    }

    /// Starts the span of an update.
    pub(super) fn update_span(&self, key: &str) -> Span {
        let span = self.storage_span("GuaranteedUpdate etcd3", key);
        span.event("initial value restored", |_| {});
        span
    }

    fn storage_span(&self, name: &'static str, key: &str) -> Span {
        traces::span(name, |a| {
            a.text("audit-id", traces::audit_id().unwrap_or_default());
            a.text("key", self.below_root(key));
            a.text("type", self.go_type());
            a.text("group", &self.row.group);
            a.text("resource", &self.row.plural);
        })
    }

    /// Returns the Go type that upstream stores.
    fn go_type(&self) -> Str {
        if !self.row.built_in {
            return Str::new_static("*unstructured.Unstructured");
        }
        let group = self.row.group.as_str();
        let known = PACKAGES.iter().find(|(name, _)| *name == group).map(|(_, package)| *package);
        let package = known.unwrap_or_else(|| group.split('.').next().unwrap_or_default());
        format!("*{package}.{}", self.row.kind).into()
    }
}

impl Lister {
    /// Returns an object's key as upstream passes it to its storage.
    pub fn shown_key(&self, namespace: &str, name: &str) -> String {
        self.below_root(&self.key(namespace, name)).to_owned()
    }
}
