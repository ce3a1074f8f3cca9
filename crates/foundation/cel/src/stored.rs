//! Tells new expressions from stored ones. A new one must compile in the oldest release that the server is compatible
//! with, and a stored one keeps working.

use std::{collections::HashSet, sync::Arc};

use apimachinery::{
    Str, Value,
    compatibility::{CEL_INCLUDES, CEL_IS_MASK, CEL_LISTS, Change},
};

/// The members of API objects that hold expressions.
const MEMBERS: [&str; 4] = ["expression", "messageExpression", "rule", "valueExpression"];

/// The expressions that an object had before a write. The default has none.
#[derive(Clone, Debug, Default)]
pub struct StoredExpressions(Arc<HashSet<Str>>);

impl StoredExpressions {
    /// Collects those of a policy, a webhook configuration or a CRD.
    pub fn of(object: &Value) -> Self {
        let (mut found, mut pending) = (HashSet::new(), vec![object]);
        while let Some(value) = pending.pop() {
            pending.extend(value.as_array().unwrap_or_default());
            for (name, member) in value.as_object().into_iter().flatten() {
                match member.as_str().filter(|_| MEMBERS.contains(&name.as_str())) {
                    Some(text) => found.extend([Str::from(text.trim())]),
                    None => pending.push(member),
                }
            }
        }
        StoredExpressions(Arc::new(found))
    }

    /// Returns whether the object had an expression.
    pub fn contains(&self, text: &str) -> bool {
        self.0.contains(text.trim())
    }

    /// Returns whether an expression may use all that the server has.
    pub(crate) fn allows_all(&self, text: &str) -> bool {
        !is_any_held_back() || self.contains(text)
    }
}

fn is_any_held_back() -> bool {
    !CEL_LISTS.is_available()
        || (!CEL_INCLUDES.is_available() && Change::CELIncludes.applies())
        || (!CEL_IS_MASK.is_available() && Change::CELIsMask.applies())
}
