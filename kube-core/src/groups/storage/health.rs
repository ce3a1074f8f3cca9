//! Validates a CSINode's status: the health of each driver's storage on the node.

use apimachinery::{
    compatibility::Change,
    meta::{field_error::FieldError, names},
};
use registry::resource::WriteContext;

use crate::{
    groups::core::pods::validation::sources::csi_driver,
    validation::{Errors, Field, Seen},
};

const MAX_CONDITIONS: usize = 16;
const MAX_REASON: usize = 256;
const MAX_MESSAGE: usize = 1024;

/// Validates a status update.
pub(super) fn status(_cx: &WriteContext<'_>, new: &Field<'_>, _old: &Field<'_>, errors: &mut Errors) {
    let (status, mut seen) = (new.at("status"), Seen::default());
    status.at("storageHealth").each_item(|driver, value| {
        let name = value.str_at(&["name"]).unwrap_or_default();
        if !seen.insert(name) {
            driver.duplicate_as(name.into(), errors);
        }
        if driver.at("name").is_given(errors) {
            csi_driver(&driver.at("name"), errors);
        }
        let conditions = driver.at("healthConditions");
        if conditions.len() > MAX_CONDITIONS {
            return errors.push(FieldError::too_many(conditions, conditions.len(), MAX_CONDITIONS));
        }
        conditions.each(|item| condition(&item, errors));
    });
}

fn condition(condition: &Field<'_>, errors: &mut Errors) {
    if errors.enabled(Change::MoreStorageHealthStates) {
        let states = ["StorageDegraded", "StorageHealthUnknown", "StorageHealthy", "StorageUnreachable"];
        condition.at("status").required_one_of(&states, errors);
    } else {
        condition.at("status").one_of(&["StorageDegraded", "StorageUnreachable"], errors);
    }
    condition.at("reason").check_given(names::condition_reason, errors);
    for (text, most) in [(condition.at("reason"), MAX_REASON), (condition.at("message"), MAX_MESSAGE)] {
        if text.text().len() > most {
            errors.push(FieldError::too_long(text, most));
        }
    }
    condition
        .at("accessMode")
        .some_one_of(&["ReadOnlyMany", "ReadWriteMany", "ReadWriteOnce", "ReadWriteOncePod"], errors);
    condition.at("volumeMode").some_one_of(&["Filesystem", "Block"], errors);
}
