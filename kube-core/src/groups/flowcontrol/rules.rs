//! Strategies for flow schemas and priority levels.

use apimachinery::Value;

use super::{levels, validation};
use crate::{
    defaults::{number, pointer, within},
    strategy::{Rules, restore, restore_metadata},
};

/// Rules under which a status update changes nothing else.
const STATUS_ALONE: Rules = Rules::WORKLOAD.status_alone().status_update(|_, new, old| {
    restore_metadata(new, old);
    for member in ["generateName", "deletionGracePeriodSeconds"] {
        restore(new, old, &["metadata", member]);
    }
});

/// Rules for flow schemas.
pub(super) const FLOW_SCHEMAS: Rules = STATUS_ALONE
    .defaults(|schema| within(schema, "spec", |spec| number(spec, "matchingPrecedence", 1000)))
    .validate(validation::flow_schema)
    .validate_status(validation::conditions);

/// Rules for priority levels.
pub(super) const PRIORITY_LEVELS: Rules =
    STATUS_ALONE.defaults(priority_level).validate(levels::level).validate_status(validation::conditions);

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
