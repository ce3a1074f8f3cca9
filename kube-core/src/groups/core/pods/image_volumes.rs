//! Image volumes (the ImageVolume feature gate) in pods and pod templates.

use std::collections::HashSet;

use apimachinery::{Str, Value, fields::items};
use registry::features::FeatureGate;

use super::{
    image,
    validation::scope::{CONTAINERS, containers, name},
};
use crate::{
    defaults::{each, each_written, is_empty, text, within},
    strategy::FeatureRules,
};

const GATE: FeatureGate = FeatureGate::ImageVolume;

/// The image volume rules for pods.
pub(crate) const OF_PODS: FeatureRules = FeatureRules {
    gate: GATE,
    default: |pod| within(pod, "spec", policies),
    take: |new, old| take(new, old, &["spec"]),
};

/// The image volume rules for kinds with a template at `spec.template`.
pub(crate) const OF_CONTROLLERS: FeatureRules = FeatureRules {
    gate: GATE,
    default: |controller| within(controller, "spec", |spec| within(spec, "template", |t| within(t, "spec", policies))),
    take: |new, old| take(new, old, &["spec", "template", "spec"]),
};

/// The image volume rules for pod templates.
pub(crate) const OF_TEMPLATES: FeatureRules = FeatureRules {
    gate: GATE,
    default: |template| within(template, "template", |t| within(t, "spec", policies)),
    take: |new, old| take(new, old, &["template", "spec"]),
};

/// The image volume rules for cron jobs.
pub(crate) const OF_CRON_JOBS: FeatureRules = FeatureRules {
    gate: GATE,
    default: |job| within(job, "spec", |spec| within(spec, "jobTemplate", OF_CONTROLLERS.default)),
    take: |new, old| take(new, old, &["spec", "jobTemplate", "spec", "template", "spec"]),
};

/// Defaults the pull policies of image volumes.
fn policies(spec: &mut Value) {
    each_written(spec, "volumes", |volume| {
        within(volume, "image", |source| {
            if is_empty(source.get("pullPolicy")) {
                let policy = image::pull_policy(source.str_at(&["reference"]).unwrap_or_default());
                text(source, "pullPolicy", policy);
            }
        });
    });
}

fn is_image(volume: &Value) -> bool {
    volume.get("image").is_some_and(|source| !source.is_null())
}

/// Returns whether a spec has an empty list of volumes or mounts, which upstream drops along with image volumes.
fn has_empty_list(spec: &Value) -> bool {
    let is_empty_at =
        |holder: &Value, name| holder.get(name).and_then(Value::as_array).is_some_and(<[Value]>::is_empty);
    is_empty_at(spec, "volumes") || containers(spec).any(|container| is_empty_at(container, "volumeMounts"))
}

/// Drops image volumes and their mounts from the pod spec at a path, unless the old object has any.
fn take(new: &mut Value, old: Option<&Value>, path: &[&str]) {
    let volumes = |object: &Value| -> HashSet<Str> {
        let of_images = object.at(path).map(|spec| items(spec, &["volumes"])).unwrap_or_default().iter();
        of_images.filter(|volume| is_image(volume)).map(|volume| name(volume).into()).collect()
    };
    let taken = volumes(new);
    if taken.is_empty() && !new.at(path).is_some_and(has_empty_list) || old.is_some_and(|old| !volumes(old).is_empty())
    {
        return;
    }
    let spec = new.at_mut(path);
    retain(spec, "volumes", |volume| !is_image(volume));
    for containers in CONTAINERS {
        each(spec, containers, |container| retain(container, "volumeMounts", |mount| !taken.contains(name(mount))));
    }
}

/// Filters a list, removing it if it becomes empty.
fn retain(holder: &mut Value, member: &str, keep: impl Fn(&Value) -> bool) {
    let Some(items) =
        holder.get(member).and_then(Value::as_array).filter(|items| items.is_empty() || !items.iter().all(&keep))
    else {
        return;
    };
    let kept: Vec<Value> = items.iter().filter(|item| keep(item)).cloned().collect();
    if kept.is_empty() {
        holder.remove_at(&[member]);
    } else {
        holder.set(&[member], kept);
    }
}
