//! Validates v1 LimitRanges and ResourceQuotas.

use std::collections::{BTreeSet, HashMap, HashSet};

use apimachinery::{
    compatibility::Change,
    meta::{
        FieldError, Quantity, names,
        quantity::{Format, MILLI},
    },
};
use registry::resource::WriteContext;

use super::pods::resources::is_limit_only;
use crate::validation::{
    Errors, Field, Go, Member, container_resource_name, is_quota_resource, may_be_overcommitted, quota_resource_name,
    resource_amount, resource_name, shown,
};

type Cx<'a> = WriteContext<'a>;

/// The built-in limit types.
const LIMIT_TYPES: &[&str] = &["Pod", "Container", "PersistentVolumeClaim"];

/// Validates a limit range.
pub(super) fn limit_range(_cx: &Cx<'_>, range: &Field<'_>, errors: &mut Errors) {
    let spec = range.at("spec");
    let limits = spec.at("limits");
    let mut seen = HashSet::new();
    for (i, item) in limits.items().iter().enumerate() {
        let limit = limits.index(i);
        let kind = item.str_at(&["type"]).unwrap_or_default();
        limit_type(&limit.at("type"), errors);
        if !seen.insert(kind) {
            limit.at("type").duplicate(errors);
        }
        limit_item(&limit, kind, errors);
    }
}

fn limit_type(kind: &Field<'_>, errors: &mut Errors) {
    let before = errors.len();
    kind.check(names::qualified_name, errors);
    let text = kind.text();
    if errors.len() == before && !text.contains('/') && !LIMIT_TYPES.contains(&text) {
        kind.invalid("must be a standard limit type or fully qualified", errors);
    }
}

fn limit_item(limit: &Field<'_>, kind: &str, errors: &mut Errors) {
    let mut keys: BTreeSet<&str> = BTreeSet::new();
    fn entries<'k>(list: &Field<'_>, keys: &mut BTreeSet<&'k str>, kind: &str, errors: &mut Errors, names: &[&'k str]) {
        for name in names {
            let entry = list.key(name);
            if is_limit_only(name) && errors.enabled(Change::LimitOnlyResources) {
                let detail = format!("{name} may only be specified in pod and container limits, not in a LimitRange");
                entry.forbidden(detail, errors);
            } else if matches!(kind, "Pod" | "Container") {
                container_resource_name(&entry, name, errors);
            } else {
                resource_name(&entry, name, errors);
            }
            keys.insert(name);
        }
    }
    let names_of = |member: &'static str| -> Vec<&str> { limit.at(member).keys().collect() };
    for member in ["max", "min"] {
        entries(&limit.at(member), &mut keys, kind, errors, &names_of(member));
    }
    for member in ["default", "defaultRequest"] {
        let list = limit.at(member);
        if kind != "Pod" {
            entries(&list, &mut keys, kind, errors, &names_of(member));
        } else if !list.is_empty() {
            list.forbidden("may not be specified when `type` is 'Pod'", errors);
        }
    }
    let storage = |member: &str| limit.at(member).key("storage").is_set();
    if kind == "PersistentVolumeClaim" && !storage("min") && !storage("max") {
        let detail = "either minimum or maximum storage value is required, but neither was provided";
        limit.at("limits").required(detail, errors);
    }
    let ratios = "maxLimitRequestRatio";
    entries(&limit.at(ratios), &mut keys, kind, errors, &names_of(ratios));
    for key in keys {
        limit_of_resource(limit, kind, key, errors);
    }
}

/// A limit range's quantities for one resource.
struct Amounts {
    min: Option<Quantity>,
    max: Option<Quantity>,
    default: Option<Quantity>,
    request: Option<Quantity>,
    ratio: Option<Quantity>,
}

/// Returns both quantities if both are set and the first is greater.
fn exceeds<'a>(one: &'a Option<Quantity>, other: &'a Option<Quantity>) -> Option<(&'a Quantity, &'a Quantity)> {
    one.as_ref().zip(other.as_ref()).filter(|(one, other)| one > other)
}

