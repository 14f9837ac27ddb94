//! Simulated threads. Each is a stackful coroutine inside a tokio task, and gives way only when it blocks.
//!
//! A lock is not a blocking point. If one thread blocks while it holds a lock that another then takes, the
//! run hangs, and the watchdog reports it.

use std::cell::RefCell;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use generator::{Generator, Gn};

/// The stack size in words: 2 MiB, as for a real thread.
const STACK_WORDS: usize = (2 << 20) / size_of::<usize>();

type Coroutine = Generator<'static, (), ()>;

thread_local! {
    /// The waker of the task whose coroutine is running.
    static RUNNING: RefCell<Option<Waker>> = const { RefCell::new(None) };
    /// Finished coroutines, whose stacks are reused.
    static SPARE: RefCell<Vec<Coroutine>> = const { RefCell::new(Vec::new()) };
}

/// A future that runs blocking work on its own stack.
pub(super) struct Fiber(Option<Coroutine>);

impl Fiber {
    pub(super) fn new(work: Box<dyn FnOnce() + Send>) -> Self {
        Self(Some(match SPARE.with_borrow_mut(Vec::pop) {
            Some(mut spare) => {
                spare.init_code(work);
                spare
            }
            None => Gn::new_opt(STACK_WORDS, work),
        }))
    }
}

impl Future for Fiber {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        RUNNING.set(Some(context.waker().clone()));
        self.0.as_mut().map(Coroutine::resume);
        RUNNING.set(None);
        let Some(finished) = self.0.take_if(|coroutine| coroutine.is_done()) else { return Poll::Pending };
        SPARE.with_borrow_mut(|spare| spare.push(finished));
        Poll::Ready(())
    }
}

/// Whether the caller runs on a simulated thread, as opposed to in an async task.
pub(super) fn is_running() -> bool {
    RUNNING.with_borrow(Option::is_some)
}

/// Suspends the calling thread until `future` completes.
///
/// # Panics
/// If an async task would have to wait, because that would stall every other task of the node.
pub(super) fn block_on(mut future: Pin<&mut dyn Future<Output = ()>>) {
    loop {
        let waker = RUNNING.with_borrow(Clone::clone);
        if future.as_mut().poll(&mut Context::from_waker(waker.as_ref().unwrap_or(Waker::noop()))).is_ready()
        {
            return;
        }
        assert!(waker.is_some(), "an async task made a blocking call");
        #[expect(
            deprecated,
            reason = "the replacement needs a handle that the blocking code cannot pass down"
        )]
        generator::yield_with(());
    }
}
