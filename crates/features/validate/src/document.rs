//! One object of the input.

use std::collections::{BTreeSet, HashMap};

use apimachinery::{
    Value,
    meta::{GroupKind, Meta, kind_of},
};

use crate::outcome::{Finding, Origin};

/// One object of the input. Each item of a `List` is a document of its own.
#[derive(Clone, Debug)]
pub struct Document {
    /// The object, whose `apiVersion` and `kind` are strings and not empty.
    pub value: Value,
    /// Where it was read.
    pub origin: Origin,
    /// What only its text shows, such as duplicate keys.
    pub findings: Vec<Finding>,
}

/// Returns the group, kind, namespace and name of a document's object.
pub(crate) fn identity(Document { value, .. }: &Document) -> (GroupKind, String, String) {
    let meta = Meta::of(value);
    (kind_of(value).group_kind(), meta.namespace().to_owned(), meta.name().to_owned())
}

/// Begins the stand-in for a value that is not known. It is valid in names, labels and hosts.
pub(crate) const UNKNOWN: &str = "unknown--";

/// Stands for an unknown number. It is a valid port and node port.
pub(crate) const UNKNOWN_NUMBER: i64 = 31_397;

/// How a tool sends its objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ApplyMode {
    /// As `kubectl apply`: a create, or a three-way merge.
    ClientSide,
    /// A forced server-side apply by this field manager.
    ServerSide(&'static str),
    /// As Helm 3, which patches a custom resource without regard to the live one, and writes no annotation.
    Helm,
}

impl ApplyMode {
    pub(crate) const FLUX: ApplyMode = ApplyMode::ServerSide("kustomize-controller");
}

/// How a document reaches its cluster.
#[derive(Clone, Debug, Default)]
pub(crate) struct Delivery {
    pub(crate) mode: Option<ApplyMode>,
    /// Whether the object is created again if it cannot be updated.
    pub(crate) is_forced: bool,
    /// Whether no kustomization uses it, although it lies among them.
    pub(crate) is_unused: bool,
    /// Whether it is a resource of a kustomization that was not built, whose patches may change any value.
    pub(crate) is_fragment: bool,
    /// Whether no cluster receives it, although the repository has deployers.
    pub(crate) is_leftover: bool,
    /// Whether its chart was rendered without values that only the cluster has.
    pub(crate) lacks_values: bool,
    /// Whether its tool has no default namespace.
    pub(crate) needs_namespace: bool,
    /// The variables for which it has stand-ins.
    pub(crate) unknown: BTreeSet<String>,
}

/// The deliveries that differ from the default.
pub(crate) type Deliveries = HashMap<Origin, Delivery>;
