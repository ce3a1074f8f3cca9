//! Converts PodCertificateRequests between v1 and v1beta1, which stores them.

use apimachinery::Value;
use registry::resource::Conversion;

use super::{V1, V1BETA1};
use crate::conversion::renamed;

/// The members that only v1beta1 has. Go writes them even if they are unset.
const DEPRECATED: [&str; 2] = ["pkixPublicKey", "proofOfPossession"];

/// Conversion to and from v1.
pub(super) struct PodRequestV1;

impl Conversion for PodRequestV1 {
    fn from_storage(&self, mut object: Value) -> Value {
        for member in DEPRECATED {
            object.remove_at(&["spec", member]);
        }
        renamed(object, V1.api_version())
    }

    fn to_storage(&self, mut object: Value) -> Value {
        for member in DEPRECATED {
            object.set(&["spec", member], Value::Null);
        }
        renamed(object, V1BETA1.api_version())
    }
}
