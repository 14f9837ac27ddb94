//! Lends a [`Calls`] to an interpreter's long-lived functions for the duration of one run.
//!
//! Soundness: the pointer exists only while [`lend`] holds the exclusive reference from which it was made. It
//! is accessed only through the run's lock, by functions that run on the lender's thread.
#![expect(
    unsafe_code,
    reason = "owning the command handler would make a short script spend a sixth of its time on copies"
)]

use std::ptr::NonNull;

use crate::Calls;
use crate::running::Shared;

/// The command handler of the running script, if there is one.
#[derive(Default)]
pub(crate) struct BorrowedCalls(Option<NonNull<dyn Calls>>);

// SAFETY: an interpreter moves to another thread only between runs, when there is no pointer.
unsafe impl Send for BorrowedCalls {}

impl BorrowedCalls {
    pub(crate) fn get(&mut self) -> Option<&mut dyn Calls> {
        // SAFETY: the pointer is valid while `lend` runs (see the module documentation). The reference cannot
        // outlive the lock guard, and `lend` must take that lock before it returns.
        self.0.map(|mut calls| unsafe { calls.as_mut() } as &mut dyn Calls)
    }
}

/// Clears the pointer on drop, including after a panic.
struct Loan<'s>(&'s Shared);

impl Drop for Loan<'_> {
    fn drop(&mut self) {
        let mut running = self.0.lock();
        running.calls.0 = None;
        running.end();
    }
}

/// Calls `work` to run a script. While it runs, the script's commands go to `calls`, and `words` holds its
/// keys and arguments.
pub(crate) fn lend<T>(
    running: &Shared,
    calls: &mut dyn Calls,
    words: (&[&[u8]], &[&[u8]]),
    random: u64,
    work: impl FnOnce() -> T,
) -> T {
    // SAFETY: this only erases the lifetime. `Loan` clears the pointer before the borrow of `calls` ends.
    let calls = unsafe { std::mem::transmute::<NonNull<dyn Calls + '_>, NonNull<dyn Calls>>(calls.into()) };
    let _loan = Loan(running);
    let mut locked = running.lock();
    locked.calls.0 = Some(calls);
    locked.begin(words, random);
    drop(locked);
    work()
}
