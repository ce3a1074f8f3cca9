//! Cost estimates of the functions from Kubernetes and from cel-go's extensions.

use apimachinery::compatibility::Change;

use super::{CHARACTER, CHECK, Cost, Estimator, LIST, PATTERN_CHARACTER, matching, selector};
use crate::{
    library::includes,
    syntax::ast::{Call, Expr, ExprKind, Literal, operator},
    types::{OPTIONAL, Type},
};

/// The maximum pattern length of a named format.
const FORMAT_PATTERN: f64 = 128.0;
/// The maximum length of a format name.
const FORMAT_NAME: u64 = 64;

impl Estimator<'_> {
    /// Estimates the cost and result size of the functions of the sets and lists extensions.
    pub(super) fn of_extension(&mut self, call: &Call, id: &str) -> Option<(Cost, Option<Cost>)> {
        let sizes: Vec<Cost> = call.target.iter().chain(&call.args).map(|e| self.size_or_unknown(e)).collect();
        let int = |i: usize, otherwise: u64| match call.args.get(i).map(|arg| &arg.kind) {
            Some(ExprKind::Literal(Literal::Int(n))) => u64::try_from(*n).unwrap_or(0),
            _ => otherwise,
        };
        let (factor, size) = match (call.function.as_str(), &sizes[..]) {
            (name @ ("sets.contains" | "sets.intersects" | "sets.equivalent"), [a, b]) => {
                let passes = if name == "sets.equivalent" { 2.0 } else { 1.0 };
                return Some((a.times(*b).scaled(passes).plus(Cost::fixed(1)), None));
            }
            ("slice", [list, ..]) => (1.0, Cost::fixed(int(1, list.max).wrapping_sub(int(0, 0)))),
            ("lists.range", _) => (1.0, Cost::fixed(int(0, u64::MAX))),
            ("reverse" | "flatten", [list]) => (1.0, *list),
            ("flatten", [list, _]) => (int(0, u64::MAX) as f64, *list),
            ("distinct" | "sort" | "@sortByAssociatedKeys", [.., list]) => {
                let of_text = id.starts_with("list_string_") || id.starts_with("list_bytes_");
                (if of_text { 2.0 + CHARACTER } else { 2.0 }, list.times(*list))
            }
            _ => return None,
        };
        Some((size.scaled(factor).plus(Cost::fixed(1 + LIST)), Some(size)))
    }

    /// Estimates the cost and result size of functions whose cost Kubernetes defines.
    pub(super) fn of_kubernetes(&mut self, call: &Call, id: &str) -> Option<(Cost, Option<Cost>)> {
        let sizes: Vec<Cost> = call.args.iter().map(|a| self.size_or_unknown(a)).collect();
        let target = call.target.as_ref().map(|t| self.size_or_unknown(t));
        let addresses = Cost { min: 4, max: 16 };
        let sizes_url_parts = Change::CELTypeAndURLSizes.applies();
        Some(match (call.function.as_str(), target, &sizes[..]) {
            ("includes", Some(size), _) if id == includes::GENERAL => {
                let list = call.target.as_ref().filter(|target| matches!(self.checked.type_of(target), Type::List(_)));
                (list.map_or(size, |list| self.traversal(list, size)), None)
            }
            ("includes", ..) => (Cost { min: 0, max: includes::MAX_VALUES }, None),
            ("check", ..) => (Cost::fixed(CHECK), None),
            ("isSorted" | "sum" | "max" | "min" | "indexOf" | "lastIndexOf", Some(size), _) => {
                let target = call.target.as_ref().expect("its size is known");
                (self.traversal(target, size), None)
            }
            ("fieldSelector" | "labelSelector", _, [s]) => (Cost { min: selector(s.min), max: selector(s.max) }, None),
            ("url" | "jsonpatch.escapeKey", _, [s]) => (s.scaled(CHARACTER), Some(*s)),
            ("ip" | "cidr" | "isIP" | "isCIDR" | "quantity" | "isQuantity" | "semver" | "isSemver", _, [s, ..]) => {
                (s.scaled(CHARACTER), None)
            }
            ("getScheme" | "getHostname" | "getHost" | "getPort" | "getQuery", Some(url), _) if sizes_url_parts => {
                (Cost::fixed(1), Some(url))
            }
            // Escaping turns a byte into at most three.
            ("getEscapedPath", Some(url), _) if sizes_url_parts => {
                (Cost::fixed(1), Some(url.times(Cost { min: 1, max: 3 })))
            }
            ("ip.isCanonical", _, [s]) => (s.scaled(2.0 * CHARACTER), None),
            ("lowerAscii" | "upperAscii" | "substring" | "trim", Some(s), _) => (s.scaled(CHARACTER), Some(s)),
            ("replace", Some(s), [old, new, ..]) => (s.scaled(2.0 * CHARACTER), Some(replaced(s, *old, *new))),
            ("split", Some(s), _) => {
                let most = match call.args.get(1).map(|a| &a.kind) {
                    Some(ExprKind::Literal(Literal::Int(n))) => n.cast_unsigned(),
                    _ => s.max,
                };
                (s.scaled(2.0 * CHARACTER), Some(Cost { min: 0, max: most }))
            }
            ("join", Some(list), _) => {
                let size = self.joined(call, list, sizes.first().copied());
                (size.scaled(CHARACTER), Some(size))
            }
            ("find" | "findAll", Some(s), [pattern, ..]) => (matching(s, *pattern), Some(Cost { min: 0, max: s.max })),
            ("containsIP" | "containsCIDR", Some(_), [other, ..]) => {
                let mut cost = addresses.plus(addresses).scaled(CHARACTER);
                if call.function == "containsCIDR" {
                    cost = cost.plus(addresses.scaled(CHARACTER)).plus(Cost::fixed(1));
                }
                (if id.ends_with("_string") { cost.plus(other.scaled(CHARACTER)) } else { cost }, None)
            }
            ("validate", Some(_), [text]) => (text.scaled(CHARACTER).scaled(FORMAT_PATTERN * PATTERN_CHARACTER), None),
            (operator::EQUALS, _, [_, _]) => (self.equality(&call.args[0], &call.args[1])?, None),
            _ => return None,
        })
    }

    /// Estimates `==` on two values of a library type.
    fn equality(&mut self, left: &Expr, right: &Expr) -> Option<Cost> {
        let of = self.checked.type_of(left);
        let Type::Opaque(name, _) = of else { return None };
        let most = match name.as_str() {
            _ if name == OPTIONAL || of != self.checked.type_of(right) => return None,
            "kubernetes.NamedFormat" => FORMAT_NAME,
            "kubernetes.URL" => self.size(right).map_or(1, |size| size.max),
            _ => 1,
        };
        Some(Cost { min: 1, max: most }.scaled(CHARACTER))
    }

    /// Returns the size of a list's items, which is known only for a list that a schema declares.
    fn item_size(&self, list: &Expr) -> Cost {
        let is_declared = !self.path(list).is_empty();
        self.declared(&self.below(list, "@items")).filter(|_| is_declared).unwrap_or(Cost::UNKNOWN)
    }

    /// Estimates one traversal of a string, or of a list and its strings.
    fn traversal(&mut self, target: &Expr, size: Cost) -> Cost {
        let Type::List(item) = self.checked.type_of(target) else { return size.scaled(CHARACTER) };
        let mut each = Cost::fixed(1);
        if matches!(**item, Type::String | Type::Bytes) {
            each = each.plus(self.item_size(target).scaled(CHARACTER));
        }
        size.times(each)
    }

    fn joined(&mut self, call: &Call, list: Cost, separator: Option<Cost>) -> Cost {
        let target = call.target.as_ref().expect("its size is known");
        let mut size = Cost::default();
        if matches!(self.checked.type_of(target), Type::List(_)) {
            size = list.times(self.item_size(target));
        }
        match separator {
            Some(separator) => {
                let between = Cost { min: list.min.saturating_sub(1), max: list.max.saturating_sub(1) };
                size.plus(separator.times(between))
            }
            None => size,
        }
    }
}

/// Estimates a string's size after replacement.
fn replaced(size: Cost, old: Cost, new: Cost) -> Cost {
    let count = |whole: u64, part: u64| (whole as f64 / part as f64).ceil() as u64;
    let (times, kept) = if old.min == 0 {
        (size.max.saturating_add(1), size.max)
    } else if new.max <= old.min {
        (0, size.max)
    } else {
        (count(size.max, old.min), 0)
    };
    let max = times.saturating_mul(new.max).saturating_add(kept);
    let (times, kept) = if old.max == 0 {
        (size.min.saturating_add(1), size.min)
    } else if old.max <= new.min {
        (0, size.min)
    } else {
        (count(size.min, old.max), 0)
    };
    Cost { min: times.saturating_mul(new.min).saturating_add(kept), max }
}
