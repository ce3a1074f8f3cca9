//! Custom kinds that differ only in case. They have the same resource name, so a cluster serves at most one.

use std::{cmp::Reverse, collections::HashMap};

use apimachinery::{
    Str, Value,
    fields::{items, text},
    meta::{GroupKind, GroupVersionKind},
};

use super::unserved::is_custom;
use crate::catalogue::Schemas;

/// What speaks for a spelling, with the strongest evidence first.
#[derive(Default, PartialEq, Eq, PartialOrd, Ord)]
struct Evidence {
    /// A CRD or a schema declares it.
    is_declared: bool,
    /// The description of its schema has it.
    is_described: bool,
    deployed_documents: usize,
    documents: usize,
}

/// Returns the right name for each misspelled kind. `used` has each document's kind, and whether it is deployed.
pub(super) fn corrections<'a>(
    defined: impl Iterator<Item = &'a GroupVersionKind>,
    schemas: &Schemas,
    used: impl Iterator<Item = (GroupVersionKind, bool)>,
) -> HashMap<GroupKind, Str> {
    let mut spellings: HashMap<GroupKind, Evidence> = HashMap::new();
    for (kind, is_deployed) in used {
        let evidence = spellings.entry(kind.group_kind()).or_default();
        evidence.deployed_documents += usize::from(is_deployed);
        evidence.documents += 1;
    }
    for kind in defined {
        spellings.entry(kind.group_kind()).or_default().is_declared = true;
    }
    for (kind, schema) in schemas {
        let mut words = text(schema, &["description"]).split(|c: char| !c.is_alphanumeric());
        spellings.entry(kind.group_kind()).or_default().is_described |= words.any(|word| kind.kind == word);
        for name in declared_kinds(schema) {
            spellings.entry(GroupKind::new(kind.group.clone(), name)).or_default().is_declared = true;
        }
    }
    let mut ranked: Vec<_> = spellings.iter().filter(|(kind, _)| is_custom(&kind.group)).collect();
    ranked.sort_by_key(|&(kind, evidence)| (Reverse(evidence), kind));
    let (mut best, mut corrections) = (HashMap::new(), HashMap::new());
    for (kind, evidence) in ranked {
        let right = *best.entry((&kind.group, kind.kind.to_lowercase())).or_insert(&kind.kind);
        if *right != kind.kind && !evidence.is_declared {
            corrections.insert(kind.clone(), right.clone());
        }
    }
    corrections
}

fn declared_kinds(schema: &Value) -> impl Iterator<Item = &str> {
    let listed = items(schema, &["x-kubernetes-group-version-kind"]).iter().filter_map(|entry| entry.get("kind"));
    let allowed = items(schema, &["properties", "kind", "enum"]);
    listed.chain(allowed).chain(schema.at(&["properties", "kind", "const"])).filter_map(Value::as_str)
}
