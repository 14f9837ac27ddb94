//! `tracing` spans for operations that wait.
//!
//! A span costs more than a local read, so it is created only when an operation first has to wait.

use std::future::poll_fn;
use std::pin::{Pin, pin};

use tracing::Span;

/// Runs an operation, in a span from its first wait on.
#[inline]
pub(crate) fn traced<F: Future>(
    operation: &'static str,
    table_name: impl Fn() -> Option<String>,
    mut work: Pin<&mut F>,
) -> impl Future<Output = F::Output> {
    let mut span = None;
    poll_fn(move |context| {
        let entered = span.as_ref().map(Span::enter);
        let polled = work.as_mut().poll(context);
        drop(entered);
        if polled.is_pending() && span.is_none() {
            span = Some(begin(operation, &table_name));
        }
        polled
    })
}

/// Like [`traced`], for an operation that is slow enough for the cost of moving its future not to matter.
pub(crate) async fn slow<F: Future>(operation: &'static str, table: Option<&str>, work: F) -> F::Output {
    traced(operation, || table.map(str::to_owned), pin!(work)).await
}

/// Keys and values are left out, because they may be secrets.
#[cold]
fn begin(operation: &'static str, table_name: &dyn Fn() -> Option<String>) -> Span {
    tracing::debug_span!(target: "mnemon", "wait", operation, table = table_name())
}
