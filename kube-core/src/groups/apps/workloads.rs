//! Deployments, replica sets, daemon sets and stateful sets.

use std::num::IntErrorKind;

use apimachinery::{
    Value,
    meta::{GvkRef, MetaMut, names},
    schema::{align_quantities, builtin, normalize_empty},
};
use registry::{
    features::{FeatureGate, Features},
    resource::WriteContext,
};

use super::validation;
use crate::{
    defaults::{each, is_empty, part, pointer, text, within},
    groups::core::{
        claims, pods,
        pods::{image_volumes, pod_network, template::warnings},
    },
    strategy::{FeatureRules, Rules, restore},
    validation::{Field, not_an_int64},
};

const WORKLOAD: Rules = Rules::WORKLOAD;

/// The rules for deployments.
pub(super) const DEPLOYMENTS: Rules = Rules { on_request: deployment_zeros, ..WORKLOAD }
    .counts(&["spec", "metadata.annotations"])
    .hidden_annotations(&[ROLLBACK_TO[2]])
    .defaults(deployment)
    .features(&[image_volumes::OF_CONTROLLERS, pod_network::OF_CONTROLLERS])
    .refuse(|deployment| {
        let why = not_an_int64(deployment.str_at(&ROLLBACK_TO).filter(|text| !text.is_empty())?)?;
        let (name, text) = (ROLLBACK_TO[2], deployment.str_at(&ROLLBACK_TO)?);
        Some(format!("failed to parse annotation[{name}]={text} as int64: {why}"))
    })
    .status_leaves(&[&["spec"], &["metadata", "labels"]])
    .status_update(|_, new, old| restore_annotation(new, old, &ROLLBACK_TO))
    .validate(validation::deployment)
    .validate_update(validation::deployment_update)
    .validate_status(validation::deployment_status)
    .warn(warnings);

/// The rules for replica sets.
pub(super) const REPLICA_SETS: Rules = WORKLOAD
    .defaults(|set| {
        within(set, "spec", |spec| {
            pointer(spec, "replicas", 1);
            within(spec, "template", pods::template_defaults);
        });
    })
    .features(&[image_volumes::OF_CONTROLLERS, pod_network::OF_CONTROLLERS])
    .validate(validation::replica_set)
    .validate_update(validation::replica_set_update)
    .validate_status(validation::replica_set_status)
    .warn(warnings);

/// The rules for daemon sets.
pub(super) const DAEMON_SETS: Rules = WORKLOAD
    .hidden_annotations(&[TEMPLATE_GENERATION[2]])
    .defaults(daemon_set)
    .features(&[image_volumes::OF_CONTROLLERS, pod_network::OF_CONTROLLERS])
    .refuse(|set| not_an_int64(set.str_at(&TEMPLATE_GENERATION)?))
    .create(create_daemon_set)
    .update(update_daemon_set)
    .status_update(|_, new, old| restore_annotation(new, old, &TEMPLATE_GENERATION))
    .validate(validation::daemon_set)
    .validate_update(validation::daemon_set_update)
    .validate_status(validation::daemon_set_status)
    .warn(|features, set, old| match old {
        Some(old) if template_generation(old) == template_generation(set) => Vec::new(),
        _ => pods::warnings::controller(features, set, None),
    });

/// The rules for stateful sets.
pub(super) const STATEFUL_SETS: Rules = Rules { on_request: stateful_set_zeros, ..WORKLOAD }
    .names(names::name_is_dns_label)
    .defaults(stateful_set)
    .features(&[image_volumes::OF_CONTROLLERS, pod_network::OF_CONTROLLERS, MAX_UNAVAILABLE])
    .validate(validation::stateful_set)
    .validate_update(validation::stateful_set_update)
    .validate_status(validation::stateful_set_status)
    .warn(stateful_set_warnings);

/// The gated default for how many of a set's pods may be unavailable at once.
const MAX_UNAVAILABLE: FeatureRules = FeatureRules::defaults(FeatureGate::MaxUnavailableStatefulSet, |set| {
    within(set, "spec", |spec| {
        let strategy = part(spec, "updateStrategy");
        if strategy.str_at(&["type"]) == Some("RollingUpdate") {
            within(strategy, "rollingUpdate", |rolling| pointer(rolling, "maxUnavailable", 1));
        }
    });
});

/// The rules for controller revisions.
pub(super) const CONTROLLER_REVISIONS: Rules =
    Rules::PLAIN.validate(validation::controller_revision).validate_update(validation::controller_revision_update);

