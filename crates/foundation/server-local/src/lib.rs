//! Statics that each server in a process has its own copy of.
//!
//! A few settings and counters are used far from any server's state, such as in pure validation functions. They are
//! [`ServerLocal`] statics. A thread that has entered a [`Scope`] sees that scope's values, and every other thread sees
//! the process's. A server that shares its process runs on threads of its own, which all enter its scope.
//!
//! ```
//! use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
//!
//! use server_local::{Scope, ServerLocal};
//!
//! static REQUESTS: ServerLocal<AtomicU64> = ServerLocal::new(AtomicU64::default);
//!
//! REQUESTS.get().store(7, Relaxed);
//! let server = std::thread::spawn(|| {
//!     Scope::default().enter();
//!     REQUESTS.get().load(Relaxed)
//! });
//! assert_eq!(server.join().unwrap(), 0);
//! ```

use std::{
    any::Any,
    cell::RefCell,
    collections::HashMap,
    io,
    ops::Deref,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicUsize, Ordering},
        mpsc,
    },
    thread,
    time::{Duration, Instant},
};

use parking_lot::{Mutex, RwLock};

thread_local! {
    static CURRENT: RefCell<Option<Scope>> = const { RefCell::new(None) };
}

/// The values and the helper threads of one server. Clones are handles to the same scope.
#[derive(Clone, Default)]
pub struct Scope(Arc<Shared>);

#[derive(Default)]
struct Shared {
    values: RwLock<HashMap<usize, Arc<dyn Any + Send + Sync>>>,
    /// One channel per thread from [`spawn`], which disconnects when the thread's function has returned.
    threads: Mutex<Vec<mpsc::Receiver<()>>>,
}

impl Scope {
    /// Makes this the calling thread's scope, until the thread ends.
    pub fn enter(&self) {
        CURRENT.set(Some(self.clone()));
    }

    /// Blocks until the threads that were started with [`spawn`] in this scope have finished their work. Returns
    /// `false` if one has not within the timeout.
    pub fn wait_for_threads(&self, timeout: Duration) -> bool {
        let deadline = Instant::now() + timeout;
        let next = || self.0.threads.lock().pop();
        std::iter::from_fn(next).all(|thread| {
            thread.recv_timeout(deadline.saturating_duration_since(Instant::now()))
                == Err(mpsc::RecvTimeoutError::Disconnected)
        })
    }

    fn current() -> Option<Scope> {
        // A thread that is exiting has left its scope.
        CURRENT.try_with(|current| current.borrow().clone()).ok().flatten()
    }
}

/// Starts a thread in the caller's scope. Every thread that belongs to a server is started this way.
///
/// # Errors
/// The operating system cannot start the thread.
pub fn spawn<T: Send + 'static>(
    thread: thread::Builder,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<thread::JoinHandle<T>> {
    let Some(scope) = Scope::current() else { return thread.spawn(work) };
    let (running, finished) = mpsc::channel::<()>();
    {
        let mut threads = scope.0.threads.lock();
        threads.retain(|thread| thread.try_recv() == Err(mpsc::TryRecvError::Empty));
        threads.push(finished);
    }
    thread.spawn(move || {
        let _running = running;
        scope.enter();
        work()
    })
}

/// [Starts](spawn) a short-lived thread that nobody joins. Detaching a thread as it ends can crash in glibc, so its work
/// begins only once it is detached.
///
/// # Errors
/// The operating system cannot start the thread.
pub fn spawn_detached(thread: thread::Builder, work: impl FnOnce() + Send + 'static) -> io::Result<()> {
    let (attached, detached) = mpsc::channel::<()>();
    let handle = spawn(thread, move || {
        let _ = detached.recv();
        work();
    })?;
    drop(handle);
    drop(attached);
    Ok(())
}

/// A value that is created on first use, once per [`Scope`] and once for the threads outside any.
pub struct ServerLocal<T> {
    create: fn() -> T,
    of_process: OnceLock<T>,
    key: OnceLock<usize>,
}

impl<T: Send + Sync + 'static> ServerLocal<T> {
    /// Declares a value that `create` makes.
    pub const fn new(create: fn() -> T) -> Self {
        ServerLocal { create, of_process: OnceLock::new(), key: OnceLock::new() }
    }

    /// Returns the value of the calling thread's server.
    #[inline]
    pub fn get(&self) -> Ref<'_, T> {
        Ref(match Scope::current() {
            None => Held::Process(self.of_process.get_or_init(self.create)),
            Some(scope) => Held::Scope(self.in_scope(&scope.0)),
        })
    }

    #[cold]
    fn in_scope(&self, scope: &Shared) -> Arc<T> {
        static KEYS: AtomicUsize = AtomicUsize::new(0);
        let key = *self.key.get_or_init(|| KEYS.fetch_add(1, Ordering::Relaxed));
        let known = scope.values.read().get(&key).cloned();
        let value = known.unwrap_or_else(|| {
            // Created without the lock, because it may read other values.
            let created = Arc::new((self.create)());
            scope.values.write().entry(key).or_insert(created).clone()
        });
        value.downcast().expect("each key belongs to one declaration")
    }
}

/// A reference to the value of a [`ServerLocal`].
pub struct Ref<'a, T>(Held<'a, T>);

enum Held<'a, T> {
    Process(&'a T),
    Scope(Arc<T>),
}

impl<T> Deref for Ref<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        match &self.0 {
            Held::Process(value) => value,
            Held::Scope(value) => value,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spawned_threads_share_their_scopes_values() {
        static COUNT: ServerLocal<AtomicUsize> = ServerLocal::new(AtomicUsize::default);
        let count_to = |limit: usize| {
            thread::spawn(move || {
                let scope = Scope::default();
                scope.enter();
                for _ in 0..limit {
                    spawn(thread::Builder::new(), || COUNT.get().fetch_add(1, Ordering::Relaxed)).expect("a thread");
                }
                assert!(scope.wait_for_threads(Duration::from_secs(600)));
                COUNT.get().load(Ordering::Relaxed)
            })
        };
        assert_eq!([count_to(3), count_to(5)].map(|server| server.join().expect("no panic")), [3, 5]);
        assert_eq!(COUNT.get().load(Ordering::Relaxed), 0);
    }

    #[test]
    fn values_are_dropped_with_their_scope() {
        static VALUE: ServerLocal<Arc<()>> = ServerLocal::new(Arc::default);
        let server = thread::spawn(|| {
            Scope::default().enter();
            Arc::downgrade(&*VALUE.get())
        });
        assert!(server.join().expect("no panic").upgrade().is_none());
    }
}
