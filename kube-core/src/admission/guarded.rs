//! Applies a plugin's guard for callers other than a chain.

use std::{future::ready, pin::Pin, sync::Arc};

use apimachinery::{Value, meta::status::Status};
use registry::admission::{Admission, Attributes, Steps};

type Verdict<'f> = Pin<Box<dyn Future<Output = Result<(), Status>> + Send + 'f>>;

/// A plugin that can be called with any write. The inner one sees only those that pass its `is_noop_for`.
pub(super) struct Guarded(pub(super) Arc<dyn Admission>);

// Without `async_trait`, which would box the plugin's future a second time.
impl Admission for Guarded {
    fn steps(&self) -> Steps {
        self.0.steps()
    }

    fn is_noop_for(&self, a: &Attributes<'_>) -> bool {
        self.0.is_noop_for(a)
    }

    fn mutate<'s, 'a, 'b, 'o, 'w, 'f>(
        &'s self,
        a: &'a Attributes<'b>,
        object: &'o mut Value,
        warnings: &'w mut Vec<String>,
    ) -> Verdict<'f>
    where
        's: 'f,
        'a: 'f,
        'b: 'f,
        'o: 'f,
        'w: 'f,
    {
        if self.is_noop_for(a) { Box::pin(ready(Ok(()))) } else { self.0.mutate(a, object, warnings) }
    }

    fn validate<'s, 'a, 'b, 'o, 'w, 'f>(
        &'s self,
        a: &'a Attributes<'b>,
        object: &'o Value,
        warnings: &'w mut Vec<String>,
    ) -> Verdict<'f>
    where
        's: 'f,
        'a: 'f,
        'b: 'f,
        'o: 'f,
        'w: 'f,
    {
        if self.is_noop_for(a) { Box::pin(ready(Ok(()))) } else { self.0.validate(a, object, warnings) }
    }
}
