//! Jobs and cron jobs.

use apimachinery::{Str, Value, compatibility::Change};
use registry::{
    features::{Feature, FeatureGate, Features},
    resource::{KindTraits, MetadataRevalidation, WriteContext},
};

use super::{status, validation};
use crate::{
    defaults::{each, is_empty, pointer, text, within},
    groups::core::{pods, pods::template::named_after},
    strategy::{FeatureRules, Rules},
};

/// The rules for jobs.
pub(super) const JOBS: Rules = VALIDATED_TWICE.when(Feature::Change(Change::JobUpdateValidatedOnce), &VALIDATED_ONCE);

const VALIDATED_ONCE: Rules =
    Rules { metadata_revalidation: Some(MetadataRevalidation::Changes), revalidate: None, ..VALIDATED_TWICE };

const VALIDATED_TWICE: Rules = Rules {
    traits: KindTraits { orphan_warning: Some(ORPHANED), ..Rules::WORKLOAD.orphans().traits },
    ..Rules::WORKLOAD
}
.defaults(job)
.features(&[pods::image_volumes::OF_CONTROLLERS, pods::pod_network::OF_CONTROLLERS, MANAGED_BY, REPLACEMENT])
.create(create_job)
.validate(validation::job)
.revalidate(validation::job_again)
.validate_update(validation::job_update)
.validate_status(status::job)
.warn(|features, job, old| spec_warnings(features, job, old, &["spec"]));

/// The rules for cron jobs.
pub(super) const CRON_JOBS: Rules = Rules { revalidates_metadata_with_status: false, ..Rules::WORKLOAD }
    .defaults(cron_job)
    .features(&[pods::image_volumes::OF_CRON_JOBS, pods::pod_network::OF_CRON_JOBS])
    .validate(validation::cron_job)
    .validate_update(validation::cron_job_update)
    .warn(|features, job, old| {
        let mut warnings = spec_warnings(features, job, old, &["spec", "jobTemplate", "spec"]);
        if job.str_at(&["spec", "schedule"]).is_some_and(|schedule| schedule.contains("TZ")) {
            warnings.push(ZONE_IN_SCHEDULE.to_owned());
        }
        warnings
    });

/// The gate for externally managed jobs, which cannot be created while it is off.
const MANAGED_BY: FeatureRules = FeatureRules {
    gate: FeatureGate::JobManagedBy,
    default: |_| {},
    take: |new, old| {
        if old.is_none() {
            new.remove_at(&["spec", "managedBy"]);
        }
    },
};

/// The gated policy for when failed pods are replaced.
const REPLACEMENT: FeatureRules = FeatureRules {
    gate: FeatureGate::JobPodReplacementPolicy,
    default: |job| {
        within(job, "spec", |spec| {
            let has_policy = spec.get("podFailurePolicy").is_some_and(|v| !v.is_null());
            pointer(spec, "podReplacementPolicy", if has_policy { "Failed" } else { "TerminatingOrFailed" });
        });
    },
    take: |new, old| {
        const PATH: [&str; 2] = ["spec", "podReplacementPolicy"];
        if old.is_none_or(|old| old.at(&PATH).is_none_or(Value::is_null)) {
            new.remove_at(&PATH);
        }
    },
};

const ORPHANED: &str = "child pods are preserved by default when jobs are deleted; set propagationPolicy=Background to \
                        remove them or set propagationPolicy=Orphan to suppress this warning";

const ZONE_IN_SCHEDULE: &str = "cannot use TZ or CRON_TZ in spec.spec.schedule, use timeZone instead, see \
    https://kubernetes.io/docs/concepts/workloads/controllers/cron-jobs/ for more details";

const MANY_INDEXES: &str = "In Indexed Jobs with a number of completions higher than 10^5 and a parallelism higher than 10^4, Kubernetes \
    might not be able to track completedIndexes when a big number of indexes fail";

/// Returns the warnings about a new or changed Job or CronJob, whose job spec is at `path`.
fn spec_warnings(features: &Features, job: &Value, old: Option<&Value>, path: &[&str]) -> Vec<String> {
    let mut all = named_after(job, old);
    if old.is_some_and(|old| old.at(&["metadata", "generation"]) == job.at(&["metadata", "generation"])) {
        return all;
    }
    let spec = job.at(path).unwrap_or(&Value::Null);
    let count = |member: &str| spec.get(member).and_then(Value::as_i64).unwrap_or(0);
    if spec.str_at(&["completionMode"]) == Some("Indexed")
        && count("completions") > 100_000
        && count("parallelism") > 10_000
    {
        all.push(format!("{}: {MANY_INDEXES}", path.join(".")));
    }
    all.extend(pods::warnings::within(features, job, old, &[path, &["template"]].concat()));
    all
}

const LABELS: [&str; 2] = ["metadata", "labels"];
const TEMPLATE_LABELS: [&str; 4] = ["spec", "template", "metadata", "labels"];

