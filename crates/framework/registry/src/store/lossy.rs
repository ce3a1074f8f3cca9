//! Spares a built-in object needless round trips through a version that cannot hold it exactly.
//!
//! Upstream keeps the object of a write in an internal version. Here it is in the request's, so what a webhook has set
//! in the storage version travels beside it.

use std::sync::Arc;

use apimachinery::{Str, Value, meta::status::Status};

use crate::{
    admission::PartialVersions,
    resource::{Conversion, Converter, Resource},
};

/// A lossy version of a kind whose only other version is the stored one.
pub(super) struct LossyVersion {
    api_version: Str,
    rule: Arc<dyn Conversion>,
}

impl LossyVersion {
    /// Returns a row's version, if it is lossy.
    pub(super) fn of(row: &Resource) -> Option<Self> {
        match &row.conversion {
            Some(Converter::Rule(rule)) if rule.is_lossy() => {
                Some(LossyVersion { api_version: row.api_version(), rule: rule.clone() })
            }
            _ => None,
        }
    }

    /// Converts an object to the storage version. The parts that it still shares with `source`, from which it was
    /// converted, are taken from there.
    pub(super) fn to_storage(&self, object: Value, source: &Value) -> Value {
        let round_trip = self.rule.to_storage(self.rule.from_storage(source.clone()));
        let mut stored = self.rule.to_storage(object);
        for part in ["spec", "status"] {
            if let Some(exact) = source.get(part)
                && stored.get(part) == round_trip.get(part)
            {
                stored.set(&[part], exact.clone());
            }
        }
        stored
    }
}

impl PartialVersions for LossyVersion {
    fn view(&self, object: &Value, api_version: &str) -> Result<Value, Status> {
        let stored = self.merge(object, None)?;
        Ok(if self.api_version == api_version { self.rule.from_storage(stored) } else { stored })
    }

    fn merge(&self, object: &Value, _base: Option<&Value>) -> Result<Value, Status> {
        let is_served = object.str_at(&["apiVersion"]) == Some(&self.api_version);
        Ok(if is_served { self.rule.to_storage(object.clone()) } else { object.clone() })
    }
}
