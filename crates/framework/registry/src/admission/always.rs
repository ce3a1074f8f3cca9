//! The unconditional plugins AlwaysAdmit and AlwaysDeny.

use apimachinery::{Value, meta::status::Status};
use async_trait::async_trait;

use super::{Admission, Attributes, Steps};

/// A no-op plugin that admits every request.
pub struct AlwaysAdmit;

impl Admission for AlwaysAdmit {
    fn steps(&self) -> Steps {
        Steps::Neither
    }
}

/// A plugin that denies every request.
pub struct AlwaysDeny;

#[async_trait]
impl Admission for AlwaysDeny {
    fn steps(&self) -> Steps {
        Steps::Mutate
    }

    async fn mutate(&self, a: &Attributes<'_>, object: &mut Value, _warnings: &mut Vec<String>) -> Result<(), Status> {
        Err(a.forbidden(object, "admission control is denying all modifications"))
    }
}