fn limit_of_resource(limit: &Field<'_>, kind: &str, key: &str, errors: &mut Errors) {
    let amount = |member: &str| {
        let list = limit.at(member);
        let entry = list.key(key);
        entry.is_set().then(|| entry.quantity())
    };
    let (default, request) = if kind == "Pod" { (None, None) } else { (amount("default"), amount("defaultRequest")) };
    let amounts =
        Amounts { min: amount("min"), max: amount("max"), default, request, ratio: amount("maxLimitRequestRatio") };
    let mut report = |member: &str, value: &Quantity, detail: String| {
        limit.at(member).key(key).invalid_as(value.text(), detail, errors);
    };
    let Amounts { min, max, default, request, ratio } = &amounts;
    if let Some((min, max)) = exceeds(min, max) {
        report("min", min, format!("min value {min} is greater than max value {max}"));
    }
    if let Some((min, request)) = exceeds(min, request) {
        report("defaultRequest", request, format!("min value {min} is greater than default request value {request}"));
    }
    if let Some((request, max)) = exceeds(request, max) {
        report("defaultRequest", request, format!("default request value {request} is greater than max value {max}"));
    }
    if let Some((request, default)) = exceeds(request, default) {
        let detail = format!("default request value {request} is greater than default limit value {default}");
        report("defaultRequest", request, detail);
    }
    // For these two errors, upstream reports the bound as the invalid value.
    if let Some((min, default)) = exceeds(min, default) {
        report("default", min, format!("min value {min} is greater than default value {default}"));
    }
    if let Some((default, max)) = exceeds(default, max) {
        report("default", max, format!("default value {default} is greater than max value {max}"));
    }
    if let Some(ratio) = ratio {
        if *ratio < Quantity::new(1, Format::DecimalSI) {
            report("maxLimitRequestRatio", ratio, format!("ratio {ratio} is less than 1"));
        }
        if let (Some(min), Some(max)) = (min, max) {
            // Amounts are compared in whole units if one is too large to count in thousandths.
            let is_small = [min, max, ratio].iter().all(|amount| amount.wrapping_scaled(0) < i64::MAX / 1000);
            let (scale, unit) = if is_small { (MILLI, 1000.0) } else { (0, 1.0) };
            let widest = max.wrapping_scaled(scale) as f64 / min.wrapping_scaled(scale) as f64;
            if ratio.wrapping_scaled(scale) as f64 / unit > widest {
                let detail = format!("ratio {ratio} is greater than max/min = {widest:.6}").replace("inf", "Inf");
                report("maxLimitRequestRatio", ratio, detail);
            }
        }
    }
    if let (false, Some(default), Some(request)) = (may_be_overcommitted(key), default, request)
        && default != request
    {
        let detail = format!("default value {default} must equal to defaultRequest value {request} in {key}");
        report("defaultRequest", request, detail);
    }
}

/// Scopes and the resources that each supports. An empty list allows any.
const SCOPES: &[(&str, &[&[&str]])] = &[
    ("Terminating", &[POD_COUNT, POD_COMPUTE]),
    ("NotTerminating", &[POD_COUNT, POD_COMPUTE]),
    ("BestEffort", &[POD_COUNT]),
    ("NotBestEffort", &[POD_COUNT, POD_COMPUTE]),
    ("PriorityClass", &[POD_COUNT, POD_COMPUTE]),
    ("CrossNamespacePodAffinity", &[POD_COUNT, POD_COMPUTE]),
    ("VolumeAttributesClass", &[CLAIMS]),
];
const POD_COUNT: &[&str] = &["pods"];
const POD_COMPUTE: &[&str] = &["cpu", "memory", "limits.cpu", "limits.memory", "requests.cpu", "requests.memory"];
const CLAIMS: &[&str] = &["persistentvolumeclaims", "requests.storage"];
const WRONG_RESOURCE: &str = "unsupported scope applied to resource";

/// Scopes that support only the `Exists` operator in selectors.
const BARE_SCOPES: &[&str] =
    &["Terminating", "NotTerminating", "BestEffort", "NotBestEffort", "CrossNamespacePodAffinity"];

/// Mutually exclusive scopes.
const CONFLICTS: &[[&str; 2]] = &[["BestEffort", "NotBestEffort"], ["Terminating", "NotTerminating"]];