fn stateful_set_warnings(features: &Features, set: &Value, old: Option<&Value>) -> Vec<String> {
    let mut warnings = pods::warnings::controller(features, set, old);
    Field::root(set).at("spec").at("volumeClaimTemplates").each(|claim| {
        // Upstream's path has no `spec` on a create, and the Go field's name on an update.
        let place = if old.is_some() { claim.at("Spec") } else { claim };
        warnings.extend(pods::warnings::of_claim_spec(&place.with(claim.at("spec").value())));
    });
    if set.at(&["spec", "revisionHistoryLimit"]).and_then(Value::as_i64).is_some_and(|limit| limit < 0) {
        let text =
            "spec.revisionHistoryLimit: a negative value retains all historical revisions; a value >= 0 is recommended";
        warnings.push(text.to_owned());
    }
    warnings
}

/// The annotation for a field that exists only in an older version.
pub(super) const ROLLBACK_TO: [&str; 3] = ["metadata", "annotations", "deprecated.deployment.rollback.to"];

/// Restores an annotation that upstream keeps in its internal spec, where a status update cannot change it.
fn restore_annotation(new: &mut Value, old: &Value, path: &[&str; 3]) {
    if old.at(path).is_some() {
        restore(new, old, path);
    } else if new.at(path).is_some() {
        MetaMut::of(new).remove_annotation(path[2]);
    }
}

fn deployment(deployment: &mut Value) {
    match deployment.str_at(&ROLLBACK_TO).map(str::parse::<i64>) {
        Some(Ok(revision)) => deployment.set(&ROLLBACK_TO, revision.to_string()),
        Some(Err(error)) if *error.kind() == IntErrorKind::Empty => {
            MetaMut::of(deployment).remove_annotation(ROLLBACK_TO[2]);
        }
        _ => {}
    }
    within(deployment, "spec", |spec| {
        within(spec, "template", pods::template_defaults);
        pointer(spec, "replicas", 1);
        let strategy = part(spec, "strategy");
        text(strategy, "type", "RollingUpdate");
        if strategy.str_at(&["type"]) == Some("RollingUpdate") {
            let rolling = part(strategy, "rollingUpdate");
            pointer(rolling, "maxUnavailable", "25%");
            pointer(rolling, "maxSurge", "25%");
        }
        pointer(spec, "revisionHistoryLimit", 10);
        pointer(spec, "progressDeadlineSeconds", 600);
    });
}

fn deployment_zeros(deployment: &mut Value) {
    rolling_update_zero(deployment, "strategy", "maxUnavailable");
    rolling_update_zero(deployment, "strategy", "maxSurge");
}

fn stateful_set_zeros(set: &mut Value) {
    rolling_update_zero(set, "updateStrategy", "partition");
}

/// Completes a `rollingUpdate` that got no defaults, because the strategy has another type.
fn rolling_update_zero(workload: &mut Value, strategy: &str, member: &str) {
    if workload.at(&["spec", strategy, "rollingUpdate"]).is_some_and(|rolling| rolling.get(member).is_none()) {
        workload.set(&["spec", strategy, "rollingUpdate", member], 0);
    }
}

fn daemon_set(set: &mut Value) {
    if set.str_at(&TEMPLATE_GENERATION).is_none() {
        set.set(&TEMPLATE_GENERATION, "0");
    }
    within(set, "spec", |spec| {
        within(spec, "template", pods::template_defaults);
        let strategy = part(spec, "updateStrategy");
        text(strategy, "type", "RollingUpdate");
        if strategy.str_at(&["type"]) == Some("RollingUpdate") {
            let rolling = part(strategy, "rollingUpdate");
            pointer(rolling, "maxUnavailable", 1);
            pointer(rolling, "maxSurge", 0);
        }
        // If present, it gets values even for other strategy types, because upstream's stored form cannot represent
        // absence.
        within(strategy, "rollingUpdate", |rolling| {
            pointer(rolling, "maxUnavailable", 0);
            pointer(rolling, "maxSurge", 0);
        });
        pointer(spec, "revisionHistoryLimit", 10);
    });
}

fn stateful_set(set: &mut Value) {
    within(set, "spec", |spec| {
        within(spec, "template", pods::template_defaults);
        text(spec, "podManagementPolicy", "OrderedReady");
        let strategy = part(spec, "updateStrategy");
        if is_empty(strategy.get("type")) {
            text(strategy, "type", "RollingUpdate");
            part(strategy, "rollingUpdate"); // only defaulted together with the type
        }
        if strategy.str_at(&["type"]) == Some("RollingUpdate") {
            within(strategy, "rollingUpdate", |rolling| pointer(rolling, "partition", 0));
        }
        let retention = part(spec, "persistentVolumeClaimRetentionPolicy");
        text(retention, "whenDeleted", "Retain");
        text(retention, "whenScaled", "Retain");
        pointer(spec, "replicas", 1);
        pointer(spec, "revisionHistoryLimit", 10);
        each(spec, "volumeClaimTemplates", |template| {
            // Overwrite whatever type the template declares.
            template.set(&["apiVersion"], "v1");
            template.set(&["kind"], "PersistentVolumeClaim");
            claims::claim(template);
        });
    });
}

