//! Lends a [`Calls`], keys and arguments to an interpreter's long-lived functions for the duration of one run.
//!
//! Soundness: the pointers exist only while [`lend`] holds the references from which they were made. They are
//! accessed only through the run's state, by functions that `work` calls on the lender's thread.
#![expect(
    unsafe_code,
    reason = "owning the command handler would make a short script spend a sixth of its time on copies"
)]

use std::ptr::NonNull;

use crate::Calls;
use crate::running::Shared;

/// The keys and the arguments of a script.
pub(crate) type Given<'g> = (&'g [&'g [u8]], &'g [&'g [u8]]);

/// The command handler, keys and arguments of the running script, if there is one.
#[derive(Default)]
pub(crate) struct BorrowedCalls(Option<(NonNull<dyn Calls>, NonNull<Given<'static>>)>);

// SAFETY: an interpreter moves to another thread only between runs, when there are no pointers.
unsafe impl Send for BorrowedCalls {}

impl BorrowedCalls {
    pub(crate) fn get(&mut self) -> Option<&mut dyn Calls> {
        // SAFETY: the pointer is valid while `lend` runs (see the module documentation). The reference cannot
        // outlive the borrow of the run's state, which ends before `work` returns.
        self.0.map(|(mut calls, _)| unsafe { calls.as_mut() } as &mut dyn Calls)
    }

    pub(crate) fn given(&self) -> Given<'_> {
        // SAFETY: as in `get`. The return type shortens the erased lifetime to that borrow.
        self.0.map(|(_, given)| unsafe { given.read() }).unwrap_or_default()
    }
}

/// Clears the pointers on drop, including after a panic.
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
    words: Given<'_>,
    random: u64,
    work: impl FnOnce() -> T,
) -> T {
    // SAFETY: this only erases the lifetime. `Loan` clears the pointer before the borrow of `calls` ends.
    let calls = unsafe { std::mem::transmute::<NonNull<dyn Calls + '_>, NonNull<dyn Calls>>(calls.into()) };
    let _loan = Loan(running);
    let mut locked = running.lock();
    locked.calls.0 = Some((calls, NonNull::from(&words).cast()));
    locked.begin(random);
    drop(locked);
    work()
}
