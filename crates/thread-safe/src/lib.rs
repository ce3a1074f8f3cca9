//! Shares state between threads: locks a mutex, shares values by key, and proves once that a struct is `Send` and `Sync`.

mod weak_map;

use std::sync::{Mutex, MutexGuard, PoisonError};

pub use weak_map::WeakMap;

/// Locks a mutex even if a thread has panicked while holding it, so that one request's panic does not fail all later
/// ones. Use it for data that stays usable after an interrupted update.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Implements `Send` and `Sync` for a struct, after checking that each of its fields is both. It does not compile
/// unless all fields are listed, so it allows nothing that the compiler would not have inferred.
///
/// The compiler proves that a future is `Send` by visiting every type that it can reach, and starts over for each
/// function with a lifetime bound, which is every method of an `async_trait`. A registry or a pipeline reaches
/// thousands of types. An explicit implementation ends the visit there.
///
/// ```
/// struct Counter { name: String, count: std::sync::atomic::AtomicU64 }
/// thread_safe::prove!(Counter { name, count });
/// ```
///
/// ```compile_fail,E0277
/// struct Counter { name: String, count: std::cell::Cell<u64> }
/// thread_safe::prove!(Counter { name, count });
/// ```
///
/// ```compile_fail
/// struct Counter { name: String, count: std::cell::Cell<u64> }
/// thread_safe::prove!(Counter { name });
/// ```
#[macro_export]
macro_rules! prove {
    ($name:ident { $($field:ident),* $(,)? }) => {
        const _: fn(&$name) = |$name { $($field),* }| {
            fn is_thread_safe<T: Send + Sync>(_: &T) {}
            $(is_thread_safe::<_>($field);)*
        };
        // SAFETY: the pattern above has no `..`, so every field is `Send` and `Sync`.
        unsafe impl Send for $name {}
        // SAFETY: as above.
        unsafe impl Sync for $name {}
    };
}
