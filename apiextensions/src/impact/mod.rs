//! What a change of a CRD does to its stored objects.
//!
//! [`CrdChange`] judges one object, [`Impact`] counts and words the results, and [`StoredPages`] reads the objects. The
//! server's warnings and refusals, `validate`, `check` and the automatic migration all use them. They work on objects as
//! they are stored, because the watch cache hides fields that the schema lacks and adds defaults that were never written.

mod additive;
mod change;
mod chosen;
mod difference;
mod loss;
mod omitted;
mod pages;
mod round_trip;
mod summary;
#[cfg(test)]
mod tests;
mod validity;

pub(crate) use additive::is_additive;
pub(crate) use change::{Checks, Webhooks};
pub use change::{CrdChange, Effect, EffectKind};
pub use difference::lost_fields;
pub use pages::{StoredPages, decode_stored};
pub use round_trip::{RoundTrip, round_trip};
pub use summary::Impact;
pub use validity::new_error;
