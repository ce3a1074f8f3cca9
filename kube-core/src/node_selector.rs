//! Matches nodes against selectors and required node affinity.

use apimachinery::{
    Str, Value,
    fields::items,
    meta::selector::{Operator, Requirement},
};
use storage::cache::Labels;

/// A pod's node selector and required node affinity, parsed once to be tested against many nodes.
#[derive(Default)]
pub struct NodeSelector {
    labels: Vec<(Str, Str)>,
    /// The terms, of which one must match, or `None` without a required affinity.
    terms: Option<Vec<Term>>,
}

struct Term {
    labels: Vec<Requirement>,
    /// Whether the node's name must be, or must not be, the given one. No other field can be selected.
    names: Vec<(bool, Str)>,
}

impl NodeSelector {
    /// Parses what a pod's spec demands of its node.
    pub fn of(pod_spec: &Value) -> Self {
        let labels = pod_spec.get("nodeSelector").and_then(Value::as_object).into_iter().flatten();
        let required = pod_spec.at(&["affinity", "nodeAffinity", "requiredDuringSchedulingIgnoredDuringExecution"]);
        NodeSelector {
            labels: labels.map(|(key, value)| (key.clone(), value.as_str().unwrap_or_default().into())).collect(),
            ..NodeSelector::required(required)
        }
    }

    /// Parses the API's `NodeSelector`. Without one, every node matches.
    pub fn required(selector: Option<&Value>) -> Self {
        let terms = selector.map(|selector| items(selector, &["nodeSelectorTerms"]).iter().filter_map(term).collect());
        NodeSelector { labels: Vec::new(), terms }
    }

    /// Returns false if each term names another node.
    pub fn may_name(&self, node_name: &str) -> bool {
        let allows = |term: &Term| term.names.iter().all(|(is, name)| !is || name == node_name);
        self.terms.as_ref().is_none_or(|terms| terms.is_empty() || terms.iter().any(allows))
    }

    /// Returns whether a node is selected.
    pub fn matches(&self, node_name: &str, node_labels: &Labels) -> bool {
        let holds = |term: &Term| {
            term.names.iter().all(|(is, name)| *is == (name == node_name))
                && term.labels.iter().all(|wanted| wanted.holds(node_labels.get(wanted.key())))
        };
        self.labels.iter().all(|(key, value)| node_labels.get(key) == Some(value.as_str()))
            && self.terms.as_ref().is_none_or(|terms| terms.iter().any(holds))
    }

    /// Returns the only node that can match, if the affinity names one, as that of a DaemonSet's pod does.
    pub fn only_node(&self) -> Option<&Str> {
        let [term] = self.terms.as_deref()? else { return None };
        term.names.iter().find(|(is, _)| *is).map(|(_, name)| name)
    }
}

/// Parses a term. One that is empty or invalid matches no node.
fn term(term: &Value) -> Option<Term> {
    let values = |of: &Value| items(of, &["values"]).iter().filter_map(Value::as_shared_str).cloned().collect();
    let label = |expression: &Value| {
        let operator = match expression.str_at(&["operator"])? {
            "In" => Operator::In,
            "NotIn" => Operator::NotIn,
            "Exists" => Operator::Exists,
            "DoesNotExist" => Operator::DoesNotExist,
            "Gt" => Operator::GreaterThan,
            "Lt" => Operator::LessThan,
            _ => return None,
        };
        Requirement::new(expression.str_at(&["key"])?, operator, values(expression)).ok()
    };
    let name = |field: &Value| {
        Some((field.str_at(&["operator"])? == "In", items(field, &["values"]).first()?.as_shared_str()?.clone()))
    };
    let labels: Vec<_> = items(term, &["matchExpressions"]).iter().map(label).collect::<Option<_>>()?;
    let names: Vec<_> = items(term, &["matchFields"]).iter().map(name).collect::<Option<_>>()?;
    (!labels.is_empty() || !names.is_empty()).then_some(Term { labels, names })
}
