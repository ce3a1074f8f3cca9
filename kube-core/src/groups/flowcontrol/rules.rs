//! Strategies for flow schemas and priority levels.

use apimachinery::Value;

use super::{levels, validation};
use crate::{
    defaults::{number, pointer, within},
    strategy::{Rules, restore},
};

/// Rules under which a status update changes nothing else, even if admission renames the object.
const STATUS_ALONE: Rules = Rules::WORKLOAD.status_alone().status_update(|_, new, old| restore_all_metadata(new, old));

/// Rules for flow schemas.
pub(super) const FLOW_SCHEMAS: Rules = STATUS_ALONE
    .defaults(|schema| within(schema, "spec", |spec| number(spec, "matchingPrecedence", 1000)))
    .validate(validation::flow_schema)
    .validate_status(validation::conditions);

/// Rules for priority levels.
pub(super) const PRIORITY_LEVELS: Rules =
    STATUS_ALONE.defaults(priority_level).validate(levels::level).validate_status(validation::conditions);

/// Restores all metadata but the managedFields, which record the update.
fn restore_all_metadata(new: &mut Value, old: &Value) {
    let sent = new.clone();
    restore(new, old, &["metadata"]);
    restore(new, &sent, &["metadata", "managedFields"]);
}

fn priority_level(level: &mut Value) {
    within(level, "spec", |spec| {
        within(spec, "exempt", |exempt| {
            pointer(exempt, "nominalConcurrencyShares", 0);
            pointer(exempt, "lendablePercent", 0);
        });
        within(spec, "limited", |limited| {
            pointer(limited, "nominalConcurrencyShares", 30);
            pointer(limited, "lendablePercent", 0);
            within(limited, "limitResponse", |response| {
                within(response, "queuing", |queuing| {
                    number(queuing, "handSize", 8);
                    number(queuing, "queues", 64);
                    number(queuing, "queueLengthLimit", 50);
                });
            });
        });
    });
}

#[cfg(test)]
mod tests {
    use apimachinery::object;

    use super::*;

    #[test]
    fn status_update_keeps_identity() {
        let schema = |name: &str, managers: &str| {
            object! { "metadata" => object! { "name" => name, "uid" => name, "managedFields" => managers } }
        };
        let mut new = schema("renamed", "new");
        restore_all_metadata(&mut new, &schema("stored", "old"));
        assert_eq!(new, schema("stored", "new"));
    }
}
