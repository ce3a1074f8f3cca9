//! Thread-local scratch stacks that hold partially decoded values and are reused across documents.
//!
//! They are the only large temporary allocations in decoding. Allocating and freeing them per document costs more than
//! all the small ones, because each such free triggers allocator cleanup.

use std::{
    cell::RefCell,
    ops::{Deref, DerefMut},
};

use crate::{Str, Value};

/// The stacks of one decoder. Dropping them drops their contents.
#[derive(Default)]
pub(super) struct Stacks {
    /// Pending list items and message members.
    pub(super) values: Vec<Value>,
    /// The members of objects.
    pub(super) members: Vec<(Str, Value)>,
}

/// Borrowed stacks, returned to the thread on drop.
pub(super) struct Lent(Stacks);

/// The number of decoders that can nest (JSON inside a message), each with its own stacks.
const SPARE: usize = 2;

/// The size of the largest stack kept for reuse. A few kilobytes per thread suffice for most objects.
const MAX_KEPT: usize = 256;

thread_local! {
    static STACKS: RefCell<Vec<Stacks>> = const { RefCell::new(Vec::new()) };
}

/// Borrows empty stacks.
pub(super) fn borrow() -> Lent {
    let kept = STACKS.try_with(|stacks| stacks.borrow_mut().pop()).ok().flatten();
    Lent(kept.unwrap_or_else(|| Stacks { values: Vec::with_capacity(32), members: Vec::with_capacity(64) }))
}

/// Removes a finished container's contents from a stack. A large one that fills the stack is not copied.
#[inline]
pub(super) fn pop_from<T>(stack: &mut Vec<T>, first: usize) -> Vec<T> {
    if first > 0 || stack.len() <= MAX_KEPT {
        return stack.split_off(first);
    }
    stack.shrink_to_fit();
    std::mem::take(stack)
}

/// Makes room for one more item. A short vector is moved, because `realloc` costs several times as much.
#[inline]
pub(super) fn make_room<T>(items: &mut Vec<T>) {
    if items.len() == items.capacity() && items.len() <= MAX_KEPT {
        let mut larger = Vec::with_capacity(2 * items.len().max(1));
        larger.append(items);
        *items = larger;
    }
}

impl Deref for Lent {
    type Target = Stacks;

    fn deref(&self) -> &Stacks {
        &self.0
    }
}

impl DerefMut for Lent {
    fn deref_mut(&mut self) -> &mut Stacks {
        &mut self.0
    }
}

impl Drop for Lent {
    fn drop(&mut self) {
        let mut stacks = std::mem::take(&mut self.0);
        if stacks.values.capacity() > MAX_KEPT || stacks.members.capacity() > MAX_KEPT {
            return;
        }
        stacks.values.clear();
        stacks.members.clear();
        // An exiting thread no longer keeps stacks.
        let _ = STACKS.try_with(|kept| {
            let mut kept = kept.borrow_mut();
            if kept.len() < SPARE {
                kept.push(stacks);
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stacks_come_back_empty_and_not_too_large() {
        let mut first = borrow();
        first.values.push(Value::Int(1));
        first.members.push((Str::default(), Value::Null));
        let second = borrow();
        drop(first);
        drop(second);
        let (mut first, second) = (borrow(), borrow());
        assert!(first.values.is_empty() && first.members.is_empty() && second.values.is_empty());
        first.values.resize(MAX_KEPT * 4, Value::Null);
        drop(first);
        assert!(borrow().values.capacity() <= MAX_KEPT);
        drop(second);
    }
}