const REQUIREMENT: &[Member] = &[
    Member("ScopeName", "scopeName", Go::Text),
    Member("Operator", "operator", Go::Text),
    Member("Values", "values", Go::Plain),
];
const SCOPE_SELECTOR: &[Member] = &[Member("MatchExpressions", "matchExpressions", Go::List(REQUIREMENT))];

/// Validates a resource quota.
pub(super) fn quota(_cx: &Cx<'_>, quota: &Field<'_>, errors: &mut Errors) {
    quota_spec(&quota.at("spec"), &[], errors);
}

/// Validates a quota's spec, given the lists of amounts that the quota already holds.
fn quota_spec(spec: &Field<'_>, stored: &[&Field<'_>], errors: &mut Errors) {
    let hard = spec.at("hard");
    amounts(&hard, stored, errors);
    let unsupported = unsupported_resources(&hard);
    scopes(&spec.at("scopes"), &unsupported, errors);
    if spec.at("scopeSelector").is_set() {
        scope_selector(spec, &unsupported, errors);
    }
}

/// Validates a quota's names, and the amounts that none of the `stored` lists has under the same name.
fn amounts(list: &Field<'_>, stored: &[&Field<'_>], errors: &mut Errors) {
    let tolerates_stored = errors.enabled(Change::ToleratedQuotaAmounts);
    list.each_key(|name, entry| {
        quota_resource_name(&entry, name, errors);

        let is_stored = stored.iter().any(|old| {
            let old = old.key(name);
            tolerates_stored && old.is_set() && old.quantity() == entry.quantity()
        });
        if !is_stored {
            resource_amount(&entry, name, errors);
        }
    });
}

/// Counts, for each known scope, the standard resources in `hard` that it does not support.
fn unsupported_resources(hard: &Field<'_>) -> HashMap<&'static str, usize> {
    let counted: Vec<&str> = hard.keys().filter(|name| is_quota_resource(name)).collect();
    let count = |lists: &[&[&str]]| counted.iter().filter(|name| !lists.iter().any(|list| list.contains(name))).count();
    SCOPES.iter().map(|(scope, lists)| (*scope, count(lists))).collect()
}

fn scopes(scopes: &Field<'_>, unsupported: &HashMap<&str, usize>, errors: &mut Errors) {
    let named: Vec<&str> = scopes.items().iter().filter_map(|scope| scope.as_str()).collect();
    for scope in &named {
        match unsupported.get(scope) {
            None => scopes.invalid("unsupported scope", errors),
            Some(count) => errors.repeat(*count, || FieldError::invalid(scopes, scopes.value(), WRONG_RESOURCE)),
        }
    }
    for _ in CONFLICTS.iter().filter(|pair| pair.iter().all(|scope| named.contains(scope))) {
        scopes.invalid("conflicting scopes", errors);
    }
}

fn scope_selector(spec: &Field<'_>, unsupported: &HashMap<&str, usize>, errors: &mut Errors) {
    let selector = spec.at("scopeSelector");
    let at = selector.at("matchExpressions");
    let mut named = Vec::new();
    for item in at.items() {
        let expression = at.with(item);
        let (scope, operator, values) =
            (expression.at("scopeName"), expression.at("operator"), expression.at("values"));
        match unsupported.get(scope.text()) {
            None => scope.invalid("unsupported scope", errors),
            Some(count) => errors
                .repeat(*count, || FieldError::invalid(at, shown(selector.value(), SCOPE_SELECTOR), WRONG_RESOURCE)),
        }
        if BARE_SCOPES.contains(&scope.text()) && operator.text() != "Exists" {
            operator.invalid(
                "must be 'Exists' when scope is any of ResourceQuotaScopeTerminating, ResourceQuotaScopeNotTerminating, \
                 ResourceQuotaScopeBestEffort, ResourceQuotaScopeNotBestEffort or \
                 ResourceQuotaScopeCrossNamespacePodAffinity",
                errors,
            );
        }
        match operator.text() {
            "In" | "NotIn" if values.is_empty() => values
                .required("must be at least one value when `operator` is 'In' or 'NotIn' for scope selector", errors),
            "Exists" | "DoesNotExist" if !values.is_empty() => values
                .invalid("must be no value when `operator` is 'Exist' or 'DoesNotExist' for scope selector", errors),
            "In" | "NotIn" | "Exists" | "DoesNotExist" => {}
            _ => operator.invalid("not a valid selector operator", errors),
        }
        named.push(item.str_at(&["scopeName"]).unwrap_or_default());
    }
    for _ in CONFLICTS.iter().filter(|pair| pair.iter().all(|scope| named.contains(scope))) {
        at.invalid_as(spec.at("scopes").value(), "conflicting scopes", errors);
    }
}

pub(super) fn quota_update(_cx: &Cx<'_>, new: &Field<'_>, old: &Field<'_>, errors: &mut Errors) {
    let spec = new.at("spec");
    let old = old.at("spec");
    quota_spec(&spec, &[&old.at("hard")], errors);

    let scopes = |spec: &Field<'_>| -> BTreeSet<String> {
        spec.at("scopes").items().iter().filter_map(|s| s.as_str()).map(str::to_owned).collect()
    };
    if scopes(&spec) != scopes(&old) {
        spec.at("scopes").invalid("field is immutable", errors);
    }
}