/// The annotation that counts template changes, for legacy controllers.
const TEMPLATE_GENERATION: [&str; 3] = ["metadata", "annotations", "deprecated.daemonset.template.generation"];

fn template_generation(set: &Value) -> i64 {
    set.str_at(&TEMPLATE_GENERATION).and_then(|text| text.parse().ok()).unwrap_or(0)
}

fn create_daemon_set(_cx: &WriteContext<'_>, set: &mut Value) {
    let generation = template_generation(set).max(1);
    set.set(&TEMPLATE_GENERATION, generation.to_string());
}

fn update_daemon_set(_cx: &WriteContext<'_>, new: &mut Value, old: &Value) {
    let template = ["spec", "template"];
    let schema = builtin::schema_of(GvkRef::new("apps", "v1", "DaemonSet")).expect("a built-in kind");
    let aligned = align_quantities(schema, old, new);
    // An empty map is not stored, and would be a change each time.
    let mut to_store = new.clone();
    normalize_empty(schema, &mut to_store);
    let changed = match (to_store.at(&template), aligned.as_ref().unwrap_or(old).at(&template)) {
        (Some(new), Some(old)) => !new.semantic_eq(old),
        (new, old) => new.is_some() != old.is_some(),
    };
    let generation = template_generation(old).saturating_add(changed.into());
    new.set(&TEMPLATE_GENERATION, generation.to_string());
}

#[cfg(test)]
mod tests {
    use apimachinery::object;

    use super::*;

    #[test]
    fn a_rolling_update_of_a_daemon_set_has_both_its_numbers_whatever_the_type() {
        let check = |strategy: Value, unavailable: Value, surge: Value| {
            let mut set = object! { "spec" => object! { "updateStrategy" => strategy } };
            daemon_set(&mut set);
            let number =
                |member| set.at(&["spec", "updateStrategy", "rollingUpdate", member]).cloned().unwrap_or_default();
            assert_eq!((number("maxUnavailable"), number("maxSurge")), (unavailable, surge));
        };
        let rolling = |members: Value| object! { "type" => "OnDelete", "rollingUpdate" => members };
        check(Value::object(), Value::from(1), Value::from(0));
        check(object! { "type" => "OnDelete" }, Value::Null, Value::Null);
        check(rolling(Value::object()), Value::from(0), Value::from(0));
        check(rolling(object! { "maxSurge" => "30%" }), Value::from(0), Value::from("30%"));
    }

    #[test]
    fn annotations_that_stand_for_numbers_are_numbers() {
        let annotated = |path: &[&str; 3], text: &str| {
            let mut object = Value::object();
            object.set(path, text);
            object
        };
        let check = |text: &str, expect: Option<&str>| {
            let found = (DAEMON_SETS.traits.refuse_document)(&annotated(&TEMPLATE_GENERATION, text));
            assert_eq!(found.as_deref(), expect);
        };
        check("5", None);
        check("+5", None);
        check("", Some("strconv.ParseInt: parsing \"\": invalid syntax"));
        check("x", Some("strconv.ParseInt: parsing \"x\": invalid syntax"));
        let large = "99999999999999999999";
        check(large, Some(&format!("strconv.ParseInt: parsing \"{large}\": value out of range")));

        let read = |text: &str| {
            let mut object = annotated(&ROLLBACK_TO, text);
            deployment(&mut object);
            match (DEPLOYMENTS.traits.refuse_document)(&object) {
                None => object.str_at(&ROLLBACK_TO).unwrap_or_default().to_owned(),
                Some(why) => why,
            }
        };
        assert_eq!(read("+5"), "5");
        assert_eq!(read(""), "");
        let why = "failed to parse annotation[deprecated.deployment.rollback.to]=x as int64: strconv.ParseInt: parsing \"x\": invalid \
                   syntax";
        assert_eq!(read("x"), why);
    }

    #[test]
    fn a_daemon_set_counts_changes_of_its_template_in_an_annotation() {
        let cx = WriteContext {
            group: "apps",
            version: "v1",
            namespace: "n",
            subresource: "",
            user: &auth::User::default(),
            features: &Default::default(),
        };
        let mut old = object! { "spec" => object! { "template" => object! { "a" => 1 } } };
        create_daemon_set(&cx, &mut old);
        assert_eq!(old.str_at(&TEMPLATE_GENERATION), Some("1"));
        let mut new = object! { "spec" => object! { "template" => object! { "a" => 2 } } };
        update_daemon_set(&cx, &mut new, &old);
        assert_eq!(new.str_at(&TEMPLATE_GENERATION), Some("2"));
        let mut same = object! { "spec" => object! { "template" => object! { "a" => 1 } } };
        update_daemon_set(&cx, &mut same, &old);
        assert_eq!(same.str_at(&TEMPLATE_GENERATION), Some("1"));
    }
}
