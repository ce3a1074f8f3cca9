//! The order of documents for a real server, which calls its webhooks.

use std::collections::HashSet;

use apimachinery::{
    Value,
    fields::items,
    meta::{Meta, kind_of},
};

use super::order::{ADMISSION, Parameters, Stage, defined_kind};

/// A document's place in the order. Documents of one rank may be applied together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Rank {
    is_postponed: bool,
    stage: Stage,
}

/// Returns the rank of each object.
///
/// A webhook whose Service is among them could refuse what its own backend needs. It therefore follows the built-in
/// objects, and the custom resources of these CRDs follow it.
pub fn ranks(objects: &[&Value]) -> Vec<Rank> {
    let (mut services, mut custom) = (HashSet::new(), HashSet::new());
    for object in objects {
        let meta = Meta::of(object);
        if Stage::of(object) == Stage::Definitions {
            custom.insert(defined_kind(object));
        } else if object.str_at(&["kind"]) == Some("Service") {
            services.insert((if meta.namespace().is_empty() { "default" } else { meta.namespace() }, meta.name()));
        }
    }
    let has_own_backend = |webhook: &Value| {
        let service = |field| webhook.str_at(&["clientConfig", "service", field]).unwrap_or_default();
        services.contains(&(service("namespace"), service("name")))
    };
    let stages = Parameters::of(objects.iter().copied()).stages(objects, "default");
    let rank = |(object, stage): (&&Value, Stage)| {
        let is_postponed = match stage {
            Stage::Policies => items(object, &["webhooks"]).iter().any(has_own_backend),
            Stage::Others => custom.contains(&kind_of(object).group_kind()),
            _ => false,
        };
        Rank { is_postponed, stage }
    };
    objects.iter().zip(stages).map(rank).collect()
}

/// Returns the part of an object that [`ranks`] reads, which can stand in for it.
pub fn essence(object: &Value) -> Value {
    const READ: [&[&str]; 7] = [
        &["apiVersion"],
        &["kind"],
        &["metadata", "name"],
        &["metadata", "namespace"],
        &["metadata", "labels"],
        &["spec", "group"],
        &["spec", "names", "kind"],
    ];
    if kind_of(object).group == ADMISSION {
        return object.clone();
    }
    let mut essence = Value::object();
    for path in READ {
        if let Some(value) = object.at(path) {
            essence.set(path, value.clone());
        }
    }
    essence
}
