//! Reads from one chosen member of a replicated store, to learn whether the members agree.

use async_trait::async_trait;

use crate::{Error, Range, RangeResult};

/// One member's copy of a store's data.
#[async_trait]
pub trait MemberReader: Send + Sync {
    /// Returns the member's address, without credentials.
    fn address(&self) -> &str;

    /// Like [`Store::range_keys_before`](crate::Store::range_keys_before), but fails if this member does not answer.
    async fn range_keys_before(&self, range: Range, end: Option<&str>) -> Result<RangeResult, Error>;
}
