//! Participation in tokio's cooperative scheduling.
//!
//! Most operations complete without waiting, so a loop over them would otherwise never yield its thread.

use std::future::poll_fn;

use tokio::task::coop::poll_proceed;

/// Consumes one unit of the task's budget, and yields if none is left. Await it before an operation has any effect, so that
/// cancellation at this point loses nothing.
///
/// Equivalent to tokio's `consume_budget`, but stateless and inlined.
#[inline]
pub(crate) fn consume() -> impl Future<Output = ()> {
    poll_fn(|context| poll_proceed(context).map(|progress| progress.made_progress()))
}
