//! Validates the attributes that a claim's requests derive with CEL, for its constraints to compare.

use std::collections::{HashMap, HashSet};

use cel::Type;
use registry::{features::FeatureGate, printer::items};

use super::{named, requests::MAX_ITEMS, selector};
use crate::validation::{Errors, Field};

/// Validates the derived attributes in a claim's `devices`. They share one budget.
pub(super) fn attributes(devices: &Field<'_>, errors: &mut Errors) {
    // The requests of each attribute, where an empty name stands for all. A long attribute is thus hashed only once.
    let mut constrained: HashMap<&str, HashSet<&str>> = HashMap::new();
    for constraint in devices.at("constraints").items() {
        let attribute = constraint.str_at(&["matchAttribute"]).or(constraint.str_at(&["distinctAttribute"]));
        let requests = items(constraint, &["requests"]);
        let names = requests.iter().filter_map(|name| name.as_str()).chain(requests.is_empty().then_some(""));
        constrained.entry(attribute.unwrap_or_default()).or_default().extend(names);
    }
    let is_valid_type: fn(&Type) -> Result<(), &'static str> =
        if errors.enabled(FeatureGate::DRAListTypeAttributes) { scalar_or_list } else { scalar };
    let mut cost = 0_u64;
    let mut check = |choice: &Field<'_>, request: &str| {
        let list = choice.at("derivedAttributes");
        // The declared rules report a long list, and `requests` a long name.
        if list.is_empty() || list.len() > MAX_ITEMS || errors.is_full() || request.len() > super::names::MAX_DOMAIN {
            return;
        }
        let subrequest = format!("{request}/{}", choice.at("name").text());
        let rule = |attribute: Field<'_>, errors: &mut Errors| {
            let (name, expression) = (attribute.at("name"), attribute.at("expression"));
            let is_used = constrained
                .get(name.text())
                .is_some_and(|users| ["", request, &subrequest].into_iter().any(|by| users.contains(by)));
            if !name.is_empty() && !is_used {
                let detail = "must be referenced by at least one matchAttribute or distinctAttribute constraint \
                              targeting this request";
                name.invalid(detail, errors);
            }
            if !expression.is_empty() {
                cost = cost.saturating_add(selector::typed(&expression, false, is_valid_type, errors));
            }
        };
        named(&list, MAX_ITEMS, "name", rule, errors);
    };
    devices.at("requests").each(|request| {
        // `requests` refuses a request that has both forms, and upstream looks no further.
        if request.at("exactly").is_set() && !request.at("firstAvailable").is_empty() {
            return;
        }
        let name = request.at("name").text();
        check(&request.at("exactly"), name);
        request.at("firstAvailable").each(|choice| check(&choice, name));
    });
    if cost > selector::MAX_COST {
        let detail = "too complex, total cost of derived attribute CEL expressions in the claim exceeds cost limit";
        devices.forbidden(detail, errors);
    }
}

fn scalar(result: &Type) -> Result<(), &'static str> {
    match result {
        Type::String | Type::Int | Type::Bool | Type::Dyn | Type::Any => Ok(()),
        other if other.full_name() == "kubernetes.Semver" => Ok(()),
        _ => Err("a primitive scalar (string, integer, boolean, semver)"),
    }
}

fn scalar_or_list(result: &Type) -> Result<(), &'static str> {
    let item: &Type = if let Type::List(item) = result { item } else { result };
    scalar(item).map_err(|_| "a primitive scalar (string, integer, boolean, semver) or a list of these scalars")
}
