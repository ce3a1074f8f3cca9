//! Locks and atomics that are also shuttle's scheduling points, on a thread that explores interleavings.
//! Choosing at run time lets one test build hold both those tests and the ones that use real threads.

use std::{
    cell::Cell,
    ops::{Deref, DerefMut},
    panic::{UnwindSafe, catch_unwind, resume_unwind},
    sync::{LockResult, PoisonError, atomic},
    time::Duration,
};

use parking_lot as real;
use shuttle::sync as model;

thread_local! {
    /// Shuttle runs all of its tasks on the thread that called it.
    static EXPLORING: Cell<bool> = const { Cell::new(false) };
}

/// Runs shuttle's checks. Locks that are created meanwhile must not be used elsewhere.
pub(in crate::cache) fn with_shuttle(checks: impl FnOnce() + UnwindSafe) {
    EXPLORING.set(true);
    let outcome = catch_unwind(checks);
    EXPLORING.set(false);
    outcome.unwrap_or_else(|panic| resume_unwind(panic));
}

pub(super) fn is_exploring() -> bool {
    EXPLORING.get()
}

/// A real guard, taken after shuttle's and released before it, so that the real lock never blocks a task.
pub(in crate::cache) struct Guard<R, M> {
    real: R,
    _model: Option<M>,
}

pub(in crate::cache) type MutexGuard<'a, T> = Guard<real::MutexGuard<'a, T>, model::MutexGuard<'a, ()>>;
pub(in crate::cache) type RwLockReadGuard<'a, T> = Guard<real::RwLockReadGuard<'a, T>, model::RwLockReadGuard<'a, ()>>;
pub(in crate::cache) type RwLockWriteGuard<'a, T> =
    Guard<real::RwLockWriteGuard<'a, T>, model::RwLockWriteGuard<'a, ()>>;

fn guard<R, M>(model: Option<LockResult<M>>, real: R) -> Guard<R, M> {
    let model = model.map(|model| model.unwrap_or_else(PoisonError::into_inner));
    Guard { real, _model: model }
}

impl<R: Deref, M> Deref for Guard<R, M> {
    type Target = R::Target;

    fn deref(&self) -> &R::Target {
        &self.real
    }
}

impl<R: DerefMut, M> DerefMut for Guard<R, M> {
    fn deref_mut(&mut self) -> &mut R::Target {
        &mut self.real
    }
}

/// A real lock, with shuttle's if it was created while exploring.
#[derive(Debug)]
pub(in crate::cache) struct Lock<R, M> {
    real: R,
    model: Option<Box<M>>,
}

pub(in crate::cache) type Mutex<T> = Lock<real::Mutex<T>, model::Mutex<()>>;
pub(in crate::cache) type RwLock<T> = Lock<real::RwLock<T>, model::RwLock<()>>;

impl<R, M: Default> Lock<R, M> {
    pub(in crate::cache) fn new(value: impl Into<R>) -> Self {
        Lock { real: value.into(), model: is_exploring().then(Box::default) }
    }
}

impl<R: Default, M: Default> Default for Lock<R, M> {
    fn default() -> Self {
        Self::new(R::default())
    }
}

impl<T> Mutex<T> {
    pub(in crate::cache) fn lock(&self) -> MutexGuard<'_, T> {
        guard(self.model.as_ref().map(|model| model.lock()), self.real.lock())
    }
}

impl<T> RwLock<T> {
    pub(in crate::cache) fn read(&self) -> RwLockReadGuard<'_, T> {
        guard(self.model.as_ref().map(|model| model.read()), self.real.read())
    }

    pub(in crate::cache) fn write(&self) -> RwLockWriteGuard<'_, T> {
        guard(self.model.as_ref().map(|model| model.write()), self.real.write())
    }
}

/// An atomic that lets shuttle switch tasks before each use. Like shuttle's own, it is sequentially consistent.
#[derive(Debug, Default)]
pub(in crate::cache) struct Atomic<A>(A);

pub(in crate::cache) type AtomicU64 = Atomic<atomic::AtomicU64>;
pub(in crate::cache) type AtomicUsize = Atomic<atomic::AtomicUsize>;

impl AtomicU64 {
    pub(in crate::cache) fn new(value: u64) -> Self {
        Atomic(value.into())
    }
}

impl AtomicUsize {
    pub(in crate::cache) fn new(value: usize) -> Self {
        Atomic(value.into())
    }
}

impl<A> Deref for Atomic<A> {
    type Target = A;

    fn deref(&self) -> &A {
        if is_exploring() {
            // Only a switch: unlike `yield_now`, it leaves the task's priority alone.
            shuttle::thread::sleep(Duration::ZERO);
        }
        &self.0
    }
}
