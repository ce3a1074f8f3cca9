//! How deeply a [`Value`] may nest. Traversals, including drop, are recursive, so the limit depends on the stacks.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use server_local::ServerLocal;

use crate::{Value, value::MAX_DEFERRED_DEPTH};

/// The maximum nesting depth of objects and lists, unless [`allow_upstream_depth`] raises it. It fits any thread's
/// stack. Handwritten objects stay below 50.
pub(crate) const MAX_DEPTH: usize = 512;

/// The maximum nesting depth in upstream's decoders.
pub(super) const UPSTREAM_DEPTH: usize = 10_000;

/// The levels that lists, watch events and reviews may add around an object.
const ENVELOPE: usize = 16;

/// The stack size that upstream's depth needs. It costs address space, and memory only as far as it is used.
pub const DEEP_STACK: usize = 64 << 20;

static DEEP: ServerLocal<AtomicBool> = ServerLocal::new(AtomicBool::default);

/// Raises the limit to upstream's 10,000 levels, for the caller's [`server_local::Scope`] or else the process. Every
/// thread there that handles values must then have a stack of [`DEEP_STACK`] bytes.
pub fn allow_upstream_depth() {
    DEEP.get().store(true, Relaxed);
}

/// Returns the maximum nesting depth of an object.
pub fn max_depth() -> usize {
    if DEEP.get().load(Relaxed) { UPSTREAM_DEPTH } else { MAX_DEPTH }
}

/// Returns the maximum nesting depth of a document that may contain objects.
pub(super) fn max_enveloped_depth() -> usize {
    if DEEP.get().load(Relaxed) { UPSTREAM_DEPTH + ENVELOPE } else { MAX_DEPTH }
}

/// Returns the nesting depth of a value; 0 for a scalar.
pub fn depth(value: &Value) -> usize {
    match value {
        Value::Array(items) => 1 + items.iter().map(depth).max().unwrap_or(0),
        Value::Object(members) => 1 + members.values().map(depth).max().unwrap_or(0),
        _ => 0,
    }
}

/// Returns whether [`depth`] exceeds the limit, without parsing the unmodified parts of a stored object.
pub fn is_deeper_than(value: &Value, limit: usize) -> bool {
    match value {
        Value::Array(items) => limit == 0 || items.iter().any(|item| is_deeper_than(item, limit - 1)),
        Value::Object(members) if members.is_stored() && limit >= MAX_DEFERRED_DEPTH => false,
        Value::Object(members) => limit == 0 || members.values().any(|value| is_deeper_than(value, limit - 1)),
        _ => false,
    }
}
