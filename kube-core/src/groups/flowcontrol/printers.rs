//! Table columns of flow schemas and priority levels.

use apimachinery::{Value, codec::scan};
use registry::printer::{AGE, Doc, NAME, NONE, Table, age, condition, int, name, text, text_at, text_or};

/// Table for flow schemas.
pub(super) const FLOW_SCHEMAS: Table = Table::new(
    &[
        NAME,
        text("PriorityLevel", Doc::Of("flowcontrol.v1.PriorityLevelConfigurationReference", "name")),
        text("MatchingPrecedence", Doc::Of("flowcontrol.v1.FlowSchemaSpec", "matchingPrecedence")),
        text("DistinguisherMethod", Doc::Of("flowcontrol.v1.FlowSchemaSpec", "distinguisherMethod")),
        AGE,
        text("MissingPL", Doc::Text("references a broken or non-existent PriorityLevelConfiguration")),
    ],
    |schema, now| {
        let missing = condition(schema, "Dangling").map_or("?", |c| c.str_at(&["status"]).unwrap_or_default());
        vec![
            name(schema),
            text_at(schema, &["spec", "priorityLevelConfiguration", "name"]),
            Value::Int(int(schema, &["spec", "matchingPrecedence"])),
            text_or(schema, &["spec", "distinguisherMethod", "type"], NONE),
            age(schema, now),
            missing.into(),
        ]
    },
)
.ranked(|schema| {
    let precedence = scan::field(schema, &["spec", "matchingPrecedence"]);
    precedence.and_then(|digits| std::str::from_utf8(digits).ok()?.parse().ok()).unwrap_or(0)
});

const LIMITED: &str = "flowcontrol.v1.LimitedPriorityLevelConfiguration";
const QUEUING: &str = "flowcontrol.v1.QueuingConfiguration";

/// Table for priority levels.
pub(super) const PRIORITY_LEVELS: Table = Table::new(
    &[
        NAME,
        text("Type", Doc::Of("flowcontrol.v1.PriorityLevelConfigurationSpec", "type")),
        text("NominalConcurrencyShares", Doc::Of(LIMITED, "nominalConcurrencyShares")),
        text("Queues", Doc::Of(QUEUING, "queues")),
        text("HandSize", Doc::Of(QUEUING, "handSize")),
        text("QueueLengthLimit", Doc::Of(QUEUING, "queueLengthLimit")),
        AGE,
    ],
    |level, now| {
        let number = |path: &[&str]| {
            let held = level.at(&["spec", "limited"]).and_then(|limited| limited.at(path)).and_then(Value::as_i64);
            held.map_or_else(|| NONE.into(), Value::Int)
        };
        let queue = |name: &str| number(&["limitResponse", "queuing", name]);
        vec![
            name(level),
            text_at(level, &["spec", "type"]),
            number(&["nominalConcurrencyShares"]),
            queue("queues"),
            queue("handSize"),
            queue("queueLengthLimit"),
            age(level, now),
        ]
    },
);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flow_schemas_are_ordered_by_their_precedence() {
        let rank = FLOW_SCHEMAS.printer().rank().expect("an order");
        assert_eq!(rank(br#"{"metadata":{"name":"a"},"spec":{"matchingPrecedence":800}}"#), 800);
        assert_eq!(rank(br#"{"spec":{}}"#), 0);
        assert!(PRIORITY_LEVELS.printer().rank().is_none());
    }
}
