//! `tracing` spans for operations that wait.
//!
//! A span costs more than a local read, so it is created only when an operation first has to wait.

use std::future::poll_fn;
use std::pin::Pin;

use mnemon_table::Table;
use tracing::Span;

/// Runs an operation, in a span from its first wait on.
#[inline]
pub(crate) fn traced<F: Future>(
    operation: &'static str,
    table: Option<&Table>,
    mut work: Pin<&mut F>,
) -> impl Future<Output = F::Output> {
    let mut span = None;
    poll_fn(move |context| {
        let entered = span.as_ref().map(Span::enter);
        let polled = work.as_mut().poll(context);
        drop(entered);
        if polled.is_pending() && span.is_none() {
            span = Some(begin(operation, table));
        }
        polled
    })
}

/// Keys and values are left out, because they may be secrets.
#[cold]
fn begin(operation: &'static str, table: Option<&Table>) -> Span {
    tracing::debug_span!(target: "mnemon", "wait", operation, table = table.map(|table| table.name()))
}