pub(super) fn quota_status(_cx: &Cx<'_>, new: &Field<'_>, old: &Field<'_>, errors: &mut Errors) {
    let status = new.at("status");
    let old_spec = old.at("spec");
    let old_status = old.at("status");

    // The quota controller copies the spec's amounts into the status.
    amounts(&status.at("hard"), &[&old_status.at("hard"), &old_spec.at("hard")], errors);
    amounts(&status.at("used"), &[&old_status.at("used")], errors);
}

#[cfg(test)]
mod tests {
    use apimachinery::codec::json;

    use super::*;

    fn check(rule: fn(&Cx<'_>, &Field<'_>, &mut Errors), text: &str, expect: &[&str]) {
        let value = json::decode(text.as_bytes()).expect("valid JSON");
        let cx = WriteContext {
            group: "",
            version: "v1",
            namespace: "n",
            subresource: "",
            user: &auth::User::default(),
            features: &Default::default(),
        };
        let mut errors = Errors::default();
        rule(&cx, &Field::root(&value), &mut errors);
        let texts: Vec<String> = errors.into_vec().iter().map(ToString::to_string).collect();
        assert_eq!(texts, expect, "{text}");
    }

    #[test]
    fn amounts_of_a_limit_fit_each_other() {
        check(limit_range, r#"{"spec":{"limits":[{"type":"Pod","max":{"cpu":"2"},"min":{"cpu":"1"}}]}}"#, &[]);
        check(
            limit_range,
            r#"{"spec":{"limits":[{"type":"Container","max":{"cpu":"4"},"min":{"cpu":"1"},"maxLimitRequestRatio":{"cpu":"8"}}]}}"#,
            &[
                r#"spec.limits[0].maxLimitRequestRatio[cpu]: Invalid value: "8": ratio 8 is greater than max/min = 4.000000"#,
            ],
        );
        check(
            limit_range,
            r#"{"spec":{"limits":[{"type":"Container","max":{"cpu":"1"},"default":{"cpu":"2"}}]}}"#,
            &[r#"spec.limits[0].default[cpu]: Invalid value: "1": default value 2 is greater than max value 1"#],
        );
    }

    #[test]
    fn scopes_fit_what_is_counted_and_each_other() {
        check(quota, r#"{"spec":{"hard":{"pods":"1"},"scopes":["BestEffort"]}}"#, &[]);
        check(
            quota,
            r#"{"spec":{"hard":{"services":"1"},"scopes":["BestEffort"]}}"#,
            &[r#"spec.scopes: Invalid value: ["BestEffort"]: unsupported scope applied to resource"#],
        );
        check(
            quota,
            r#"{"spec":{"hard":{"pods":"1"},"scopes":["Terminating","NotTerminating"]}}"#,
            &[r#"spec.scopes: Invalid value: ["Terminating","NotTerminating"]: conflicting scopes"#],
        );
    }
}