fn job(job: &mut Value) {
    within(job, "spec", |spec| {
        let unset = |name: &str| spec.get(name).is_none_or(Value::is_null);
        if unset("completions") && unset("parallelism") {
            pointer(spec, "completions", 1);
        }
        pointer(spec, "parallelism", 1);
        let per_index = spec.get("backoffLimitPerIndex").is_some_and(|v| !v.is_null());
        pointer(spec, "backoffLimit", if per_index { i64::from(i32::MAX) } else { 6 });
        pointer(spec, "completionMode", "NonIndexed");
        pointer(spec, "suspend", false);
        pointer(spec, "manualSelector", false);
        within(spec, "podFailurePolicy", |policy| {
            each(policy, "rules", |rule| each(rule, "onPodConditions", |c| text(c, "status", "True")));
        });
        within(spec, "template", pods::template_defaults);
    });
    let labels = job.at(&TEMPLATE_LABELS).filter(|l| !is_empty(Some(l))).cloned();
    if is_empty(job.at(&LABELS))
        && let Some(labels) = labels
    {
        job.set(&LABELS, labels);
    }
}

/// Generates the selector and template labels from the job's UID, unless the selector is manual. If neither the job nor
/// its template has labels, the job gets them only from the defaults on its way to the store, after admission.
fn create_job(_cx: &WriteContext<'_>, job: &mut Value) {
    if job.at(&["spec", "manualSelector"]).and_then(Value::as_bool) == Some(true) {
        return;
    }
    // As upstream, the default is the template's map itself. Equal labels that the client sent are the job's own.
    let maps = job.at(&LABELS).and_then(Value::as_object).zip(job.at(&TEMPLATE_LABELS).and_then(Value::as_object));
    let shares = maps.is_some_and(|(own, of_pods)| own.shares(of_pods));
    let own = |name: &str| job.str_at(&["metadata", name]).map(Str::from).unwrap_or_default();
    let (uid, name) = (own("uid"), own("name"));
    let labels = job.at_mut(&TEMPLATE_LABELS).make_object();
    for (key, value) in [
        ("controller-uid", &uid),
        ("batch.kubernetes.io/controller-uid", &uid),
        ("job-name", &name),
        ("batch.kubernetes.io/job-name", &name),
    ] {
        // Keep an existing label. Validation rejects it if it belongs to another job.
        if !labels.contains_key(key) {
            labels.insert(key, value);
        }
    }
    if shares {
        let labels = job.at(&TEMPLATE_LABELS).cloned();
        job.set(&LABELS, labels);
    }
    let selector = ["spec", "selector", "matchLabels", "batch.kubernetes.io/controller-uid"];
    if job.at(&selector).is_none() {
        job.set(&selector, uid);
    }
}

fn cron_job(job: &mut Value) {
    within(job, "spec", |spec| {
        text(spec, "concurrencyPolicy", "Allow");
        pointer(spec, "suspend", false);
        pointer(spec, "successfulJobsHistoryLimit", 3);
        pointer(spec, "failedJobsHistoryLimit", 1);
        // Job-level defaults apply to the jobs created from the template, not to the template itself.
        within(spec, "jobTemplate", |template| {
            within(template, "spec", |spec| {
                within(spec, "podFailurePolicy", |policy| {
                    each(policy, "rules", |rule| each(rule, "onPodConditions", |c| text(c, "status", "True")));
                });
                within(spec, "template", pods::template_defaults);
            });
        });
    });
}

#[cfg(test)]
mod tests {
    use apimachinery::{codec::json, object};

    use super::*;

    fn created(text: &str) -> Value {
        let mut v = json::decode(text.as_bytes()).expect("valid JSON");
        job(&mut v);
        let cx = WriteContext {
            group: "batch",
            version: "v1",
            namespace: "n",
            subresource: "",
            user: &auth::User::default(),
            features: &Default::default(),
        };
        create_job(&cx, &mut v);
        v
    }

    #[test]
    fn a_job_finds_its_pods_by_its_uid() {
        let mut job = created(r#"{"metadata":{"name":"j","uid":"1"},"spec":{"template":{"spec":{}}}}"#);
        assert_eq!(job.at(&LABELS), None);
        super::job(&mut job);
        let labels = object! {
            "controller-uid" => "1", "batch.kubernetes.io/controller-uid" => "1",
            "job-name" => "j", "batch.kubernetes.io/job-name" => "j",
        };
        assert_eq!(job.at(&LABELS), Some(&labels));
        assert_eq!(job.at(&TEMPLATE_LABELS), Some(&labels));
        let selector = job.at(&["spec", "selector", "matchLabels"]);
        assert_eq!(selector, Some(&object! { "batch.kubernetes.io/controller-uid" => "1" }));
    }

    #[test]
    fn labels_of_its_own_and_a_selector_of_its_own_stay() {
        let job =
            created(r#"{"metadata":{"name":"j","uid":"1","labels":{"own":"1"}},"spec":{"template":{"spec":{}}}}"#);
        assert_eq!(job.at(&LABELS), Some(&object! { "own" => "1" }));
        let manual = r#"{"metadata":{"name":"j"},"spec":{"manualSelector":true,"selector":{"matchLabels":{"m":"1"}},
            "template":{"metadata":{"labels":{"m":"1"}},"spec":{}}}}"#;
        let job = created(manual);
        assert_eq!(job.at(&LABELS), Some(&object! { "m" => "1" }));
        assert_eq!(job.at(&["spec", "selector", "matchLabels"]), Some(&object! { "m" => "1" }));
    }
}
