//! Lets the futures of one task wake each other. tokio would hand a task that wakes itself to another thread.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    task::{Context, Poll, Wake, Waker},
};

use futures_util::task::AtomicWaker;

/// How often the futures are polled before other tasks get a turn.
const ROUNDS: usize = 8;

/// Notes the wake-ups of some futures, and passes them on only while their task is not running.
pub struct Wakeups {
    noted: Arc<Noted>,
    waker: Waker,
}

#[derive(Default)]
struct Noted {
    is_woken: AtomicBool,
    task: AtomicWaker,
}

impl Wake for Noted {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.is_woken.store(true, SeqCst);
        self.task.wake();
    }
}

impl Default for Wakeups {
    fn default() -> Self {
        let noted = Arc::<Noted>::default();
        Wakeups { waker: noted.clone().into(), noted }
    }
}

impl Wakeups {
    /// Calls `poll` again at once while the futures wake each other. It is told whether this round is the last anyway.
    pub fn poll<T>(&self, cx: &Context<'_>, mut poll: impl FnMut(&mut Context<'_>, bool) -> Poll<T>) -> Poll<T> {
        self.noted.task.take();
        for round in 1..=ROUNDS {
            self.noted.is_woken.store(false, SeqCst);
            let polled = poll(&mut Context::from_waker(&self.waker), round == ROUNDS);
            if polled.is_ready() {
                return polled;
            }
            if !self.is_woken() {
                break;
            }
        }
        self.noted.task.register(cx.waker());
        if self.is_woken() {
            cx.waker().wake_by_ref();
        }
        Poll::Pending
    }

    /// Returns whether a future has been woken since this round began.
    pub(crate) fn is_woken(&self) -> bool {
        self.noted.is_woken.load(SeqCst)
    }
}
